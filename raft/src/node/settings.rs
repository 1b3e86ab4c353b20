//! The settings that a running cluster adopts once its members agree on them.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::command::GroupBounds;
use tollgate_proto::peer as message;

use super::inner::NodeInner;
use crate::meta::{ClusterSpec, LEVEL_OF_SAFE_COUNTING, MEMBERS_MAX, is_valid_name};

/// The settings of a node that may change while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The failure domain of this node; empty if it shares none with other members.
    pub zone: String,
    /// The replicas of each counter group; `None` keeps the cluster as it is.
    pub replicas: Option<u32>,
    /// How long a member may be silent before its replicas are rebuilt on others.
    pub replace_after: Duration,
    /// The capacity of the whole store.
    pub bounds: GroupBounds,
}

impl Settings {
    /// Each group's equal part of the capacity.
    pub(super) fn bounds_of(&self, groups: u32) -> GroupBounds {
        self.bounds.divided_by(groups as usize)
    }

    pub(super) fn to_message(&self) -> message::Settings {
        message::Settings {
            zone: self.zone.clone(),
            replicas: self.replicas.unwrap_or(0),
            keys_max: self.bounds.keys_max as u64,
            bytes_max: self.bounds.bytes_max as u64,
            reservations_max: self.bounds.reservations_max as u64,
        }
    }
}

/// The settings of the members that respond, and the zones that they name.
pub(super) struct Poll {
    own: Settings,
    by_member: BTreeMap<String, message::Settings>,
}

impl Poll {
    pub(super) fn take(node: &NodeInner, spec: &ClusterSpec) -> Self {
        let own = node.settings.lock().clone();
        let others = spec.members().iter().filter_map(|one| {
            let report = node.peers.member(&one.member).report().filter(|it| it.id == one.id)?;
            Some((one.member.name.clone(), report.settings.clone()?))
        });
        let mut by_member: BTreeMap<_, _> = others.collect();
        by_member.insert(node.options.name.clone(), own.to_message());
        Self { own, by_member }
    }

    /// The number of replicas, if all set the same.
    pub(super) fn replicas(&self) -> Option<u32> {
        let replicas = self.own.replicas.filter(|it| (1..=MEMBERS_MAX as u32).contains(it));
        replicas.filter(|_| self.dissenter(|it| it.replicas).is_none())
    }

    /// The bounds of each group: the members' if all set the same, as far as the groups can grow.
    pub(super) fn bounds(&self, spec: &ClusterSpec) -> GroupBounds {
        let bounds = self.own.bounds_of(spec.groups());
        let keys_max = bounds.keys_max.min(spec.keys_ceiling());
        self.dissenter(bounds_in).map_or(GroupBounds { keys_max, ..bounds }, |_| spec.bounds())
    }

    /// Updates the zones of the members that respond.
    pub(super) fn update_zones(&self, zones: &mut BTreeMap<String, String>) {
        for (name, message::Settings { zone, .. }) in &self.by_member {
            match is_valid_name(zone) {
                true => zones.insert(name.clone(), zone.clone()),
                false => zones.remove(name),
            };
        }
    }

    /// The settings of this node that have no effect yet, and why.
    pub(super) fn warnings(&self, spec: &ClusterSpec) -> Vec<String> {
        let (replicas, own) = (self.own.replicas, self.own.bounds_of(spec.groups()));
        let has_replicas = replicas.is_none() || replicas == spec.layout().map(|it| it.replicas);
        // Members of 0.1.4 bound the keys by default, until they are upgraded.
        let awaits_upgrade = spec.level() < LEVEL_OF_SAFE_COUNTING
            && own.is_bounded_by_bytes()
            && own == GroupBounds { keys_max: own.keys_max, ..spec.bounds() };
        let pending = [
            ("`cluster.replicas`", has_replicas, self.dissenter(|it| it.replicas)),
            ("`counter_store`", own == spec.bounds() || awaits_upgrade, self.dissenter(bounds_in)),
        ];
        let warning = |(key, is_in_effect, dissenter): (&str, bool, Option<&String>)| {
            match dissenter {
                _ if is_in_effect => None,
                Some(name) => Some(format!(
                    "this node's {key} is not in effect, because member `{name}` has another; set the \
                 same on all members"
                )),
                None => None,
            }
        };
        let ceiling = (own.keys_max > spec.keys_ceiling()).then(|| {
            format!(
                "`counter_store` has room for {} counters, but this cluster can grow to at most {}; \
                 restore a snapshot with more `cluster.groups`",
                self.own.bounds.keys_max,
                spec.keys_ceiling() * spec.groups() as usize
            )
        });
        pending.into_iter().filter_map(warning).chain(ceiling).collect()
    }

    /// A member whose value of a setting differs from this node's.
    fn dissenter<T: PartialEq>(&self, read: impl Fn(&message::Settings) -> T) -> Option<&String> {
        let own = read(&self.own.to_message());
        self.by_member.iter().find(|(_, theirs)| read(theirs) != own).map(|(name, _)| name)
    }
}

const fn bounds_in(settings: &message::Settings) -> [u64; 3] {
    [settings.keys_max, settings.bytes_max, settings.reservations_max]
}
