//! The drain announcement of a silo: the hash ranges that it keeps while draining, by actor type.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::Value;

use crate::ring::{HashRange, HashRanges};

/// Announces that a silo is draining: it keeps the hash ranges that it owned when the drain began and gets no new ones.
/// Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drain {
    /// For the types that some silo declares.
    by_type: BTreeMap<String, HashRanges>,
    /// For all other types.
    others: HashRanges,
}

impl Drain {
    /// Creates an announcement that keeps `by_type` for the named types and `others` for all other types.
    pub(crate) fn keeping(by_type: BTreeMap<String, HashRanges>, others: HashRanges) -> Self {
        Self { by_type, others }
    }

    /// Returns the types listed separately.
    pub(crate) fn types(&self) -> impl Iterator<Item = &String> {
        self.by_type.keys()
    }

    /// Returns the ranges kept for a type; `None` stands for all types that are not listed.
    pub(crate) fn kept(&self, actor_type: Option<&str>) -> &HashRanges {
        actor_type.and_then(|actor_type| self.by_type.get(actor_type)).unwrap_or(&self.others)
    }

    /// Returns the ranges that are also in `owned`, type by type.
    pub(crate) fn intersection(&self, owned: &Self) -> Self {
        let types: BTreeSet<&String> = self.by_type.keys().chain(owned.by_type.keys()).collect();
        let both = |actor_type: Option<&str>| self.kept(actor_type).intersection(owned.kept(actor_type));
        let by_type = types.into_iter().map(|name| (name.clone(), both(Some(name)))).collect();
        Self { by_type, others: both(None) }
    }

    /// Returns the row's `draining` member: an array of `{"types": […], "ranges": base64}`. An entry without `types`
    /// stands for all types that are not listed.
    pub(crate) fn to_json(&self) -> impl Serialize + use<> {
        #[derive(Serialize)]
        struct DrainEntry {
            #[serde(skip_serializing_if = "Vec::is_empty")]
            types: Vec<String>,
            ranges: String,
        }
        // Types with equal ranges share an entry.
        let mut types_by_ranges = BTreeMap::<String, Vec<String>>::new();
        for (actor_type, kept) in &self.by_type {
            types_by_ranges.entry(encode_ranges(kept)).or_default().push(actor_type.clone());
        }
        let others = (!self.others.is_empty()).then(|| (encode_ranges(&self.others), Vec::new()));
        let parts = others.into_iter().chain(types_by_ranges);
        parts.map(|(ranges, types)| DrainEntry { types, ranges }).collect::<Vec<_>>()
    }

    /// Parses the `draining` member. Returns `None` if it is not an array. Skips repeated types and entries that cannot
    /// be parsed.
    pub(crate) fn from_json(json: &Value) -> Option<Self> {
        let mut drain = Self::default();
        let mut others = None;
        for part in json.as_array()? {
            let Some(kept) = part.get("ranges").and_then(Value::as_str).and_then(decode_ranges) else {
                continue;
            };
            match part.get("types") {
                None => drop(others.get_or_insert(kept)),
                Some(types) => {
                    for name in types.as_array().into_iter().flatten().filter_map(Value::as_str) {
                        drain.by_type.entry(name.to_owned()).or_insert_with(|| kept.clone());
                    }
                }
            }
        }
        drain.others = others.unwrap_or_default();
        Some(drain)
    }
}

/// Encodes ranges as base64, each as two little-endian 32-bit numbers.
fn encode_ranges(ranges: &HashRanges) -> String {
    let numbers = ranges.iter().flat_map(|range| [range.first, range.last]);
    STANDARD.encode(numbers.flat_map(u32::to_le_bytes).collect::<Vec<u8>>())
}

/// Decodes ranges; `None` if the text is not base64. Ignores an incomplete range at the end and ranges that end before
/// they begin.
fn decode_ranges(text: &str) -> Option<HashRanges> {
    let bytes = STANDARD.decode(text).ok()?;
    let pairs = bytes.as_chunks().0.as_chunks().0.iter().map(|pair| pair.map(u32::from_le_bytes));
    let ranges = pairs.map(|[first, last]| HashRange { first, last });
    Some(ranges.filter(|range| range.first <= range.last).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges<const N: usize>(ranges: [(u32, u32); N]) -> HashRanges {
        ranges.into_iter().map(|(first, last)| HashRange { first, last }).collect()
    }

    fn read(json: &str) -> Option<Drain> {
        Drain::from_json(&serde_json::from_str(json).unwrap())
    }

    fn written(drain: &Drain) -> String {
        serde_json::to_string(&drain.to_json()).unwrap()
    }

    #[test]
    fn json_round_trips() {
        let [one, two] = [(1, 5), (7, 9)].map(|range| ranges([range]));
        let named = |names: &[(&str, &HashRanges)]| {
            names.iter().map(|(name, kept)| ((*name).to_owned(), HashRanges::clone(kept))).collect()
        };
        for drain in [
            Drain::default(),
            Drain::keeping(BTreeMap::new(), one.clone()),
            Drain::keeping(named(&[("A", &two), ("B", &two), ("C", &HashRanges::default())]), one.clone()),
        ] {
            assert_eq!(read(&written(&drain)), Some(drain));
        }
        let drain = Drain::keeping(named(&[("A", &two), ("B", &two)]), one);
        assert_eq!(
            written(&drain),
            r#"[{"ranges":"AQAAAAUAAAA="},{"types":["A","B"],"ranges":"BwAAAAkAAAA="}]"#
        );
    }

    #[test]
    fn invalid_json_is_skipped() {
        for json in ["true", "{}", "7", "\"AAAA\""] {
            assert_eq!(read(json), None, "{json}");
        }
        for json in ["[]", "[7, null, []]", r#"[{"ranges": 7}, {"ranges": "~"}, {"types": 7, "ranges": ""}]"#]
        {
            assert_eq!(read(json), Some(Drain::default()), "{json}");
        }
        let twice = r#"[{"ranges":"AQAAAAUAAAA="},{"ranges":"BwAAAAkAAAA="}]"#;
        assert_eq!(read(twice).unwrap().kept(Some("T")), &ranges([(1, 5)]), "the first entry wins");
    }

    #[test]
    fn intersections_respect_types_listed_on_either_side() {
        let [all, half, low] = [(0, u32::MAX), (0, 1 << 31), (0, 9)].map(|range| ranges([range]));
        let of_a = |kept: &HashRanges| BTreeMap::from([("A".to_owned(), kept.clone())]);
        let drain = Drain::keeping(of_a(&half), all.clone());
        let left =
            drain.intersection(&Drain::keeping(BTreeMap::from([("B".to_owned(), low.clone())]), all.clone()));
        assert_eq!((left.kept(Some("A")), left.kept(Some("B")), left.kept(None)), (&half, &low, &all));
    }

    #[test]
    fn invalid_ranges_are_skipped() {
        let kept = ranges([(30, 40), (10, 19), (20, 25), (u32::MAX, u32::MAX)]);
        assert_eq!(decode_ranges(&encode_ranges(&kept)), Some(kept));
        assert_eq!(decode_ranges("not base64!"), None);
        assert_eq!(decode_ranges(""), Some(HashRanges::new()));
        assert_eq!(decode_ranges("AAAA"), Some(HashRanges::new()), "less than a range");
        assert_eq!(decode_ranges("BQAAAAQAAAA="), Some(HashRanges::new()), "from 5 to 4");
    }

    #[test]
    fn the_intersection_is_symmetric() {
        let both = |a: &HashRanges, b: &HashRanges| {
            assert_eq!(a.intersection(b), b.intersection(a));
            a.intersection(b)
        };
        let (few, more) = (ranges([(0, 10), (20, 30)]), ranges([(5, 25), (30, 40)]));
        assert_eq!(both(&few, &more), ranges([(5, 10), (20, 25), (30, 30)]));
        assert_eq!(both(&ranges([(0, 10)]), &ranges([(11, 12)])), ranges([]));
        let apart = ranges([(3, 4), (6, u32::MAX)]);
        assert_eq!(both(&HashRanges::all(), &apart), apart);
    }
}
