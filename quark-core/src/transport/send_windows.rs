//! Flow control of one-way requests: a sender has only a window of them under way.
//!
//! 1. **A request takes [`Credit`] before it is accepted**, from the window of its actor and from that of its type, each on one
//!    silo. It waits for that here, outside of the outbox, so it holds up no other actor, no call and no reply.
//! 2. **The credit travels with the request, and returns when the request has ended.** A link keeps it until the peer reports that
//!    (`link/credits.rs`). A silo that forwards the request passes the credit on, so the last receiver slows the first sender.
//! 3. **A request with credit always finds room**, and takes none from calls. The windows limit the memory of the receiver.
//! 4. **An accepted request has no deadline.** It is lost only with its link or its silo, or if no silo can take it.
//! 5. **What handlers send has wider windows of its own.** Otherwise a handler could wait for the credit of its own request, or of
//!    those behind that.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::requests::credit::Credit;
use crate::requests::inherited_context;
use crate::types::envelope::Envelope;
use crate::types::names::SiloId;

/// The sizes of the windows, in [units](units_of).
const ACTOR_WINDOW: u32 = 512;
pub(super) const TYPE_WINDOW: u32 = 16 * 1024;
/// Both sizes for what handlers send.
const NESTED_WINDOW: u32 = 3 * TYPE_WINDOW;

/// One unit for a request, and one for each KiB of its payload. A request that is larger than a window takes all of it.
pub(super) fn units_of(request: &Envelope) -> u32 {
    (request.payload.len() / 1024 + 1).min(TYPE_WINDOW as usize) as u32
}

/// The windows that are in use, by the hash of their names. On a collision, two merely share a window.
#[derive(Default)]
pub(super) struct SendWindows {
    hasher: RandomState,
    in_use: Mutex<HashMap<u64, Window>>,
}

struct Window {
    users: usize,
    room: Arc<Semaphore>,
    /// One permit, for which the requests to an actor line up. Unused in the window of a type.
    front: Arc<Semaphore>,
}

/// Keeps a window in the table.
struct WindowUse(Arc<SendWindows>, u64);

impl Drop for WindowUse {
    fn drop(&mut self) {
        let mut in_use = self.0.lock();
        let window = in_use.get_mut(&self.1).expect("a window stays while it is used");
        window.users -= 1;
        if window.users == 0 {
            in_use.remove(&self.1);
        }
    }
}

/// Held until a request is queued, so that the next one to its actor cannot overtake it.
pub(crate) type Front = OwnedSemaphorePermit;

impl SendWindows {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Window>> {
        self.in_use.lock().expect("no panic while locked")
    }

    /// Waits for credit for a request to `silo`, in the order of the first polls.
    pub(super) fn take(
        self: &Arc<Self>,
        silo: &SiloId,
        request: &Envelope,
    ) -> impl Future<Output = (Credit, Front)> + use<> {
        let is_nested = inherited_context::is_in_handler();
        let [actor_window, type_window] =
            if is_nested { [NESTED_WINDOW; 2] } else { [ACTOR_WINDOW, TYPE_WINDOW] };
        let of_type = self.hasher.hash_one((silo, &request.actor_type, is_nested));
        let of_actor = self.hasher.hash_one((of_type, &request.actor_id));
        let mut in_use = self.lock();
        let mut enter = |key, size: u32| {
            let room = || Arc::new(Semaphore::new(size as usize));
            let window = in_use.entry(key).or_insert_with(|| Window {
                users: 0,
                room: room(),
                front: Arc::new(Semaphore::new(1)),
            });
            window.users += 1;
            (WindowUse(self.clone(), key), window.room.clone(), window.front.clone())
        };
        let (actor_use, actor_room, front) = enter(of_actor, actor_window);
        let (type_use, type_room, _) = enter(of_type, type_window);
        let units = units_of(request);
        async move {
            let front = front.acquire_owned().await.expect("never closed");
            let of_actor =
                actor_room.acquire_many_owned(units.min(actor_window)).await.expect("never closed");
            let of_type = type_room.acquire_many_owned(units).await.expect("never closed");
            (Credit::new((of_type, of_actor, actor_use, type_use)), front)
        }
    }
}
