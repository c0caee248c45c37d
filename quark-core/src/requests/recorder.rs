//! Lets the replay of a job repeat nothing that its code has asked of Quark. Not a stable interface.
//!
//! Whatever makes one of the [requests](Asked::kind) first asks the [`Recorder`] of the running job, if there is one.

use std::fmt::Debug;

use bytes::Bytes;

use crate::requests::handler::BoxFuture;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, Result};

/// The code that makes a request: the number of a step in its run, and that of its attempt. Zeros stand for the job's own code.
pub type Asker = (u64, u32);

/// Keeps the requests of one run of a job.
pub trait Recorder: Debug + Send + Sync {
    /// Returns what becomes of a request that is about to be made.
    fn recall(&self, asker: Asker, request: &Asked<'_>) -> Recall;
}

/// What identifies a request. Its options and its key do not.
pub struct Asked<'a> {
    /// `call`, `notification`, `start`, `message`, `signal`, `cancellation` or `search`.
    pub kind: &'static str,
    /// The type of an actor, or the name of a task.
    pub actor_type: &'a str,
    /// Empty if Quark chooses it.
    pub id: &'a str,
    /// The name of the method, or of the signal.
    pub name: &'a str,
    /// That of the arguments.
    pub encoding: &'a str,
    /// The arguments, or the value of the signal.
    pub arguments: &'a [u8],
}

impl<'a> Asked<'a> {
    /// Returns `None` for the calls that Quark makes itself.
    pub(crate) fn of(kind: &'static str, call: &'a Envelope) -> Option<Self> {
        let (actor_type, name) = (&*call.actor_type, &*call.method_name);
        let (id, encoding, arguments) = (&*call.actor_id, &*call.encoding, &*call.payload);
        let is_own = actor_type.starts_with("quark.") || name.starts_with("quark.");
        (!is_own).then_some(Self { kind, actor_type, id, name, encoding, arguments })
    }
}

/// Takes the answer to a request. If it is dropped, a replay makes the request again.
pub type Recording = Box<dyn FnOnce(&Result<Bytes>) + Send + Sync>;

/// What becomes of a request.
#[derive(Default)]
pub enum Recall {
    /// It is made, and no replay would repeat it.
    #[default]
    Unrecorded,
    /// It is made, and its answer is recorded.
    New(Recording),
    /// An earlier run has made it, and has got this answer.
    Known(Result<Bytes>),
    /// It holds its job, and fails once the run has ended.
    Held(BoxFuture<'static, Error>),
}

impl Recall {
    /// Returns the answer, for which it awaits `request` only if that is to be made.
    ///
    /// # Errors
    /// Those of the request.
    pub async fn or_make(self, request: impl Future<Output = Result<Bytes>>) -> Result<Bytes> {
        let recording = match self {
            Self::Unrecorded => None,
            Self::New(recording) => Some(recording),
            Self::Known(answer) => return answer,
            Self::Held(held) => return Err(held.await),
        };
        let answer = request.await;
        recording.into_iter().for_each(|recording| recording(&answer));
        answer
    }
}

/// The recordings of those requests in a list that are to be made.
pub struct Recordings(Vec<Option<Recording>>);

impl Recordings {
    /// Also returns the known answer of each request, or `None` if it is to be made.
    ///
    /// # Errors
    /// The first that is known, or that of a held job.
    pub async fn of(recalls: Vec<Recall>) -> Result<(Self, Vec<Option<Bytes>>)> {
        let (mut recordings, mut known) = (Vec::new(), Vec::new());
        for recall in recalls {
            known.push(match recall {
                Recall::Known(answer) => Some(answer?),
                Recall::Held(held) => return Err(held.await),
                Recall::Unrecorded => {
                    recordings.push(None);
                    None
                }
                Recall::New(recording) => {
                    recordings.push(Some(recording));
                    None
                }
            });
        }
        Ok((Self(recordings), known))
    }

    /// Takes a function that returns the answer for each position among the requests that were made.
    pub fn record(self, answer: impl Fn(usize) -> Result<Bytes>) {
        for (position, recording) in self.0.into_iter().enumerate() {
            recording.into_iter().for_each(|recording| recording(&answer(position)));
        }
    }
}
