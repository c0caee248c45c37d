//! Ownership watches and queries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_core::{
    Caller, Client, Delivered, ErrorKind, HashRanges, OwnershipChange, OwnershipWatch, Placement, Request,
    Silo, SiloBuilder, View, hash,
};
use quark_testbed::InTime as _;
use redis::AsyncCommands as _;

use crate::support::{LIMIT, raw, redis_url};

fn silo(id: &str, cluster: &str) -> SiloBuilder {
    Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap())
}

async fn start(builder: SiloBuilder) -> Silo {
    builder.handler(|_: Request| async { Ok("") }).start().await.unwrap()
}

async fn next(watch: &mut OwnershipWatch) -> Option<OwnershipChange> {
    tokio::time::timeout(LIMIT, watch.changed()).await.in_time("the ownership changes")
}

fn ranges(caller: &Caller, id: &Silo) -> HashRanges {
    caller.view().ring("T").ranges(id.id().as_str())
}

#[tokio::test]
async fn a_watch_reports_owned_ranges_then_losses_and_gains() {
    let a = start(silo("a", "takes")).await;
    let mut heard = a.watch_ownership(None).unwrap();
    let first = next(&mut heard).await.unwrap();
    assert_eq!((&first.gained, &first.lost), (&HashRanges::all(), &HashRanges::new()));
    let b = start(silo("b", "takes")).await;
    let second = next(&mut heard).await.unwrap();
    assert_eq!(second.lost, ranges(&a, &b));
    assert_eq!((&second.owned, second.view_version), (&ranges(&a, &a), a.view_version()));
    for i in 0..200 {
        let id = i.to_string();
        assert_eq!(a.owns("T", &id).unwrap(), second.owned.contains_actor("T", &id));
        assert_eq!(b.owns("T", &id).unwrap(), second.lost.contains_actor("T", &id));
    }
    b.stop(LIMIT).await.unwrap();
    let third = next(&mut heard).await.unwrap();
    assert_eq!((third.gained, third.owned), (second.lost, HashRanges::all()));
    assert!(third.view_version > second.view_version);
}

#[tokio::test]
async fn a_leaving_silo_loses_everything_before_the_watch_ends() {
    let (a, b) = (start(silo("a", "leaves")).await, start(silo("b", "leaves")).await);
    let mut heard = b.watch_ownership(None).unwrap();
    let owned = next(&mut heard).await.unwrap().owned;
    let caller = b.caller().clone();
    let (sender, is_let_go) = tokio::sync::oneshot::channel::<()>();
    let keeps = std::sync::Mutex::new(Some(is_let_go));
    let c = silo("c", "leaves")
        .handler(move |_: Request| {
            let is_let_go = keeps.lock().unwrap().take();
            async move {
                if let Some(is_let_go) = is_let_go {
                    let _ = is_let_go.await;
                }
                Ok("")
            }
        })
        .start()
        .await
        .unwrap();
    assert!(!next(&mut heard).await.unwrap().lost.is_empty());
    let mut heard_by_c = c.watch_ownership(None).unwrap();
    let of_c = next(&mut heard_by_c).await.unwrap().owned;
    let id = (0..).map(|i: u32| i.to_string()).find(|id| c.owns("T", id).unwrap()).unwrap();
    let call = tokio::spawn({
        let call = a.call(("T", id.clone()), "", "").timeout(LIMIT);
        async move { call.await }
    });
    // The silo owns nothing any more while it still answers received requests.
    let stopping = tokio::spawn(async move {
        c.stop(LIMIT).await.unwrap();
        c
    });
    assert_eq!(next(&mut heard_by_c).await.unwrap().lost, of_c);
    assert!(!stopping.is_finished());
    sender.send(()).unwrap();
    call.await.unwrap().unwrap();
    assert_eq!(next(&mut heard_by_c).await, None);
    let c = stopping.await.unwrap();
    assert!(!c.owns("T", &id).unwrap());
    assert_eq!(next(&mut heard).await.unwrap().owned, owned);
    // A dropped silo loses everything, too.
    drop(b);
    assert_eq!((next(&mut heard).await.unwrap().lost, next(&mut heard).await), (owned, None));
    assert!((0..100).all(|i| !caller.owns("T", &i.to_string()).unwrap()));
}

#[tokio::test]
async fn a_leaving_silo_loses_everything_regardless_of_its_view() {
    let a = Silo::builder("a").membership("memory://leaves-late?lag_ms=30000".parse().unwrap());
    let a = start(a).await;
    let mut heard = a.watch_ownership(None).unwrap();
    next(&mut heard).await.unwrap();
    let caller = a.caller().clone();
    let stopping = tokio::spawn(async move { a.stop(LIMIT).await.unwrap() });
    assert_eq!(next(&mut heard).await.unwrap().lost, HashRanges::all());
    assert!(caller.is_running() && !caller.owns("T", "1").unwrap());
    assert!(
        caller.owner("T", "1").unwrap().is_some_and(|owner| owner.as_str() == "a"),
        "its view has not changed yet"
    );
    assert_eq!(next(&mut heard).await, None);
    stopping.await.unwrap();
}

#[tokio::test]
async fn a_stop_waits_until_the_host_has_handled_the_loss() {
    let a = start(silo("a", "hands over")).await;
    let mut heard = a.watch_ownership(None).unwrap();
    let unheard = a.watch_ownership(None).unwrap();
    next(&mut heard).await.unwrap();
    let (sender, mut has_ended) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        a.stop(LIMIT).await.unwrap();
        sender.send(a).map_err(drop).unwrap();
    });
    assert_eq!(next(&mut heard).await.unwrap().lost, HashRanges::all());
    // The host is still handling the change.
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(has_ended.try_recv().is_err());
    assert_eq!(next(&mut heard).await, None);
    tokio::time::timeout(LIMIT, has_ended).await.unwrap().unwrap();
    // A host that was never told of a gain need not be told of the loss.
    assert_eq!(unheard.take(), None);
}

#[tokio::test]
async fn a_stop_waits_for_an_unresponsive_host_only_until_its_deadline() {
    let a = start(silo("a", "deaf")).await;
    let mut heard = a.watch_ownership(None).unwrap();
    next(&mut heard).await.unwrap();
    tokio::time::timeout(LIMIT, a.stop(Duration::from_millis(50))).await.unwrap().unwrap();
    assert_eq!((next(&mut heard).await.unwrap().lost, next(&mut heard).await), (HashRanges::all(), None));
}

#[tokio::test]
async fn rings_are_watched_by_declared_type() {
    let all = start(silo("all", "types")).await;
    let declares = silo("declares", "types")
        .handler_for("Counter", |_: Request| async { Ok("") })
        .handler_for("Greeter", |_: Request| async { Ok("") });
    let mut counter = all.watch_ownership(Some("Counter")).unwrap();
    let mut other = all.watch_ownership(None).unwrap();
    assert_eq!(next(&mut counter).await.unwrap().owned, HashRanges::all());
    assert_eq!(next(&mut other).await.unwrap().owned, HashRanges::all());
    let declares = declares.start().await.unwrap();
    let taken = next(&mut counter).await.unwrap().lost;
    assert_eq!(taken, declares.view().ring("Counter").ranges("declares"));
    let mut its = declares.watch_ownership(Some("Counter")).unwrap();
    assert_eq!(next(&mut its).await.unwrap().owned, taken);
    drop(its);
    declares.stop(LIMIT).await.unwrap();
    assert_eq!(next(&mut counter).await.unwrap().gained, taken);
    // The ring of types that no silo declares has not changed.
    drop(counter);
    drop(all);
    assert_eq!(next(&mut other).await.unwrap().lost, HashRanges::all());

    let message = |actor_type| declares.watch_ownership(actor_type).unwrap_err().message().to_owned();
    assert!(message(None).contains("actor_type") && message(None).contains("Counter, Greeter"));
    assert!(message(Some("Other")).contains("\"Other\""));
    assert!(message(Some("")).contains("actor_type"));
    assert_eq!(declares.owns("T", "a\0b").unwrap_err().kind(), ErrorKind::InvalidArgument);
}

#[tokio::test]
async fn a_silo_with_a_single_type_need_not_name_it() {
    let counter = silo("a", "one type").handler_for("Counter", |_: Request| async { Ok("") });
    let counter = counter.start().await.unwrap();
    let mut heard = counter.watch_ownership(None).unwrap();
    assert_eq!(next(&mut heard).await.unwrap().owned, HashRanges::all());
    assert!(counter.owns("Counter", "1").unwrap() && !counter.owns("Other", "1").unwrap());
}

#[tokio::test]
async fn a_client_owns_nothing() {
    let _a = start(silo("a", "client")).await;
    let client = Client::builder().membership("memory://client".parse().unwrap()).start().await.unwrap();
    assert!(!client.owns("T", "1").unwrap());
    let mut heard = client.watch_ownership(None).unwrap();
    client.stop(Duration::ZERO).await.unwrap();
    assert_eq!(next(&mut heard).await, None);
}

#[tokio::test]
async fn requests_wait_for_the_opener_and_the_first_change_does_not() {
    let a = start(silo("a", "opener")).await;
    let builder = silo("b", "opener").handler(|_: Request| async { Ok("b") });
    let b = builder.start_closed().await.unwrap();
    let mut heard = b.watch_ownership(None).unwrap();
    let first = next(&mut heard).await.unwrap();
    let id = (0..).map(|i: u32| i.to_string()).find(|id| first.gained.contains_actor("T", id)).unwrap();
    let call = a.call(("T", id), "", "").timeout(LIMIT).into_future();
    tokio::pin!(call);
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut call).await.is_err());
    b.opener()();
    assert_eq!(call.await.unwrap(), "b");
}

/// The store reports a later incarnation of the silo's id. So the silo must have been evicted in between, although no
/// view shows it.
#[tokio::test]
async fn a_briefly_evicted_silo_loses_and_regains_everything() {
    let cluster = format!("test-ownership-{}", std::process::id());
    let builder = Silo::builder("me").membership(redis_url().parse().unwrap()).cluster(&cluster);
    let me = builder.handler(|_: Request| async { Ok("") }).start().await.unwrap();
    let mut heard = me.watch_ownership(None).unwrap();
    assert_eq!(next(&mut heard).await.unwrap().gained, HashRanges::all());
    let mut redis = raw(&redis_url()).await;
    let key = format!("{cluster}:silo:me");
    let row: String = redis.get(&key).await.unwrap();
    let before = me.view().silo("me").unwrap().incarnation;
    let later = row.replace(&format!("\"incarnation\":{before}"), &format!("\"incarnation\":{}", before + 1));
    assert_ne!(row, later);
    let _: () = redis.set(&key, later).await.unwrap();
    let _: () = redis.publish(format!("{cluster}:membership"), "join:me").await.unwrap();
    // Reported as two changes, or merged if the host reads late.
    let change = next(&mut heard).await.unwrap();
    assert_eq!(change.lost, HashRanges::all());
    if change.gained.is_empty() {
        assert_eq!(next(&mut heard).await.unwrap().gained, HashRanges::all());
    }
    assert!(me.owns("T", "1").unwrap());
    let stopping = tokio::spawn(async move { me.stop(LIMIT).await.unwrap() });
    assert_eq!((next(&mut heard).await.unwrap().lost, next(&mut heard).await), (HashRanges::all(), None));
    stopping.await.unwrap();
}

/// On a single-threaded runtime, sleeping stops everything, as if the process were suspended. The view does not change.
#[tokio::test]
async fn a_suspended_silo_owns_nothing_until_its_membership_is_confirmed() {
    let builder = Silo::builder("me").membership("gossip://127.0.0.1:0".parse().unwrap());
    let me = start(builder).await;
    let mut heard = me.watch_ownership(None).unwrap();
    assert_eq!(next(&mut heard).await.unwrap().gained, HashRanges::all());
    std::thread::sleep(Duration::from_millis(3_200));
    assert!(!me.owns("T", "1").unwrap());
    let lost = next(&mut heard).await.unwrap();
    assert_eq!((lost.lost, lost.owned), (HashRanges::all(), HashRanges::new()));
    let back = next(&mut heard).await.unwrap();
    assert_eq!((back.gained, back.view_version), (HashRanges::all(), lost.view_version));
    assert!(me.owns("T", "1").unwrap());
}

fn counting(id: &str, url: &str, count: &Arc<AtomicUsize>) -> SiloBuilder {
    let count = count.clone();
    Silo::builder(id).membership(url.parse().unwrap()).handler(move |_: Request| {
        count.fetch_add(1, Ordering::Relaxed);
        async { Ok("") }
    })
}

/// Each silo decides by its own view: the first considers the second the owner, the second the third, the third a
/// fourth.
#[tokio::test]
async fn a_request_is_forwarded_once_and_then_refused_with_the_view_of_the_refusing_silo() {
    let handled = Arc::new(AtomicUsize::new(0));
    let third = counting("third", "memory://refuses", &handled).start().await.unwrap();
    let fourth = counting("fourth", "memory://refuses", &handled).start().await.unwrap();
    for _ in 0..3 {
        counting("passing", "memory://refuses", &handled).start().await.unwrap().stop(LIMIT).await.unwrap();
    }
    until_views(&third, |view| view.silos().len() == 2).await;
    let others = format!("static://third@{}", third.endpoint());
    let second = counting("second", &others, &handled).start().await.unwrap();
    let others = format!("static://second@{}", second.endpoint());
    let first = counting("first", &others, &handled).start().await.unwrap();
    let goes_round = |id: &String| {
        let owner = |silo: &Silo| silo.owner("T", id).unwrap().unwrap().to_string();
        [owner(&first), owner(&second), owner(&third)] == ["second", "third", "fourth"]
    };
    let id = (0..).map(|i: u32| i.to_string()).find(goes_round).unwrap();
    let refusal = first.call(("T", id), "", "").timeout(Duration::from_secs(1)).await.unwrap_err();
    assert_eq!((refusal.kind(), refusal.delivered()), (ErrorKind::NotOwner, Delivered::No));
    assert!(refusal.is_retryable() && refusal.message().contains("third"), "{refusal}");
    assert_eq!(refusal.view_version(), Some(third.view_version()));
    assert!(third.view_version() > first.view_version().max(second.view_version()));
    assert_eq!(handled.load(Ordering::Relaxed), 0);
    drop(fourth);
}

async fn until_views(silo: &Silo, mut holds: impl FnMut(&Arc<View>) -> bool) {
    tokio::time::timeout(LIMIT, silo.watch().wait_for(&mut holds))
        .await
        .in_time("the condition holds")
        .unwrap();
}

#[tokio::test]
async fn calls_go_by_a_view_as_soon_as_a_watcher_has_it() {
    let start = |id: String| Silo::builder(id).membership("memory://watched-views".parse().unwrap()).start();
    let (first, mut others) = (start("first".into()).await.unwrap(), Vec::new());
    // Watchers are woken in an order that differs from one view to the next.
    for count in 2..40 {
        let (caller, mut views) = (Caller::clone(&first), first.watch());
        let seen = tokio::spawn(async move {
            views.wait_for(|view| view.silos().len() == count).await.unwrap();
            caller.silos().len()
        });
        tokio::task::yield_now().await;
        others.push(start(count.to_string()).await.unwrap());
        assert_eq!(seen.await.unwrap(), count);
    }
}

#[tokio::test]
async fn an_explanation_lists_the_owner_and_the_next_owners() {
    let a = silo("a", "explains").configure(|config| config.zone = Some("north".to_owned()));
    let a = a.placement("Anywhere", Placement::Random);
    let a = start(a).await;
    let (b, c) = (start(silo("b", "explains")).await, start(silo("c", "explains")).await);
    until_views(&a, |view| view.silos().len() == 3).await;
    for i in 0..50 {
        let id = i.to_string();
        let why = a.explain("T", &id).unwrap();
        let owner = why.owner.clone().unwrap();
        assert_eq!((why.view_version, why.serving), (a.view_version(), 3));
        assert_eq!(why.position, hash(&format!("T:{id}")));
        assert_eq!(Some(&owner.silo_id), a.owner("T", &id).unwrap().as_ref());
        assert_eq!(why.is_owned_here, owner.silo_id.as_str() == "a");
        assert_eq!(owner.zone.as_deref(), (owner.silo_id.as_str() == "a").then_some("north"));
        assert!(why.is_placed_by_ring && !a.explain("Anywhere", &id).unwrap().is_placed_by_ring);
        let next: Vec<_> = why.next_owners.iter().map(|info| info.silo_id.clone()).collect();
        assert_eq!(
            next,
            a.view().ring("T").next_owners(&format!("T:{id}"), 9).into_iter().cloned().collect::<Vec<_>>()
        );
    }
    assert!(a.explain("", "1").unwrap_err().message().contains("actor_type"));
    let nobody = Client::builder().membership("memory://nobody".parse().unwrap()).start().await.unwrap();
    let why = nobody.explain("T", "1").unwrap();
    assert_eq!((why.owner, why.next_owners.len(), why.serving, why.is_owned_here), (None, 0, 0, false));
    drop((b, c));
}

#[tokio::test]
async fn a_draining_silo_gains_nothing_until_it_resumes() {
    let [a, b, c] = ["a", "b", "c"].map(|id| start(silo(id, "drains")));
    let (a, b, c) = (a.await, b.await, c.await);
    for silo in [&a, &b, &c] {
        until_views(silo, |view| view.silos().count() == 3).await;
    }
    let (mut heard, mut heard_by_c) = (a.watch_ownership(None).unwrap(), c.watch_ownership(None).unwrap());
    let owned = next(&mut heard).await.unwrap().owned;
    let owned_by_c = next(&mut heard_by_c).await.unwrap().owned;
    a.drain().await.unwrap();
    assert_eq!(ranges(&a, &a), owned);
    until_views(&c, |view| view.silo("a").is_some_and(|info| info.is_draining())).await;
    b.stop(LIMIT).await.unwrap();
    until_views(&a, |view| view.silos().count() == 2).await;
    let change = next(&mut heard_by_c).await.unwrap();
    assert_eq!(change.owned, HashRanges::all().difference(&owned), "c takes over the ranges of b");
    assert_eq!((&change.lost, change.gained), (&HashRanges::new(), change.owned.difference(&owned_by_c)));
    for i in 0..100 {
        let id = i.to_string();
        let why = a.explain("T", &id).unwrap();
        assert_eq!((why.is_owned_here, c.owns("T", &id).unwrap()), {
            let is_kept = owned.contains_actor("T", &id);
            (is_kept, !is_kept)
        });
        let named: Vec<_> = why.next_owners.iter().map(|info| info.silo_id.clone()).collect();
        assert_eq!(named, a.next_owners("T", &id, 9).unwrap());
        let view = a.view();
        assert_eq!(named.iter().collect::<Vec<_>>(), view.ring("T").next_owners(&format!("T:{id}"), 9));
    }
    // Resuming causes the first change for `a`: neither the drain nor the leave of `b` changed its ranges.
    a.resume().await.unwrap();
    let change = next(&mut heard).await.unwrap();
    let mut plain = quark_core::HashRing::new();
    for id in ["a", "c"] {
        plain.add(id, 150).unwrap();
    }
    assert_eq!((&change.owned, &change.lost), (&plain.ranges("a"), &HashRanges::new()));
    assert_eq!(change.gained, change.owned.difference(&owned));
    assert_eq!(next(&mut heard_by_c).await.unwrap().lost, change.gained);
    // A change of weight is reported, too.
    a.set_virtual_nodes(300).await.unwrap();
    let heavier = next(&mut heard).await.unwrap();
    assert_eq!((&heavier.owned, heavier.view_version), (&ranges(&a, &a), a.view_version()));
    assert_eq!((heavier.gained.share() > 0.0, heavier.lost), (true, HashRanges::new()));
}
