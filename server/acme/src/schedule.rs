//! Decides the leader's next step from the stored state. Pure: time is an argument, in seconds.
//!
//! A *round* is an order for all hosts and, if the CA refuses some, orders for the rest.

use aws_lc_rs::digest;
use tollgate_config::{Acme, ChallengeKind};
use tollgate_proto::records::{AcmeCertificate, AcmeFailure, AcmeOrder, AcmeState};

use crate::failure::{Failure, FailureKind};
use crate::transport::RETRY_AFTER_MAX;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;

/// An order that has not ended by then is given up: some stay `processing` forever.
const ORDER_AGE_MAX: u64 = HOUR;

/// After two days of refusals, the delay rises to half a day. Let's Encrypt pauses a host after
/// 1,152 failures in a row.
const FREQUENT_REFUSALS: u32 = 54;

/// What the leader does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Creates the account, or changes its email address.
    Register,
    /// Orders a certificate for these hosts.
    Order(Vec<String>),
    /// Continues the open order.
    Advance,
    /// Forgets the open order.
    Abandon,
    /// Asks the CA when to renew.
    CheckRenewal,
    /// Forgets a failure that no longer matters.
    ClearFailure,
}

/// The step that is due at `now`, if any.
pub(crate) fn next_step(state: &AcmeState, acme: &Acme, now: u64) -> Option<Step> {
    let failure = state.failure.as_ref().filter(|it| it.settings == settings_digest(acme));
    // A time too far ahead comes from a clock that was wrong.
    let is_waiting =
        failure.is_some_and(|it| (1..=RETRY_AFTER_MAX).contains(&it.retry_at.saturating_sub(now)));
    let account = state.account.as_ref().filter(|it| it.directory == acme.directory);
    let certificate = state.certificate.as_ref().filter(|it| it.issuer == issuer(acme));
    let serves = |hosts: &[String]| {
        certificate.is_some_and(|it| now < it.renew_at && covers(&it.hosts, hosts))
    };
    if let Some(order) = &state.order {
        let is_wanted = order.issuer == issuer(acme) && covers(&acme.hosts, &order.hosts);
        if !is_wanted || account.is_none() || now.abs_diff(order.created) > ORDER_AGE_MAX {
            return Some(Step::Abandon);
        }
        // An order for only the valid hosts does not wait for the others' next attempt.
        let is_early = failure.is_some_and(|it| !it.valid_hosts.is_empty());
        return (!is_waiting || is_early).then_some(Step::Advance);
    }
    let valid = failure.map_or(&[][..], |it| &it.valid_hosts);
    match account {
        Some(_) if !valid.is_empty() && !serves(valid) && may_narrow(state, acme, valid, now) => {
            Some(Step::Order(valid.to_vec()))
        }
        Some(_) if certificate.is_some_and(|it| now >= it.check_at && now < it.renew_at) => {
            Some(Step::CheckRenewal)
        }
        Some(account) if serves(&acme.hosts) && account.email == acme.email => {
            state.failure.as_ref().map(|_| Step::ClearFailure)
        }
        _ if is_waiting => None,
        // A refused email address does not hold a renewal up.
        Some(_) if !serves(&acme.hosts) => Some(Step::Order(acme.hosts.clone())),
        _ => Some(Step::Register),
    }
}

/// Whether a certificate for only `hosts` may replace the current one. A host that still has a
/// certificate loses it only in the last sixth of its lifetime.
fn may_narrow(state: &AcmeState, acme: &Acme, hosts: &[String], now: u64) -> bool {
    state.certificate.as_ref().is_none_or(|current| {
        let mut served = current.hosts.iter().filter(|host| acme.hosts.contains(host));
        served.all(|host| hosts.contains(host)) || now >= current.not_after - lifetime(current) / 6
    })
}

pub(crate) fn covers(all: &[String], hosts: &[String]) -> bool {
    hosts.iter().all(|host| all.contains(host))
}

/// Tells the certificates of one CA and profile from others.
pub(crate) fn issuer(acme: &Acme) -> String {
    format!("{} {}", acme.directory, acme.profile)
}

/// Changes with each setting that could make a failed order succeed.
fn settings_digest(acme: &Acme) -> Vec<u8> {
    let Acme { hosts, email, challenges, tls_fingerprint, external_account, .. } = acme;
    let key_id = external_account.as_ref().map(|it| &it.key_id);
    let text =
        format!("{} {hosts:?} {email} {challenges:?} {tls_fingerprint} {key_id:?}", issuer(acme));
    digest::digest(&digest::SHA256, text.as_bytes()).as_ref().to_vec()
}

/// The challenges for an order of `hosts`, the preferred one first. Each refusal moves on to the
/// next, since a firewall may block one port. An order for the valid hosts repeats what worked.
pub(crate) fn challenges<'a>(
    state: &AcmeState,
    acme: &'a Acme,
    hosts: &[String],
) -> impl Iterator<Item = ChallengeKind> + Clone + use<'a> {
    let failure = state.failure.as_ref().filter(|it| it.settings == settings_digest(acme));
    let is_full = covers(hosts, &acme.hosts);
    let round = failure.map_or(0, |it| if is_full { it.refusals } else { it.valid_round });
    acme.challenges.iter().copied().cycle().skip(round as usize).take(acme.challenges.len())
}

/// The state after `step` has failed. `retry_after` is the delay that the CA has asked for.
pub(crate) fn after_failure(
    mut state: AcmeState,
    acme: &Acme,
    step: &Step,
    failure: Failure,
    retry_after: u64,
    now: u64,
) -> AcmeState {
    let settings = settings_digest(acme);
    let earlier = state.failure.take().filter(|it| it.settings == settings).unwrap_or_default();
    let count = earlier.count.saturating_add(1);
    let mut next = AcmeFailure { count, settings, error: failure.message, ..earlier.clone() };
    let ordered = match (step, state.order.as_ref()) {
        (Step::Order(hosts), _) | (_, Some(AcmeOrder { hosts, .. })) => hosts.clone(),
        _ => acme.hosts.clone(),
    };
    let delay = match failure.kind {
        FailureKind::Transient => {
            next.valid_hosts.clear();
            doubled(5, count - next.refusals.min(count - 1) - 1).min(HOUR / 4)
        }
        FailureKind::AccountGone => {
            (state.account, state.order, next.valid_hosts) = (None, None, Vec::new());
            doubled(5, count - 1).min(HOUR)
        }
        FailureKind::Refused(mut valid) => {
            state.order = None;
            // Each further order of a round has fewer hosts, so the round ends.
            valid.retain(|host| ordered.contains(host));
            let valid = Some(valid).filter(|it| !it.is_empty() && !covers(it, &ordered));
            if covers(&ordered, &acme.hosts) {
                if let Some(valid) = valid {
                    (next.valid_hosts, next.valid_round) = (valid, earlier.refusals);
                }
                next.refusals = earlier.refusals.saturating_add(1);
                refusal_delay(next.refusals)
            } else {
                next.valid_hosts = valid.unwrap_or_default();
                let both = format_args!("{}; then {}", earlier.error, next.error);
                next.error = Failure::local(both).message;
                earlier.retry_at.saturating_sub(now).max(refusal_delay(0))
            }
        }
    };
    if retry_after > 0 {
        next.valid_hosts.clear();
    }
    state.failure = Some(AcmeFailure { retry_at: now + delay.max(retry_after), ..next });
    state
}

/// The state after the open order has yielded `certificate`.
pub(crate) fn after_issue(
    mut state: AcmeState,
    acme: &Acme,
    certificate: AcmeCertificate,
) -> AcmeState {
    // The hosts that were left out keep their error and their next attempt.
    state.failure.take_if(|_| covers(&certificate.hosts, &acme.hosts));
    state.failure.iter_mut().for_each(|failure| failure.valid_hosts.clear());
    AcmeState { certificate: Some(certificate), order: None, ..state }
}

/// The delay after this many refused orders. Let's Encrypt allows five failed validations for a
/// host at once, and one more every twelve minutes.
fn refusal_delay(refusals: u32) -> u64 {
    match refusals {
        // The other type of challenge, or an edge that was just starting.
        ..=1 => 10,
        2..FREQUENT_REFUSALS => doubled(MINUTE, refusals - 2).min(HOUR),
        _ => 12 * HOUR,
    }
}

fn doubled(first: u64, times: u32) -> u64 {
    first << times.min(20)
}

/// Sets when a certificate is renewed: within the CA's latest valid window (RFC 9773 §4.2), or else
/// with a third of its lifetime left. `check_in` is the time until the CA is asked again.
pub(crate) fn set_renewal(
    certificate: &mut AcmeCertificate,
    window: Option<[u64; 2]>,
    check_in: u64,
    now: u64,
) {
    let (lifetime, not_after) = (lifetime(certificate), certificate.not_after);
    let earlier =
        Some(certificate.renew_at).filter(|it| *it > 0).unwrap_or(not_after - lifetime / 3);
    let wanted = window.filter(|[start, end]| start < end).map_or(earlier, |[start, end]| {
        // The same place in the window at each check, or checks would drift towards its start.
        let leaf = certificate.chain.first().map_or(&[][..], Vec::as_slice);
        let share = u64::from(digest::digest(&digest::SHA256, leaf).as_ref()[0]);
        start + (end - start) / 256 * share
    });
    // Neither a wrong clock nor a wrong window may order certificates in a loop.
    let earliest = certificate.obtained + (lifetime / 10).clamp(1, 6 * HOUR);
    certificate.renew_at = wanted.min(not_after - lifetime / 6).max(earliest);
    certificate.check_at = now + check_in.clamp(MINUTE, 24 * HOUR).min(lifetime / 10).max(1);
}

fn lifetime(certificate: &AcmeCertificate) -> u64 {
    certificate.not_after.saturating_sub(certificate.not_before)
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
