use super::*;

#[test]
fn keys_and_records_never_change() {
    let actor = ActorKey::new("A:b", "c:{d} e");
    assert_eq!(record_key("quark", &ActorKey::new("Cart", "ann")), "quark:{27c}:record:Cart:ann");
    assert!(record_key("quark", &actor).ends_with("}:record:A%3Ab:c:{d} e"));
    assert_eq!(partition_key("quark", 7, RECORD_INDEX), "quark:{007}:record-index");
    assert_eq!(index_entry(&actor), "A%3Ab:c:{d} e");
    assert_eq!(parse_index_entry(b"A%3Ab:c:{d} e"), Some(actor));
    let record = Record {
        tag: Tag(u64::MAX),
        encoding: "my json".into(),
        schema: 3,
        written: from_millis(1_700_000_000_123),
        silo: "web 1".into(),
        data: "x".into(),
    };
    let text = "18446744073709551615 my%20json 3 1700000000123 web 1";
    assert_eq!(meta(&record), text);
    assert_eq!(parse_record(text.as_bytes(), "x".into()), Some(record));
    assert_eq!(parse_record(b"1 json", Bytes::new()), None);
}

#[test]
fn keys_and_reminders_never_change() {
    let actor = ActorKey::new("A:b", "c:{d} e");
    assert_eq!(partition_key("quark", 7, "due"), "quark:{007}:due");
    assert_eq!(row_entry(&actor, "f:g"), "A%3Ab:c%3A{d} e:f:g");
    assert_eq!(parse_row_entry(b"A%3Ab:c%3A{d} e:f:g"), Some((actor, "f:g".into())));
    let reminder = Reminder {
        name: "close".into(),
        due: from_millis(1_700_000_000_123),
        every: Some(Duration::from_millis(1_500)),
        method: "_close it".into(),
        encoding: "my json".into(),
        arguments: "[\n1]".into(),
        crashes: 5,
        problem: "a b".into(),
    };
    let text = "1700000000123 1500 5 my%20json _close%20it a b\n[\n1]";
    assert_eq!(reminder_value(&reminder), text.as_bytes());
    assert_eq!(parse_reminder("close", text.as_bytes()), Some(reminder));
    assert_eq!(parse_reminder("close", b"1 2 3"), None);
}
