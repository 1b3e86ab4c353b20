//! Fits commands to a cluster whose feature level is below this version's.
//!
//! Every match is exhaustive, so a new command, action or algorithm needs a level to compile.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use tollgate_core::command::{AccountAction, Call, ChargeOp, Command, HoldAction};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Algorithm, ColdStartMode, Excess, NAMED_DOMAIN, Quota, QuotaSource};
use tollgate_core::plan::{INLINE_LABEL, Label};
use tollgate_raft::meta::{
    LEVEL_MIN, LEVEL_OF_ADMISSIONS, LEVEL_OF_BILLS, LEVEL_OF_BLOCKS, LEVEL_OF_BOOKS,
    LEVEL_OF_CLOCK_REPAIRS, LEVEL_OF_COLD_STARTS, LEVEL_OF_CUSTOMERS, LEVEL_OF_DECISIONS,
    LEVEL_OF_EXACT_DEBT, LEVEL_OF_EXACT_REFUNDS, LEVEL_OF_LEASES, LEVEL_OF_NOTED_REQUESTS,
    LEVEL_OF_OLD_DAYS, LEVEL_OF_PLANS, LEVEL_OF_RESET_REFUNDS, LEVEL_OF_RESIZING,
    LEVEL_OF_ROUND_TRIPS, LEVEL_OF_UNDONE_DEBT,
};

/// The level below which a command has no equivalent. The months of rate-limit files have one: they
/// count in 30 days, as in the earlier versions.
fn required(command: &Command) -> u32 {
    let of_op = |op: &ChargeOp| match op.quota.algorithm {
        _ if op.quota.is_indirect() || op.quota.rollover.is_some() || op.thresholds.is_some() => {
            LEVEL_OF_PLANS
        }
        // A shadow limit must deny nothing, so it counts without its ban.
        _ if op.quota.bans() && !op.shadow => LEVEL_OF_PLANS,
        _ if op.quota.is_long_term() && Label::domain_of(&op.text) == NAMED_DOMAIN => {
            LEVEL_OF_CUSTOMERS
        }
        Algorithm::Concurrent => LEVEL_OF_ADMISSIONS,
        Algorithm::FixedWindow | Algorithm::SlidingWindow | Algorithm::TokenBucket { .. } => {
            LEVEL_MIN
        }
    };
    let of_hold = |action: &HoldAction| match action {
        HoldAction::Renew(_) | HoldAction::Settle(_) | HoldAction::Cancel => LEVEL_OF_ADMISSIONS,
    };
    let of_account = |action: &AccountAction| match action {
        AccountAction::Acknowledge(_) | AccountAction::Delete => LEVEL_OF_CUSTOMERS,
        AccountAction::Redate(_) => LEVEL_OF_CLOCK_REPAIRS,
    };
    match command {
        Command::Charge { charges, .. } | Command::Preview { charges, .. } => {
            charges.iter().map(of_op).fold(LEVEL_MIN, u32::max)
        }
        Command::Hold { holds, .. } => {
            holds.iter().map(|it| of_op(&it.op)).fold(LEVEL_MIN, u32::max)
        }
        Command::Renew { leases } => {
            leases.iter().map(|it| of_op(&it.op)).fold(LEVEL_OF_LEASES, u32::max)
        }
        Command::Admit { holds, charges, .. } => {
            let ops = holds.iter().map(|hold| &hold.op).chain(charges);
            ops.map(of_op).fold(LEVEL_OF_ADMISSIONS, u32::max)
        }
        Command::UpdateHolds { updates } => {
            updates.iter().map(|it| of_hold(&it.action)).fold(LEVEL_OF_ADMISSIONS, u32::max)
        }
        Command::UpdateAccounts { updates } => {
            updates.iter().map(|it| of_account(&it.action)).fold(LEVEL_OF_CUSTOMERS, u32::max)
        }
        Command::RollBack { .. } | Command::Penalize { .. } | Command::Reset { .. } => LEVEL_MIN,
        Command::Describe { .. } | Command::Settle { .. } | Command::Release { .. } => LEVEL_MIN,
        Command::SetBounds(_) | Command::Tick => LEVEL_MIN,
        Command::Resize { .. } => LEVEL_OF_RESIZING,
        Command::Extend { .. } => LEVEL_OF_ADMISSIONS,
        Command::TopUp { grant, .. } if grant.expires.is_some() => LEVEL_OF_PLANS,
        Command::TopUp { op, .. } => of_op(op).max(LEVEL_OF_CUSTOMERS),
        Command::SetClock => LEVEL_OF_CLOCK_REPAIRS,
        Command::Undo { .. } | Command::Claim | Command::Forget => LEVEL_OF_DECISIONS,
        Command::Void { .. } => LEVEL_OF_BILLS,
    }
}

/// Makes a call readable at an older feature level, and returns whether that is possible.
pub(super) fn adapt(level: u32, secret: &KeySecret, call: &mut Call) -> bool {
    if level < required(&call.command) || level < LEVEL_OF_BILLS && call.uses_bills() {
        return false;
    }
    downgrade(level, secret, &mut call.command);
    call.decision.take_if(|_| level < LEVEL_OF_DECISIONS);
    true
}

/// Downgrades a command to an older feature level. An older member does not know every quota field
/// and would diverge; it also shares a full ledger among domains, not limits.
fn downgrade(level: u32, secret: &KeySecret, command: &mut Command) {
    let narrow = |quota: &mut Quota| {
        if level < LEVEL_OF_DECISIONS {
            quota.source = QuotaSource::UNKNOWN;
        }
        if level < LEVEL_OF_PLANS {
            *quota = quota.without_ban();
        }
        quota.undoes_debt &= level >= LEVEL_OF_UNDONE_DEBT;
        quota.has_exact_debt &= level >= LEVEL_OF_EXACT_DEBT;
        quota.has_exact_refunds &= level >= LEVEL_OF_EXACT_REFUNDS;
        quota.keeps_books &= level >= LEVEL_OF_BOOKS;
        quota.keeps_old_days &= level >= LEVEL_OF_OLD_DAYS;
        if level < LEVEL_OF_CUSTOMERS && quota.is_long_term() {
            let excess = if quota.excess == Excess::Record { Excess::Deny } else { quota.excess };
            *quota = Quota { excess, ..quota.to_short_term() };
        }
        if level < LEVEL_OF_ADMISSIONS {
            *quota = quota.to_small();
        }
    };
    let change = |quota: &mut Quota| {
        narrow(quota);
        if level < LEVEL_OF_BLOCKS {
            *quota = quota.without_excess();
        }
        quota.tracks_last_request &= level >= LEVEL_OF_NOTED_REQUESTS;
        if level < LEVEL_OF_COLD_STARTS {
            quota.cold_start = ColdStartMode::Fresh;
        }
    };
    let charge = |charging: &mut ChargeOp| {
        change(&mut charging.quota);
        charging.tier.take_if(|_| level < LEVEL_OF_BOOKS);
        let domain = Label::domain_of(&charging.text);
        if domain != INLINE_LABEL && level < LEVEL_OF_NOTED_REQUESTS {
            charging.domain = secret.domain_tag(domain);
        }
    };
    match command {
        Command::Charge { charges, .. }
        | Command::Preview { charges, .. }
        | Command::RollBack { charges, .. }
        | Command::Undo { charges, .. }
        | Command::Penalize { charges } => {
            charges.iter_mut().for_each(charge);
        }
        Command::Hold { holds: holdings, .. } => {
            holdings.iter_mut().for_each(|holding| charge(&mut holding.op));
        }
        Command::Renew { leases } => {
            for lease in leases {
                narrow(&mut lease.op.quota);
                lease.renewal.round_trip.take_if(|_| level < LEVEL_OF_ROUND_TRIPS);
            }
        }
        Command::Admit { holds, charges, .. } => {
            holds.iter_mut().map(|hold| &mut hold.op).chain(charges).for_each(charge);
        }
        Command::Settle { quotas, .. } => quotas.iter_mut().for_each(|(_, quota)| change(quota)),
        Command::TopUp { op, .. } => narrow(&mut op.quota),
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
    use std::time::Duration;

    use tollgate_core::command::{Atomicity, HashSlot};
    use tollgate_core::descriptor::{Charge, Entry};
    use tollgate_core::key::DomainTag;
    use tollgate_core::limit::{Penalty, Unit};

    use super::*;

    #[test]
    fn bans_need_the_level_of_plans() {
        let secret = KeySecret::new([7; 16]);
        let penalty = Penalty::new(Some(Duration::from_secs(60)), None);
        let quota = Quota { penalty, ..Quota::per_unit(1, Unit::Day) };
        let adapted = |level, shadow| {
            let op = ChargeOp {
                key: secret.hasher("d").finish(quota.shape(0)),
                slot: HashSlot(0),
                quota,
                charge: Charge::Hits(1),
                domain: DomainTag(5),
                text: "d".into(),
                shadow,
                quota_mode: false,
                tier: None,
                thresholds: None,
            };
            let mut call =
                Call::new(Command::Charge { charges: vec![op], atomicity: Atomicity::All });
            let is_possible = adapt(level, &secret, &mut call);
            let Command::Charge { charges, .. } = call.command else { panic!() };
            is_possible.then(|| charges[0].quota.bans())
        };
        assert_eq!(adapted(LEVEL_OF_PLANS, false), Some(true));
        assert_eq!(adapted(LEVEL_OF_PLANS - 1, false), None);
        assert_eq!(adapted(LEVEL_OF_PLANS - 1, true), Some(false));
    }

    #[test]
    fn older_levels_forget_top_ups_at_a_reset() {
        for level in [LEVEL_OF_RESET_REFUNDS - 1, LEVEL_OF_RESET_REFUNDS] {
            let reset = |keeps_refunds| Command::Reset { keys: Vec::new(), keeps_refunds };
            let mut command = reset(true);
            downgrade(level, &KeySecret::new([7; 16]), &mut command);
            assert_eq!(command, reset(level == LEVEL_OF_RESET_REFUNDS));
        }
    }

    #[test]
    fn older_levels_share_by_domain() {
        let secret = KeySecret::new([7; 16]);
        let charging = |domain, entries: &[Entry<'_>]| ChargeOp {
            key: secret.hasher(domain).finish(Quota::per_unit(1, Unit::Day).shape(0)),
            slot: HashSlot(0),
            quota: Quota::per_unit(1, Unit::Day),
            charge: Charge::Hits(1),
            domain: DomainTag(5),
            text: Label { domain, entries, named: None }.to_text(),
            shadow: false,
            quota_mode: false,
            tier: None,
            thresholds: None,
        };
        let entries = [Entry { key: "host", value: "a" }];
        let charges = vec![charging("d", &entries), charging(INLINE_LABEL, &entries)];
        let mut command = Command::Charge { charges, atomicity: Atomicity::Independent };
        downgrade(LEVEL_MIN, &secret, &mut command);
        let Command::Charge { charges, .. } = &command else { panic!("{command:?}") };
        let tags: Vec<_> = charges.iter().map(|charging| charging.domain).collect();
        assert_eq!(tags, [secret.domain_tag("d"), DomainTag(5)]);
        assert!(charges.iter().all(|charging| !charging.quota.tracks_last_request));
    }
}
