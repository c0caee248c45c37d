//! The promises. Each rule sees each event, with the model as it was before, and returns what is wrong.

mod operations;
mod progress;
mod records;
mod reminders;
mod replies;
mod turns;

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
    (
        "a message runs after those ahead of it, and without faults not after its end",
        operations::run_only_when_due,
    ),
    ("only the run that holds a job stores its turns", operations::only_the_holder_of_a_job_stores),
    ("every message and job is handled in the end", operations::all_are_handled),
    ("a call with a key takes effect once, and has one answer", operations::keys_take_effect_once),
    ("a call with a key outlasts the faults", operations::keyed_calls_outlast_faults),
    ("logs and maps are stored with their turn", records::collections_follow_the_state),
];
