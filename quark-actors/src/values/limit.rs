//! A limit on the steps that run in the whole cluster. No I/O or clocks.

use std::time::Duration;

use quark_core::{Error, Result, Text, host};

use crate::storage::{ActorKey, escape_name};

/// The type under which the store keeps limits. Each key is an actor of it.
pub(crate) const LIMITS: &str = "quark.limit";
/// How long a slot waits for a job that cannot run.
pub(crate) const OFFER: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(366 * 24 * 3600);

/// Limits how many attempts of steps run at once, and how many begin within some time, across the cluster. Steps wait in order.
///
/// ```
/// use std::time::Duration;
///
/// use quark_actors::steps::Limit;
///
/// let of_shop = Limit::new("models").at_once(5).rate(60, Duration::from_secs(60)).key("east");
/// assert!(of_shop.check().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Limit {
    name: Text,
    key: Text,
    numbers: Numbers,
    /// Its key has numbers of its own.
    is_special: bool,
    cost: Option<u32>,
    others: Vec<Limit>,
}

/// What a step needs of one limit. Stored with the requests for places, so its form is frozen.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Demand {
    /// The id of the limit's actor.
    #[prost(string, tag = "1")]
    pub(crate) limit: String,
    #[prost(message, optional, tag = "2")]
    pub(crate) numbers: Option<Numbers>,
    /// How often an attempt counts towards the rate; `None` for once.
    #[prost(uint32, optional, tag = "3")]
    pub(crate) cost: Option<u32>,
}

/// Stored with the requests for places, so its form is frozen.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
pub(crate) struct Numbers {
    #[prost(uint32, optional, tag = "1")]
    pub(crate) at_once: Option<u32>,
    #[prost(uint32, optional, tag = "2")]
    pub(crate) rate: Option<u32>,
    #[prost(int64, tag = "3")]
    pub(crate) per_ms: i64,
}

impl Limit {
    /// Names a limit. It needs [`at_once`](Self::at_once), a [`rate`](Self::rate), or both.
    pub fn new(name: impl Into<Text>) -> Self {
        let (key, numbers, is_special, cost, others) = Default::default();
        Self { name: name.into(), key, numbers, is_special, cost, others }
    }

    /// Lets this many attempts run at once.
    pub fn at_once(mut self, count: u32) -> Self {
        (self.numbers.at_once, self.is_special) = (Some(count), !self.key.is_empty());
        self
    }

    /// Lets this many attempts begin within any time of this length.
    pub fn rate(mut self, count: u32, per: Duration) -> Self {
        let per_ms = per.as_micros().div_ceil(1_000).try_into().unwrap_or(i64::MAX);
        (self.numbers.rate, self.numbers.per_ms) = (Some(count), per_ms);
        self.is_special = !self.key.is_empty();
        self
    }

    /// Returns the limit for one key, such as a customer. Each key has the whole numbers for itself. Numbers that are given after
    /// this are the key's own, and the newest that a step has brought count.
    pub fn key(&self, key: impl Into<Text>) -> Self {
        Self { key: key.into(), ..self.clone() }
    }

    /// Has an attempt count this often towards the rate, such as once for each token.
    pub fn cost(self, units: u32) -> Self {
        Self { cost: Some(units).filter(|units| *units != 1), ..self }
    }

    /// Has an attempt wait for a further limit too, as for that of a customer and that of the account.
    pub fn also(mut self, mut other: Self) -> Self {
        self.others.append(&mut other.others);
        self.others.push(other);
        self
    }

    /// Checks the values. A step does so when it begins.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` that names the value.
    pub fn check(&self) -> Result<()> {
        self.all().try_for_each(Self::check_one)?;
        match self.demands().windows(2).find(|pair| pair[0].limit == pair[1].limit) {
            Some(pair) => Err(Error::invalid("limit", shown(&pair[0].limit), "is given twice for one step")),
            None => Ok(()),
        }
    }

    fn check_one(&self) -> Result<()> {
        let Numbers { at_once, rate, per_ms } = self.numbers;
        let is_name = |text: &str| host::check_call(LIMITS, text, "").is_ok();
        let (argument, value, problem) = match () {
            () if !is_name(&self.name) => {
                ("name", format!("{:?}", self.name), "must have 1 to 1,024 bytes, and no control characters")
            }
            () if !is_name(&self.actor().actor_id) => (
                "key",
                format!("{:?}", self.key),
                "must have no control characters, and with the name up to 1,023 bytes",
            ),
            () if at_once == Some(0) => ("at_once", "0".to_owned(), "must be 1 or more"),
            () if rate == Some(0) => ("rate", "0".to_owned(), "must be 1 or more"),
            () if rate.is_some() && !(1..=LONGEST.as_millis() as i64).contains(&per_ms) => {
                ("per", (per_ms as f64 / 1e3).to_string(), "must be above 0, and at most a year")
            }
            () if at_once.or(rate).is_none() => {
                ("name", format!("{:?}", self.name), "the limit needs at_once, or rate and per")
            }
            () => return self.check_cost(),
        };
        Err(Error::invalid(argument, format_args!("{value}"), problem))
    }

    fn check_cost(&self) -> Result<()> {
        let problem = match (self.cost, self.numbers.rate) {
            (Some(_), None) => format!("counts towards a rate, and the limit {:?} has none", self.name),
            (Some(cost), Some(rate)) if cost > rate => {
                format!("is above the whole rate={rate} of the limit {:?}", self.name)
            }
            _ => return Ok(()),
        };
        Err(Error::invalid("cost", self.cost.unwrap_or_default(), &problem))
    }

    fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.others)
    }

    /// Iterates over the names with the numbers that all their keys share.
    pub(crate) fn definitions(&self) -> impl Iterator<Item = (&Text, Numbers)> {
        self.all().filter(|limit| !limit.is_special).map(|limit| (&limit.name, limit.numbers))
    }

    pub(crate) fn has_rate(&self) -> bool {
        self.all().any(|limit| limit.numbers.rate.is_some())
    }

    /// Returns the limits in the order in which a step takes its places. That is the same for all steps, so none wait for each other.
    /// Those with a key come first, so that a customer who is over their own limit holds nothing that others share.
    pub(crate) fn demands(&self) -> Vec<Demand> {
        let mut all: Vec<_> = self.all().collect();
        all.sort_by_key(|limit| (limit.key.is_empty(), &limit.name, &limit.key));
        let demand = |limit: &Self| Demand {
            limit: limit.actor().actor_id.into(),
            numbers: Some(limit.numbers),
            cost: limit.cost,
        };
        all.into_iter().map(demand).collect()
    }

    fn actor(&self) -> ActorKey {
        ActorKey::new(LIMITS, format!("{}/{}", escape_name(&self.name, '/'), self.key))
    }
}

/// Returns the id of a limit's actor as people get it.
pub(crate) fn shown(id: &str) -> &str {
    id.strip_suffix('/').unwrap_or(id)
}
