use super::*;

#[test]
fn messages_in_outboxes_never_change() {
    let (to, queue) = (ActorKey::new("A b", "100%"), Queue::JOBS);
    let progress = Progress { version: 7, due: from_millis(9), note: "a b".into() };
    let (id, sender, sent) = (MessageId(255), Queue::named("C/d e"), from_millis(1_700_000_000_123));
    let message = StoredMessage { id, sender, sent, body: " x\n".into(), progress };
    let text = "A%20b 100%25 jobs 000000000000000000000000000000ff 1700000000123 C/d%20e 7 7 9 a b x\n";
    assert_eq!(parcel(&to, &queue, &message), text.as_bytes());
    assert_eq!(parse_parcel(text.into()), Some((to, queue, message)));
    assert_eq!(parse_parcel(text[..text.len() - 5].into()), None);
}
