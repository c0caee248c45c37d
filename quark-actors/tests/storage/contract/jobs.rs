//! The contract tests for jobs and their entries.

use std::time::{Duration, SystemTime};

use quark_actors::storage::ActorKey;
use quark_actors::storage::commit::{Commit, Condition, Outcome, StateChange};
use quark_actors::storage::jobs::{
    EntryKey, FoundTask, JobChange, JobClass, JobCondition, JobId, JobQuery, JobRow, JobStart, JobState,
    JobStatus, JobStore, NewJob, ReadyQuery, Stage, StoredEntry, WholeJob,
};
use quark_actors::storage::queues::Queue;

use super::commits::{CheckCommits, MINUTES, commit, head, rows, set};
use super::{Checked, done};
use crate::jobs::{
    add, at, changes, claiming, ended, entry, job_of, key, new_job, requiring, row, running, start, tell,
    update, waiting,
};

const AT_ONCE: Option<SystemTime> = Some(SystemTime::UNIX_EPOCH);
const FAR: u64 = 1 << 50;

impl CheckCommits<'_> {
    pub(super) async fn jobs(&self, store: &dyn JobStore) -> Checked {
        let check = CheckJobs { commits: self, store };
        check.a_job_is_read_as_it_was_written().await?;
        check.jobs_are_first_in_the_order_in_which_they_have_joined().await?;
        check.the_delayed_jobs_of_an_actor_are_found_by_their_times().await?;
        check.a_job_is_claimed_with_its_start_only_if_it_is_first().await?;
        check.each_condition_refuses_the_whole_commit().await?;
        check.an_entry_is_added_once_and_replaced_only_by_a_higher_number().await?;
        check.news_wakes_a_job_whether_it_comes_before_or_after_the_suspension().await?;
        check.a_verdict_ends_a_pause_and_reaches_a_new_job_anywhere().await?;
        check.a_retry_happens_once_and_drops_what_was_meant_for_the_try_before().await?;
        check.what_another_actor_sends_arrives_in_order().await?;
        check.a_start_can_replace_arguments_and_require_that_no_job_has_come().await?;
        check.tasks_are_found_by_workers_until_one_claims_them().await?;
        check.routed_tasks_are_found_by_queue_and_key().await?;
        check.jobs_are_found_by_time_and_class().await
    }
}

struct CheckJobs<'a> {
    commits: &'a CheckCommits<'a>,
    store: &'a dyn JobStore,
}

impl CheckJobs<'_> {
    fn actor(&self, id: &str) -> ActorKey {
        self.commits.check.key("-jobs", id)
    }

    async fn stores(&self, commit: Commit) -> Checked {
        let results = self.commits.store.commit(vec![commit], self.commits.now + MINUTES).await;
        let outcomes = done("commit", results.into_iter().collect::<Result<Vec<_>, _>>())?;
        ensure!(outcomes[0].is_stored(), "a commit of jobs gave {outcomes:?}");
        Ok(())
    }

    async fn change(&self, job: &JobId, change: JobChange) -> Checked {
        self.stores(changes(job, [change])).await
    }

    async fn started(&self, actor: &ActorKey) -> Checked<JobId> {
        let job = job_of(actor);
        self.change(&job, start()).await.map(|()| job)
    }

    async fn load(&self, job: &JobId) -> Checked<Option<WholeJob>> {
        done("load_job", self.store.load_job(job.actor().clone(), Some(job.message())).await)
    }

    async fn row(&self, job: &JobId) -> Checked<JobRow> {
        Ok(self.load(job).await?.ok_or_else(|| format!("the job {job} is missing"))?.row)
    }

    /// Reads in pages of this size.
    async fn find(&self, query: &JobQuery, size: usize) -> Checked<Vec<JobRow>> {
        let mut all = Vec::<JobRow>::new();
        loop {
            let page = done(
                "find_jobs",
                self.store.find_jobs(query.clone(), all.last().map(Into::into), size).await,
            )?;
            ensure!(page.len() <= size, "find_jobs returned {} rows instead of {size}", page.len());
            all.extend_from_slice(&page);
            if page.len() < size {
                return Ok(all);
            }
        }
    }

    async fn entries(&self, job: &JobId) -> Checked<Vec<StoredEntry>> {
        let (mut all, mut after) = (Vec::new(), 0);
        loop {
            let page = done("read_entries", self.store.read_entries(job.clone(), after, 2).await)?;
            let Some((last, _)) = page.last() else { return Ok(all) };
            ensure!(page.len() <= 2 && *last > after, "read_entries after {after} returned {page:?}");
            after = *last;
            all.extend(page.into_iter().map(|(_, entry)| entry));
        }
    }

    async fn has_entries(&self, job: &JobId, expected: &[(&EntryKey, u32)], when: &str) -> Checked {
        let expected: Vec<_> = expected.iter().map(|(key, number)| entry((*key).clone(), *number)).collect();
        let found = self.entries(job).await?;
        ensure!(found == expected, "{when}, the job has {found:?} instead of {expected:?}");
        Ok(())
    }

    async fn has_order(&self, actor: &ActorKey, expected: &[&JobId], when: &str) -> Checked {
        let rows = self.find(&JobQuery::OfActor(actor.clone(), Stage::Ordered), 2).await?;
        let found: Vec<_> = rows.iter().map(|row| (&row.id, row.is_first)).collect();
        let expected: Vec<_> = expected.iter().enumerate().map(|(at, id)| (*id, at == 0)).collect();
        ensure!(found == expected, "{when}, the order is {found:?} instead of {expected:?}");
        let first = done("load_job", self.store.load_job(actor.clone(), None).await)?.map(|job| job.row);
        ensure!(first.as_ref() == rows.first(), "{when}, the first job is {first:?}");
        Ok(())
    }

    /// Checks both the row and the store's index.
    async fn is_due(&self, job: &JobId, expected: Option<u64>, when: &str) -> Checked {
        let (row, expected) = (self.row(job).await?, expected.map(at));
        ensure!(
            row.due() == expected,
            "{when}, the job is due at {:?}, not {expected:?}: {row:?}",
            row.due()
        );
        let is_found = async |until| -> Checked<bool> {
            let query =
                JobQuery::Due { partitions: vec![job.actor().partition()], until, ended_until: Some(until) };
            Ok(self.find(&query, 50).await?.contains(&row))
        };
        let is_right = match expected {
            None => !is_found(at(FAR)).await?,
            AT_ONCE => is_found(at(0)).await?,
            Some(due) => is_found(due).await? && !is_found(due - Duration::from_millis(1)).await?,
        };
        ensure!(is_right, "{when}, the index does not have the job at {expected:?}");
        Ok(())
    }

    async fn a_job_is_read_as_it_was_written(&self) -> Checked {
        let long = |text: &str| format!("{text}{}", "ä".repeat(450));
        let actor = self.commits.check.key(&long(" a:b%3A/"), &long("c: d%"));
        let (job, all_bytes) = (job_of(&actor), bytes::Bytes::from_iter(0..=255));
        let start = JobStart {
            sender: Queue::of(&actor),
            sent: at(FAR),
            method: long("a method").into(),
            encoding: "my json".into(),
            parent: job_of(&actor).to_string().into(),
            priority: -100,
            is_task: true,
            queue: format!("a: {}", "ä".repeat(126)).into(),
            fairness_key: format!("%/ {}", "ö".repeat(126)).into(),
        };
        let (arguments, body) = (all_bytes.repeat(4_000).into(), all_bytes.clone());
        let new = NewJob { start: start.clone(), arguments, body, delayed_until: None, expiry: None };
        self.change(&job, JobChange::Start(new.clone())).await?;
        let (number, state) = (self.row(&job).await?.number, JobState::default());
        let row = JobRow { id: job.clone(), start, state, number, is_first: true, news: 0, verdict: None };
        let mut expected = WholeJob { row, arguments: new.arguments, body: new.body, result: "".into() };
        ensure!(self.load(&job).await?.as_ref() == Some(&expected), "a new job has changed");

        expected.row.state = JobState {
            version: i64::MAX.unsigned_abs(),
            status: JobStatus::Waiting,
            holder: "web: 1".into(),
            was_claimed: true,
            is_delayed: false,
            has_undos: true,
            is_problem: true,
            news_read: 3,
            wakes: Some(at(FAR + 1)),
            retry_at: Some(at(5)),
            watched: all_bytes.slice(..16),
            began: Some(at(6)),
            ended: Some(at(7)),
            attempts: u32::MAX,
            retries: 8,
            waits_for: "a\nstep".into(),
            error: "it's \"wrong\"\n\\".into(),
            replaced_by: "another".into(),
            note: all_bytes.clone(),
        };
        expected.result = all_bytes.clone();
        let state = expected.row.state.clone();
        self.change(&job, JobChange::Update { state: state.clone(), result: Some(all_bytes.clone()) })
            .await?;
        self.stores(changes(&job, [crate::jobs::start(), update(state.clone())])).await?;
        ensure!(
            self.load(&job).await? == Some(expected),
            "an update, or a second start, has left another job"
        );

        let key =
            key("outcome", &[long("outer"), long("inner: 1"), long("third"), long("fourth")].join("\n"));
        let (due, error) = (Some(at(FAR)), "no".into());
        let full =
            StoredEntry { due, error, value: all_bytes.clone(), note: all_bytes, ..entry(key, u32::MAX) };
        self.change(&job, JobChange::Add { entry: full.clone(), news_read: 0 }).await?;
        ensure!(self.entries(&job).await? == [full], "an entry has changed");
        self.change(&job, update(JobState { error: "a\0b".into(), ..state })).await?;

        let saved = commit(&actor, None, set("1"));
        self.commits.stores(&saved).await?;
        self.commits.stores(&commit(&actor, Some(&saved), StateChange::Delete)).await?;
        ensure!(self.load(&job).await?.is_some(), "a job is gone with the record of its actor");
        self.change(&job, JobChange::Forget).await?;
        ensure!(self.load(&job).await?.is_none(), "a job that is forgotten is still there");
        self.stores(changes(&job, [tell(EntryKey::VERDICT), JobChange::Wake, update(running(1))])).await?;
        ensure!(self.load(&job).await?.is_none(), "a change has brought a forgotten job back");
        self.change(&job, crate::jobs::start()).await?;
        ensure!(
            self.load(&job).await?.is_some_and(|job| job.result.is_empty()),
            "a result was not forgotten"
        );
        self.has_entries(&job, &[], "after it was forgotten").await
    }

    async fn jobs_are_first_in_the_order_in_which_they_have_joined(&self) -> Checked {
        let actor = &self.actor("order");
        let [late, a, b, c, d] = &[(); 5].map(|()| job_of(actor));
        self.change(late, JobChange::Start(NewJob { delayed_until: Some(at(9_000)), ..new_job(1) })).await?;
        self.has_order(actor, &[], "with a delayed job").await?;
        self.is_due(late, Some(9_000), "while it is delayed").await?;
        self.stores(rows(actor, Vec::new(), [a, b, c, d].map(|job| row(job, start())).into())).await?;
        self.has_order(actor, &[a, b, c, d], "after four starts").await?;
        self.is_due(a, Some(0), "at the front").await?;
        self.is_due(b, None, "behind another").await?;

        self.change(b, update(ended(JobStatus::Cancelled, 10))).await?;
        self.change(late, update(JobState::default())).await?;
        self.change(a, update(running(1))).await?;
        self.has_order(actor, &[a, c, d, late], "after one has left and one has joined").await?;
        self.change(a, update(ended(JobStatus::Done, 20))).await?;
        self.is_due(a, Some(500_020), "after its end").await?;
        self.is_due(c, Some(0), "after the end of the first").await?;
        self.change(a, JobChange::Forget).await?;
        self.has_order(actor, &[c, d, late], "after an ended job was forgotten").await?;
        self.change(c, JobChange::Forget).await?;
        self.has_order(actor, &[d, late], "after the first job was forgotten").await?;
        let found = self.find(&JobQuery::OfActor(actor.clone(), Stage::Ended), 2).await?;
        ensure!(found == [self.row(b).await?] && !found[0].is_first, "the ended jobs are {found:?}");
        let added = [(); 3].map(|()| job_of(actor));
        for job in &added {
            self.change(job, start()).await?;
        }
        for stage in [Stage::Delayed, Stage::Ordered, Stage::Ended] {
            let mut backwards = self.find(&JobQuery::LastOfActor(actor.clone(), stage), 2).await?;
            backwards.reverse();
            let forwards = self.find(&JobQuery::OfActor(actor.clone(), stage), 2).await?;
            ensure!(backwards == forwards, "from its end, the stage {stage:?} has {backwards:?}");
        }
        Ok(())
    }

    async fn the_delayed_jobs_of_an_actor_are_found_by_their_times(&self) -> Checked {
        let actor = &self.actor("delays");
        let [last, a, b, c, arrival, held] = &[(); 6].map(|()| job_of(actor));
        let others = [job_of(&self.actor("delays:1")), job_of(&self.actor("delays2"))];
        let times = [(last, FAR), (a, 9_000), (b, 9_000), (c, 9_000), (arrival, 0), (held, 10)];
        for (nth, (job, time)) in times.into_iter().chain(others.iter().map(|job| (job, 5))).enumerate() {
            let mut new = NewJob { delayed_until: Some(at(time)), ..new_job(1) };
            new.start.is_task = nth > 1;
            new.start.queue = if nth == 2 { "big" } else { "" }.into();
            self.change(job, JobChange::Start(new)).await?;
        }
        self.change(held, update(JobState { is_delayed: true, wakes: None, ..JobState::default() })).await?;
        self.started(actor).await?;
        let has_delays = async |expected: &[&JobId], when: &str| -> Checked {
            let rows = self.find(&JobQuery::Delays(actor.clone()), 2).await?;
            let found: Vec<_> = rows.iter().map(|row| &row.id).collect();
            ensure!(found == expected, "{when}, the delayed jobs are {found:?} instead of {expected:?}");
            Ok(())
        };
        has_delays(&[arrival, a, b, c, last], "at first").await?;
        self.change(arrival, update(JobState::default())).await?;
        self.change(a, update(JobState { is_delayed: true, wakes: Some(at(9_001)), ..JobState::default() }))
            .await?;
        self.change(c, JobChange::Forget).await?;
        has_delays(&[b, a, last], "after one has joined, one was put off and one is gone").await?;
        for job in [last, a, b, arrival, held].into_iter().chain(&others) {
            self.change(job, JobChange::Forget).await?;
        }
        Ok(())
    }

    async fn a_job_is_claimed_with_its_start_only_if_it_is_first(&self) -> Checked {
        let [one, two] = &[(); 2].map(|()| job_of(&self.actor("claim")));
        let starts = |job| changes(job, [start(), JobChange::UpdateIfFirst(running(5))]);
        let batch = vec![starts(one), starts(two), changes(one, [start()])];
        let outcomes = self.commits.store.commit(batch, self.commits.now + MINUTES).await;
        let expected = [Outcome::StoredAtFront, Outcome::Stored, Outcome::Stored].map(Ok);
        ensure!(outcomes == expected, "three starts gave {outcomes:?}");
        let states = [self.row(one).await?.state, self.row(two).await?.state];
        ensure!(states == [running(5), JobState::default()], "two starts with claims have left {states:?}");
        Ok(())
    }

    async fn each_condition_refuses_the_whole_commit(&self) -> Checked {
        let actor = &self.actor("conditions");
        let (job, missing) = (&self.started(actor).await?, &job_of(actor));
        let (id, pay, never) = (job.message(), key("begun", "pay"), || add(key("outcome", "never")));
        let lacks = |key: &EntryKey, number| JobCondition::NoEntry(id, key.clone(), number);
        let with_undos = JobState { has_undos: true, ..running(1) };
        let batch = [
            (&claiming(0, job, update(running(1))), Outcome::Stored),
            (&claiming(0, job, update(running(2))), Outcome::Unmet(0)),
            (&claiming(0, job, never()), Outcome::Unmet(0)),
            (&claiming(0, missing, start()), Outcome::Unmet(0)),
            (&requiring(lacks(&pay, 0), job, add(pay.clone())), Outcome::Stored),
            (&requiring(lacks(&pay, 0), job, never()), Outcome::Unmet(0)),
            (&requiring(JobCondition::NoUndos, job, update(with_undos.clone())), Outcome::Stored),
            (&requiring(JobCondition::NoUndos, job, never()), Outcome::Unmet(0)),
            (&requiring(JobCondition::News(id, 0), job, JobChange::Wake), Outcome::Stored),
            (&requiring(JobCondition::News(id, 0), job, never()), Outcome::Unmet(0)),
            (&requiring(lacks(&pay, 1), job, tell(EntryKey::VERDICT)), Outcome::Stored),
            (&requiring(lacks(&EntryKey::VERDICT, 0), job, never()), Outcome::Unmet(0)),
            (&requiring(JobCondition::News(missing.message(), 0), job, never()), Outcome::Unmet(0)),
            (&requiring(JobCondition::IsAbsent(id), job, never()), Outcome::Unmet(0)),
            (&requiring(JobCondition::IsAbsent(missing.message()), job, JobChange::Wake), Outcome::Stored),
        ];
        self.commits.decides(&batch, "a batch with conditions on jobs").await?;

        // Beside a record and other conditions.
        let turn = |conditions: &[_]| Commit {
            conditions: conditions.to_vec(),
            rows: vec![row(
                job,
                update(JobState { status: JobStatus::Done, version: 3, ..with_undos.clone() }),
            )],
            ..commit(actor, None, set("1"))
        };
        let [held, lost] = [1, 2].map(|version| Condition::Job(JobCondition::Version(id, version)));
        let [early, late] = [self.commits.now + MINUTES, at(1)].map(Condition::Before);
        let stored = turn(&[early.clone(), held.clone()]);
        let batch = [
            (&turn(&[early, held.clone(), lost.clone(), late.clone()]), Outcome::Unmet(2)),
            (&turn(&[held.clone(), late, lost]), Outcome::Unmet(1)),
            (&stored, Outcome::Stored),
            (&stored, Outcome::Stored),
            (&turn(&[held]), Outcome::OtherTag(head(&stored))),
            (&requiring(JobCondition::NoUndos, job, JobChange::Wake), Outcome::Stored),
        ];
        self.commits.decides(&batch, "the turns of a job").await?;
        self.has_entries(job, &[(&pay, 0), (&EntryKey::VERDICT, 0)], "after refused commits").await
    }

    async fn an_entry_is_added_once_and_replaced_only_by_a_higher_number(&self) -> Checked {
        let job = &self.started(&self.actor("entries")).await?;
        let [attempt, outcome, other] = &[key("attempt", "a"), key("outcome", "a"), key("outcome", "b")];
        let changed =
            |key: &EntryKey, number| StoredEntry { value: "changed".into(), ..entry(key.clone(), number) };
        let all = [
            entry(attempt.clone(), 1),
            entry(outcome.clone(), 0),
            entry(other.clone(), 0),
            changed(outcome, 0),
            entry(attempt.clone(), 3),
            changed(attempt, 2),
            changed(attempt, 3),
        ];
        let commits = |job| all.clone().map(|entry| claiming(0, job, JobChange::Add { entry, news_read: 0 }));
        let expected = [(outcome, 0), (other, 0), (attempt, 3)];
        for commit in commits(job) {
            self.commits.stores(&commit).await?;
        }
        self.has_entries(job, &expected, "after seven commits").await?;
        let second = &self.started(job.actor()).await?;
        let batch = commits(second);
        self.commits.decides(&batch.each_ref().map(|commit| (commit, Outcome::Stored)), "entries").await?;
        self.has_entries(second, &expected, "after one batch").await?;

        let removals = [outcome, &key("outcome", "none")].map(|key| JobChange::Remove(key.clone()));
        self.stores(changes(job, removals.into_iter().chain([add(outcome.clone())]))).await?;
        self.has_entries(job, &[(other, 0), (attempt, 3), (outcome, 0)], "after a removal").await?;
        ensure!(self.row(job).await?.news == 0, "the entries of a run count as news");
        Ok(())
    }

    async fn news_wakes_a_job_whether_it_comes_before_or_after_the_suspension(&self) -> Checked {
        let job = &self.started(&self.actor("news")).await?;
        self.change(job, update(waiting(0))).await?;
        self.is_due(job, None, "while it waits").await?;
        self.change(job, tell(key("child", "a"))).await?;
        self.is_due(job, Some(0), "after news").await?;
        self.change(job, update(waiting(0))).await?;
        self.is_due(job, Some(0), "suspended with news that it has not read").await?;
        self.change(job, update(JobState { wakes: Some(at(7_000)), ..waiting(1) })).await?;
        self.change(job, tell(key("child", "a"))).await?;
        self.is_due(job, Some(7_000), "after a copy of news that it has read").await?;
        self.change(job, JobChange::Wake).await?;
        self.is_due(job, Some(0), "when it is woken").await?;

        let adds = |name, news_read| JobChange::Add { entry: entry(key("outcome", name), 0), news_read };
        for (commit, outcome) in [
            (claiming(0, job, adds("a", 1)), Outcome::StoredWithNews),
            (claiming(0, job, adds("b", 2)), Outcome::Stored),
            (changes(job, [adds("c", 1), adds("d", 2)]), Outcome::StoredWithNews),
            (changes(job, [adds("e", 2)]), Outcome::Stored),
        ] {
            self.commits.decides(&[(&commit, outcome)], "an entry of a job with two pieces of news").await?;
        }
        Ok(())
    }

    async fn a_verdict_ends_a_pause_and_reaches_a_new_job_anywhere(&self) -> Checked {
        let actor = &self.actor("verdict");
        let (first, behind, delayed) =
            (&self.started(actor).await?, &self.started(actor).await?, &job_of(actor));
        let paused =
            |read| update(JobState { wakes: Some(at(8_000)), retry_at: Some(at(8_000)), ..waiting(read) });
        self.stores(changes(first, [paused(0), tell(key("child", "a"))])).await?;
        self.is_due(first, Some(8_000), "with news in a pause").await?;
        self.stores(changes(first, [tell(EntryKey::VERDICT), paused(1)])).await?;
        self.is_due(first, Some(0), "paused with a verdict that it has not read").await?;
        self.stores(changes(first, [paused(2), JobChange::Wake, JobChange::Remove(EntryKey::VERDICT)]))
            .await?;
        self.is_due(first, Some(8_000), "paused with a verdict that it has read").await?;
        self.has_entries(first, &[(&key("child", "a"), 0), (&EntryKey::VERDICT, 0)], "with a verdict")
            .await?;

        self.change(delayed, JobChange::Start(NewJob { delayed_until: Some(at(FAR)), ..new_job(1) })).await?;
        for job in [behind, delayed] {
            self.change(job, tell(EntryKey::VERDICT)).await?;
            self.is_due(job, Some(0), "cancelled before its first claim").await?;
        }
        self.change(behind, update(waiting(0))).await?;
        self.is_due(behind, None, "cancelled behind another after a claim").await?;

        let own = &self.started(&self.actor("own verdict")).await?;
        self.stores(claiming(0, own, add(EntryKey::VERDICT))).await?;
        self.stores(changes(own, [tell(EntryKey::VERDICT), update(waiting(0))])).await?;
        let JobRow { verdict, news, .. } = self.row(own).await?;
        ensure!((verdict, news) == (Some(0), 0), "the verdict of a run has left {verdict:?} and {news} news");
        self.is_due(own, None, "with its own verdict").await
    }

    async fn a_retry_happens_once_and_drops_what_was_meant_for_the_try_before(&self) -> Checked {
        let actor = &self.actor("retry");
        let (job, next) = (&self.started(actor).await?, &self.started(actor).await?);
        let (retry, child) = (|retries, version| JobChange::Retry { retries, version }, key("child", "a"));
        let failed = JobState {
            is_problem: true,
            retry_at: Some(at(1)),
            error: "no".into(),
            ..ended(JobStatus::Failed, 9)
        };
        self.stores(changes(job, [retry(0, 4), tell(EntryKey::VERDICT), update(failed.clone())])).await?;
        self.stores(changes(job, [tell(child.clone()), tell(key("signal", "a")), retry(1, 5)])).await?;
        self.has_entries(job, &[(&EntryKey::VERDICT, 0), (&child, 0)], "after its end").await?;
        self.is_due(job, Some(500_009), "with the outcome of a child after its end").await?;

        self.stores(changes(job, [retry(0, 6), retry(0, 7)])).await?;
        let again =
            JobState { version: 6, was_claimed: true, error: "no".into(), retries: 1, ..JobState::default() };
        let found = self.row(job).await?;
        ensure!(found.state == again && found.verdict.is_none(), "a retry has left {found:?}");
        self.has_order(actor, &[next, job], "after a retry").await?;
        let cancel = |retries| JobChange::Tell { entry: entry(EntryKey::VERDICT, 0), retries: Some(retries) };
        self.change(job, cancel(0)).await?;
        self.has_entries(job, &[(&child, 0)], "after a retry and a late verdict").await?;
        self.change(job, cancel(1)).await?;
        self.has_entries(job, &[(&child, 0), (&EntryKey::VERDICT, 0)], "after a new verdict").await?;

        self.change(next, JobChange::Forget).await?;
        self.stores(changes(job, [update(JobState { retries: 1, ..failed }), retry(0, 8)])).await?;
        self.has_order(actor, &[], "after the copy of an earlier retry").await?;
        self.change(job, retry(1, 9)).await?;
        self.is_due(job, Some(0), "retried with no other job").await
    }

    async fn what_another_actor_sends_arrives_in_order(&self) -> Checked {
        let parent = self.actor("parent");
        let children = ["a", "b", "c", "d"].map(|id| job_of(&self.actor(&format!("child {id}"))));
        let sends = |all: &[JobChange]| {
            let to_each = |child| all.iter().map(move |change| row(child, change.clone()));
            rows(&parent, Vec::new(), children.iter().flat_map(to_each).collect())
        };
        let arrives = async |child: &JobId, news| {
            let has_arrived = || async {
                self.commits.store.maintain(vec![parent.partition()]).await;
                self.load(child).await.unwrap().filter(|job| job.row.news == news)
            };
            crate::support::eventually("the job has its news", has_arrived).await.row
        };
        self.stores(sends(&[start(), tell(EntryKey::VERDICT)])).await?;
        for child in &children {
            arrives(child, 1).await;
            self.change(child, update(ended(JobStatus::Cancelled, 5))).await?;
        }
        self.stores(sends(&[JobChange::Retry { retries: 0, version: 1 }, tell(EntryKey::VERDICT)])).await?;
        for child in &children {
            let found = arrives(child, 2).await;
            ensure!(found.state.retries == 1 && found.verdict == Some(2), "a child is {found:?}");
        }
        Ok(())
    }

    async fn a_start_can_replace_arguments_and_require_that_no_job_has_come(&self) -> Checked {
        let actor = &self.actor("replace");
        let (job, late) = (&self.started(actor).await?, &job_of(actor));
        let none_after =
            |number| requiring(JobCondition::NoneAfter(number), job, JobChange::Replace("[8]".into()));
        let number = self.row(job).await?.number;
        let delayed =
            changes(late, [JobChange::Start(NewJob { delayed_until: Some(at(FAR)), ..new_job(1) })]);
        let batch = [
            (&none_after(number - 1), Outcome::Unmet(0)),
            (&none_after(number), Outcome::Stored),
            (&delayed, Outcome::Stored),
            (&none_after(number), Outcome::Unmet(0)),
            (&changes(late, [update(ended(JobStatus::Cancelled, 10))]), Outcome::Stored),
            (&none_after(number), Outcome::Stored),
        ];
        self.commits.decides(&batch, "a batch that looks for newer jobs").await?;
        let found = self.load(job).await?.map(|job| (job.arguments, job.body));
        ensure!(found == Some(("[8]".into(), "trace".into())), "a replacement has left {found:?}");
        Ok(())
    }

    async fn tasks_are_found_by_workers_until_one_claims_them(&self) -> Checked {
        let actor = &self.commits.check.key("-tasks", "a");
        // In Redis, only the tasks of one partition have an exact order.
        let others = (0..).map(|id| ActorKey::new(actor.actor_type.clone(), id.to_string()));
        let mut others = others.filter(|other| other.partition() == actor.partition());
        let [plain, behind] = &[(); 2].map(|()| job_of(actor));
        let [low, high, due, later] = &[(); 4].map(|()| job_of(&others.next().expect("ids have no end")));
        for (task, priority, time) in [
            (low, -1, None),
            (plain, 0, None),
            (behind, 9, None),
            (high, 5, None),
            (due, 0, Some(7)),
            (later, 0, Some(FAR)),
        ] {
            let start = JobStart { is_task: true, priority, ..new_job(1).start };
            self.change(task, JobChange::Start(NewJob { start, delayed_until: time.map(at), ..new_job(1) }))
                .await?;
        }
        let query = || ReadyQuery::of([actor.actor_type.clone()], at(1_000), vec![actor.partition()]);
        let are_ready = async |most, expected: &[&JobId], when: &str| -> Checked {
            let rows = done("find_jobs", self.store.find_jobs(JobQuery::Ready(query()), None, most).await)?;
            let found: Vec<_> =
                rows.iter().filter(|row| row.due() <= Some(at(1_000))).map(|row| &row.id).collect();
            let is_right = found.len() == expected.len() && expected.iter().all(|task| found.contains(task));
            ensure!(is_right, "{when}, the first {most} tasks are {found:?} instead of {expected:?}");
            ensure!(
                most < 9 || rows.iter().any(|row| row.id == *later),
                "{when}, the next task to become due is missing"
            );
            Ok(())
        };
        let scanned = async || -> Checked<Vec<JobId>> {
            let due = self
                .find(
                    &JobQuery::Due {
                        partitions: vec![actor.partition()],
                        until: at(1_000),
                        ended_until: None,
                    },
                    50,
                )
                .await?;
            Ok(due
                .into_iter()
                .map(|row| row.id)
                .filter(|id| id.actor().actor_type == actor.actor_type)
                .collect())
        };
        are_ready(1, &[high], "at first").await?;
        are_ready(2, &[high, due], "at first").await?;
        are_ready(9, &[high, due, plain, low], "at first").await?;
        let mut urgent = query();
        urgent.demands[0].lowest = 1;
        let found = done("find_tasks", self.store.find_tasks(urgent).await)?;
        ensure!(
            found.iter().map(|task| &task.row().id).eq([high]),
            "the tasks from priority 1 on are {found:?}"
        );
        let counted = async || -> Checked<(u64, Option<SystemTime>)> {
            let mut counts = done("count_ready", self.store.count_ready(at(1_000)).await)?;
            counts.retain(|count| count.name == actor.actor_type);
            Ok((counts.iter().map(|it| it.count).sum(), counts.iter().filter_map(|it| it.since).min()))
        };
        let count = counted().await?;
        ensure!(count == (4, Some(new_job(1).start.sent)), "at first, the ready tasks are {count:?}");
        ensure!(scanned().await?.is_empty(), "scanners find tasks that wait for a worker");
        self.tasks_are_found_as_they_are_stored(high, due).await?;

        self.change(high, update(running(1))).await?;
        self.change(plain, update(ended(JobStatus::Done, FAR))).await?;
        self.change(low, update(waiting(0))).await?;
        are_ready(9, &[behind, due], "after a claim, an end and a suspension").await?;
        ensure!(scanned().await? == [high.clone()], "scanners do not find just the task that is claimed");
        self.change(low, tell(key("signal", "go"))).await?;
        self.change(due, JobChange::Forget).await?;
        are_ready(9, &[behind, low], "after a signal").await?;
        self.change(behind, JobChange::Forget).await?;
        let count = counted().await?;
        ensure!(count == (1, None), "a task that a signal has woken counts as {count:?}");
        self.change(low, tell(EntryKey::VERDICT)).await?;
        ensure!(scanned().await?.contains(low), "scanners do not find a task that is cancelled");
        for task in [plain, low, high, later] {
            self.change(task, JobChange::Forget).await?;
        }
        Ok(())
    }

    async fn routed_tasks_are_found_by_queue_and_key(&self) -> Checked {
        let actor = self.commits.check.key("-routed", "");
        // In Redis, only the tasks of one partition have an exact order.
        let actors = (0..).map(|id| ActorKey::new(actor.actor_type.clone(), id.to_string()));
        let actors = actors.filter(|other| other.partition() == actor.partition());
        let tasks = [
            ("a1", "", "a", 0, None),
            ("a2", "", "a", 0, None),
            ("a3", "", "a", 0, None),
            ("a4", "", "a", 0, None),
            ("b", "", "b", 0, None),
            ("ü", "", "ü", 0, None),
            ("asleep", "", "c", 0, Some(FAR)),
            ("low", "", "a", -1, None),
            ("plain", "", "", 1, None),
            ("big", "big", "", 0, None),
            ("big-a", "big", "a", 0, None),
            ("due", "bigger", "a", 0, Some(7)),
        ];
        let mut jobs = Vec::new();
        for ((sent, (label, queue, key, priority, time)), actor) in (1..).zip(tasks).zip(actors) {
            let (job, (queue, fairness_key)) = (job_of(&actor), (queue.into(), key.into()));
            let start = JobStart {
                is_task: true,
                priority,
                queue,
                fairness_key,
                method: label.into(),
                ..new_job(sent).start
            };
            self.change(
                &job,
                JobChange::Start(NewJob { start, delayed_until: time.map(at), ..new_job(sent) }),
            )
            .await?;
            jobs.push(job);
        }
        // An empty name stands for the task's own queue.
        let finds =
            async |queues: &[&str], (last, most, lowest): (&str, usize, i16), expected: &str| -> Checked {
                let mut query =
                    ReadyQuery::of([actor.actor_type.clone()], at(1_000), vec![actor.partition()]);
                query.queues =
                    queues.iter().map(|queue| if queue.is_empty() { "own" } else { *queue }.into()).collect();
                let demand = &mut query.demands[0];
                (demand.takes_own_queue, demand.most, demand.lowest) =
                    (queues.is_empty() || queues.contains(&""), most, lowest);
                demand.cursor.set(0, last.into());
                let found = done("find_tasks", self.store.find_tasks(query).await)?;
                let mut labels: Vec<_> = found.iter().map(|task| task.row().start.method.as_str()).collect();
                labels.sort_unstable();
                let labels = labels.join(" ");
                ensure!(
                    labels == expected,
                    "{most} tasks of {queues:?} after the key {last:?} are {labels:?} instead of {expected:?}"
                );
                Ok(())
            };
        finds(&[], ("", 99, i16::MIN), "a1 a2 a3 a4 asleep b big big-a due low plain ü").await?;
        finds(&[""], ("", 99, 0), "a1 a2 a3 a4 asleep b plain ü").await?;
        finds(&["big"], ("", 99, i16::MIN), "big big-a").await?;
        finds(&["bigger", "other"], ("", 99, i16::MIN), "due").await?;
        self.change(&jobs[8], JobChange::Forget).await?;
        finds(&[""], ("", 2, i16::MIN), "a1 asleep b").await?;
        finds(&[""], ("a", 2, i16::MIN), "asleep b ü").await?;
        finds(&[""], ("b", 2, i16::MIN), "a1 asleep ü").await?;
        finds(&[""], ("b", 5, i16::MIN), "a1 a2 a3 asleep b ü").await?;
        finds(&["big"], ("", 1, i16::MIN), "big-a").await?;
        finds(&["big"], ("a", 1, i16::MIN), "big").await?;

        let mut counts = std::collections::BTreeMap::<_, u64>::new();
        for count in done("count_ready", self.store.count_ready(at(1_000)).await)? {
            if count.name == actor.actor_type {
                *counts.entry(count.queue).or_default() += count.count;
            }
        }
        let expected = [("".into(), 7), ("big".into(), 2), ("bigger".into(), 1)];
        ensure!(counts == expected.into(), "the ready tasks by queue are {counts:?}");

        self.change(&jobs[9], update(running(1))).await?;
        self.change(&jobs[10], update(waiting(0))).await?;
        finds(&["big"], ("", 99, i16::MIN), "").await?;
        self.change(&jobs[10], tell(key("signal", "go"))).await?;
        finds(&["big"], ("", 99, i16::MIN), "big-a").await?;
        for job in &jobs {
            self.change(job, JobChange::Forget).await?;
        }
        finds(&[], ("", 99, i16::MIN), "").await
    }

    async fn tasks_are_found_as_they_are_stored(&self, first: &JobId, second: &JobId) -> Checked {
        let find = async |taken| {
            let (name, changed) = (first.actor().actor_type.clone(), vec![first.actor().partition()]);
            let mut query = ReadyQuery::of([name], at(1_000), changed);
            (query.demands[0].most, query.demands[0].taken) = (1, taken);
            done("find_tasks", self.store.find_tasks(query).await)
        };
        let mut taken = Vec::new();
        for (task, size) in [(first, 10), (second, 10_000)] {
            self.change(task, JobChange::Replace("7".repeat(size).into())).await?;
            let found = find(taken.clone()).await?.into_iter().find(|found| found.row().id == *task);
            let is_right = match (&found, self.load(task).await?) {
                (Some(FoundTask::Whole(found)), Some(stored)) => *found == stored && size == 10,
                (Some(FoundTask::Listed(found)), Some(stored)) => *found == stored.row,
                _ => false,
            };
            ensure!(is_right, "with {taken:?} taken, find_tasks returned {found:?} for {task:?}");
            taken.extend(found.map(|found| found.row().number));
        }
        Ok(())
    }

    async fn jobs_are_found_by_time_and_class(&self) -> Checked {
        let types = ["-list", "-list: b", "-list:"].map(|name| self.commits.check.key(name, "").actor_type);
        let (mut jobs, mut batch) = (Vec::new(), Vec::new());
        for number in 0..30 {
            let job = job_of(&ActorKey::new(types[number as usize % 3].clone(), (number % 7).to_string()));
            // Many have the same time.
            let state = ended([JobStatus::Failed, JobStatus::Done][number as usize % 2], 100 + number % 4);
            batch.push(changes(&job, [start(), update(JobState { is_problem: number % 5 < 2, ..state })]));
            jobs.push(job);
        }
        self.commits.store.commit(batch, self.commits.now + MINUTES).await;
        self.change(&jobs.remove(0), JobChange::Forget).await?;
        self.change(&jobs[0], JobChange::Retry { retries: 0, version: 1 }).await?;
        let mut all = Vec::new();
        for job in &jobs {
            all.push(self.row(job).await?);
        }
        let has_exactly = |found: &[JobRow], expected: &[&JobRow]| {
            found.len() == expected.len() && expected.iter().all(|row| found.contains(row))
        };
        let is_listed = |row: &JobRow| types.contains(&row.id.actor().actor_type);

        for (actor_type, id_prefix) in [("", ""), (&types[0], ""), (&types[2], "3")] {
            let query = JobQuery::OfActors { actor_type: actor_type.into(), id_prefix: id_prefix.into() };
            let mut found = self.find(&query, if actor_type.is_empty() { 50 } else { 2 }).await?;
            found.retain(|row| !actor_type.is_empty() || is_listed(row));
            let is_wanted = |row: &&JobRow| {
                let actor = row.id.actor();
                actor_type.is_empty()
                    || actor.actor_type == actor_type && actor.actor_id.starts_with(id_prefix)
            };
            ensure!(
                has_exactly(&found, &all.iter().filter(is_wanted).collect::<Vec<_>>()),
                "{query:?} gave {found:?}"
            );
        }

        let mut partitions: Vec<_> = jobs.iter().step_by(2).map(|job| job.actor().partition()).collect();
        partitions.sort_unstable();
        partitions.dedup();
        let (until, mut found) = (at(500_102), Vec::new());
        found.extend(
            self.find(&JobQuery::Due { partitions: partitions.clone(), until, ended_until: None }, 3).await?,
        );
        found.retain(is_listed);
        let is_due =
            |row: &&JobRow| row.due() <= Some(until) && partitions.contains(&row.id.actor().partition());
        ensure!(has_exactly(&found, &all.iter().filter(is_due).collect::<Vec<_>>()), "due are {found:?}");
        ensure!(found.is_sorted_by_key(|row| (row.id.actor().partition(), row.due())), "due are {found:?}");

        let mut counts = done("count_jobs", self.store.count_jobs(true).await)?;
        counts.retain(|count| types.contains(&count.actor_type));
        let statuses = [JobStatus::Failed, JobStatus::Done, JobStatus::Queued, JobStatus::Running];
        for class in statuses.map(JobClass::Status).into_iter().chain([JobClass::Problem]) {
            for actor_type in types.iter().map(Some).chain([None]) {
                let is_wanted = |row: &&JobRow| {
                    (class == JobClass::Status(row.state.status)
                        || class == JobClass::Problem && row.state.is_problem)
                        && actor_type.is_none_or(|wanted| *wanted == row.id.actor().actor_type)
                };
                let expected: Vec<_> = all.iter().filter(is_wanted).collect();
                let counted = counts.iter().filter(|count| count.class == class);
                let counted =
                    counted.filter(|count| actor_type.is_none_or(|wanted| *wanted == count.actor_type));
                let counted: u64 = counted.map(|count| count.count).sum();
                ensure!(counted == expected.len() as u64, "{counted} jobs of {actor_type:?} are {class:?}");
                // Each page of a list asks all partitions of Redis.
                if actor_type.is_none_or(|name| *name == types[1])
                    && class != JobClass::Status(JobStatus::Done)
                {
                    let mut found =
                        self.find(&JobQuery::Newest { class, actor_type: actor_type.cloned() }, 4).await?;
                    ensure!(found.iter().rev().is_sorted_by_key(JobRow::since), "{class:?} are {found:?}");
                    found.retain(is_listed);
                    ensure!(has_exactly(&found, &expected), "{class:?} of {actor_type:?} are {found:?}");
                }
            }
        }
        ensure!(counts.iter().all(|count| count.count > 0), "the counts are {counts:?}");
        Ok(())
    }
}
