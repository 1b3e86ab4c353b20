//! What an agent concludes from a failed call to a node.

use tollgate_admin_api::role::Permission;
use tollgate_nodes::NodeError;
use tollgate_proto::agent::DecideResponse;
use tollgate_registry::access::{AccessError, AuthnError, ForbiddenError};
use tonic::Code;

use super::DecideError;

/// Why a call got no response from a node's decider.
pub(crate) fn transport_error(error: &NodeError) -> DecideError {
    if error.is_refusal() {
        return DecideError::AgentRefused;
    }
    let code = match error {
        NodeError::Unprocessed(_) => return DecideError::NoNode,
        NodeError::Lost(_) => return DecideError::TimedOut,
        NodeError::Rejected(status) => status.code(),
    };
    match code {
        Code::Unimplemented => DecideError::NoNode,
        // Never `on_unavailable`: a caller could bring it about.
        Code::InvalidArgument | Code::OutOfRange => DecideError::Internal,
        _ => DecideError::TimedOut,
    }
}

/// The error in a node's response.
pub(super) fn node_error(
    DecideResponse { error: reason, permission, .. }: &DecideResponse,
) -> DecideError {
    use DecideError::{DiskFault, NeedsReservation, ReservationsFull};
    use DecideError::{LedgerFull, NoLeader, NotLoaded, NotSent, Overloaded, Removed, TimedOut};
    let known = [
        DiskFault,
        NeedsReservation,
        ReservationsFull,
        LedgerFull,
        NotLoaded,
        Overloaded,
        NoLeader,
        DecideError::NoNode,
        NotSent,
        Removed,
        TimedOut,
        DecideError::UnknownDate,
        DecideError::RouteMismatch,
    ];
    let permission = Permission::ALL.into_iter().find(|one| one.name() == permission);
    let access = permission.into_iter().flat_map(|permission| -> [AccessError; 3] {
        let (missing, stale) = (AuthnError::MissingFor(permission), AuthnError::Stale);
        [missing.into(), stale.into(), ForbiddenError::Permission(permission).into()]
    });
    let access = access.map(DecideError::Access);
    match known.into_iter().chain(access).find(|error| error.reason() == reason) {
        // The cluster goes on without that node.
        Some(Removed) => DecideError::NoNode,
        error => error.unwrap_or(DecideError::Internal),
    }
}
