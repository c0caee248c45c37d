//! Sends queries to an observed program and matches its answers by their tags, since they arrive in any
//! order.

use std::collections::HashMap;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::Result;
use crate::process::Pipes;

/// The time limit for an answer: the longest SIGSTOP plus the longest call, with a margin for a loaded machine.
const LIMIT: Duration = Duration::from_secs(15);

/// An answer, with its timestamp in milliseconds on the monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueryAnswer {
    pub(crate) at: u64,
    pub(crate) found: String,
}

/// A connection to one process. Cheap to clone.
#[derive(Clone)]
pub(crate) struct QueryChannel(mpsc::UnboundedSender<Command>);

enum Command {
    Query(String, oneshot::Sender<QueryAnswer>),
    Leave,
}

/// A query that has been sent.
pub(crate) struct PendingQuery(oneshot::Receiver<QueryAnswer>);

impl QueryChannel {
    /// Must be called within a `LocalSet`, on which the connection runs until the program ends.
    pub(crate) fn new(pipes: Pipes) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        tokio::task::spawn_local(run_channel(pipes, commands));
        Self(sender)
    }

    /// Sends a query immediately; the answer can be awaited later.
    pub(crate) fn ask(&self, question: String) -> PendingQuery {
        let (sender, answer) = oneshot::channel();
        // If the program has ended, `PendingQuery::answer` returns an error.
        let _ = self.0.send(Command::Query(question, sender));
        PendingQuery(answer)
    }

    /// Closes the program's input, which tells it to leave.
    pub(crate) fn leave(&self) {
        let _ = self.0.send(Command::Leave);
    }
}

impl PendingQuery {
    pub(crate) async fn answer(self) -> Result<QueryAnswer> {
        match timeout(LIMIT, self.0).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err("a program ended before it had answered".into()),
            Err(_) => Err(format!("a program did not answer within {LIMIT:?}").into()),
        }
    }
}

async fn run_channel(pipes: Pipes, mut commands: mpsc::UnboundedReceiver<Command>) {
    let Pipes { input, mut output } = pipes;
    let mut input = Some(input);
    let mut waiting = HashMap::<u64, oneshot::Sender<QueryAnswer>>::new();
    for tag in 0_u64.. {
        let command = tokio::select! {
            line = output.next_line() => {
                let Ok(Some(line)) = line else { return };
                if let Some((tag, answer)) = parse(&line)
                    && let Some(asked) = waiting.remove(&tag)
                {
                    // The caller may have given up.
                    let _ = asked.send(answer);
                }
                continue;
            }
            command = commands.recv(), if input.is_some() => command,
        };
        match (command, &mut input) {
            (Some(Command::Query(question, asked)), Some(input)) => {
                waiting.insert(tag, asked);
                // An error means that the program has just exited; EOF on its output reports that.
                let _ = input.write_all(format!("{tag} {question}\n").as_bytes()).await;
            }
            _ => input = None,
        }
    }
}

fn parse(line: &str) -> Option<(u64, QueryAnswer)> {
    let mut parts = line.splitn(3, ' ');
    let tag = parts.next()?.parse().ok()?;
    let at = parts.next()?.parse().ok()?;
    Some((tag, QueryAnswer { at, found: parts.next()?.to_owned() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_its_tag_its_time_and_the_rest() {
        let answer = |at, found: &str| QueryAnswer { at, found: found.to_owned() };
        assert_eq!(parse("7 1234 ok rust-2"), Some((7, answer(1234, "ok rust-2"))));
        assert_eq!(parse("7 1234 "), Some((7, answer(1234, ""))), "nothing was found");
        for bad in ["", "7", "7 1234", "x 1 y", "7 x y"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
