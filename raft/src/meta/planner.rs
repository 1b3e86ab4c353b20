//! Chooses the next moves of replicas. Pure.
//!
//! Each move lowers a [`Cost`], so rebalancing ends. Only one replica is copied at a time. Giving
//! one up copies nothing, and happens in all groups at once.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::{Layout, Names, Placement};

/// A member, as the leader of group 0 sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// The member is ready, and has acted on the current layout.
    Current,
    /// The member is ready, but may still delete a replica that an earlier move has left it.
    Ready,
    /// The member is starting, stopping or briefly silent.
    Unready,
    /// The member has been silent, or unable to write, for so long that it is replaced.
    Dead,
}

/// The state of the cluster that a plan starts from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    /// Every member, by name.
    pub(crate) members: BTreeMap<String, Health>,
    /// For each group that has a leader, the version of its placement that it has confirmed.
    pub(crate) settled: BTreeMap<u32, u64>,
    /// For each group, the members to which a recent move of it made no progress.
    pub(crate) stalled: BTreeMap<u32, Names>,
}

/// How far a layout is from the best one, most important first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    /// Missing replicas, and those on dead or leaving members.
    at_risk: usize,
    /// The sum of the squares of each group's replicas in each zone.
    crowding: usize,
    /// The sum of the squares of each member's replicas.
    load: usize,
}

struct Planner<'a> {
    layout: Layout,
    observed: &'a Observed,
    /// The replicas that each group can have.
    wanted: usize,
}

/// The layout after `layout`: the same one if nothing is to be done now.
pub(crate) fn next_layout(layout: Layout, observed: &Observed) -> Layout {
    let staying = observed.members.keys().filter(|name| !layout.leaving.contains(*name)).count();
    let wanted = staying.clamp(1, layout.replicas as usize);
    let mut planner = Planner { layout, observed, wanted };
    let settled = planner.settle();
    planner.cancel_blocked();
    while planner.drop_surplus() {}
    if !planner.is_copying() {
        planner.start_move(&settled);
    }
    planner.layout
}

impl Layout {
    /// The number of moves that remain after those in progress, if all members are well.
    pub fn remaining_moves(&self, members: &Names) -> usize {
        let members = members.iter().map(|name| (name.clone(), Health::Current)).collect();
        let (mut layout, mut observed) = (self.clone(), Observed { members, ..Default::default() });
        for moves in 0.. {
            layout.groups.iter_mut().for_each(Placement::settle);
            observed.settled = (1..).zip(&layout.groups).map(|(id, it)| (id, it.version)).collect();
            layout = next_layout(layout, &observed);
            if !layout.groups.iter().any(|group| group.is_moving) {
                return moves;
            }
        }
        0
    }
}

impl Planner<'_> {
    /// Ends the moves that their groups have confirmed, and returns those groups.
    fn settle(&mut self) -> BTreeSet<u32> {
        let mut settled = BTreeSet::new();
        for (id, group) in (1..).zip(&mut self.layout.groups) {
            if group.is_moving && self.observed.settled.get(&id) == Some(&group.version) {
                group.settle();
                settled.insert(id);
            }
        }
        settled
    }

    /// Reverts each move that has stalled or goes to a lost member, and each that would give up a
    /// sound replica while it keeps a dead one.
    fn cancel_blocked(&mut self) {
        for (id, at) in (1..).zip(0..self.layout.groups.len()) {
            let group = &self.layout.groups[at];
            let keeps_dead = group.target.iter().any(|name| self.health(name) == Health::Dead);
            let is_blocked =
                group.arriving().any(|name| self.risk(name) > 0 || self.has_stalled(id, name))
                    || keeps_dead && group.departing().any(|name| self.is_sound(name));
            if is_blocked && !group.settled.is_empty() {
                let settled = group.settled.clone();
                self.layout.groups[at].retarget(settled);
            }
        }
    }

    /// Takes one replica from each group that has too many. False if none has.
    fn drop_surplus(&mut self) -> bool {
        let mut has_dropped = false;
        for at in 0..self.layout.groups.len() {
            let target = &self.layout.groups[at].target;
            let is_well = target.iter().all(|name| self.is_sound(name));
            let candidates = target.iter().filter(|name| is_well || self.risk(name) > 0);
            let candidates = candidates.filter(|_| target.len() > self.wanted);
            let targets = candidates.map(|name| replaced(target, Some(name), None));
            if let Some(best) = targets.min_by_key(|target| self.cost_with(at, target)) {
                self.layout.groups[at].retarget(best);
                has_dropped = true;
            }
        }
        has_dropped
    }

    /// Whether a replica is being copied. A group without a leader must not block the others.
    fn is_copying(&self) -> bool {
        let mut groups = (1..).zip(&self.layout.groups);
        groups.any(|(id, it)| {
            it.arriving().next().is_some() && self.observed.settled.contains_key(&id)
        })
    }

    /// Starts the move that lowers the cost the most. It waits while its destination may still
    /// delete an earlier replica of the group, as it may in the groups that have just `settled`.
    fn start_move(&mut self, settled: &BTreeSet<u32>) {
        let mut moves = Vec::new();
        for (at, (id, group)) in (1..).zip(&self.layout.groups).enumerate() {
            if group.is_moving || !self.observed.settled.contains_key(&id) {
                continue;
            }
            let before = self.cost_with(at, &group.target);
            let is_well = group.target.iter().all(|name| self.is_sound(name));
            let sources: Vec<_> = match group.target.len() < self.wanted {
                true => vec![None],
                false => group.target.iter().map(Some).collect(),
            };
            let free = self.observed.members.keys().filter(|name| !group.holders.contains(*name));
            for to in free.filter(|name| self.is_sound(name) && !self.has_stalled(id, name)) {
                // A member that another group could not reach is the last resort.
                let is_suspect = self.observed.stalled.values().any(|names| names.contains(to));
                for from in &sources {
                    let target = replaced(&group.target, *from, Some(to));
                    let cost = self.cost_with(at, &target);
                    let must_wait = settled.contains(&id) || self.health(to) != Health::Current;
                    if cost.at_risk < before.at_risk || is_well && cost < before {
                        moves.push((is_suspect, cost, must_wait, at, target));
                    }
                }
            }
        }
        if let Some((_, _, false, at, target)) = moves.into_iter().min() {
            self.layout.groups[at].retarget(target);
        }
    }

    /// The cost of the layout in which the group at `changed` has this target.
    fn cost_with(&self, changed: usize, target: &Names) -> Cost {
        let (mut cost, mut loads) = (Cost::default(), BTreeMap::<_, usize>::new());
        for (at, group) in self.layout.groups.iter().enumerate() {
            let target = if at == changed { target } else { &group.target };
            cost.at_risk += self.wanted.saturating_sub(target.len()) * RISK_OF_LOSS;
            for name in target {
                let zone = self.layout.zones.get(name);
                let shares_zone =
                    |other: &&String| zone.is_some() && self.layout.zones.get(*other) == zone;
                cost.crowding += target.iter().filter(shares_zone).count().max(1);
                cost.at_risk += self.risk(name);
                *loads.entry(name).or_default() += 1;
            }
        }
        Cost { load: loads.values().map(|load| load * load).sum(), ..cost }
    }

    fn has_stalled(&self, group: u32, to: &str) -> bool {
        self.observed.stalled.get(&group).is_some_and(|names| names.contains(to))
    }

    fn health(&self, name: &str) -> Health {
        self.observed.members.get(name).copied().unwrap_or(Health::Dead)
    }

    fn risk(&self, name: &str) -> usize {
        match self.health(name) {
            Health::Dead => RISK_OF_LOSS,
            // A member that stops during its removal is about to be lost.
            Health::Unready if self.layout.leaving.contains(name) => RISK_OF_LOSS - 1,
            _ => usize::from(self.layout.leaving.contains(name)),
        }
    }

    /// Whether a member is ready and stays.
    fn is_sound(&self, name: &str) -> bool {
        matches!(self.health(name), Health::Current | Health::Ready) && self.risk(name) == 0
    }
}

/// The risk of a replica that is missing or dead.
const RISK_OF_LOSS: usize = 3;

fn replaced(target: &Names, from: Option<&String>, to: Option<&String>) -> Names {
    target.iter().filter(|name| Some(*name) != from).chain(to).cloned().collect()
}

#[cfg(test)]
#[path = "planner_tests.rs"]
mod tests;
