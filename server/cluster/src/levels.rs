//! Fits commands to a cluster whose feature level is below this version's.
//!
//! The match is exhaustive, so a new command does not compile until it has a place here.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use tollgate_core::command::{Atomicity, Command};
use tollgate_core::limit::Quota;
use tollgate_raft::meta::{
    LEVEL_OF_EXACT_REFUNDS, LEVEL_OF_LATE_COMMITS, LEVEL_OF_QUOTA_GROUPS, LEVEL_OF_RESET_REFUNDS,
    LEVEL_OF_SAFE_COUNTING,
};

/// Downgrades a command to a level from the floor on. A member that knows only that level would
/// ignore the newer fields, and diverge.
pub(super) fn downgrade(level: u32, command: &mut Command) {
    let fit = |quota: &mut Quota| {
        if level < LEVEL_OF_EXACT_REFUNDS {
            quota.legacy.has_inexact_refunds = true;
        }
        if level < LEVEL_OF_SAFE_COUNTING {
            quota.legacy.precedes_level_24 = true;
        }
    };
    if level < LEVEL_OF_QUOTA_GROUPS
        && let Command::Charge { atomicity: Atomicity::AllOrNone(combiner), .. }
        | Command::Preview { atomicity: Atomicity::AllOrNone(combiner), .. }
        | Command::Hold { combiner, .. } = command
    {
        combiner.quota_groups.clear();
    }
    match command {
        Command::Charge { charges, .. }
        | Command::Preview { charges, .. }
        | Command::RollBack { charges, .. }
        | Command::Undo { charges, .. }
        | Command::Penalize { charges } => charges.iter_mut().for_each(|op| fit(&mut op.quota)),
        Command::Hold { holds, accepts_late_commit, .. } => {
            holds.iter_mut().for_each(|hold| fit(&mut hold.op.quota));
            *accepts_late_commit &= level >= LEVEL_OF_LATE_COMMITS;
        }
        Command::Renew { leases } => leases.iter_mut().for_each(|lease| fit(&mut lease.op.quota)),
        Command::Admit { holds, charges, .. } => {
            holds.iter_mut().for_each(|hold| fit(&mut hold.op.quota));
            charges.iter_mut().for_each(|op| fit(&mut op.quota));
        }
        Command::Settle { quotas, .. } => quotas.iter_mut().for_each(|(_, quota)| fit(quota)),
        Command::TopUp { op, .. } => fit(&mut op.quota),
        Command::Reset { keeps_refunds, .. } => *keeps_refunds &= level >= LEVEL_OF_RESET_REFUNDS,
        // These carry no quota.
        Command::Describe { .. } | Command::Release { .. } | Command::Extend { .. } => {}
        Command::UpdateHolds { .. } | Command::UpdateAccounts { .. } => {}
        Command::Void { .. } | Command::Claim | Command::Forget => {}
        Command::SetBounds(_) | Command::Resize { .. } | Command::Tick | Command::SetClock => {}
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::command::Combiner;
    use tollgate_core::key::Key;
    use tollgate_core::key::ReservationId;
    use tollgate_core::limit::{LegacyRules, Unit};
    use tollgate_raft::meta::{LEVEL_FLOOR, LEVEL_MAX};

    use super::*;

    #[test]
    fn older_levels_forget_top_ups_at_a_reset() {
        for level in [LEVEL_OF_RESET_REFUNDS - 1, LEVEL_OF_RESET_REFUNDS] {
            let reset = |keeps_refunds| Command::Reset { keys: Vec::new(), keeps_refunds };
            let mut command = reset(true);
            downgrade(level, &mut command);
            assert_eq!(command, reset(level == LEVEL_OF_RESET_REFUNDS));
        }
    }

    #[test]
    fn older_levels_take_no_late_commit() {
        let hold = |accepts_late_commit| Command::Hold {
            id: ReservationId::from_halves(1, 1),
            hold_for: Default::default(),
            holds: Vec::new(),
            combiner: Default::default(),
            accepts_late_commit,
        };
        for level in LEVEL_FLOOR..=LEVEL_MAX {
            let mut command = hold(true);
            downgrade(level, &mut command);
            assert_eq!(command, hold(level >= LEVEL_OF_LATE_COMMITS), "level {level}");
        }
    }

    #[test]
    fn older_levels_get_no_quota_groups() {
        let charge = |quota_groups| Command::Charge {
            charges: Vec::new(),
            atomicity: Atomicity::AllOrNone(Combiner { quota_groups, ..Combiner::all_of(2) }),
        };
        for level in LEVEL_FLOOR..=LEVEL_MAX {
            let mut command = charge(vec![0, 0]);
            downgrade(level, &mut command);
            let expected = if level < LEVEL_OF_QUOTA_GROUPS { Vec::new() } else { vec![0, 0] };
            assert_eq!(command, charge(expected), "level {level}");
        }
    }

    #[test]
    fn older_levels_count_by_their_rules() {
        let settle = |legacy| {
            let quota = Quota { legacy, ..Quota::per_unit(1, Unit::Day) };
            let quotas = vec![(Key::from_halves(1, 1), quota)];
            Command::Settle { id: ReservationId::from_halves(1, 1), hits: 1, quotas }
        };
        for level in LEVEL_FLOOR..=LEVEL_MAX {
            let mut command = settle(LegacyRules::default());
            downgrade(level, &mut command);
            let expected = LegacyRules {
                has_inexact_refunds: level < LEVEL_OF_EXACT_REFUNDS,
                precedes_level_24: level < LEVEL_OF_SAFE_COUNTING,
                ..LegacyRules::default()
            };
            assert_eq!(command, settle(expected), "level {level}");
        }
    }
}
