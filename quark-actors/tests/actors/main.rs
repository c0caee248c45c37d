//! Actors written in Rust, in silos. One program, because each further one would compile and link the same code again.

mod async_turns;
mod calls;
mod fallbacks;
mod idleness;
mod moves;
mod overlaps;
mod refusals;
mod reminder_races;
mod reminders;
mod saves;
mod spans;
mod steps;
mod store_clock;
mod stored;
mod stored_messages;
mod tasks;
mod timers;
mod workers;
