//! The golden calls of reservations that outlast their holds.

use std::time::Duration;

use tollgate_core::command::{Call, Combiner, Command, HoldOp};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::ReservationId;
use tollgate_core::limit::{Quota, Storage, Unit};

use super::{charging, since};

/// Three reservations: a long one, a short one, and one that is committed twice.
pub(super) fn calls(level: u32) -> Vec<Call> {
    if level < since::LATE_COMMITS {
        return Vec::new();
    }
    let id = |number| ReservationId::from_halves(number, 1);
    let hold = |number, seconds| {
        let mut op = charging(820, Charge::Hits(1));
        let yearly = Quota::per_unit(9, Unit::Year);
        op.quota = Quota { is_metered: true, storage: Storage::Durable, ..yearly };
        Command::Hold {
            id: id(number),
            hold_for: Duration::from_secs(seconds),
            holds: vec![HoldOp { op, is_fixed: false, name: None }],
            combiner: Combiner::all_of(1),
            accepts_late_commit: true,
        }
    };
    let commit = Command::Settle { id: id(822), hits: 3, quotas: Vec::new() };
    [hold(820, 3_600), hold(821, 1), hold(822, 3_600), commit.clone(), commit].map(Call::new).into()
}
