use super::*;

#[test]
fn the_names_of_queues_never_change_and_name_their_sender() {
    let sender = ActorKey::new("a/b", "c/d");
    assert_eq!(Queue::of(&sender).name(), "a%2Fb/c/d");
    assert_eq!(Queue::of(&sender).sender(), Some(sender));
    assert_eq!(Queue::alone(MessageId(255)).name(), "outside-000000000000000000000000000000ff");
    assert_eq!(Queue::named("journal-000000000000000000000000000000ff").job(), Some(MessageId(255)));
    assert_eq!([Queue::JOBS, Queue::ASIDE, Queue::OUTSIDE].map(|queue| queue.sender()), [None, None, None]);
}
