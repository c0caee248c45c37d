//! What the runs of messages and of jobs share: their turn among the actors of a type, their claims, and the suspects of crashes.

pub(crate) mod active_rounds;
pub(crate) mod hold_news;
pub(crate) mod holders;
pub(crate) mod rounds;
pub(crate) mod scope;
pub(crate) mod strangers;
pub(crate) mod suspects;
