//! Protobuf conversion of a [`ClusterSpec`].

use tollgate_core::command::GroupBounds;
use tollgate_proto::peer as message;

use super::cluster_id::ClusterId;
use super::feature_level::LEVEL_MIN;
use super::layout::Layout;
use super::spec::{ClusterSpec, Incarnation};
use crate::types::Member;

/// Why a message is not a valid [`ClusterSpec`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    /// The cluster's id or the secret is not 16 bytes.
    #[error("invalid cluster metadata: the cluster ID and the hash key must be 16 bytes long")]
    Length,
    /// A bound does not fit in `usize`.
    #[error("invalid cluster metadata: a size limit is too large for this platform")]
    Bound,
    /// Members or groups are beyond their bounds, or an id or name is duplicated.
    #[error(
        "invalid cluster metadata: a member is invalid or duplicated, or the number of \
             members or Raft groups is out of range"
    )]
    Members,
}

impl ClusterSpec {
    /// The whole spec, its secret too.
    pub(crate) fn to_message(&self) -> message::Spec {
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        message::Spec {
            cluster: self.cluster.to_bytes().to_vec().into(),
            key_secret: self.key_secret.to_vec().into(),
            groups: self.groups,
            keys_max: count(self.bounds.keys_max),
            bytes_max: count(self.bounds.bytes_max),
            reservations_max: count(self.bounds.reservations_max),
            members: self.members.iter().map(Incarnation::to_message).collect(),
            epoch: self.epoch,
            revision: self.revision,
            invited: self.invited.iter().cloned().collect(),
            level: self.level,
            layout: self.layout.as_ref().map(Layout::to_message),
            first_keys_max: self.first_keys_max.map_or(0, count),
        }
    }

    pub(crate) fn from_message(spec: message::Spec) -> Result<Self, SpecError> {
        let bounds = read_bounds([spec.keys_max, spec.bytes_max, spec.reservations_max])?;
        let first_keys_max = usize::try_from(spec.first_keys_max).map_err(|_| SpecError::Bound)?;
        Self {
            cluster: ClusterId::from_bytes(&spec.cluster).ok_or(SpecError::Length)?,
            key_secret: spec.key_secret.as_ref().try_into().map_err(|_| SpecError::Length)?,
            groups: spec.groups,
            bounds,
            members: spec.members.into_iter().map(Incarnation::from_message).collect(),
            epoch: spec.epoch,
            revision: spec.revision,
            invited: spec.invited.into_iter().collect(),
            level: spec.level.max(LEVEL_MIN),
            layout: spec.layout.map(Layout::from_message),
            first_keys_max: Some(first_keys_max).filter(|keys| *keys > 0),
        }
        .validated()
        .ok_or(SpecError::Members)
    }

    /// The spec after this entry; `None` if the entry is invalid, or meant for another revision.
    pub(super) fn reconfigured(&self, change: message::Reconfigured) -> Option<Self> {
        let bounds = read_bounds([change.keys_max, change.bytes_max, change.reservations_max]);
        let bounds = bounds.ok().filter(|_| change.revision == self.revision)?;
        self.with_layout(change.layout.map(Layout::from_message), bounds)
    }
}

fn read_bounds([keys, bytes, reservations]: [u64; 3]) -> Result<GroupBounds, SpecError> {
    let count = |number: u64| usize::try_from(number).map_err(|_| SpecError::Bound);
    Ok(GroupBounds {
        keys_max: count(keys)?,
        bytes_max: count(bytes)?,
        reservations_max: count(reservations)?,
    })
}

impl Incarnation {
    pub(crate) fn to_message(&self) -> message::Member {
        let Member { name, address } = self.member.clone();
        message::Member { id: self.id, name, address }
    }

    /// Not validated here: [`Spec`] rejects invalid ids and names.
    pub(crate) fn from_message(message::Member { id, name, address }: message::Member) -> Self {
        Self { id, member: Member { name, address } }
    }
}
