//! The facts of a shape that concern typed readers in Rust.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::Error as _;
use serde_ignored::Path;
use serde_json::Value;

/// The member in which Python notes a subclass or a time zone. It is no field of any type.
pub(super) const NOTE: &str = "$quark";

/// The members of a shape, which `dev/FORMATS.md` describes.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Shape {
    pub(super) names: Vec<Option<String>>,
    pub(super) more: usize,
    defaults: BTreeMap<String, Value>,
    pub(super) carried: Vec<String>,
    pub(super) forced: bool,
    foreign: bool,
    pub(super) unfit: Option<String>,
}

impl Shape {
    pub(super) fn parse(shape: Option<&[u8]>) -> serde_json::Result<Option<Self>> {
        shape.map(serde_json::from_slice).transpose()
    }

    /// Returns true if the writer's member of this name had this value by default.
    pub(super) fn is_default(&self, name: &str, value: &Value) -> bool {
        self.defaults.get(name) == Some(value)
    }

    /// Checks that nothing is lost with the members at these places, which a reader has ignored.
    pub(super) fn check_ignored(&self, data: &[u8], places: &[Vec<String>]) -> serde_json::Result<()> {
        if self.forced || self.foreign {
            return Ok(());
        }
        let whole: Value = serde_json::from_slice(data)?;
        for place in places {
            let Some(name) = place.last().filter(|name| *name != NOTE && !self.carried.contains(name)) else {
                continue;
            };
            if !find(&whole, place).is_some_and(|value| value.is_null() || self.is_default(name, value)) {
                return Err(serde_json::Error::custom(format!(
                    "the type has no field {name:?}, at {}; add it, or name it in #[serde(alias)]",
                    place.join(".")
                )));
            }
        }
        Ok(())
    }
}

/// Returns the names and positions that lead to an ignored value.
pub(super) fn steps_of(path: &Path<'_>) -> Vec<String> {
    let (parent, step) = match path {
        Path::Root => return Vec::new(),
        Path::Seq { parent, index } => (parent, Some(index.to_string())),
        Path::Map { parent, key } => (parent, Some(key.clone())),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => {
            (parent, None)
        }
    };
    steps_of(parent).into_iter().chain(step).collect()
}

fn find<'a>(value: &'a Value, steps: &[String]) -> Option<&'a Value> {
    let Some((step, further)) = steps.split_first() else { return Some(value) };
    match value {
        Value::Array(items) => find(items.get(step.parse::<usize>().ok()?)?, further),
        Value::Object(members) => {
            // The steps leave out the name of an enum's variant, which is the only member of its object.
            let content = members.values().next().filter(|_| members.len() == 1);
            members.get(step).and_then(|member| find(member, further)).or_else(|| find(content?, steps))
        }
        _ => None,
    }
}
