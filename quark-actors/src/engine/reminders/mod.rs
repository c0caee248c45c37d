//! Due reminders and crons: how they are found, called and turned into jobs.

pub(crate) mod calls;
pub(crate) mod cron_jobs;
pub(crate) mod declared_crons;
pub(crate) mod due;
pub(crate) mod notice;
pub(crate) mod run;
pub(crate) mod task_schedules;
pub(crate) mod unserved;
