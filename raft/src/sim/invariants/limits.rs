//! No limit is exceeded in true time: the log's admitted hits are recounted with naive algorithms.
//!
//! A hit counts when its leader stamped it. The ledger's time may be faster than true time by as
//! much as clocks drift and epoch time is corrected; a window is shortened by that. After a full
//! stop, time jumps to what wall clocks say, which may be more than went by: nothing is counted
//! across one.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, Reply};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::{Algorithm, Quota};
use tollgate_core::time::saturating_nanos;

use super::super::history::{History, Violation};
use super::replay::{Entry, ReplayedLog};
use super::report;

const INVARIANT: &str = "limits";

/// The ledger's time may be faster than true time by this fraction.
const DRIFT_DIVISOR: u64 = 400;

/// A change to a bucket.
#[derive(Clone, Copy, Debug)]
enum Event {
    Admitted(u64),
    Refunded(u64),
    Reset,
}

struct TimedEvent {
    event: Event,
    true_nanos: u64,
    epoch_nanos: u64,
    quota: Option<Quota>,
}

pub(super) fn check(history: &History, replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let mut buckets: BTreeMap<Key, Vec<TimedEvent>> = BTreeMap::new();
    for entry in replayed.entries.values().filter(|entry| entry.is_executed) {
        for (call, logged) in entry.batch.calls.iter().zip(entry.responses.iter()) {
            if !logged.is_replay {
                add(&mut buckets, entry, call, &logged.reply);
            }
        }
    }
    for (key, events) in &buckets {
        let Some(quota) = events.iter().find_map(|timed| timed.quota) else { continue };
        let is_between = |one: &TimedEvent, other: &TimedEvent| {
            let stops = history.stops.iter().copied().map(saturating_nanos);
            stops.clone().any(|stop| one.true_nanos < stop && stop <= other.true_nanos)
        };
        let parts = events.split(|timed| matches!(timed.event, Event::Reset));
        for part in parts.flat_map(|part| part.chunk_by(|one, next| !is_between(one, next))) {
            if let Err(detail) = check_bucket(&quota, part) {
                report(violations, INVARIANT, format!("key {}: {detail}", key.low()));
            }
        }
    }
}

fn add(buckets: &mut BTreeMap<Key, Vec<TimedEvent>>, entry: &Entry, call: &Call, answer: &Reply) {
    let mut record = |key: Key, event, quota| {
        let true_nanos = saturating_nanos(entry.stamped);
        let epoch_nanos = entry.at.epoch.as_nanos();
        buckets.entry(key).or_default().push(TimedEvent { event, true_nanos, epoch_nanos, quota });
    };
    match (&call.command, answer) {
        (Command::Charge { charges, atomicity: rule }, Reply::Outcomes(outcomes)) => {
            let is_charged = match rule {
                Atomicity::AllOrNone(combining) => combining.passes(charges, outcomes),
                Atomicity::Independent | Atomicity::All => true,
            };
            let of_charge = |charging: &ChargeOp| match charging.charge {
                Charge::Hits(hits) => Event::Admitted(hits),
                Charge::Refund(hits) => Event::Refunded(hits),
            };
            for (charging, outcome) in charges.iter().zip(outcomes) {
                if is_charged && !outcome.over {
                    record(charging.key, of_charge(charging), Some(charging.quota));
                }
            }
        }
        (Command::Admit { charges, .. }, Reply::Held { is_held: true, .. }) => {
            for charging in charges {
                if let Charge::Hits(hits) = charging.charge {
                    record(charging.key, Event::Admitted(hits), Some(charging.quota));
                }
            }
        }
        (Command::Undo { charges, .. }, Reply::Done) => {
            for charging in charges {
                if let Charge::Hits(hits) = charging.charge {
                    record(charging.key, Event::Refunded(hits), None);
                }
            }
        }
        (Command::Settle { .. }, Reply::Settled { settled, reservation }) => {
            for (part, outcome) in reservation.parts.iter().zip(&settled.outcomes) {
                let hits = outcome.after.saturating_sub(outcome.before);
                record(part.key, Event::Admitted(hits), Some(part.quota));
            }
        }
        (Command::Reset { keys, .. }, Reply::Reset(_)) => {
            keys.iter().for_each(|key| record(*key, Event::Reset, None));
        }
        _ => {}
    }
}

fn check_bucket(quota: &Quota, events: &[TimedEvent]) -> Result<(), String> {
    let window = quota.window.nanos();
    let shorter = window - window / DRIFT_DIVISOR;
    match quota.algorithm {
        // See `holds.rs`.
        Algorithm::Concurrent => Ok(()),
        Algorithm::SlidingWindow => check_spans(events, |_| shorter, |_| quota.limit),
        Algorithm::FixedWindow => {
            let mut windows: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
            for timed in events {
                let of = windows.entry(timed.epoch_nanos / window).or_default();
                match timed.event {
                    Event::Admitted(hits) => of.0 += hits,
                    Event::Refunded(hits) => of.1 += hits,
                    Event::Reset => {}
                }
                if of.0 > quota.limit + of.1 {
                    return Err(format!("{} of {} in a window", of.0 - of.1, quota.limit));
                }
            }
            // No more windows begin than there is time for.
            check_spans(events, |n| shorter * n, |n| quota.limit * (n + 1))
        }
        Algorithm::TokenBucket { burst } => check_tokens(quota, burst, events),
    }
}

/// Bounds the hits in every interval of a few lengths.
fn check_spans(
    events: &[TimedEvent],
    length: impl Fn(u64) -> u64,
    max_hits: impl Fn(u64) -> u64,
) -> Result<(), String> {
    for (at, first) in events.iter().enumerate() {
        for count in 1..=4 {
            let end = first.true_nanos.saturating_add(length(count));
            let (mut admitted, mut refunded) = (0_u64, 0_u64);
            for timed in events.iter().skip(at).take_while(|timed| timed.true_nanos < end) {
                match timed.event {
                    Event::Admitted(hits) => admitted += hits,
                    Event::Refunded(hits) => refunded += hits,
                    Event::Reset => {}
                }
                if admitted > max_hits(count) + refunded {
                    let at = Duration::from_nanos(first.true_nanos);
                    let max_hits = max_hits(count);
                    return Err(format!(
                        "{admitted} of {max_hits} from {at:?} on, {refunded} given back"
                    ));
                }
            }
            if length(1) == length(2) {
                break;
            }
        }
    }
    Ok(())
}

/// Bounds the hits in every interval by the burst plus the refill.
fn check_tokens(quota: &Quota, burst: u64, events: &[TimedEvent]) -> Result<(), String> {
    for (at, first) in events.iter().enumerate() {
        let (mut admitted, mut refunded) = (0_u64, 0_u64);
        for timed in events.iter().skip(at) {
            match timed.event {
                Event::Admitted(hits) => admitted += hits,
                Event::Refunded(hits) => refunded += hits,
                Event::Reset => {}
            }
            let elapsed = timed.true_nanos.saturating_sub(first.true_nanos);
            let elapsed = u128::from(elapsed + elapsed / DRIFT_DIVISOR);
            let flowed = elapsed * u128::from(quota.limit) / u128::from(quota.window.nanos());
            if u128::from(admitted) > u128::from(burst + refunded) + flowed + 1 {
                return Err(format!("{admitted} of a bucket of {burst} and {flowed} more"));
            }
        }
    }
    Ok(())
}
