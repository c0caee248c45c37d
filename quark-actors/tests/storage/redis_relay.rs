//! Messages between the shards of a Redis Cluster.

use std::cell::{Cell, RefCell};
use std::ops::Range;

use futures_util::future::join_all;
use quark_actors::storage::commit::{Commit, Outcome, RowChange};
use quark_actors::storage::jobs::JobChange;
use quark_actors::storage::{ActorKey, Store, Tag};
use quark_actors::{Delivered, Result};

use crate::jobs::{job_of, new_job};
use crate::messages::{calls, change, poll, received, remove, send};
use crate::servers::{Nodes, Server};
use crate::support::eventually;
use crate::{commit, fence, store};

/// An actor whose partition is on a certain node.
struct Placed {
    actor: ActorKey,
    /// What the keys of its partition's messages begin with.
    mail: String,
}

async fn on(nodes: &Nodes, node: usize) -> Placed {
    for id in 0.. {
        let actor = ActorKey::new("Account", id.to_string());
        let mail = format!("quark:{{{:03x}}}:mail", actor.partition());
        if nodes.node_of(&mail).await == node {
            return Placed { actor, mail };
        }
    }
    unreachable!()
}

impl Placed {
    async fn sends(&self, store: &dyn Store, to: &Self, numbers: Range<u64>) -> Result<()> {
        change(store, &self.actor, numbers.map(|number| send(&self.actor, &to.actor, number)).collect()).await
    }

    async fn has(&self, store: &dyn Store, from: &Self) -> Vec<u64> {
        eventually("the queue can be read", || async { received(store, &from.actor, &self.actor).await.ok() })
            .await
    }

    /// Returns the number of messages in its partition's outboxes.
    async fn unsent(&self, node: &Server) -> usize {
        let fields: Vec<String> = node.ask(&format!("HKEYS {}-rows", self.mail)).await;
        let count = fields.iter().filter(|field| field.starts_with("o:")).count();
        count.max(node.ask(&format!("ZLEXCOUNT {}-index (o: (o;", self.mail)).await)
    }

    /// Polls its partition until the outboxes are empty.
    async fn recovers(&self, store: &dyn Store, node: &Server) {
        eventually("the outboxes are empty", || async {
            poll(store, vec![self.actor.partition()]).await.ok()?;
            (self.unsent(node).await == 0).then_some(())
        })
        .await;
    }
}

async fn has_problem(store: &dyn Store, said: &str) {
    let problem = || async { store.commits().unwrap().problem().filter(|problem| problem.contains(said)) };
    assert!(eventually(said, problem).await.starts_with("messages wait on their way between the shards"));
}

#[tokio::test]
async fn messages_arrive_without_a_poll_and_many_relays_keep_them_once_and_in_order() {
    let nodes = Nodes::start().await;
    let (ann, bob, sender) = (on(&nodes, 0).await, on(&nodes, 1).await, store(&nodes.url()));
    // On a busy machine, a commit may return without its message.
    let sent = Cell::new(0);
    eventually("a message is there when its commit returns", || async {
        let number = sent.replace(sent.get() + 1);
        ann.sends(&*sender, &bob, number..number + 1).await.unwrap();
        bob.has(&*sender, &ann).await.contains(&number).then_some(())
    })
    .await;

    let (is_done, handled) = (Cell::new(false), RefCell::new(Vec::new()));
    let sending = async {
        for count in [1, 3, 1_200].into_iter().chain([2; 50]) {
            ann.sends(&*sender, &bob, sent.replace(sent.get() + count)..sent.get()).await.unwrap();
        }
        eventually("all is relayed", || async { (ann.unsent(&nodes.0[0]).await == 0).then_some(()) }).await;
        is_done.set(true);
    };
    let handle = async || {
        let numbers = bob.has(&*sender, &ann).await;
        let rows = numbers.iter().map(|number| remove(&ann.actor, *number)).collect();
        change(&*sender, &bob.actor, rows).await.unwrap();
        handled.borrow_mut().extend(numbers);
    };
    let handling = async {
        while !is_done.get() {
            handle().await;
        }
    };
    let rivals = [(); 2].map(async |()| {
        let rival = store(&nodes.url());
        rival.id().await.unwrap();
        while !is_done.get() {
            poll(&*rival, vec![ann.actor.partition()]).await.unwrap();
        }
    });
    tokio::join!(sending, handling, join_all(rivals));
    handle().await;
    assert_eq!(handled.take(), (0..sent.get()).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_silent_or_full_target_fails_no_commit_and_holds_up_no_other_and_a_poll_catches_up() {
    let nodes = Nodes::start().await;
    let (ann, bob, eve) = (on(&nodes, 0).await, on(&nodes, 1).await, on(&nodes, 2).await);
    let sender = store(&nodes.url());
    sender.id().await.unwrap();
    nodes.0[1].tell("CONFIG SET maxmemory 1").await;
    ann.sends(&*sender, &bob, 0..1_500).await.unwrap();
    has_problem(&*sender, "raise maxmemory").await;
    nodes.0[1].signal("STOP");
    for number in 1_500..1_520 {
        let rows = [&bob, &eve].map(|to| send(&ann.actor, &to.actor, number));
        change(&*sender, &ann.actor, rows.into()).await.unwrap();
    }
    eventually("the other shard has all", || async {
        (eve.has(&*sender, &ann).await.len() == 20).then_some(())
    })
    .await;
    nodes.0[1].signal("CONT");
    nodes.settle().await;

    // The sender's process might have crashed.
    let other = store(&nodes.url());
    nodes.0[1].tell("CONFIG SET maxmemory 0").await;
    eventually("the store is back", || async { other.id().await.ok() }).await;
    ann.recovers(&*other, &nodes.0[0]).await;
    assert_eq!(bob.has(&*other, &ann).await, (0..1_520).collect::<Vec<_>>());
}

#[tokio::test]
async fn the_child_of_a_running_job_reaches_a_full_shard() {
    let nodes = Nodes::start().await;
    let (ann, bob, sender) = (on(&nodes, 0).await, on(&nodes, 1).await, store(&nodes.url()));
    sender.id().await.unwrap();
    nodes.0[1].tell("CONFIG SET maxmemory 1").await;
    let child = RowChange::Job(job_of(&bob.actor), JobChange::Start(new_job(1_000)).into());
    change(&*sender, &ann.actor, vec![child]).await.unwrap();
    eventually("the outbox is empty", || async { (ann.unsent(&nodes.0[0]).await == 0).then_some(()) }).await;
}

#[tokio::test]
async fn an_outbox_that_comes_back_doubles_nothing_and_its_numbers_never_go_back() {
    let nodes = Nodes::start().await;
    let (ann, bob, sender) = (on(&nodes, 0).await, on(&nodes, 1).await, store(&nodes.url()));
    let (source, target) = (&nodes.0[0], &nodes.0[1]);
    sender.id().await.unwrap();
    target.tell("CONFIG SET maxmemory 1").await;
    ann.sends(&*sender, &bob, 0..2).await.unwrap();
    has_problem(&*sender, "raise maxmemory").await;
    let keys = [format!("{}-rows", ann.mail), format!("{}-index", ann.mail)];
    for key in &keys {
        source.tell(&format!("COPY {key} {key}-copy")).await;
    }
    target.tell("CONFIG SET maxmemory 0").await;
    poll(&*store(&nodes.url()), vec![ann.actor.partition()]).await.unwrap();
    assert_eq!(ann.unsent(source).await, 2, "a process that only reads changes nothing");
    ann.recovers(&*sender, source).await;
    change(&*sender, &bob.actor, vec![remove(&ann.actor, 0)]).await.unwrap();

    // As after a crash of the relay between its push and its deletion.
    for key in &keys {
        source.tell(&format!("RENAME {key}-copy {key}")).await;
    }
    target.tell("CONFIG RESETSTAT").await;
    ann.recovers(&*sender, source).await;
    assert_eq!(bob.has(&*sender, &ann).await, [1]);
    assert!(calls(target, "hset").await > 0, "WAIT needs a write, also for duplicates");

    // The source forgets its last number, and then its clock is far behind.
    source.tell(&format!("DEL {}-rows", ann.mail)).await;
    ann.sends(&*sender, &bob, 2..3).await.unwrap();
    ann.recovers(&*sender, source).await;
    source.tell(&format!("HSET {}-rows posted 9000000000000000", ann.mail)).await;
    target.tell(&format!("HSET {}-rows h:{:03x} 9000000000000000", bob.mail, ann.actor.partition())).await;
    ann.sends(&*sender, &bob, 3..5).await.unwrap();
    ann.recovers(&*sender, source).await;
    assert_eq!(bob.has(&*sender, &ann).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_replicas_of_the_source_confirm_before_the_push_and_those_of_the_target_before_the_deletion() {
    let nodes = Nodes::start().await;
    let _replica = nodes.add_replica_of(2).await;
    let (alone, copied) = (on(&nodes, 0).await, on(&nodes, 2).await);
    let open = || store(&format!("{}?replicas=1", nodes.url()));
    let [sender, other, third] = [(); 3].map(|()| open());

    let error = alone.sends(&*sender, &copied, 0..1).await.unwrap_err();
    assert_eq!(error.delivered(), Delivered::Unknown);
    other.id().await.unwrap();
    nodes.0[0].tell("CONFIG RESETSTAT").await;
    poll(&*other, vec![alone.actor.partition()]).await.unwrap();
    has_problem(&*other, "0 of the 1 required replicas").await;
    assert!(calls(&nodes.0[0], "hset").await > 0, "WAIT needs a write, also for a read");
    assert_eq!((copied.has(&*sender, &alone).await, alone.unsent(&nodes.0[0]).await), (vec![], 1));

    eventually("the replica confirms", || async { copied.sends(&*third, &alone, 0..1).await.ok() }).await;
    has_problem(&*third, "0 of the 1 required replicas").await;
    assert_eq!(alone.has(&*sender, &copied).await, [0]);
    assert!(copied.unsent(&nodes.0[2]).await > 0);
}

#[tokio::test]
async fn with_replicas_the_failovers_of_source_and_target_lose_and_double_nothing() {
    let mut nodes = Nodes::start().await;
    let (source, _target) = tokio::join!(nodes.add_replica_of(0), nodes.add_replica_of(1));
    let (ann, bob) = (on(&nodes, 0).await, on(&nodes, 1).await);
    let store = store(&format!("{}?replicas=1", nodes.url()));
    let (sent, is_done, handled) = (Cell::new(0), Cell::new(false), RefCell::new(Vec::new()));
    // Each commit has a tag, so that it can be repeated until it is confirmed.
    let turn = async |actor: &ActorKey, count: u64, row| {
        let mut turn = Commit { rows: vec![row], ..fence(actor.clone(), Tag(count + 1)) };
        turn.record.as_mut().unwrap().expects = (count > 0).then_some(Tag(count));
        let stored = || async { commit(&*store, vec![turn.clone()]).await.remove(0).ok() };
        assert_eq!(eventually("a commit is decided", stored).await, Outcome::Stored);
    };
    let sending = async {
        while !is_done.get() {
            turn(&ann.actor, sent.get(), send(&ann.actor, &bob.actor, sent.get())).await;
            sent.set(sent.get() + 1);
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    let handle = async || {
        for number in bob.has(&*store, &ann).await.into_iter().take(20) {
            let count = handled.borrow().len() as u64;
            turn(&bob.actor, count, remove(&ann.actor, number)).await;
            handled.borrow_mut().push(number);
        }
    };
    let handling = async {
        while !is_done.get() {
            handle().await;
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    let faults = async {
        for node in [Some(1), Some(0), None] {
            let goal = sent.get() + 20;
            eventually("messages are sent", || async { (sent.get() >= goal).then_some(()) }).await;
            let Some(node) = node else { break };
            let id: String = nodes.0[node].ask("CLUSTER MYID").await;
            nodes.0[node].kill();
            eventually("the replica takes over", || async {
                let known: String = nodes.0[2].ask("CLUSTER NODES").await;
                (!known.contains(&format!("slave {id}"))).then_some(())
            })
            .await;
            nodes.0[node].revive().await;
            eventually("the former primary is a replica", || async {
                let info: String = nodes.0[node].try_ask("INFO replication").await.ok()?;
                info.contains("master_link_status:up").then_some(())
            })
            .await;
        }
        is_done.set(true);
    };
    tokio::join!(sending, handling, faults);
    ann.recovers(&*store, &source).await;
    let mut all = handled.take();
    all.extend(bob.has(&*store, &ann).await);
    assert_eq!(all, (0..sent.get()).collect::<Vec<_>>());
}
