//! The layout: the members that have a replica of each counter group.
//!
//! A move has three steps. Group 0 changes a group's *target*, and the new member starts a replica.
//! The group's leader makes the target its voters. Group 0 then *settles* the move, and only now
//! does the old member delete its replica. Members are named, so that a new incarnation takes over
//! its predecessor's replicas.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_proto::peer as message;

/// The names of some members.
pub type Names = BTreeSet<String>;

/// The replicas of all counter groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of replicas that each group should have.
    pub replicas: u32,
    /// The zone of each member that has one.
    pub zones: BTreeMap<String, String>,
    /// The members that are removed once they have no replica.
    pub leaving: Names,
    /// From group 1 on.
    pub groups: Vec<Placement>,
}

/// The replicas of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// Grows with each change of the target.
    pub version: u64,
    /// The members that should vote.
    pub target: Names,
    /// The last target that the group has reached.
    pub settled: Names,
    /// The members that run a replica: those of `settled`, and of every target since.
    pub holders: Names,
    /// Whether the group has yet to confirm this version.
    pub is_moving: bool,
}

impl Placement {
    pub(crate) fn retarget(&mut self, target: Names) {
        self.holders.extend(target.iter().cloned());
        (self.version, self.target, self.is_moving) = (self.version + 1, target, true);
    }

    pub(crate) fn settle(&mut self) {
        (self.settled, self.holders) = (self.target.clone(), self.target.clone());
        self.is_moving = false;
    }

    /// The members that are receiving a replica.
    pub fn arriving(&self) -> impl Iterator<Item = &String> {
        self.target.difference(&self.settled)
    }

    /// The members that are giving up their replica.
    pub fn departing(&self) -> impl Iterator<Item = &String> {
        self.settled.difference(&self.target)
    }
}

impl Layout {
    /// The layout of a cluster that had none: every member has every group.
    pub(crate) fn full(replicas: u32, members: &Names, groups: u32) -> Self {
        let [target, settled, holders] = [(); 3].map(|()| members.clone());
        let placement = Placement { version: 1, target, settled, holders, is_moving: false };
        let groups = vec![placement; groups as usize];
        Self { replicas, zones: BTreeMap::new(), leaving: Names::new(), groups }
    }

    /// The placement of a counter group.
    pub fn placement(&self, group: u32) -> Option<&Placement> {
        self.groups.get(usize::try_from(group).ok()?.checked_sub(1)?)
    }

    /// Whether this member runs any replica.
    pub fn is_holder(&self, name: &str) -> bool {
        self.groups.iter().any(|group| group.holders.contains(name))
    }

    /// The member that should lead a group: of its target, a preferred one that leads the fewest of
    /// the groups before it.
    pub(crate) fn home(&self, group: u32, preferred: &[String]) -> Option<&String> {
        let mut led = BTreeMap::<_, usize>::new();
        let mut homes = self.groups.iter().map(|placement| {
            let rank = |name: &&String| (!preferred.contains(name), led.get(name).copied());
            let home = placement.target.iter().min_by_key(rank)?;
            *led.entry(home).or_default() += 1;
            Some(home)
        });
        homes.nth(usize::try_from(group).ok()?.checked_sub(1)?)?
    }

    /// Forgets a member that was removed.
    pub(super) fn remove(&mut self, name: &str) {
        self.zones.remove(name);
        self.leaving.remove(name);
        for group in self.groups.iter_mut().filter(|group| group.holders.contains(name)) {
            group.retarget(group.target.iter().filter(|other| *other != name).cloned().collect());
            group.settled.remove(name);
            group.holders.remove(name);
        }
    }

    pub(super) fn is_valid(&self, groups: u32, is_member: impl Fn(&String) -> bool) -> bool {
        let is_valid = |group: &Placement| {
            !group.target.is_empty()
                && group.holders.is_superset(&group.target)
                && group.holders.is_superset(&group.settled)
                && group.holders.iter().all(&is_member)
        };
        self.replicas > 0
            && self.groups.len() == groups as usize
            && self.groups.iter().all(is_valid)
            && self.zones.keys().chain(&self.leaving).all(&is_member)
    }

    pub(super) fn to_message(&self) -> message::Layout {
        let list = |names: &Names| names.iter().cloned().collect();
        let zone = |(member, zone)| message::Zone { member, zone };
        let placement = |group: &Placement| message::Placement {
            version: group.version,
            target: list(&group.target),
            settled: list(&group.settled),
            holders: list(&group.holders),
            is_moving: group.is_moving,
        };
        message::Layout {
            replicas: self.replicas,
            zones: self.zones.clone().into_iter().map(zone).collect(),
            leaving: list(&self.leaving),
            groups: self.groups.iter().map(placement).collect(),
        }
    }

    /// Not validated here: the spec rejects an invalid layout.
    pub(super) fn from_message(layout: message::Layout) -> Self {
        let placement = |group: message::Placement| Placement {
            version: group.version,
            target: group.target.into_iter().collect(),
            settled: group.settled.into_iter().collect(),
            holders: group.holders.into_iter().collect(),
            is_moving: group.is_moving,
        };
        Self {
            replicas: layout.replicas,
            zones: layout.zones.into_iter().map(|it| (it.member, it.zone)).collect(),
            leaving: layout.leaving.into_iter().collect(),
            groups: layout.groups.into_iter().map(placement).collect(),
        }
    }
}
