//! The alias under which the admin API shows a reservation or a hold.

use tollgate_core::key::ReservationId;
use tollgate_service::decide::Decider;

/// The ID that operators see. The real one is the permission to settle, so they get an alias, which
/// is the same on every member. Pages are in its order, or `after` would reveal the real one.
pub(crate) fn listed_id(decider: &Decider, id: ReservationId) -> ReservationId {
    let hash =
        decider.secret().fingerprint([id.high(), id.low()].map(u64::to_le_bytes).as_flattened());
    ReservationId::from_halves(hash.high(), hash.low())
}
