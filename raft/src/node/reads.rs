//! Reads a counter group from a member that has a replica of it.

use openraft::alias::SnapshotOf;
use tollgate_core::replica::Selection;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::group::GroupId;
use crate::meta::Incarnation;
use crate::snapshot::SnapshotData;
use crate::types::TypeConfig;

/// The selected part of a group with at least the entry `index`, from its leader if that responds.
pub(super) async fn read_remote(
    node: &NodeInner,
    running: &RunningGroups,
    group: GroupId,
    index: u64,
    selection: &Selection,
) -> Result<SnapshotOf<TypeConfig, SnapshotData>, String> {
    let (spec, factory) = (running.membership.spec(), running.factory.for_group(group));
    let leader = running.slot(group).and_then(|slot| slot.leader()).map(|(leader, _)| leader);
    let may_respond = |one: &&Incarnation| {
        one.id != running.id
            && spec.is_holder(&one.member.name, group)
            && node.peers.member(&one.member).is_responsive_as(one.id)
    };
    let mut holders: Vec<_> = spec.members().iter().filter(may_respond).collect();
    holders.sort_by_key(|one| Some(one.id) != leader);
    let mut reason = "no member with a replica responds".to_owned();
    for holder in holders {
        match factory.read(holder, index, selection).await {
            Ok(snapshot) => return Ok(snapshot),
            Err(status) => {
                reason = format!("member `{}`: {}", holder.member.name, status.message());
            }
        }
    }
    Err(format!("cannot read Raft group {group}: {reason}"))
}
