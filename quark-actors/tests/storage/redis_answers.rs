//! Answers that are missing, of another kind or for another command. None passes for a stored commit, or for "nothing is there".

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quark_actors::Delivered;
use quark_actors::storage::items::Span;
use quark_actors::storage::queues::{PageSize, Queue};
use quark_actors::storage::{ActorKey, Store, Tag};
use quark_testbed::{Redis, RedisProxy};

use crate::messages::{change, poll, received, send};
use crate::support::eventually;
use crate::{ann, commit, fence, record, store, unavailable};

/// Returns a Redis, a proxy for it, and a store that has connected through that.
async fn behind_a_proxy(parameters: &str) -> (Redis, RedisProxy, Arc<dyn Store>) {
    let redis = Redis::start(&[]).unwrap();
    let proxy = RedisProxy::start(&redis.address()).unwrap();
    let store = store(&format!("{}{parameters}", proxy.url()));
    store.id().await.unwrap();
    (redis, proxy, store)
}

async fn assert_in_doubt(store: &dyn Store, said: &str) {
    let error = commit(store, vec![fence(ann(), Tag::random())]).await.remove(0).unwrap_err();
    assert!(unavailable(&error).contains(said), "{error}");
    assert_eq!(error.delivered(), Delivered::Unknown, "{error}");
}

#[tokio::test]
async fn an_answer_of_another_kind_does_not_say_that_nothing_is_stored() {
    let (_redis, proxy, store) = behind_a_proxy("").await;
    let (commits, reminders) = (store.commits().unwrap(), store.reminders().unwrap());
    let (queues, size) = (commits.queues().unwrap(), PageSize { queues: 1, each: 1, bytes: 1 });
    let span = Span { keys: Bytes::new()..Bytes::from("z"), most: 1, is_reversed: false };
    let mut accepted = Vec::new();
    for answer in ["$-1\n", "*0\n", "*1\n$-1\n", ":0\n", "+OK\n"] {
        let mut check = |what, is_accepted: bool| accepted.extend(is_accepted.then_some((what, answer)));
        proxy.answer(&["HMGET", "HGET", "ZRANGE"].map(|command| (command, answer)));
        check("state", store.load(ann()).await.is_ok());
        check("items", commits.items().unwrap().read_items(ann(), span.clone()).await.is_ok());
        check("due messages", queues.due_messages(ann(), SystemTime::now(), size).await.is_ok());
        if answer != "$-1\n" {
            check("reminder", reminders.load_reminder(ann(), "close".into()).await.is_ok());
            check("key", queues.load_key(ann(), "add\n1".into()).await.is_ok());
            proxy.answer(&[(":mark:", answer)]);
            check("mark", commits.read(ann()).await.is_ok());
            proxy.answer(&[("quark:store\r", answer)]);
            check("id", crate::store(&proxy.url()).load(ann()).await.is_ok());
        }
        if answer != "*0\n" {
            proxy.answer(&[("ZRANGE", answer)]);
            check("states", store.list(None, None, 1).await.is_ok());
            check("reminders", reminders.list_reminders(None, None, 1).await.is_ok());
            check("next reminders", reminders.next_reminders(vec![0], 1).await.is_ok());
            check("keys", queues.list_keys(None, 1).await.is_ok());
            check("queues", queues.list_queues(vec![0], None, 1).await.is_ok());
            check("due queues", queues.due_queues(vec![0], SystemTime::now(), None, 1).await.is_ok());
            check("queue", queues.read_queue(ann(), Queue::JOBS, None, 1).await.is_ok());
        }
    }
    assert_eq!(accepted, []);
}

#[tokio::test]
async fn half_a_record_is_not_a_missing_one() {
    let (_redis, proxy, store) = behind_a_proxy("").await;
    proxy.answer(&[("HMGET", "*3\n$-1\n$2\n{}\n$-1\n")]);
    assert!(unavailable(&store.load(ann()).await.unwrap_err()).contains("has an unreadable record"));
}

#[tokio::test]
async fn an_answer_of_another_kind_leaves_a_commit_in_doubt() {
    let (_redis, proxy, store) = behind_a_proxy("").await;
    for answer in ["$-1\n", "*0\n", ":0\n", ":4\n", "+OK\n", "*1\n$4\nmark\n", "*2\n$5\nunmet\n:0\n"] {
        proxy.answer(&[("EVAL", answer)]);
        assert_in_doubt(&*store, "an answer of another kind").await;
    }
}

#[tokio::test]
async fn only_a_number_of_replicas_confirms_a_commit() {
    let (_redis, proxy, store) = behind_a_proxy("?replicas=1").await;
    for answer in ["$-1\n", "*0\n", "+OK\n"] {
        proxy.answer(&[("WAIT\r", answer)]);
        assert_in_doubt(&*store, "WAIT was not answered with a number").await;
    }
}

#[tokio::test]
async fn the_answer_to_another_command_is_not_taken_for_that_of_a_commit() {
    let (_redis, proxy, store) = behind_a_proxy("").await;
    // A success that comes late, and then the commit's own answer.
    proxy.answer(&[("EVAL", ":1\n*1\n$7\nexpired\n")]);
    assert_in_doubt(&*store, "the answers do not belong to the commands").await;
    proxy.answer(&[]);
    assert!(store.save(ann(), None, record("")).await.unwrap(), "a new connection is in step");
}

#[tokio::test]
async fn a_message_stays_in_its_outbox_until_its_arrival_is_confirmed() {
    let (_redis, proxy, _) = behind_a_proxy("").await;
    // The proxy passes for a Redis Cluster with one node.
    let slots = format!("*1\n*3\n:0\n:16383\n*2\n$9\n127.0.0.1\n:{}\n", proxy.port());
    let (store, bob) =
        (store(&proxy.url().replace("redis:", "redis+cluster:")), ActorKey::new("Cart", "bob"));
    proxy.answer(&[("SLOTS", &slots), ("local highest", "$-1\n")]);
    change(&*store, &ann(), vec![send(&ann(), &bob, 1)]).await.unwrap();
    let problem = eventually("the health names it", || async { store.commits().unwrap().problem() }).await;
    assert!(problem.contains("an answer of another kind"), "{problem}");
    proxy.answer(&[("SLOTS", &slots)]);
    eventually("the message arrives", || async {
        poll(&*store, vec![ann().partition()]).await.unwrap();
        (received(&*store, &ann(), &bob).await.unwrap() == [1]).then_some(())
    })
    .await;
}
