//! What an agent concludes from a failed call to a node.

use tollgate_admin_api::role::Permission;
use tollgate_proto::agent::DecideResponse;
use tollgate_registry::access::{AccessError, AuthnError, ForbiddenError};
use tonic::{Code, Status};

use super::DecideError;

pub(super) fn cause<E: std::error::Error + 'static>(status: &Status) -> Option<&E> {
    let mut causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
    causes.find_map(|cause| cause.downcast_ref())
}

/// Whether a call never left, or HTTP/2 reports it as unprocessed (RFC 9113 §8.7).
pub(super) fn is_unprocessed(status: &Status) -> bool {
    // GOAWAY is the error only of the streams above its last one.
    let is_refused = |error: &h2::Error| {
        error.is_remote()
            && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
    };
    cause::<tonic::ConnectError>(status).is_some()
        || cause(status).is_some_and(hyper::Error::is_canceled)
        || cause(status).is_some_and(is_refused)
}

/// Why a call got no response from a node's decider.
pub(crate) fn transport_error(status: &Status) -> DecideError {
    match status.code() {
        _ if is_unprocessed(status) => DecideError::NoNode,
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented => DecideError::NoNode,
        // Never `on_unavailable`: a caller could bring it about.
        Code::InvalidArgument | Code::OutOfRange => DecideError::Internal,
        _ => DecideError::TimedOut,
    }
}

/// The error in a node's response.
pub(super) fn node_error(
    DecideResponse { error: reason, permission, .. }: &DecideResponse,
) -> DecideError {
    use DecideError::{DiskFault, FeatureLevel, NeedsReservation, ReservationsFull};
    use DecideError::{LedgerFull, NoLeader, NotLoaded, NotSent, Overloaded, Removed, TimedOut};
    let known = [
        DiskFault,
        FeatureLevel,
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
