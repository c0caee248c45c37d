//! The entries of a job and its claim, in transactions of PostgreSQL that overlap.

use std::cell::Cell;

use futures_util::future::join_all;
use quark_actors::storage::{ActorKey, Store};
use quark_testbed::Postgres;

use crate::jobs::{add, changes, claiming, job_of, key, running, start, update};
use crate::{commit, store};

#[tokio::test]
async fn no_entry_arrives_after_the_next_claim_has_read_the_entries() {
    let server = Postgres::start("").unwrap();
    let [one, two, rival] = [(); 3].map(|()| store(&server.url()));
    let is_stored =
        async |store: &dyn Store, one| commit(store, vec![one]).await.remove(0).unwrap().is_stored();
    let race = async |number: u32| {
        let (job, commits) = (job_of(&ActorKey::new("Cart", number.to_string())), rival.commits().unwrap());
        let entries =
            async || commits.jobs().unwrap().read_entries(job.clone(), 0, 10_000).await.unwrap().len();
        let (tried, stored) = (Cell::new(0), Cell::new(0));
        assert!(is_stored(&*rival, changes(&job, [start()])).await);
        for version in 0..20 {
            let next = || add(key("outcome", &tried.replace(tried.get() + 1).to_string()));
            let run = async |store: &dyn Store| {
                while is_stored(store, claiming(version, &job, next())).await {
                    stored.set(stored.get() + 1);
                }
            };
            let take_over = async {
                entries().await;
                assert!(is_stored(&*rival, changes(&job, [update(running(version + 1))])).await);
                entries().await
            };
            let ((), (), read) = tokio::join!(run(&*one), run(&*two), take_over);
            assert_eq!(read, stored.get());
        }
        stored.get()
    };
    let stored: usize = join_all((0..8).map(race)).await.into_iter().sum();
    assert!(stored > 0);
    assert_eq!(server.sql("SELECT count(*) FROM quark.entry").unwrap(), stored.to_string());
}
