//! The one place that forwards the operations of [`Store`](super::Store) and [`ReminderStore`](super::ReminderStore).

/// Implements the listed operations by calling those of the same names on another value. Not a stable interface.
///
/// `forward!(|this| this.store => id, load)` calls `self.store.id()` and `self.store.load(actor)`. With `; around measured` at the
/// end, each returns `self.measured(name, future)` instead of the future. The types of the signatures must be in scope.
#[doc(hidden)]
#[macro_export]
macro_rules! __forward {
    (|$this:ident| $to:expr => $($name:ident),+) => {
        $($crate::storage::forward!(@signature $name ($this, $to));)+
    };
    (|$this:ident| $to:expr => $($name:ident),+; around $around:ident) => {
        $($crate::storage::forward!(@signature $name ($this, $to, $around));)+
    };

    (@signature id $how:tt) => {
        $crate::storage::forward!(@method id $how () -> String);
    };
    (@signature load $how:tt) => {
        $crate::storage::forward!(@method load $how (actor: ActorKey) -> Option<Record>);
    };
    (@signature save $how:tt) => {
        $crate::storage::forward!(@method save $how (actor: ActorKey, over: Option<Tag>, record: Record) -> bool);
    };
    (@signature delete $how:tt) => {
        $crate::storage::forward!(@method delete $how (actor: ActorKey, over: Tag) -> bool);
    };
    (@signature list $how:tt) => {
        $crate::storage::forward!(@method list $how
            (actor_type: Option<Text>, after: Option<ActorKey>, most: usize) -> Vec<(ActorKey, Record)>);
    };
    (@signature now $how:tt) => {
        $crate::storage::forward!(@method now $how () -> SystemTime);
    };
    (@signature save_with_reminders $how:tt) => {
        $crate::storage::forward!(@method save_with_reminders $how
            (actor: ActorKey, over: Option<Tag>, record: Record, changes: Vec<ReminderChange>) -> bool);
    };
    (@signature load_reminder $how:tt) => {
        $crate::storage::forward!(@method load_reminder $how (actor: ActorKey, name: Text) -> Option<Reminder>);
    };
    (@signature update_reminder $how:tt) => {
        $crate::storage::forward!(@method update_reminder $how (actor: ActorKey, reminder: Reminder) -> bool);
    };
    (@signature next_reminders $how:tt) => {
        $crate::storage::forward!(@method next_reminders $how (partitions: Vec<u16>, most: usize) -> Vec<DueReminder>);
    };
    (@signature list_reminders $how:tt) => {
        $crate::storage::forward!(@method list_reminders $how
            (actor_type: Option<Text>, after: Option<(ActorKey, Text)>, most: usize) -> Vec<(ActorKey, Reminder)>);
    };

    (@method $name:ident($this:ident, $to:expr $(, $around:ident)?) ($($argument:ident: $kind:ty),*) -> $result:ty) => {
        fn $name(&self, $($argument: $kind),*) -> BoxFuture<'static, Result<$result>> {
            let $this = self;
            let work = $to.$name($($argument),*);
            $(let work = $this.$around(stringify!($name), work);)?
            work
        }
    };
}

pub use __forward as forward;
