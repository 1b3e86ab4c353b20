//! Group 0, the cluster's metadata. Its first entry is the bootstrap [`ClusterSpec`]; later ones
//! replace a member's incarnation, invite a name, remove a member or move replicas. It also stores
//! [`Records`] for other components, which a successor cluster inherits.
//!
//! Pure, like the counters' machine: the same entries in the same order make the same state.

mod chunks;
mod cluster_id;
mod feature_level;
mod layout;
mod planner;
mod records;
mod spec;
mod wire;
mod write;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tollgate_core::command::GroupBounds;
use tollgate_proto::peer as message;
use tollgate_proto::peer::meta_entry::Kind;

use crate::types::NodeId;

pub(crate) use chunks::{MetaAssembler, MetaChunks};
pub use cluster_id::ClusterId;
pub use feature_level::*;
pub use layout::{Layout, Names, Placement};
pub(crate) use planner::{Health, Observed, next_layout};
pub use records::{RECORDS_BYTES_MAX, RECORDS_MAX, RECORDS_SPARE, Record, Records};
pub use spec::{ClusterSpec, GROUPS_MAX, Incarnation, MEMBERS_MAX, NAME_BYTES_MAX, is_valid_name};
pub(crate) use spec::{NO_INCARNATION, group_of};
pub use wire::SpecError;
pub use write::{
    KEY_BYTES_MAX, Precondition, RecordWrite, VALUE_BYTES_MAX, WRITES_BYTES_MAX, WRITES_MAX,
};
pub(crate) use write::{WriteRejection, decode_result};

/// The number of the meta group; the counters' groups count from 1.
pub const META_GROUP: u32 = 0;

/// The state of group 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaState {
    spec: Option<Arc<ClusterSpec>>,
    initial_members: Arc<[Incarnation]>,
    applied: u64,
    /// The first cluster of this one's lineage; `None` if it is the first.
    origin: Option<ClusterId>,
    records: Records,
}

/// The result of applying an entry of group 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyResult {
    /// The response to the entry's proposer.
    pub response: Bytes,
    /// The writes that the entry made.
    pub written: Option<Vec<RecordWrite>>,
}

/// Why a group 0 snapshot is invalid.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// The snapshot cannot be decoded.
    #[error("cannot decode the cluster metadata: {0}")]
    Unreadable(#[from] prost::DecodeError),
    /// The cluster spec is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The first cluster's id is not 16 bytes.
    #[error("the stored cluster ID must be 16 bytes long")]
    Origin,
    /// The records are corrupt.
    #[error("the stored records (API keys, tokens, revocations, rollouts) are corrupt: {0}")]
    Records(&'static str),
}

impl MetaState {
    /// The state before the first entry.
    pub fn new() -> Self {
        Self::default()
    }

    /// The initial state of a successor cluster: the new `spec` with this state's records.
    pub(crate) fn inherited(&self, spec: &ClusterSpec) -> Self {
        let initial_members = spec.members().iter().cloned().collect();
        let (origin, records) = (self.origin(), self.records.clone());
        Self { spec: Some(Arc::new(spec.clone())), initial_members, applied: 0, origin, records }
    }

    /// Replaces the spec outside of the log, in a snapshot that recovers group 0.
    pub(crate) fn set_spec(&mut self, spec: ClusterSpec) {
        self.spec = Some(Arc::new(spec));
    }

    /// The same for a restored cluster. It begins a lineage, so that no older log outranks its own.
    pub(crate) fn restored(&self, spec: &ClusterSpec) -> Self {
        Self { origin: None, ..self.inherited(spec) }
    }

    /// The first cluster of this one's lineage; itself, if it has no predecessor.
    pub fn origin(&self) -> Option<ClusterId> {
        self.origin.or(self.spec.as_ref().map(|spec| spec.cluster()))
    }

    /// The stored records.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// The cluster's spec, once bootstrap is committed.
    pub fn spec(&self) -> Option<&Arc<ClusterSpec>> {
        self.spec.as_ref()
    }

    /// The members at bootstrap. Every node initializes groups with these, despite later joins.
    pub fn initial_members(&self) -> &Arc<[Incarnation]> {
        &self.initial_members
    }

    /// Entries that were applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The entry that bootstraps a cluster.
    pub fn bootstrap_entry(spec: &ClusterSpec) -> Bytes {
        entry(Kind::Bootstrap(spec.to_message()))
    }

    /// The entry that replaces the incarnation `replaces` with a new one.
    pub fn join_entry(incarnation: &Incarnation, replaces: NodeId) -> Bytes {
        entry(Kind::Joined(message::Joined { member: Some(incarnation.to_message()), replaces }))
    }

    /// The entry by which a name may join.
    pub fn invite_entry(name: &str) -> Bytes {
        entry(Kind::Invited(name.to_owned()))
    }

    /// The entry that removes a member by name.
    pub fn remove_entry(name: &str) -> Bytes {
        entry(Kind::Removed(name.to_owned()))
    }

    /// The entry that raises the feature level.
    pub fn raise_level_entry(level: u32) -> Bytes {
        entry(Kind::LevelRaised(level))
    }

    /// The entry that replaces the layout and the bounds of `spec`, unless that has changed.
    pub(crate) fn reconfigure_entry(
        spec: &ClusterSpec,
        layout: Option<&Layout>,
        bounds: GroupBounds,
    ) -> Bytes {
        entry(Kind::Reconfigured(message::Reconfigured {
            revision: spec.revision(),
            layout: layout.map(Layout::to_message),
            keys_max: bounds.keys_max as u64,
            bytes_max: bounds.bytes_max as u64,
            reservations_max: bounds.reservations_max as u64,
        }))
    }

    /// The entry that makes these writes if all preconditions hold.
    pub fn write_entry(writes: &[RecordWrite]) -> Bytes {
        let writes = writes.iter().map(RecordWrite::to_message).collect();
        entry(Kind::Writes(message::Writes { writes }))
    }

    /// Whether this is an entry of writes, within their bounds.
    pub(crate) fn is_write_entry(entry: Bytes) -> bool {
        let kind = message::MetaEntry::decode(entry).ok().and_then(|entry| entry.kind);
        let Some(Kind::Writes(writes)) = kind else { return false };
        parse_writes(writes).is_some()
    }

    /// Applies one entry. Only writes get a response. A malformed entry, a second bootstrap, a
    /// conflicting join, or an entry above the feature level is a no-op on every node.
    pub fn apply(&mut self, entry: &[u8]) -> ApplyResult {
        self.applied += 1;
        let kind = message::MetaEntry::decode(entry).ok().and_then(|entry| entry.kind);
        let level = self.spec.as_ref().map_or(LEVEL_MIN, |spec| spec.level());
        let changed = match (&self.spec, kind.filter(|kind| required_level(kind) <= level)) {
            (None, Some(Kind::Bootstrap(spec))) => {
                let spec = ClusterSpec::from_message(spec).ok();
                self.initial_members =
                    spec.iter().flat_map(|spec| spec.members()).cloned().collect();
                spec
            }
            (Some(spec), Some(Kind::Joined(message::Joined { member, replaces }))) => member
                .and_then(|member| spec.with_member(Incarnation::from_message(member), replaces)),
            (Some(spec), Some(Kind::Invited(name))) => spec.with_invitation(&name),
            (Some(spec), Some(Kind::Removed(name))) => spec.without_member(&name),
            (Some(spec), Some(Kind::LevelRaised(level))) => spec.with_level(level),
            (Some(spec), Some(Kind::Reconfigured(change))) => spec.reconfigured(change),
            (Some(_), Some(Kind::Writes(writes))) => return self.write(writes, level),
            _ => None,
        };
        if let Some(spec) = changed {
            self.spec = Some(Arc::new(spec));
        }
        ApplyResult::default()
    }

    fn write(&mut self, writes: message::Writes, level: u32) -> ApplyResult {
        let Some(writes) = parse_writes(writes) else { return ApplyResult::default() };
        let written = self.records.write(&writes, level >= LEVEL_OF_SPARE_RECORDS);
        let response = write::encode_result(written);
        ApplyResult { response, written: written.ok().map(|_| writes) }
    }

    /// Encodes the state without its records, which follow in later chunks.
    fn encode(&self) -> Bytes {
        let state = message::MetaState {
            spec: self.spec.as_deref().map(ClusterSpec::to_message),
            applied: self.applied,
            initial_members: self.initial_members.iter().map(Incarnation::to_message).collect(),
            origin: self.origin.map_or_else(Bytes::new, |id| id.to_bytes().to_vec().into()),
            revision: self.records.revision(),
            records: self.records.len() as u64,
        };
        state.encode_to_vec().into()
    }

    /// The state that [`MetaState::encode`] wrote, and how many records it has.
    fn decode(state: Bytes) -> Result<(Self, u64), MetaError> {
        let message::MetaState { spec, applied, initial_members, origin, revision, records } =
            message::MetaState::decode(state)?;
        let spec = spec.map(ClusterSpec::from_message).transpose()?.map(Arc::new);
        let initial_members = initial_members.into_iter().map(Incarnation::from_message).collect();
        let origin = match &origin {
            none if none.is_empty() => None,
            some => Some(ClusterId::from_bytes(some).ok_or(MetaError::Origin)?),
        };
        Ok((
            Self {
                spec,
                applied,
                initial_members,
                origin,
                records: Records::at_revision(revision),
            },
            records,
        ))
    }
}

/// The level below which all members ignore an entry, because the older ones cannot read it.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
const fn required_level(kind: &Kind) -> u32 {
    match kind {
        Kind::Bootstrap(_) | Kind::LevelRaised(_) => LEVEL_MIN,
        Kind::Joined(_) | Kind::Invited(_) | Kind::Removed(_) => LEVEL_MIN,
        Kind::Writes(_) => LEVEL_OF_RECORDS,
        Kind::Reconfigured(_) => LEVEL_OF_REPLICAS,
    }
}

/// The writes of an entry; nothing if they are beyond their bounds.
fn parse_writes(writes: message::Writes) -> Option<Vec<RecordWrite>> {
    let writes: Vec<_> = writes.writes.into_iter().map(RecordWrite::from_message).collect();
    RecordWrite::are_valid(&writes).then_some(writes)
}

fn entry(kind: Kind) -> Bytes {
    message::MetaEntry { kind: Some(kind) }.encode_to_vec().into()
}

#[cfg(test)]
pub(crate) mod tests {
    pub(crate) use super::spec::tests::{incarnation, three_members};
    use super::*;

    #[test]
    fn only_the_first_bootstrap_counts() {
        let mut meta = MetaState::new();
        meta.apply(b"\xff\xff nonsense");
        assert_eq!(meta.spec(), None);
        meta.apply(&MetaState::bootstrap_entry(&three_members(1)));
        meta.apply(&MetaState::bootstrap_entry(&three_members(2)));
        assert_eq!(meta.spec().map(|spec| &**spec), Some(&three_members(1)));
        assert_eq!(meta.applied(), 3);
    }

    #[test]
    fn incarnation_replaces_only_its_predecessor() {
        let mut meta = MetaState::new();
        meta.apply(&MetaState::join_entry(&incarnation(4, "b"), 2));
        assert_eq!(meta.spec(), None, "there is no cluster to join");
        meta.apply(&MetaState::bootstrap_entry(&three_members(1)));
        meta.apply(&MetaState::join_entry(&incarnation(4, "b"), 2));
        let ids = |meta: &MetaState| {
            let spec = meta.spec().unwrap();
            (spec.members().iter().map(|member| member.id).collect::<Vec<_>>(), spec.revision())
        };
        assert_eq!(ids(&meta), (vec![1, 4, 3], 1));
        // Another name's slot, an id in use, and a stale replacement.
        meta.apply(&MetaState::join_entry(&incarnation(5, "b"), 1));
        meta.apply(&MetaState::join_entry(&incarnation(3, "b"), 4));
        meta.apply(&MetaState::join_entry(&incarnation(5, "b"), 2));
        assert_eq!(ids(&meta), (vec![1, 4, 3], 1));
        assert_eq!(assemble(MetaChunks::new(&meta)).unwrap(), meta);
    }

    pub(crate) fn assemble(parts: impl Iterator<Item = Bytes>) -> Result<MetaState, MetaError> {
        let mut builder = MetaAssembler::default();
        for part in parts {
            builder.push(part)?;
        }
        builder.finish()
    }

    #[test]
    fn a_state_survives_its_snapshot() {
        let mut meta = MetaState::new();
        assert_eq!(assemble(MetaChunks::new(&meta)).unwrap(), meta);
        meta.apply(&MetaState::bootstrap_entry(&three_members(1)));
        let encoded = meta.encode();
        assert_eq!(MetaState::decode(encoded.clone()).unwrap(), (meta.clone(), 0));
        for cut in 1..encoded.len() {
            let cut = MetaState::decode(encoded.slice(..cut));
            assert!(cut.is_err() || cut.unwrap().0 != meta);
        }
    }

    #[test]
    fn successor_inherits_records_and_origin() {
        let mut meta = MetaState::new();
        meta.apply(&MetaState::bootstrap_entry(
            &three_members(1).with_level(LEVEL_OF_RECORDS).unwrap(),
        ));
        let write = RecordWrite {
            key: "k".into(),
            value: Some("v".into()),
            precondition: Precondition::Absent,
        };
        assert!(meta.apply(&MetaState::write_entry(&[write])).written.is_some());
        for cluster in [2, 3] {
            meta = meta.inherited(&three_members(cluster));
            assert_eq!(meta.spec().unwrap().cluster(), ClusterId(cluster));
            assert_eq!(meta.origin(), Some(ClusterId(1)));
            assert_eq!(meta.records().get(b"k").unwrap().value(), b"v");
            assert_eq!(assemble(MetaChunks::new(&meta)).unwrap(), meta);
        }
    }

    #[test]
    fn writes_require_the_records_level() {
        let mut meta = MetaState::new();
        let write = RecordWrite {
            key: "k".into(),
            value: Some("v".into()),
            precondition: Precondition::Any,
        };
        let entry = MetaState::write_entry(&[write]);
        for spec in [three_members(1), three_members(1).with_level(LEVEL_OF_RECORDS - 1).unwrap()] {
            meta.apply(&MetaState::bootstrap_entry(&spec));
            assert_eq!(meta.apply(&entry), ApplyResult::default());
        }
        meta.apply(&MetaState::raise_level_entry(LEVEL_OF_RECORDS));
        assert_eq!(decode_result(&meta.apply(&entry).response), Some(Ok(1)));
        assert!(
            MetaState::is_write_entry(entry)
                && !MetaState::is_write_entry(MetaState::raise_level_entry(9))
        );
    }
}
