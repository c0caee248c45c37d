//! The promises. Each rule sees each event, with the model as it was before, and returns what is wrong.

mod endings;
mod limits;
mod operations;
mod progress;
mod records;
mod reminders;
mod replies;
mod runs;
mod steps;
mod turns;
mod undos;
mod ways;

use crate::event::Event;
use crate::model::Model;

type Rule = fn(&Model, &Event) -> Option<String>;

pub(crate) const RULES: &[(&str, Rule)] = &[
    ("an object has one turn at a time", turns::one_at_a_time),
    ("a call runs at most once, and not if delivered=no", turns::at_most_once),
    ("every call ends", turns::every_call_ends),
    ("no method sees a change that failed", turns::nothing_of_failed_turns),
    ("a turn begins with all answered changes", turns::no_lost_update),
    ("what on_activate changed is stored before any method runs", turns::activation_is_stored),
    ("after the faults, live actors agree with the store", turns::agree_with_the_store),
    ("an interleaved method gets its turns wherever the actor is", progress::turns_follow_the_actor),
    ("no call fails for the failure of another", progress::failures_stay_with_their_caller),
    ("a timer survives failures", progress::timers_survive),
    ("a stored state extends the one before", records::extend_each_other),
    ("no change is stored twice", records::nothing_twice),
    ("a change that failed is never stored", records::nothing_that_failed),
    ("a deleted actor does not come back", records::no_return),
    ("an upgrade alone and a read write no state", records::no_write_without_a_change),
    ("a write in doubt does not land behind a later activation", records::late_writes_are_fenced),
    ("an answered change is in the store", replies::answered_is_stored),
    ("what an answered turn has seen is in the store", replies::answers_rest_on_the_store),
    ("a deferred change is stored in the end", replies::deferred_is_stored),
    ("a token that was shown is stored, and the actor's own", replies::tokens_stay),
    ("reminders are stored with their turn, and take effect once", reminders::follow_the_state),
    ("a reminder without a change of the state is kept until its call", reminders::quiet_ones_are_kept),
    ("a reminder takes effect in the end", reminders::all_are_called),
    ("a message is stored with its turn, once", operations::sent_with_their_turn),
    ("a message or job leaves its queue when it takes effect, and only then", operations::take_effect_once),
    ("the messages of one sender keep their order", operations::keep_their_order),
    ("a message runs after those ahead of it", operations::run_in_their_order),
    (
        "a message is given up only for a refusal, its attempts or five crashes",
        operations::given_up_for_a_reason,
    ),
    (
        "cancel_jobs() in a call removes or cancels the jobs in all queues",
        operations::cancelled_jobs_are_gone,
    ),
    (
        "delete() leaves no message that the actor has sent to itself",
        operations::own_letters_end_with_the_actor,
    ),
    ("without a crash or a failure, nothing runs twice", runs::once_without_an_excuse),
    ("nothing runs after it has left its queue", runs::not_after_its_queue),
    ("a job that has ended does not begin again", runs::an_ended_job_stays_ended),
    ("an actor runs one job at a time", runs::one_job_at_a_time),
    ("no job begins after its cancellation was answered", runs::no_job_after_its_cancellation),
    ("a job waits for what its sender has sent before", runs::jobs_wait_for_earlier_letters),
    ("a repetition waits for its pause", runs::pauses_are_kept),
    ("a message or job does not run beyond its attempts", runs::no_attempt_beyond_the_last),
    ("repetitions let a new message have its turn", runs::retries_let_new_messages_pass),
    (
        "a repeated key or an old reminder does not start a deleted actor",
        runs::nothing_old_starts_a_deleted_actor,
    ),
    ("only the run that holds a job stores its turns", operations::only_the_holder_of_a_job_stores),
    ("every message and job is handled in the end", operations::all_are_handled),
    ("a call with a key takes effect once, and has one answer", operations::keys_take_effect_once),
    ("a call with a key outlasts the faults", operations::keyed_calls_outlast_faults),
    ("logs and maps are stored with their turn", records::collections_follow_the_state),
    ("without a crash or a failure, no step runs twice", steps::once_without_an_excuse),
    ("a step does not run beside itself", steps::not_beside_itself),
    ("a step does not run after its outcome is stored", steps::not_after_its_outcome),
    ("the repetition of a step waits for its pause", steps::pauses_are_kept),
    ("a step has the attempts of its policy, and one id", steps::attempts_are_kept),
    ("no more than max_jobs jobs work on a silo", steps::max_jobs_is_kept),
    ("a waiting job holds no place of max_jobs", steps::waiting_jobs_hold_no_place),
    ("every run gets the stored outcome of a step", steps::one_stored_outcome),
    ("no sleep or timeout ends early", steps::no_wait_ends_early),
    ("a condition is decided by the stored state", steps::conditions_follow_the_store),
    ("a change of the state makes the job due that watches it", steps::a_change_wakes_the_watcher),
    ("the turn of a step is stored with its entry, once", steps::turns_take_effect_once),
    ("only the holder of the claim stores entries", steps::only_the_holder_stores_entries),
    ("an entry stays as long as its job", steps::entries_stay),
    ("a step that the job's code has cancelled stays cancelled", ways::cancelled_steps_stay_cancelled),
    ("no unchanged job is held", ways::no_job_is_held),
    ("only a deploy makes a run skip a step", ways::only_a_deploy_skips_steps),
    ("a wait begins again only after its timeout and a failure around it", ways::only_timeouts_are_renewed),
    ("no step begins while an error waits for a step with an undo", ways::nothing_begins_behind_an_error),
    ("a job that is remembered ends once, with a record", endings::one_record),
    ("a job is cancelled only if somebody wants that", endings::cancelled_for_a_reason),
    (
        "after cancel(), no step with an undo and no child begins",
        endings::nothing_begins_after_a_cancellation,
    ),
    ("a caller and a parent get the stored outcome of a job", endings::the_stored_outcome_is_told),
    ("a child is cancelled when its parent ends", endings::no_child_is_left),
    ("a step with an undo is stored as begun before it runs", undos::begun_before_it_runs),
    ("an ending without success sends the undos of the stored results", undos::sent_with_the_ending),
    ("the undos for one receiver come the last first", undos::the_last_first),
    ("a step is in doubt only if it has failed, or no run could reach it", undos::doubts_have_a_reason),
    ("what has taken effect for a job without success is undone, or in doubt", undos::no_effect_is_left),
    ("each attempt with a limit has a place of its own", limits::each_attempt_has_its_own_place),
    ("a place is not taken back within five seconds", limits::offers_last),
    ("no more than at_once attempts run", limits::at_once_is_kept),
    ("no more than rate attempts begin within per", limits::the_rate_is_kept),
];
