//! The way of hints between the silos. It loses some, and delays others.

use futures_util::future::{self, BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use quark_core::hints::HintChannel;
use tokio::sync::broadcast;
use tokio::time::sleep;

use crate::plan::{millis, one_in, pick, up_to};

pub(crate) struct Air {
    texts: broadcast::Sender<String>,
    lost_percent: u8,
}

impl Air {
    pub(crate) fn new() -> Self {
        Self { texts: broadcast::Sender::new(64), lost_percent: 0 }
    }

    /// Returns it as one silo has it.
    pub(crate) fn with_own_losses(&self) -> Self {
        Self { texts: self.texts.clone(), lost_percent: pick(&[0, 0, 30, 100]) }
    }
}

impl HintChannel for Air {
    fn send(&self, text: String) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            sleep(up_to(millis(if one_in(20) { 500 } else { 2 }))).await;
            fastrand::u8(..100) < self.lost_percent || self.texts.send(text).is_ok()
        })
    }

    fn listen(&self) -> BoxFuture<'_, Option<BoxStream<'static, String>>> {
        let next = async |mut texts: broadcast::Receiver<_>| {
            Some((texts.recv().await.ok().filter(|_| !one_in(100))?, texts))
        };
        future::ready(Some(stream::unfold(self.texts.subscribe(), next).boxed())).boxed()
    }
}
