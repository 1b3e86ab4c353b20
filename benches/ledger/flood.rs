//! One domain floods a full ledger with keys that never come again; another is quiet.

use tollgate_core::key::DomainTag;
use tollgate_core::limit::Algorithm;
use tollgate_core::store::ShardBounds;

use super::CaseStats;
use super::cases::{Charger, measure, name};
use crate::load::usage::{self, mib};

/// Keys of the quiet domain, one hit each before the flood.
const QUIET_KEYS: u32 = 1_000;

pub(crate) fn run(bound: u32, keys: u32) -> anyhow::Result<CaseStats> {
    let bounds = ShardBounds { keys_max: bound as usize, bytes_max: usize::MAX };
    let charger = Charger::new(Algorithm::FixedWindow, bounds);
    let (loud, quiet) = (DomainTag(1), DomainTag(2));
    for number in 0..QUIET_KEYS {
        charger.hit("quiet", quiet, &name(number));
    }
    let mut at_bound = None;
    let stats = measure(keys, |number| {
        charger.hit("bench", loud, &name(number));
        if number == bound + bound / 10 {
            at_bound = usage::resident_bytes(std::process::id()).ok();
        }
    })?;
    let end = usage::resident_bytes(std::process::id())?;
    let intact = (0..QUIET_KEYS)
        .map(|number| charger.key("quiet", &name(number)))
        .filter(|&key| charger.ledger.read(key, |shard| shard.slot(key).is_some()) == Some(true))
        .count();
    let totals = charger.ledger.totals();
    let notes = vec![
        format!(
            "resident {:.1} MiB when the bound was reached, {:.1} MiB after {} keys",
            mib(at_bound.unwrap_or_default()),
            mib(end),
            2 * u64::from(keys)
        ),
        format!(
            "{} evicted live, {} although spent, {} refused",
            totals.stats.evicted_live, totals.stats.evicted_over_limit, totals.stats.refused
        ),
        format!("{intact} of {QUIET_KEYS} buckets of the quiet domain intact"),
    ];
    Ok(CaseStats { keys: totals.keys, bytes: end as f64 / totals.keys as f64, notes, ..stats })
}
