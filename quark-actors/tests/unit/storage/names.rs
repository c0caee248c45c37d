use proptest::prelude::*;

use super::*;

#[test]
fn partitions_never_change() {
    for (actor_type, actor_id, expected) in
        [("Cart", "ann", 0x27c), ("Cart", "bob", 0x2ff), ("A:b", "c", 0x2af), ("Köln", "∀ x", 0x2e2)]
    {
        assert_eq!(partition(&ActorKey::new(actor_type, actor_id)), expected, "{actor_type}/{actor_id}");
    }
}

#[test]
fn escaping_never_changes() {
    for (text, escaped) in [("Cart", "Cart"), ("A:b", "A%3Ab"), ("100%", "100%25"), ("%3A", "%253A")] {
        assert_eq!(escape(text, ':'), escaped);
    }
    assert_eq!(escape("my json", ' '), "my%20json");
}

proptest! {
    #[test]
    fn escaped_texts_have_no_separator_and_are_restored(text in "[:% 0-9A-F]{0,12}", separator in "[: ]") {
        let separator = separator.chars().next().unwrap();
        let escaped = escape(&text, separator);
        prop_assert!(!escaped.contains(separator));
        prop_assert_eq!(unescape(&escaped, separator), text);
    }
}
