//! Turns of interleaved methods that await.

use std::time::Duration;

use quark_actors::collections::Map;
use quark_actors::host::Options;
use quark_actors::{Beside, Result, Silo, Turn, WithActors as _, actor, in_turn};
use tokio::sync::oneshot;

const VOTES: Map<String, u32> = Map::new("votes");

struct Poll;

async fn count_vote(turn: &mut Turn<u32>, name: &str) -> Result<u32> {
    let votes = VOTES.get(turn, name).await?.unwrap_or(0) + 1;
    tokio::task::yield_now().await;
    **turn += 1;
    VOTES.insert(turn, name, &votes).map(|()| votes)
}

#[actor(state = u32)]
impl Poll {
    #[interleaved]
    async fn vote(&self, poll: Beside<u32>, name: String) -> Result<u32> {
        in_turn(&poll, async |turn| count_vote(turn, &name).await).await?
    }

    #[interleaved]
    async fn vote_badly(&self, poll: Beside<u32>, how: String) -> Result<()> {
        let (leave, left) = oneshot::channel();
        let turn = in_turn(&poll, async |turn| {
            count_vote(turn, "ann").await?;
            match how.as_str() {
                "refuse" => return Err("refused".into()),
                "panic" => panic!("broken"),
                "leave" => drop(leave.send(())),
                _ => {}
            }
            std::future::pending().await
        });
        tokio::select! {
            ended = turn => ended?,
            Ok(()) = left => Err("left".into()),
        }
    }

    async fn total(&self, total: &mut Turn<u32>) -> u32 {
        **total
    }
}

async fn silo(name: &str) -> Silo {
    let url = format!("memory://{name}");
    let options = Options { turn_timeout: Duration::from_secs(5), ..Options::default() };
    Silo::builder("a")
        .membership(url.parse().unwrap())
        .storage(&url)
        .actor_with(options, |_| Poll)
        .start()
        .await
        .unwrap()
}

#[tokio::test]
async fn a_read_and_a_write_of_a_map_are_one_turn() {
    let silo = silo("votes").await;
    let poll = Poll::at(&silo, "1");
    let mut counts =
        futures_util::future::try_join_all((0..10).map(|_| poll.vote("ann".to_owned()))).await.unwrap();
    counts.sort_unstable();
    assert_eq!((counts, poll.total().await), ((1..=10).collect(), Ok(10)));
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_does_not_end_well_stores_nothing_and_frees_its_actor() {
    let silo = silo("bad-votes").await;
    let poll = Poll::at(&silo, "1");
    for (how, said) in
        [("refuse", "refused"), ("panic", "broken"), ("leave", "left"), ("hang", "turn_timeout")]
    {
        let error = poll.vote_badly(how.to_owned()).await.unwrap_err();
        assert!(error.message().contains(said), "{error}");
    }
    assert_eq!((poll.vote("ann".to_owned()).await, poll.total().await), (Ok(1), Ok(1)));
}
