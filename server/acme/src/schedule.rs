//! Decides the leader's next step from the stored state. Pure: time is an argument, in seconds.

use aws_lc_rs::digest;
use tollgate_config::{Acme, ChallengeKind};
use tollgate_proto::records::{AcmeCertificate, AcmeFailure, AcmeState};

use crate::transport::RETRY_AFTER_MAX;

pub(crate) const MINUTE: u64 = 60;
pub(crate) const HOUR: u64 = 60 * MINUTE;

/// The longest life of an order. Let's Encrypt allows one more certificate for the same hosts in
/// that time.
const ORDER_AGE_MAX: u64 = 36 * HOUR;

/// The refusals that fit into the first quarter of an hour.
const QUICK_REFUSALS: u32 = 5;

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
    let is_ahead = |time: u64| (1..=RETRY_AFTER_MAX).contains(&time.saturating_sub(now));
    let is_waiting = failure.is_some_and(|it| is_ahead(it.retry_at));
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
        let is_partial = !covers(&order.hosts, &acme.hosts);
        let is_early = is_partial && failure.is_some_and(|it| !is_ahead(it.resume_at));
        return (!is_waiting || is_early).then_some(Step::Advance);
    }
    // Once that order has failed, one for all hosts goes first.
    if let Some(failure) = failure
        && account.is_some()
        && (failure.resume_at == 0 || is_waiting && !is_ahead(failure.resume_at))
        && failure.valid_hosts.iter().any(|host| is_due(state, acme, host, now))
        && may_narrow(state, acme, failure, now)
    {
        return Some(Step::Order(failure.valid_hosts.clone()));
    }
    match account {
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

/// Whether `host` lacks a certificate whose renewal is still ahead.
pub(crate) fn is_due(state: &AcmeState, acme: &Acme, host: &String, now: u64) -> bool {
    let mut all = state.certificate.iter().chain(&state.previous);
    !all.any(|it| now < it.renew_at && it.hosts.contains(host) && it.issuer == issuer(acme))
}

/// Whether to order for only the valid hosts. If that leaves out a host of the current certificate,
/// the quick attempts for all hosts come first, so that a passing failure costs no certificate.
fn may_narrow(state: &AcmeState, acme: &Acme, failure: &AcmeFailure, now: u64) -> bool {
    state.certificate.as_ref().is_none_or(|current| {
        let mut served = current.hosts.iter().filter(|host| acme.hosts.contains(host));
        served.all(|host| failure.valid_hosts.contains(host))
            || failure.refusals > QUICK_REFUSALS
            || failure.retry_at > now + HOUR
            || now >= current.not_after - lifetime(current) / 6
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
pub(crate) fn settings_digest(acme: &Acme) -> Vec<u8> {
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
pub(crate) mod tests;
