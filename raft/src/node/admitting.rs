//! How the leader of group 0 lets a start of a member take the place of the one that is over.
//!
//! It only names the new start; that every group counts its vote is the work of `keeping.rs`.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::peer as message;
use tonic::Status;

use super::resident::Resident;
use super::running::Running;
use crate::birth;
use crate::group::NotProposed;
use crate::meta::{ClusterId, LEVEL_MIN, Meta, NO_START, Spec, Start};
use crate::network::not_for_us;
use crate::types::{Member, NodeId};

/// Longest wait for a sign of life of the start whose place is asked for.
const ALIVE_TIMEOUT: Duration = Duration::from_millis(500);

/// A start that became a member without an operator's doing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// The member's name.
    pub name: String,
    /// Where it is reached.
    pub address: String,
    /// The start.
    pub id: NodeId,
    /// The start whose place it took; none for one that was invited.
    pub instead_of: Option<NodeId>,
    /// Whether its entry is known to be committed; else it may be.
    pub is_committed: bool,
}

/// Called for every start that this node admits.
pub(super) type OnAdmitted = Arc<dyn Fn(&Admitted) + Send + Sync>;

/// Reports an admission when dropped, so also if its caller has gone meanwhile.
struct Report {
    to: Option<OnAdmitted>,
    admitted: Admitted,
}

impl Report {
    fn of(resident: &Resident, start: &Start, before: NodeId) -> Self {
        let Member { name, address } = start.member.clone();
        let instead_of = (before != NO_START).then_some(before);
        let admitted = Admitted { name, address, id: start.id, instead_of, is_committed: false };
        Self { to: resident.on_admitted.get().cloned(), admitted }
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if let Some(callback) = &self.to {
            callback(&self.admitted);
        }
    }
}

/// Answers a start that asks for a place.
///
/// # Errors
///
/// If this node does not lead group 0, or does not any more: another one may answer.
pub(super) async fn admit(
    resident: &Resident,
    request: message::JoinRequest,
) -> Result<message::JoinResponse, Status> {
    let running = resident.running().ok_or_else(|| not_for_us("a member of no cluster"))?;
    if ClusterId::from_bytes(&request.cluster) != Some(running.cluster) {
        return Err(not_for_us("another cluster"));
    }
    let member = request.member.ok_or_else(|| Status::invalid_argument("no member"))?;
    let (level, knows) = (running.roster.spec().level(), request.level.max(LEVEL_MIN));
    if level > knows {
        let refused = format!(
            "the cluster is at feature level {level}, and this node agrees to {knows}: start a newer \
             version, or raise cluster.feature_level_max"
        );
        return Ok(message::JoinResponse { spec: None, refused });
    }
    let answer = match place(resident, &running, &Start::from_message(member)).await? {
        Ok(spec) => message::JoinResponse { spec: Some(spec.to_message()), refused: String::new() },
        Err(refused) => message::JoinResponse { spec: None, refused },
    };
    Ok(answer)
}

async fn place(
    resident: &Resident,
    running: &Running,
    start: &Start,
) -> Result<Result<Arc<Spec>, String>, Status> {
    let elsewhere = || not_for_us("another node leads");
    let meta = running.groups.first().ok_or_else(elsewhere)?;
    let term = meta.is_leader().ok_or_else(elsewhere)?;
    let name = &start.member.name;
    let spec = running.roster.spec();
    let before = match spec.named(name) {
        Some(before) if before.id == start.id => return Ok(Ok(spec)),
        Some(before) => {
            let address = &before.member.address;
            if is_alive(resident, before, start).await {
                return Ok(Err(format!(
                    "{name} lives, at {address}: two processes have its name; end one of them, or give it a \
                     name of its own"
                )));
            }
            before.id
        }
        None if spec.invited().contains(name) => NO_START,
        None => {
            let cluster = running.cluster;
            return Ok(Err(format!(
                "no member of the cluster {cluster} is called {name}: `tollgate cluster add {name}` \
                 lets it in"
            )));
        }
    };
    let entry = Meta::joining(start, before);
    let mut report = Report::of(resident, start, before);
    let proposed = meta.propose(term, entry).await;
    if matches!(proposed, Err(NotProposed::NotLeader(_))) {
        report.to = None;
    }
    proposed.map_err(|error| Status::unavailable(error.to_string()))?;
    let spec = running.roster.spec();
    if spec.member(start.id).is_none() {
        report.to = None;
        return Ok(Err(format!("another process took the place of {name} meanwhile")));
    }
    report.admitted.is_committed = true;
    tracing::info!(event = "member_replaced", name, id = start.id, instead_of = before);
    Ok(Ok(spec))
}

/// Whether this very start answers; it learns who wants its place. One that is only cut off may be
/// replaced: its vote counts no more from then on.
async fn is_alive(resident: &Resident, before: &Start, rival: &Start) -> bool {
    let (own, Member { name, address }) = (resident.own(), &before.member);
    let answered =
        birth::hello_one(&resident.peers, &own, name.as_str(), address.as_str(), Some(rival));
    let answered = tokio::time::timeout(ALIVE_TIMEOUT, answered).await;
    matches!(answered, Ok(Ok(answer)) if answer.id == before.id)
}
