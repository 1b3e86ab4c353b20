//! What operators change about a cluster: who belongs to it, and who leads.
//!
//! Whoever leads the group that a change takes makes it; a node that is asked and does not lead asks
//! the others.

use std::time::Duration;

use tollgate_proto::peer as message;
use tollgate_proto::peer::change_request::Kind;
use tonic::Status;

use super::resident::Resident;
use super::running::Running;
use crate::birth;
use crate::group::{Group, GroupId};
use crate::meta::{ClusterId, LEVEL_OF_CHANGE_SENDERS, META_GROUP, Meta, NO_START, Spec};
use crate::network::{Factory, NOT_A_MEMBER, not_for_us};
use crate::types::NodeId;

/// Longest wait for a new leader.
const LEAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Between two looks at who leads.
const LOOK_PERIOD: Duration = Duration::from_millis(2);

/// What is to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A node of this name may join, as one more member.
    Invite(String),
    /// The member of this name belongs to the cluster no more, or is no longer invited.
    Remove(String),
    /// A member is to lead a group.
    Lead {
        /// Which; 0 is the one that knows the members.
        group: GroupId,
        /// The member's name.
        name: String,
    },
}

/// Why nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotChanged {
    /// It makes no sense, or would do harm.
    #[error("{0}")]
    Refused(String),
    /// Nobody who leads was reached, or nobody knows what became of it.
    #[error("no leader answered: whether it was changed is not known")]
    Unheard,
}

impl Change {
    /// Whether it makes sense in a cluster as this node knows it.
    ///
    /// # Errors
    ///
    /// Why not.
    pub fn check(&self, spec: &Spec) -> Result<(), String> {
        let unknown = |name: &str| {
            let names: Vec<_> = spec.members().iter().map(|one| one.member.name.as_str()).collect();
            format!("no member is called {name}; there are {}", names.join(", "))
        };
        match self {
            Self::Invite(name) if spec.named(name).is_some() => Err(format!("{name} is a member")),
            Self::Invite(name) if spec.invited().contains(name) => {
                Err(format!("{name} is invited already: start it"))
            }
            Self::Invite(name) if spec.inviting(name).is_none() => {
                Err(format!("{name} cannot be a name, or the cluster is full"))
            }
            Self::Remove(name) if spec.named(name).is_none() && !spec.invited().contains(name) => {
                Err(unknown(name))
            }
            Self::Remove(name) if spec.without(name).is_none() => {
                Err(format!("{name} is the last member"))
            }
            Self::Lead { group, .. } if *group > spec.groups() => {
                Err(format!("there is no group {group}: they are 0 to {}", spec.groups()))
            }
            Self::Lead { name, .. } if spec.named(name).is_none() => Err(unknown(name)),
            Self::Invite(_) | Self::Remove(_) | Self::Lead { .. } => Ok(()),
        }
    }

    /// The group whose leader makes it.
    fn group(&self) -> GroupId {
        match self {
            Self::Invite(_) | Self::Remove(_) => META_GROUP,
            Self::Lead { group, .. } => *group,
        }
    }

    pub(super) fn to_message(&self, cluster: ClusterId, from: NodeId) -> message::ChangeRequest {
        let kind = match self.clone() {
            Self::Invite(name) => Kind::Invite(name),
            Self::Remove(name) => Kind::Remove(name),
            Self::Lead { group, name } => Kind::Lead(message::Lead { group, name }),
        };
        let cluster = cluster.to_bytes().to_vec().into();
        message::ChangeRequest { cluster, from, kind: Some(kind) }
    }

    fn from_message(kind: Kind) -> Self {
        match kind {
            Kind::Invite(name) => Self::Invite(name),
            Kind::Remove(name) => Self::Remove(name),
            Kind::Lead(message::Lead { group, name }) => Self::Lead { group, name },
        }
    }
}

/// Makes a change here, or has it made.
pub(super) async fn change(resident: &Resident, change: Change) -> Result<(), NotChanged> {
    if resident.is_removed() {
        return Err(NotChanged::Refused(resident.removal()));
    }
    let running = resident.running().ok_or(NotChanged::Unheard)?;
    if let Ok(made) = make(&running, &change).await {
        return made.map_err(NotChanged::Refused);
    }
    let request = change.to_message(running.cluster, running.id);
    match birth::change(&resident.peers, &resident.own(), &request).await {
        Some(refused) if refused.is_empty() => Ok(()),
        Some(refused) => Err(NotChanged::Refused(refused)),
        None => Err(NotChanged::Unheard),
    }
}

/// Answers another node that has an operator's change.
///
/// # Errors
///
/// If this node does not lead the group that it takes: another one may answer.
pub(super) async fn answer(
    resident: &Resident,
    request: message::ChangeRequest,
) -> Result<message::ChangeResponse, Status> {
    let running = resident.running().ok_or_else(|| not_for_us("a member of no cluster"))?;
    if ClusterId::from_bytes(&request.cluster) != Some(running.cluster) {
        return Err(not_for_us("another cluster"));
    }
    let kind = request.kind.ok_or_else(|| Status::invalid_argument("no change"))?;
    let change = Change::from_message(kind);
    if !may_change(&running, request.from) {
        // Only whoever leads surely knows all members.
        leading(&running, &change)?;
        resident.peers.refusals.count_non_member(request.from);
        return Ok(message::ChangeResponse { refused: NOT_A_MEMBER.to_owned() });
    }
    let made = make(&running, &change).await?;
    Ok(message::ChangeResponse { refused: made.err().unwrap_or_default() })
}

/// Whether this start may have the cluster changed. Versions of older levels do not name the
/// sender.
fn may_change(running: &Running, from: NodeId) -> bool {
    let is_old = running.roster.spec().level() < LEVEL_OF_CHANGE_SENDERS;
    from == NO_START && is_old || running.names(from)
}

/// The group that a change takes, and the term in which this node leads it.
fn leading<'a>(running: &'a Running, change: &Change) -> Result<(&'a Group, u64), Status> {
    let group = running.group(change.group());
    let group: &Group = group.ok_or_else(|| not_for_us("no such group"))?;
    let term = group.is_leader().ok_or_else(|| not_for_us("another node leads"))?;
    Ok((group, term))
}

async fn make(running: &Running, change: &Change) -> Result<Result<(), String>, Status> {
    let spec = running.roster.spec();
    if let Err(refused) = change.check(&spec) {
        return Ok(Err(refused));
    }
    let (group, term) = leading(running, change)?;
    let entry = match change {
        Change::Invite(name) => Meta::inviting(name),
        Change::Remove(name) => {
            if let Err(refused) = can_go(running, &spec, name) {
                return Ok(Err(refused));
            }
            Meta::removing(name)
        }
        Change::Lead { name, .. } => return Ok(lead(group, &running.factory, &spec, name).await),
    };
    group.propose(term, entry).await.map_err(|error| Status::unavailable(error.to_string()))?;
    tracing::info!(event = "members_changed", change = ?change);
    Ok(Ok(()))
}

/// Without the member, a majority of the others must be there: nobody could bring it back.
fn can_go(running: &Running, spec: &Spec, name: &str) -> Result<(), String> {
    let Some(start) = spec.named(name) else { return Ok(()) };
    let others = spec.members().len() - 1;
    for group in &running.groups {
        // What another node leads, that node sees; group 0 is led here.
        let Some(seen) = group.seen() else { continue };
        let own = *group.raft().node_id();
        let is_there = |id: u64| id != start.id && (id == own || seen.level.contains(&id));
        let there = spec.members().iter().filter(|member| is_there(member.id)).count();
        if there <= others / 2 {
            return Err(format!(
                "without {name}, only {there} of {others} members would be there, which is no majority"
            ));
        }
    }
    Ok(())
}

async fn lead(group: &Group, factory: &Factory, spec: &Spec, name: &str) -> Result<(), String> {
    let Some(start) = spec.named(name) else { return Err(format!("no member is called {name}")) };
    if start.id == *group.raft().node_id() {
        return Ok(());
    }
    let is_ready = || group.seen().is_some_and(|seen| seen.level.contains(&start.id));
    let led = async {
        // A busy member may lack an entry for a moment, or need more than the time for which entries are held back
        // at once.
        while group.leader().map(|(leader, _)| leader) != Some(start.id) {
            if !is_ready() || group.transfer_to(start.id, factory).await.is_err() {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
        }
    };
    let led = tokio::time::timeout(LEAD_TIMEOUT, led).await;
    led.map_err(|_| match is_ready() {
        true => format!("{name} did not take the lead in time"),
        false => format!("{name} does not answer, or does not have all entries yet"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::tests::three;

    #[test]
    fn a_change_that_makes_no_sense_says_why() {
        let spec = three(1);
        let lead = |group, name: &str| Change::Lead { group, name: name.into() };
        for (change, words) in [
            (Change::Invite("b".into()), "b is a member"),
            (Change::Invite("two words".into()), "cannot be a name"),
            (Change::Remove("d".into()), "there are a, b, c"),
            (lead(4, "a"), "no group 4"),
            (lead(1, "d"), "there are a, b, c"),
        ] {
            let refused = change.check(&spec).unwrap_err();
            assert!(refused.contains(words), "{refused}");
        }
        for change in [Change::Invite("d".into()), Change::Remove("a".into()), lead(0, "c")] {
            assert_eq!(change.check(&spec), Ok(()));
            let Some(kind) = change.to_message(ClusterId(1), 1).kind else { panic!("no kind") };
            assert_eq!(Change::from_message(kind), change);
        }
    }
}
