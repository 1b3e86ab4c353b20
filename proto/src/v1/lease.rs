//! Converts the messages of the lease protocol.

use tollgate_core::lease::{Grant, LeaseId, Renewal, RoundTrip};

use super::{
    FieldError, FieldErrorKind, LeaseGrant, LeaseRenewal, RenewRequest, duration, to_duration,
};

/// Leases in one call.
pub const RENEWALS_MAX: usize = 128;
/// Bytes of a leased subject, so that a call stays within a node's default bound.
pub const LEASED_SUBJECT_BYTES_MAX: usize = 1_024;

/// Validates the number of leases in a call.
///
/// # Errors
/// [`FieldError`] for more than [`RENEWALS_MAX`].
pub fn renewals(request: &RenewRequest) -> Result<(), FieldError> {
    FieldErrorKind::check_count(RENEWALS_MAX, request.leases.len())
        .map_err(|fault| fault.at("leases"))
}

impl From<Renewal> for LeaseRenewal {
    fn from(renewal: Renewal) -> Self {
        let Renewal { id: LeaseId { holder, number }, seq, spent, returned, want, .. } = renewal;
        let round_trip = renewal.round_trip.map(|round_trip| to_duration(round_trip.length()));
        Self { holder, number, seq, spent, returned, want, round_trip }
    }
}

impl From<LeaseRenewal> for Renewal {
    fn from(renewal: LeaseRenewal) -> Self {
        let LeaseRenewal { holder, number, seq, spent, returned, want, round_trip } = renewal;
        let round_trip = round_trip.and_then(|wire| duration(&wire).ok()).map(RoundTrip::new);
        Self { id: LeaseId { holder, number }, seq, spent, returned, want, round_trip }
    }
}

impl From<Grant> for LeaseGrant {
    fn from(grant: Grant) -> Self {
        Self {
            held: grant.held,
            keep: grant.keep,
            term: Some(to_duration(grant.term)),
            interval: Some(to_duration(grant.interval)),
            reset_after: Some(to_duration(grant.reset_after)),
            retry_after: grant.retry_after.map(to_duration),
            counted: grant.counted,
        }
    }
}

/// An invalid duration reads as absent, so that it grants nothing.
impl From<LeaseGrant> for Grant {
    fn from(grant: LeaseGrant) -> Self {
        let read = |wire: Option<prost_types::Duration>| duration(&wire?).ok();
        Self {
            held: grant.held,
            keep: grant.keep,
            term: read(grant.term).unwrap_or_default(),
            interval: read(grant.interval).unwrap_or(Self::NONE.interval),
            reset_after: read(grant.reset_after).unwrap_or_default(),
            retry_after: read(grant.retry_after),
            counted: grant.counted,
        }
    }
}
