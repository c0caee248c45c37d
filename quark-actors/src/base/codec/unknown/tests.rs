use std::collections::{BTreeMap, BTreeSet};

use quark_core::{Result, shaped};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::codec::{adopt_state, decode_state, encode_state};

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Row {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<u32>,
    count: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Basket {
    first: Row,
    #[serde(alias = "discount", skip_serializing_if = "Option::is_none")]
    coupon: Option<String>,
}

/// Takes these turns on a stored state, whose shape may be empty. Returns the shape and the JSON that they store.
fn after<S>(shape: &str, json: &str, turns: &[fn(&mut S)]) -> Result<String>
where
    S: Default + Serialize + DeserializeOwned,
{
    let stored = if shape.is_empty() {
        json.to_owned().into()
    } else {
        shaped::join(shape.as_bytes(), json.as_bytes())
    };
    let mut state = decode_state(&stored)?;
    let mut encoded = adopt_state(&state, &stored)?;
    assert_eq!(encode_state(&state, &encoded)?, encoded, "a turn that changes nothing stores nothing");
    for turn in turns {
        turn(&mut state);
        encoded = encode_state(&state, &encoded)?;
    }
    let (shape, json) = shaped::split(&encoded);
    Ok(format!("{} {}", String::from_utf8_lossy(shape.unwrap_or_default()), String::from_utf8_lossy(json)))
}

#[test]
fn unknown_members_are_kept_exactly_at_every_depth() {
    let stored = r#"{"weight":1.10,"first":{"gift":[true],"count":1}}"#;
    assert_eq!(
        after::<Basket>(r#"{"types":{}}"#, stored, &[|basket| basket.first.count = 2]).unwrap(),
        r#"{"carried":["gift","weight"]} {"first":{"count":2,"gift":[true]},"weight":1.10}"#
    );
}

#[test]
fn known_fields_are_never_there_twice() {
    for member in [r#""coupon":null"#, r#""discount":"x""#, r#""discount":null"#] {
        let stored = format!(r#"{{"first":{{"count":0}},{member}}}"#);
        let changed = after::<Basket>("{}", &stored, &[|basket| basket.coupon = Some("y".into())]);
        assert_eq!(changed.unwrap(), r#"{} {"first":{"count":0},"coupon":"y"}"#);
    }
}

#[test]
fn the_members_of_a_removed_value_of_a_map_do_not_return() {
    let stored = r#"{"b":{"count":1,"gift":1}, "a":{"count":1,"gift":2}}"#;
    let turns: [fn(&mut BTreeMap<String, Row>); 2] =
        [|rows| rows.retain(|name, _| name != "b"), |rows| rows.extend([("b".into(), Row::default())])];
    assert_eq!(
        after("", stored, &turns).unwrap(),
        r#"{"carried":["gift"]} {"a":{"count":1,"gift":2},"b":{"count":0}}"#
    );
}

#[test]
fn an_element_keeps_its_members_while_it_is_unchanged_or_has_its_id() {
    let stored = r#"[{"count":1,"gift":1},{"count":2,"gift":2},{"id":7,"count":3,"gift":3}]"#;
    let turn = |rows: &mut Vec<Row>| {
        rows.reverse();
        (rows[0].count, rows[1].count) = (4, 5);
    };
    assert_eq!(
        after("", stored, &[turn]).unwrap(),
        r#"{"carried":["gift"]} [{"id":7,"count":4,"gift":3},{"count":5},{"count":1,"gift":1}]"#
    );
}

#[test]
fn no_element_gets_the_members_of_another() {
    let twins = r#"[{"count":1,"gift":1},{"count":1,"gift":2}]"#;
    assert_eq!(after::<Vec<Row>>("", twins, &[|rows| rows.truncate(1)]).unwrap(), r#"{} [{"count":1}]"#);
    let unsorted = r#"[{"count":2,"gift":2},{"count":1,"gift":1}]"#;
    let sorted = r#"{"carried":["gift"]} [{"count":1,"gift":1},{"count":2,"gift":2}]"#;
    assert_eq!(after::<BTreeSet<Row>>("", unsorted, &[]).unwrap(), sorted);
    let replaced = after::<Basket>(
        "",
        r#"{"first":{"id":1,"count":1,"gift":1}}"#,
        &[|basket| basket.first.id = Some(2)],
    );
    assert_eq!(replaced.unwrap(), r#"{} {"first":{"id":2,"count":1}}"#);
}

#[test]
fn a_state_is_refused_only_if_its_last_writer_knew_a_field_that_seems_renamed() {
    let stored = r#"{"first":{"number":3}}"#;
    let error = after::<Basket>("{}", stored, &[]).unwrap_err();
    assert!(error.message().contains(r#"the unknown field "number" and lacks the field "count""#), "{error}");
    for shape in ["", r#"{"carried":["number"]}"#] {
        assert_eq!(
            after::<Basket>(shape, stored, &[]).unwrap(),
            r#"{"carried":["number"]} {"first":{"count":0,"number":3}}"#
        );
    }
    assert!(after::<Basket>("{}", r#"{"first":{"$quark":{}},"number":3}"#, &[]).is_ok());
    assert!(after::<Basket>("{}", r#"{"first":{"count":1},"discount":"x","number":3}"#, &[]).is_ok());
}
