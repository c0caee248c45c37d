use super::*;

#[test]
fn a_tombstone_is_swept_after_the_lifetime_of_its_last_write() {
    let (mut tables, actor, began) =
        (Tables::default(), ActorKey::new("Cart", "ann"), SystemTime::UNIX_EPOCH);
    for written in [began, began + TOMBSTONE_LIFETIME / 2] {
        let change =
            RecordChange { expects: None, tag: Tag(1), silo: "a".into(), written, state: StateChange::Keep };
        tables.replace(&actor, &change, Found::Nothing, written);
    }
    tables.sweep_marks(began + TOMBSTONE_LIFETIME * 3 / 2);
    assert_eq!(tables.find(&actor), Found::Tombstone { tag: Tag(1), silo: "a".into() });
    tables.sweep_marks(began + TOMBSTONE_LIFETIME * 2);
    assert!(tables.marks.is_empty() && tables.mark_ends.is_empty());
}
