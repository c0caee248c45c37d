//! Keeps the members of a stored state that only another version of the program knows, in Rust and in C++.
//!
//! They are found by comparing the stored state with the *known* one: what the program writes after it has read that. They stay in
//! their object for as long as it is recognisably the same. A field and a key of a map tell that by their name. An element of a list
//! must be unchanged, or have the same `id`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quark_core::{Error, ErrorKind, Result, shaped};

use super::outline::{MAX_DEPTH, Members, Outline, member, object_of, unordered};
use super::shape::{NOTE, Shape};

/// Encodes the JSON of a state for the store, with the unknown members of the state that it replaces.
///
/// # Errors
/// `HANDLER_FAILED` if a field of `stored` was renamed.
pub fn keep_unknown_members(stored: &[u8], known: &[u8], state: &[u8]) -> Result<Bytes> {
    keep(stored, known, state, None)
}

/// Like [`keep_unknown_members`]. `can_read` finds the members that a type reads, but writes otherwise or not at all.
pub(super) fn keep(
    stored: &[u8],
    known: &[u8],
    state: &[u8],
    can_read: Option<&dyn Fn(&str) -> bool>,
) -> Result<Bytes> {
    let (shape, stored) = shaped::split(stored);
    let found = match [stored, known, state].map(str::from_utf8) {
        [Ok(stored), Ok(known), Ok(state)] => {
            Unknown::find(stored, known, 0).map(|unknown| (unknown, known, state))
        }
        _ => None,
    };
    let Some((mut unknown, known, state)) = found else { return Ok(super::with_shape(state)) };
    if let Some(can_read) = can_read {
        unknown.forget_readable(known, can_read);
    }
    if let Ok(Some(shape)) = Shape::parse(shape) {
        unknown.check_renaming(&shape.carried)?;
    }
    let mut carried = BTreeSet::new();
    let whole = unknown.add_to(state, 0, &mut |members, _, name, value| {
        if member(members, name).is_none() {
            carried.insert(name.to_owned());
            members.push((name.to_owned(), value.to_owned()));
        }
    });
    if carried.is_empty() {
        return Ok(super::with_shape(state.as_bytes()));
    }
    Ok(shaped::join(serde_json::json!({ "carried": carried }).to_string().as_bytes(), whole.as_bytes()))
}

/// Adds an unknown member to an object. It gets the object's depth, and the member's name and value.
type Add<'f> = dyn FnMut(&mut Members<String>, usize, &str, &str) + 'f;

/// The unknown members within one value.
enum Unknown<'a> {
    Object(Object<'a>),
    /// All known elements.
    List(Vec<(&'a str, Option<Unknown<'a>>)>),
}

struct Object<'a> {
    own: Members<&'a str>,
    within: BTreeMap<String, Unknown<'a>>,
    known: Members<&'a str>,
    /// The fields that the stored object lacks.
    missing: Vec<String>,
}

impl<'a> Unknown<'a> {
    fn find(stored: &'a str, known: &'a str, depth: usize) -> Option<Self> {
        if stored == known || depth > MAX_DEPTH {
            return None;
        }
        match (Outline::of(stored), Outline::of(known)) {
            (Outline::Object(stored), Outline::Object(known)) => {
                let mut unmatched: BTreeMap<_, _> =
                    known.iter().map(|(name, value)| (name.as_str(), *value)).collect();
                let (mut own, mut within) = (Vec::new(), BTreeMap::new());
                for (name, value) in stored {
                    match unmatched.remove(name.as_str()) {
                        Some(known) => {
                            within.extend(Self::find(value, known, depth + 1).map(|inner| (name, inner)));
                        }
                        None => own.push((name, value)),
                    }
                }
                let missing = unmatched.into_keys().map(str::to_owned).collect();
                (!own.is_empty() || !within.is_empty()).then_some(Self::Object(Object {
                    own,
                    within,
                    known,
                    missing,
                }))
            }
            (Outline::List(stored), Outline::List(known)) if stored.len() == known.len() => {
                let pairs = in_order_of(&stored, &known).into_iter().zip(known);
                let all: Vec<_> =
                    pairs.map(|(stored, known)| (known, Self::find(stored, known, depth + 1))).collect();
                all.iter().any(|(_, inner)| inner.is_some()).then_some(Self::List(all))
            }
            _ => None,
        }
    }

    fn each_object(&mut self, depth: usize, visit: &mut dyn FnMut(&mut Object<'a>, usize)) {
        match self {
            Self::Object(object) => {
                visit(object, depth);
                object.within.values_mut().for_each(|inner| inner.each_object(depth + 1, visit));
            }
            Self::List(all) => {
                all.iter_mut()
                    .filter_map(|(_, inner)| inner.as_mut())
                    .for_each(|inner| inner.each_object(depth + 1, visit));
            }
        }
    }

    /// Forgets aliases, fields that are not written while they are empty, and keys that are written in another form. Only a member
    /// that is ignored can be there twice, and with a value that fits no type.
    fn forget_readable(&mut self, known: &str, can_read: &dyn Fn(&str) -> bool) {
        let mut places = BTreeSet::new();
        self.each_object(0, &mut |object, depth| {
            places.extend(object.own.iter().map(|(name, _)| (depth, name.clone())));
        });
        places.retain(|place| {
            !can_read(&self.add_to(known, 0, &mut |members, depth, name, _| {
                if (depth, name) == (place.0, &place.1) {
                    members.extend([r#"[{"":0},0]"#, "0"].map(|value| (name.to_owned(), value.into())));
                }
            }))
        });
        self.each_object(0, &mut |object, depth| {
            let count = object.own.len();
            object.own.retain(|(name, _)| !places.contains(&(depth, name.clone())));
            // An alias stands for a field that only seems to be missing.
            if object.missing.len() <= count - object.own.len() {
                object.missing.clear();
            }
        });
    }

    fn check_renaming(&mut self, carried: &[String]) -> Result<()> {
        let mut renamed = None;
        self.each_object(0, &mut |object, _| {
            let lost = object.own.iter().find(|(name, _)| name != NOTE && !carried.contains(name));
            if let (Some((lost, _)), Some(missing)) = (lost, object.missing.first()) {
                renamed.get_or_insert_with(|| (lost.clone(), missing.clone()));
            }
        });
        let Some((lost, missing)) = renamed else { return Ok(()) };
        let message = format!(
            "the stored state has the unknown field {lost:?} and lacks the field {missing:?}, as after a renaming; \
             keep the old name, or raise the type's schema and convert the state in `upgrade`"
        );
        Err(Error::new(ErrorKind::HandlerFailed, message))
    }

    fn add_to(&self, value: &str, depth: usize, add: &mut Add<'_>) -> String {
        match (self, Outline::of(value)) {
            (Self::Object(object), Outline::Object(now)) if depth == 0 || !object.has_other_id(&now) => {
                let is_same_kind = depth == 0 || !object.is_other_variant(&now);
                let mut members = Members::new();
                for (name, value) in now {
                    let inner = object.within.get(&name).map(|inner| inner.add_to(value, depth + 1, add));
                    members.push((name, inner.unwrap_or_else(|| value.to_owned())));
                }
                for (name, value) in object.own.iter().filter(|_| is_same_kind) {
                    add(&mut members, depth, name, value);
                }
                object_of(members)
            }
            (Self::List(before), Outline::List(now)) => {
                let origins = origins(&before.iter().map(|(known, _)| *known).collect::<Vec<_>>(), &now);
                let items = now.into_iter().zip(origins).map(|(item, origin)| {
                    let inner = origin.and_then(|at| before[at].1.as_ref());
                    inner.map_or_else(|| item.to_owned(), |inner| inner.add_to(item, depth + 1, add))
                });
                format!("[{}]", items.collect::<Vec<_>>().join(","))
            }
            _ => value.to_owned(),
        }
    }
}

impl Object<'_> {
    fn has_other_id(&self, now: &Members<&str>) -> bool {
        let id = |value: &&str| !value.starts_with(['{', '[', 'n']);
        member(&self.known, "id").filter(id).zip(member(now, "id")).is_some_and(|(before, now)| before != now)
    }

    /// Returns true if each has a field that the other lacks, as two variants of an enum do.
    fn is_other_variant(&self, now: &Members<&str>) -> bool {
        let has_more = |one: &Members<&str>, other: &Members<&str>| {
            one.iter().any(|(name, _)| member(other, name).is_none())
        };
        !self.own.is_empty() && has_more(&self.known, now) && has_more(now, &self.known)
    }
}

/// Returns the stored elements in the order of the known ones. A set writes its elements in another order than it has read them, so
/// they are told by those of their members that reading and writing leave as they are.
fn in_order_of<'a>(stored: &[&'a str], known: &[&'a str]) -> Vec<&'a str> {
    let scalars =
        [stored, known].map(|list| list.iter().map(|item| Outline::scalars(item)).collect::<Vec<_>>());
    let is_stable = |name: &&str| {
        let [stored, known] = scalars.each_ref().map(|list| {
            let mut values: Vec<_> = list.iter().map(|members| member(members, name)).collect();
            values.sort_unstable();
            values
        });
        stored == known
    };
    let names: Vec<_> =
        scalars[1].first().into_iter().flatten().map(|(name, _)| name.as_str()).filter(is_stable).collect();
    let [from, to] = scalars.each_ref().map(|list| {
        let mut places: Vec<_> = (0..list.len()).collect();
        places.sort_by_cached_key(|at| names.iter().map(|name| member(&list[*at], name)).collect::<Vec<_>>());
        places
    });
    let mut ordered = stored.to_vec();
    from.into_iter().zip(to).for_each(|(from, to)| ordered[to] = stored[from]);
    ordered
}

/// Returns the place that each element had before, if that is certain. If one of several equal elements is gone, none of them has one.
fn origins(before: &[&str], now: &[&str]) -> Vec<Option<usize>> {
    if before == now {
        return (0..now.len()).map(Some).collect();
    }
    let by_content = |item: &str| Some(unordered(item));
    let by_id = |item: &str| member(&Outline::scalars(item), "id").map(str::to_owned);
    let mut origins = vec![None; now.len()];
    for (is_id, identity) in [(false, &by_content as &dyn Fn(&str) -> Option<String>), (true, &by_id)] {
        let mut groups = BTreeMap::<_, [Vec<usize>; 2]>::new();
        for (side, list) in [before, now].into_iter().enumerate() {
            for (at, item) in list.iter().enumerate() {
                identity(item)
                    .into_iter()
                    .for_each(|identity| groups.entry(identity).or_default()[side].push(at));
            }
        }
        for [from, to] in groups.into_values() {
            if from.len() <= to.len() && !(is_id && to.len() > 1) {
                from.into_iter().zip(to).for_each(|(from, to)| origins[to] = Some(from));
            }
        }
    }
    origins
}

#[cfg(test)]
mod tests;
