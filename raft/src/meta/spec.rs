//! The cluster spec: its id, members and key secret.

use std::collections::BTreeSet;
use std::fmt;

use tollgate_core::command::{GroupBounds, HashSlot};
use tollgate_core::key::KeySecret;
use tollgate_core::replica::keys_ceiling;

use super::cluster_id::ClusterId;
use super::feature_level::{LEVEL_MIN, LEVEL_OF_REPLICAS};
use super::layout::{Layout, Names, Placement};
use crate::types::{Member, NodeId};

/// Maximum members. Each pair of them exchanges heartbeats and pings.
pub const MEMBERS_MAX: usize = 15;
/// Maximum members before [`LEVEL_OF_REPLICAS`].
const OLD_MEMBERS_MAX: usize = 9;
/// Groups of counters, at most. More groups make smaller batches.
pub const GROUPS_MAX: u32 = 32;
/// Bytes of a node's name, at most: it is a label of metrics and logs.
pub const NAME_BYTES_MAX: usize = 64;

/// The id that no incarnation has.
pub(crate) const NO_INCARNATION: NodeId = 0;

/// Whether this can be a node's name: 1 to [`NAME_BYTES_MAX`] of letters, digits, `-`, `_` and `.`.
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// A member: one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incarnation {
    /// The incarnation's id.
    pub id: NodeId,
    /// The node's name and address.
    pub member: Member,
}

/// A cluster's definition. Valid by construction: members and groups within their bounds, no id or
/// name twice.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSpec {
    pub(super) cluster: ClusterId,
    pub(super) key_secret: [u8; 16],
    pub(super) groups: u32,
    pub(super) bounds: GroupBounds,
    pub(super) members: Vec<Incarnation>,
    pub(super) epoch: u64,
    pub(super) revision: u64,
    pub(super) invited: BTreeSet<String>,
    pub(super) level: u32,
    pub(super) layout: Option<Layout>,
    /// The `keys_max` that the groups started with, once it has changed.
    pub(super) first_keys_max: Option<usize>,
}

impl ClusterSpec {
    /// The first spec of a cluster; nothing if members or groups are beyond their bounds, an id is
    /// zero, or an id or name is duplicated.
    pub fn new(
        cluster: ClusterId,
        key_secret: [u8; 16],
        groups: u32,
        bounds: GroupBounds,
        members: Vec<Incarnation>,
    ) -> Option<Self> {
        let first = Self {
            cluster,
            key_secret,
            groups,
            bounds,
            members,
            epoch: 1,
            revision: 0,
            invited: BTreeSet::new(),
            level: LEVEL_MIN,
            layout: None,
            first_keys_max: bounds.is_bounded_by_bytes().then_some(bounds.first().keys_max),
        };
        first.validated()
    }

    /// A copy of the spec at `level`, if that level is newer.
    pub(crate) fn with_level(&self, level: u32) -> Option<Self> {
        (level > self.level).then(|| Self { level, ..self.clone() })?.next_revision()
    }

    /// Replaces the incarnation `replaces` with a new one or, for [`NO_INCARNATION`], admits an
    /// invited name. `None` if there is no such slot or it has another name.
    pub(crate) fn with_member(&self, incarnation: Incarnation, replaces: NodeId) -> Option<Self> {
        let mut spec = self.clone();
        if replaces == NO_INCARNATION {
            if !spec.invited.remove(&incarnation.member.name) {
                return None;
            }
            spec.members.push(incarnation);
        } else {
            let mut members = spec.members.iter_mut();
            let slot = members.find(|member| member.id == replaces)?;
            if slot.member.name != incarnation.member.name {
                return None;
            }
            *slot = incarnation;
        }
        spec.next_revision()
    }

    /// The spec in which these have their names' places. It is newer than the revision `after`.
    pub(crate) fn with_incarnations(
        &self,
        all: impl Iterator<Item = Incarnation>,
        after: u64,
    ) -> Option<Self> {
        let mut spec = Self { revision: self.revision.max(after), ..self.clone() };
        for one in all {
            spec.invited.remove(&one.member.name);
            spec.members.retain(|old| old.member.name != one.member.name);
            spec.members.push(one);
        }
        spec.next_revision()
    }

    /// The spec in which this name may join; nothing if it is a member's, or there is no room.
    pub(crate) fn with_invitation(&self, name: &str) -> Option<Self> {
        let mut spec = self.clone();
        let is_new = self.by_name(name).is_none() && spec.invited.insert(name.to_owned());
        let has_room = spec.members.len() + spec.invited.len() <= self.members_max();
        if is_new && has_room { spec.next_revision() } else { None }
    }

    /// The spec without this name; nothing if it is the last member's, or nobody's.
    pub(crate) fn without_member(&self, name: &str) -> Option<Self> {
        let mut spec = self.clone();
        spec.members.retain(|member| member.member.name != name);
        spec.layout.iter_mut().for_each(|layout| layout.remove(name));
        let was_there = spec.invited.remove(name) || spec.members.len() < self.members.len();
        if was_there { spec.next_revision() } else { None }
    }

    /// The spec of a restored cluster, whose groups may have the shards of the cluster `sized_as`.
    pub(crate) fn restored(&self, invited: Names, sized_as: Option<&Self>) -> Option<Self> {
        let Self { bounds, first_keys_max, .. } = *sized_as.unwrap_or(self);
        Self { invited, bounds, first_keys_max, ..self.clone() }.next_revision()
    }

    /// The spec with another layout and other bounds.
    pub(super) fn with_layout(&self, layout: Option<Layout>, bounds: GroupBounds) -> Option<Self> {
        // Members have deleted replicas, and only moves bring those back.
        if self.level < LEVEL_OF_REPLICAS || self.layout.is_some() && layout.is_none() {
            return None;
        }
        let first_keys_max = self.first_keys_max.or(Some(self.bounds.keys_max));
        Self { layout, bounds, first_keys_max, ..self.clone() }.next_revision()
    }

    fn next_revision(mut self) -> Option<Self> {
        self.revision += 1;
        self.validated()
    }

    pub(super) fn validated(mut self) -> Option<Self> {
        let ids: BTreeSet<_> = self.members.iter().map(|member| member.id).collect();
        let names: BTreeSet<_> = self.members.iter().map(|member| &member.member.name).collect();
        let is_valid = (1..=MEMBERS_MAX).contains(&self.members.len())
            && (1..=GROUPS_MAX).contains(&self.groups)
            && ids.len() == self.members.len()
            && names.len() == self.members.len()
            && !ids.contains(&NO_INCARNATION)
            && names.iter().all(|name| is_valid_name(name))
            && self.layout.iter().all(|it| it.is_valid(self.groups, |name| names.contains(name)))
            && self.members.len() + self.invited.len() <= MEMBERS_MAX
            && self.invited.iter().all(|name| is_valid_name(name) && !names.contains(name));
        self.members.sort_by(|one, other| one.member.name.cmp(&other.member.name));
        is_valid.then_some(self)
    }

    /// The cluster's id.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The secret that its keys are hashed with.
    pub fn key_secret(&self) -> KeySecret {
        KeySecret::new(self.key_secret)
    }

    /// Groups of counters, numbered from 1.
    pub fn groups(&self) -> u32 {
        self.groups
    }

    /// The capacity of each counter group.
    pub fn bounds(&self) -> GroupBounds {
        self.bounds
    }

    /// The most keys that a group can be given.
    pub fn keys_ceiling(&self) -> usize {
        keys_ceiling(self.first_keys_max.unwrap_or(self.bounds.keys_max))
    }

    /// Which members have each group; `None` if all have all.
    pub fn layout(&self) -> Option<&Layout> {
        self.layout.as_ref()
    }

    /// The placement of a group; `None` if every member has it.
    pub fn placement(&self, group: u32) -> Option<&Placement> {
        self.layout.as_ref()?.placement(group)
    }

    /// Whether this member runs a replica of a group.
    pub fn is_holder(&self, name: &str, group: u32) -> bool {
        self.placement(group).is_none_or(|placement| placement.holders.contains(name))
    }

    /// Whether this member is removed once it has no replica.
    pub fn is_leaving(&self, name: &str) -> bool {
        self.layout.as_ref().is_some_and(|layout| layout.leaving.contains(name))
    }

    /// The most members and invitations at the cluster's feature level.
    pub fn members_max(&self) -> usize {
        if self.level < LEVEL_OF_REPLICAS { OLD_MEMBERS_MAX } else { MEMBERS_MAX }
    }

    /// The members' names.
    pub fn names(&self) -> Names {
        self.members.iter().map(|one| one.member.name.clone()).collect()
    }

    /// The members, sorted by name.
    pub fn members(&self) -> &[Incarnation] {
        &self.members
    }

    /// The version of the assignment of slots to groups.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Membership changes since bootstrap; the higher revision is the newer spec.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The feature level: what members may write.
    pub fn level(&self) -> u32 {
        self.level
    }

    /// Names that may join as additional members.
    pub fn invited(&self) -> &BTreeSet<String> {
        &self.invited
    }

    /// The member of this name.
    pub fn by_name(&self, name: &str) -> Option<&Incarnation> {
        self.members.iter().find(|member| member.member.name == name)
    }

    /// The group that a slot's keys are in.
    pub fn group(&self, slot: HashSlot) -> u32 {
        group_of(slot, self.groups)
    }

    /// The member of this id.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id).map(|member| &member.member)
    }
}

impl fmt::Debug for ClusterSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterSpec")
            .field("cluster", &self.cluster)
            .field("groups", &self.groups)
            .field("bounds", &self.bounds)
            .field("members", &self.members)
            .field("epoch", &self.epoch)
            .field("revision", &self.revision)
            .field("invited", &self.invited)
            .field("level", &self.level)
            .field("layout", &self.layout)
            .finish_non_exhaustive()
    }
}

/// The group that a slot's keys are in, of so many groups of counters; they count from 1.
pub(crate) fn group_of(slot: HashSlot, groups: u32) -> u32 {
    1 + u32::from(slot.0) % groups.max(1)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn incarnation(id: NodeId, name: &str) -> Incarnation {
        Incarnation { id, member: Member { name: name.into(), address: format!("{name}:7600") } }
    }

    pub(crate) fn three_members(cluster: u128) -> ClusterSpec {
        let bounds = GroupBounds { keys_max: 1_000, bytes_max: 1 << 20, reservations_max: 10 };
        let members = vec![incarnation(3, "c"), incarnation(1, "a"), incarnation(2, "b")];
        ClusterSpec::new(ClusterId(cluster), [7; 16], 3, bounds, members).unwrap()
    }

    #[test]
    fn slots_spread_over_all_groups() {
        let spec = three_members(1);
        let groups: BTreeSet<_> = (0..4_096).map(|slot| spec.group(HashSlot(slot))).collect();
        assert_eq!(groups, BTreeSet::from([1, 2, 3]));
    }

    #[test]
    fn invitation_and_removal_apply_once() {
        let spec = three_members(1);
        assert!(spec.with_member(incarnation(4, "d"), NO_INCARNATION).is_none());
        assert!(spec.with_invitation("c").is_none() && spec.with_invitation("no name").is_none());
        let invited = spec.with_invitation("d").unwrap();
        assert!(invited.with_invitation("d").is_none());
        let four = invited.with_member(incarnation(4, "d"), NO_INCARNATION).unwrap();
        assert_eq!((four.members().len(), four.revision()), (4, 2));
        assert!(four.with_member(incarnation(5, "d"), NO_INCARNATION).is_none());
        let three = four.without_member("a").unwrap();
        assert!(three.by_name("a").is_none() && three.without_member("a").is_none());
        let one = three.without_member("b").unwrap().without_member("c").unwrap();
        assert!(one.without_member("d").is_none(), "somebody must stay");
        assert!(invited.without_member("d").unwrap().invited().is_empty());
    }

    #[test]
    fn duplicate_ids_or_names_are_rejected() {
        let spec = |members| {
            ClusterSpec::new(ClusterId(1), [7; 16], 3, three_members(1).bounds(), members)
        };
        assert!(spec(vec![incarnation(1, "a"), incarnation(1, "b")]).is_none());
        assert!(spec(vec![incarnation(1, "a"), incarnation(2, "a")]).is_none());
        assert!(spec(vec![incarnation(0, "a")]).is_none());
        assert!(spec(vec![incarnation(1, "a b")]).is_none());
        assert!(spec(Vec::new()).is_none());
        assert!(spec(vec![incarnation(1, "a")]).is_some());
    }

    #[test]
    fn debug_hides_the_key_secret() {
        let text = format!("{:?}", three_members(1));
        assert!(!text.contains('7') || !text.contains("[7"), "{text}");
        assert!(!text.contains("secret"), "{text}");
    }
}
