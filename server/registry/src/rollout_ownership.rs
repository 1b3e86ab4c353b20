//! Ties a rollout's record to the configurations that it belongs to.
//!
//! Nodes reload at different moments, so a file that lacks a rollout may be older or newer than the
//! record. Each node therefore notes in the record that it has the rollout, and later that it has
//! removed it. The record is out of date once such a node has the rollout again, or has it with
//! another version. Endpoints are compared per node, because nodes may reach one version at
//! different addresses.

use tollgate_config::Rollout;
use tollgate_proto::records::RolloutNode;

use super::{Owners, Registry, RolloutRecord};

/// Nodes noted in a record: more than a cluster has members, since former members stay listed.
const NODES_MAX: usize = 12;

/// Endpoints noted for a node. They are the smallest hashes, so they are a random sample.
const ENDPOINTS_MAX: usize = 16;

/// How a record relates to this node's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The record is the state of a configured rollout.
    Current,
    /// The configuration has no such rollout between these versions.
    NotConfigured,
    /// The rollout was added again or got a new version, so it has not begun.
    Outdated,
}

impl RolloutRecord {
    /// The configured rollout of this name between these versions.
    pub fn find_in<'a>(&self, configured: &'a [Rollout]) -> Option<&'a Rollout> {
        configured.iter().find(|Rollout { edge, .. }| {
            (&self.name, &self.from, &self.to) == (&edge.name, &edge.from, &edge.to)
                && !self.owners.is_ahead_of(|endpoints| edge.has_any(endpoints))
        })
    }
}

impl Registry {
    /// Relates a record to this node's configuration.
    pub fn ownership(&self, record: &RolloutRecord, configured: &[Rollout]) -> Ownership {
        let Some(Rollout { edge, .. }) = record.find_in(configured) else {
            return Ownership::NotConfigured;
        };
        let owners = &record.owners;
        let is_outdated = self.own_entry(owners).map_or(owners.is_removed(), |own| {
            let has_changed = match own.process == self.process {
                true => own.generation != edge.generation(),
                false => !edge.has_any(&own.endpoints) || owners.is_removed(),
            };
            // This node has only now got the version with which another one began the run.
            let catches_up = edge.has_any(owners.endpoints())
                && !own.endpoints.iter().any(|endpoint| owners.endpoints().contains(endpoint));
            (own.removed || has_changed) && (!catches_up || owners.is_removed())
        });
        if is_outdated || owners.is_reset { Ownership::Outdated } else { Ownership::Current }
    }

    /// The owners of a run that this node begins after the `previous` one.
    pub fn first_owner(&self, rollout: &Rollout, previous: Option<&RolloutRecord>) -> Owners {
        let earlier = previous.into_iter().map(|record| &record.owners);
        let mut earlier = earlier.flat_map(|it| [it.endpoints(), &*it.replaced_endpoints]);
        let replaced = earlier.find(|endpoints| !rollout.edge.has_any(endpoints));
        let replaced_endpoints = replaced.unwrap_or_default().to_vec();
        Owners { nodes: vec![self.entry(rollout)], replaced_endpoints, is_reset: false }
    }

    /// The owners with this node's entry brought up to date, if it is not. `rollout` is `None` if
    /// the configuration lacks the rollout.
    pub fn updated_owners(
        &self,
        record: &RolloutRecord,
        rollout: Option<&Rollout>,
    ) -> Option<Owners> {
        let own = self.own_entry(&record.owners);
        let entry = match (rollout, own) {
            (Some(rollout), _) => self.entry(rollout),
            (None, Some(own)) => RolloutNode { removed: true, ..own.clone() },
            // The record of an old release names no nodes. No file is older than a whole run, so
            // this one is newer.
            (None, None) if record.owners.nodes.is_empty() && record.is_finished() => {
                RolloutNode { name: self.node.clone(), removed: true, ..RolloutNode::default() }
            }
            (None, None) => return None,
        };
        if own == Some(&entry) {
            return None;
        }
        let mut owners = record.owners.clone();
        match owners.nodes.iter_mut().find(|node| node.name == self.node) {
            Some(own) => *own = entry,
            None => owners.nodes.push(entry),
        }
        if owners.nodes.len() > NODES_MAX {
            owners.nodes.remove(1);
        }
        Some(owners)
    }

    fn own_entry<'a>(&self, owners: &'a Owners) -> Option<&'a RolloutNode> {
        owners.nodes.iter().find(|node| node.name == self.node)
    }

    fn entry(&self, Rollout { edge, .. }: &Rollout) -> RolloutNode {
        RolloutNode {
            name: self.node.clone(),
            process: self.process,
            generation: edge.generation(),
            endpoints: edge.endpoints.iter().take(ENDPOINTS_MAX).copied().collect(),
            removed: false,
        }
    }
}
