//! A model checker. Explores every state that a few silos can reach with one actor, and checks in each:
//!
//! - no two silos run the actor at once;
//! - each turn begins with the state that the previous turn left;
//! - the owner can still obtain the exclusive right, without further joins, leaves or losses.
//!
//! Views get changes one by one, late, in any order; messages are reordered. As with Redis, a silo is announced before it
//! reads the member list. In the model, each claim also begins with such a read; a real silo claims with the view that
//! it has. There is no clock: a delayed event may happen at any step.
//!
//! `QUARK_MODEL=large` also explores clusters of three and four silos.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;

use super::*;
use crate::persist::StoredState;

const NOW: Duration = Duration::ZERO;
/// The maximum number of turns.
const TURNS: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Status {
    Out,
    Serves,
    Leaves,
    Left,
}
use Status::{Leaves, Left, Out, Serves};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ModelSilo {
    status: Status,
    /// The last known status of each silo.
    view: Vec<Status>,
    rights: Rights,
    /// The number of turns in the actor's state, if the silo has the actor.
    actor: Option<u8>,
    has_turn: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ModelMessage {
    Handover(HandoverMessage),
    Reply(u64, HandoverReply),
    Claim(u64, HashRanges),
    Answer(u64, HashRanges),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    silos: Vec<ModelSilo>,
    /// From, to, message.
    net: Vec<(usize, usize, ModelMessage)>,
    turns: u8,
    losses: u8,
}

/// The limits of an exploration.
#[derive(Clone, Copy)]
struct Bounds {
    silos: usize,
    leaves: usize,
    losses: u8,
    /// The silo that has the right and the actor at the start; with `None`, no silo is running yet.
    settled: Option<usize>,
}

fn actor() -> RingKey {
    (1 << 31, "E".into())
}

fn id(silo: usize) -> SiloId {
    format!("{silo}").parse().unwrap()
}

fn index(silo: &SiloId) -> usize {
    silo.as_str().parse().unwrap()
}

/// A step: its description, whether it is spontaneous (not a join, leave or message loss), and the resulting world.
type Transition = (String, bool, Result<World, String>);

impl World {
    fn start(bounds: Bounds) -> Self {
        let silo = |index| {
            let mut silo = ModelSilo {
                status: Out,
                view: vec![Out; bounds.silos],
                rights: Rights::new(id(index), 0, 1 << 20),
                actor: None,
                has_turn: false,
            };
            if bounds.settled == Some(index) {
                (silo.status, silo.view[index], silo.actor) = (Serves, Serves, Some(0));
                silo.rights.absorb(&HashRanges::all(), []);
            }
            silo
        };
        Self {
            silos: (0..bounds.silos).map(silo).collect(),
            net: Vec::new(),
            turns: 0,
            losses: bounds.losses,
        }
    }

    fn steps(&self, bounds: Bounds) -> Vec<Transition> {
        let mut steps: Vec<Transition> = Vec::new();
        for (i, silo) in self.silos.iter().enumerate() {
            let mut add = |text: &str, is_spontaneous, world| {
                steps.push((format!("{i} {text}"), is_spontaneous, world));
            };
            if silo.status == Out {
                let mut world = self.clone();
                world.silos[i].status = Serves;
                world.silos[i].view = self.silos.iter().map(|other| other.status).collect();
                world.silos[i].view[i] = Serves;
                add("starts", false, Ok(world));
            }
            if !matches!(silo.status, Serves | Leaves) {
                continue;
            }
            let left = self.silos.iter().filter(|silo| silo.status >= Leaves).count();
            if silo.status == Serves && left < bounds.leaves {
                let mut world = self.clone();
                (world.silos[i].status, world.silos[i].view[i]) = (Leaves, Leaves);
                world.silos[i].rights.leave();
                add("begins to leave", false, Ok(world));
            }
            for j in 0..self.silos.len() {
                let news = if self.silos[j].status > Serves {
                    vec![Serves, self.silos[j].status]
                } else {
                    vec![self.silos[j].status]
                };
                for status in news.into_iter().filter(|status| i != j && *status > silo.view[j]) {
                    let mut world = self.clone();
                    world.update_view(i, j, status);
                    add(&format!("hears that {j} {status:?}"), true, Ok(world));
                }
            }
            if let Some(world) = self.after_reconcile(i) {
                add("looks", true, Ok(world));
            }
            if let Some(world) = self.after_claim(i) {
                add("reads who is there and claims", true, Ok(world));
            }
            for (to, message) in silo.rights.unanswered() {
                let to = index(to);
                let is_under_way = self.net.iter().any(|(from, at, message)| match message {
                    ModelMessage::Handover(_) => (*from, *at) == (i, to),
                    ModelMessage::Reply(..) => (*from, *at) == (to, i),
                    _ => false,
                });
                if !is_under_way && !matches!(self.silos[to].status, Left) {
                    let world = self.with(i, to, ModelMessage::Handover(message.clone()));
                    add(&format!("sends to {to}"), true, Ok(world));
                }
            }
            if silo.has_turn {
                let mut world = self.clone();
                world.turns += 1;
                (world.silos[i].has_turn, world.silos[i].actor) = (false, Some(world.turns));
                add("ends its turn", true, Ok(world));
            } else if silo.status == Serves && silo.rights.may_start(&actor()) && self.turns < TURNS {
                add("begins a turn", true, self.after_begin(i));
            }
            if let Some(world) = self.after_leave(i) {
                add("has left", true, Ok(world));
            }
        }
        self.deliveries(&mut steps);
        steps
    }

    fn deliveries(&self, steps: &mut Vec<Transition>) {
        for at in 0..self.net.len() {
            if self.net[..at].contains(&self.net[at]) {
                continue;
            }
            let mut world = self.clone();
            let (from, to, message) = world.net.remove(at);
            if self.losses > 0 && matches!(message, ModelMessage::Handover(_) | ModelMessage::Reply(..)) {
                let mut lost = world.clone();
                lost.losses -= 1;
                steps.push((format!("a message from {from} to {to} is lost"), false, Ok(lost)));
            }
            let text = format!("{to} gets {message:?} from {from}");
            world.deliver(from, to, message);
            steps.push((text, true, Ok(world)));
        }
    }

    fn with(&self, from: usize, to: usize, message: ModelMessage) -> Self {
        let mut world = self.clone();
        world.net.push((from, to, message));
        world
    }

    fn update_view(&mut self, i: usize, j: usize, status: Status) {
        self.silos[i].view[j] = status;
        if status == Left {
            self.silos[i].rights.gone(&id(j), 0);
        }
    }

    /// The first silo that serves owns the actor.
    fn owner(&self, i: usize) -> Option<usize> {
        let silo = &self.silos[i];
        let serves =
            |j: &usize| silo.view[*j] == Serves && !silo.rights.leaving().any(|leaving| *leaving == id(*j));
        (0..self.silos.len()).find(serves)
    }

    /// Hands over the positions that peers own.
    fn after_reconcile(&self, i: usize) -> Option<Self> {
        let owner = self.owner(i).filter(|owner| *owner != i)?;
        let mut world = self.clone();
        let silo = &mut world.silos[i];
        let ranges = silo.rights.held().clone();
        if !ranges.is_empty() {
            let here = silo.actor.is_some() || silo.has_turn;
            silo.rights.withdraw(&ranges);
            silo.rights.hand_over(&id(owner), ranges, here.then(actor).into_iter().collect());
            return Some(world);
        }
        if silo.rights.owed.get(&actor()).is_some_and(|owed| !owed.is_sent) && !silo.has_turn {
            let state =
                silo.actor.map(|turns| StoredState { data: Bytes::copy_from_slice(&[turns]), schema: 1 });
            silo.rights.send_actors(&id(owner), [(actor(), Luggage { state, survivors: Vec::new() })]);
            return Some(world);
        }
        None
    }

    fn after_claim(&self, i: usize) -> Option<Self> {
        if self.silos[i].rights.claim.is_some() || self.silos[i].status != Serves {
            return None;
        }
        let mut world = self.clone();
        for j in (0..self.silos.len()).filter(|j| *j != i) {
            if world.silos[i].view[j] < self.silos[j].status {
                world.update_view(i, j, self.silos[j].status);
            }
        }
        let owned = if world.owner(i) == Some(i) { HashRanges::all() } else { HashRanges::new() };
        let others: Vec<usize> = (0..self.silos.len())
            .filter(|j| *j != i && matches!(self.silos[*j].status, Serves | Leaves))
            .collect();
        let (number, ranges) =
            world.silos[i].rights.claim(NOW, &owned, others.iter().map(|j| id(*j)).collect())?;
        for j in others {
            world.net.push((i, j, ModelMessage::Claim(number, ranges.clone())));
        }
        Some(world)
    }

    fn after_begin(&self, i: usize) -> Result<Self, String> {
        if let Some(other) = self.silos.iter().position(|silo| silo.has_turn) {
            return Err(format!("{i} begins a turn while {other} runs one"));
        }
        if self.silos[i].actor.unwrap_or(0) != self.turns {
            return Err(format!("{i} begins a turn without the state of the last one"));
        }
        let mut world = self.clone();
        world.silos[i].has_turn = true;
        Ok(world)
    }

    fn after_leave(&self, i: usize) -> Option<Self> {
        let silo = &self.silos[i];
        let is_waited_for = self.silos.iter().any(|other| other.rights.is_sending_to(&id(i)));
        if silo.status != Leaves || silo.has_turn || is_waited_for {
            return None;
        }
        let is_last = self.silos.iter().all(|silo| silo.status != Serves);
        if !silo.rights.is_free() && !is_last {
            return None;
        }
        let mut world = self.clone();
        let rights = Rights::new(id(i), 0, 1 << 20);
        world.silos[i] = ModelSilo {
            status: Left,
            view: vec![Out; self.silos.len()],
            rights,
            actor: None,
            has_turn: false,
        };
        if !silo.rights.is_free() {
            // The only copy of a state is lost when the last silo stops.
            world.turns = world.silos.iter().filter_map(|silo| silo.actor).max().unwrap_or(0);
        }
        Some(world)
    }

    fn deliver(&mut self, from: usize, to: usize, message: ModelMessage) {
        let silo = &mut self.silos[to];
        // The links of a silo that has left are closed.
        if !matches!(silo.status, Serves | Leaves) || silo.view[from] == Left {
            return;
        }
        match message {
            ModelMessage::Handover(message) => {
                let (reply, expected) = silo.rights.take(&id(from), &message);
                for (index, is_expected) in expected {
                    let arrival = &message.arrivals[index];
                    if !is_expected && silo.actor.is_some() {
                        continue;
                    }
                    silo.actor = arrival.luggage.state.as_ref().map(|state| state.data[0]);
                    silo.rights.arrived(&arrival.ring_key);
                }
                self.net.push((to, from, ModelMessage::Reply(message.number, reply)));
            }
            ModelMessage::Reply(number, reply) => {
                let (gone, _) = silo.rights.answered(NOW, &id(from), number, &reply);
                if !gone.is_empty() {
                    silo.actor = None;
                }
            }
            ModelMessage::Claim(number, ranges) => {
                let refused = silo.rights.answer_claim(NOW, &id(from), &ranges);
                self.net.push((to, from, ModelMessage::Answer(number, refused)));
            }
            ModelMessage::Answer(number, refused) => {
                silo.rights.claim_answered(number, &id(from), &refused);
            }
        }
    }

    /// Returns true if the owner can run the actor and no other silo can.
    fn is_good(&self) -> bool {
        let may_start = |silo: &ModelSilo| silo.rights.may_start(&actor());
        match self.silos.iter().position(|silo| silo.status == Serves) {
            Some(owner) => (0..self.silos.len()).all(|i| may_start(&self.silos[i]) == (i == owner)),
            None => true,
        }
    }

    /// Replaces each silo's message numbers with their ranks and sorts the messages, so that equivalent states compare equal.
    fn normalized(mut self) -> Self {
        for i in 0..self.silos.len() {
            let mut numbers = BTreeSet::new();
            self.each_number(i, &mut |number| {
                numbers.insert(*number);
            });
            let ranks: BTreeMap<u64, u64> = numbers.into_iter().zip(1..).collect();
            self.each_number(i, &mut |number| *number = ranks[number]);
        }
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        self.net.sort_by_cached_key(|message| hasher.hash_one(message));
        self
    }

    /// Visits all message numbers that a silo issued.
    fn each_number(&mut self, of: usize, visit: &mut impl FnMut(&mut u64)) {
        let name = id(of);
        let in_message = |message: &mut HandoverMessage, is_sender: bool, visit: &mut dyn FnMut(&mut u64)| {
            if is_sender {
                visit(&mut message.number);
                message.arrivals.iter_mut().for_each(|arrival| visit(&mut arrival.number));
            }
            let theirs = message.elsewhere.iter_mut().filter(|(_, holder)| holder.silo == name);
            theirs.for_each(|(_, holder)| visit(&mut holder.number));
        };
        for (i, silo) in self.silos.iter_mut().enumerate() {
            let rights = &mut silo.rights;
            if i == of {
                visit(&mut rights.last_number);
                rights.owed.values_mut().for_each(|owed| visit(&mut owed.number));
                rights.claim.iter_mut().for_each(|claim| visit(&mut claim.number));
            }
            rights
                .incoming
                .iter_mut()
                .filter(|(from, _)| **from == name)
                .for_each(|(_, (number, _))| visit(number));
            let theirs = rights.elsewhere.values_mut().filter(|holder| holder.silo == name);
            theirs.for_each(|holder| visit(&mut holder.number));
            rights.outgoing.values_mut().flatten().for_each(|message| in_message(message, i == of, visit));
        }
        for (from, to, message) in &mut self.net {
            match message {
                ModelMessage::Handover(message) => in_message(message, *from == of, visit),
                ModelMessage::Claim(number, _) if *from == of => visit(number),
                ModelMessage::Reply(number, _) | ModelMessage::Answer(number, _) if *to == of => {
                    visit(number);
                }
                _ => {}
            }
        }
    }
}

/// Explores breadth first, to find the shortest trace to a failure. Returns the number of states, and true if the search was
/// exhaustive; liveness is checked only then.
fn explore(bounds: Bounds, most: usize) -> Result<(usize, bool), String> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let start = World::start(bounds).normalized();
    let mut known = HashMap::from([(hasher.hash_one(&start), 0usize)]);
    let mut reached_by = vec![(0usize, String::new())];
    let mut is_fine = vec![start.is_good()];
    let mut edges: Vec<(usize, usize)> = Vec::new();
    let mut frontier = vec![(0, start)];
    let trace = |reached_by: &[(usize, String)], mut at: usize| {
        let mut steps = Vec::new();
        while at > 0 {
            steps.push(reached_by[at].1.clone());
            at = reached_by[at].0;
        }
        steps.reverse();
        steps.join("\n  ")
    };
    while !frontier.is_empty() && reached_by.len() < most {
        let mut next = Vec::new();
        for (number, world) in std::mem::take(&mut frontier) {
            for (text, is_spontaneous, after) in world.steps(bounds) {
                let after =
                    after.map_err(|broken| format!("{broken}, after\n  {}", trace(&reached_by, number)))?;
                let after = after.normalized();
                let at = *known.entry(hasher.hash_one(&after)).or_insert(reached_by.len());
                if at == reached_by.len() {
                    reached_by.push((number, text));
                    is_fine.push(after.is_good());
                    next.push((at, after));
                }
                if is_spontaneous {
                    edges.push((number, at));
                }
            }
        }
        frontier = next;
    }
    if !frontier.is_empty() {
        return Ok((reached_by.len(), false));
    }
    let mut changed = true;
    while std::mem::take(&mut changed) {
        for (from, to) in edges.iter().rev() {
            if is_fine[*to] && !is_fine[*from] {
                (is_fine[*from], changed) = (true, true);
            }
        }
    }
    match is_fine.iter().position(|fine| !fine) {
        Some(stuck) => Err(format!("the owner can never begin, after\n  {}", trace(&reached_by, stuck))),
        None => Ok((reached_by.len(), true)),
    }
}

#[test]
fn the_rules_hold_in_every_state() {
    let small = [
        Bounds { silos: 2, leaves: 2, losses: 0, settled: None },
        Bounds { silos: 2, leaves: 1, losses: 1, settled: Some(1) },
    ];
    let large = [
        Bounds { silos: 3, leaves: 0, losses: 0, settled: Some(2) },
        Bounds { silos: 3, leaves: 1, losses: 0, settled: None },
        Bounds { silos: 3, leaves: 2, losses: 0, settled: Some(1) },
        Bounds { silos: 3, leaves: 1, losses: 1, settled: Some(1) },
        Bounds { silos: 4, leaves: 0, losses: 0, settled: Some(3) },
    ];
    let is_large = std::env::var("QUARK_MODEL").is_ok_and(|size| size == "large");
    for bounds in small.into_iter().chain(large.into_iter().filter(|_| is_large)) {
        let Bounds { silos, leaves, losses, settled } = bounds;
        match explore(bounds, 3_000_000) {
            Ok((states, is_complete)) => {
                println!(
                    "{silos} silos, {leaves} leave, {losses} losses, settled {settled:?}: {states} states"
                );
                assert!(is_complete || is_large, "not all states were explored");
            }
            Err(broken) => {
                panic!("{silos} silos, {leaves} leave, {losses} losses, settled {settled:?}: {broken}")
            }
        }
    }
}
