//! Stores the result of an order, and chooses the hosts and the time of the next. Pure.
//!
//! A *round* is an order for all hosts and, if the CA refuses some, *partial* orders for the rest.
//! If the CA does not say which it refuses, the round searches: it halves each refused group, and
//! orders one half after the other, together with the hosts that have succeeded.

use tollgate_config::Acme;
use tollgate_proto::records::{AcmeCertificate, AcmeFailure, AcmeHosts, AcmeOrder, AcmeState};

use crate::failure::{Failure, FailureKind, printable};
use crate::schedule::{HOUR, MINUTE, Step, covers, is_due, settings_digest};
use crate::transport::RETRY_AFTER_MAX;

/// After two days of refusals, the delay rises to half a day. Let's Encrypt pauses a host after
/// 1,152 failures in a row.
const FREQUENT_REFUSALS: u32 = 54;

/// Orders of one search, which find one bad host among 100. Ten rounds fit into three hours, in
/// which Let's Encrypt allows 300 orders.
const SEARCH_ORDERS_MAX: u32 = 16;

/// Failures after which a rate limit or an internal error that names no host may still be about one.
const LIMITED_MAX: u32 = 8;

/// Earlier certificates that are kept. The whole state must fit into one write.
const PREVIOUS_MAX: usize = 4;

/// Joins the errors of the order for all hosts and of the last partial one.
const THEN: &str = "; then ";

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
    let next = AcmeFailure { count: earlier.count.saturating_add(1), settings, ..earlier };
    let ordered = match (step, state.order.as_ref()) {
        (Step::Order(hosts), _) | (_, Some(AcmeOrder { hosts, .. })) => hosts.clone(),
        _ => acme.hosts.clone(),
    };
    let kind = match failure.kind {
        FailureKind::Limited if next.count > LIMITED_MAX => FailureKind::Unexplained,
        // Each further order has fewer hosts, so the round ends.
        FailureKind::Refused(valid) if covers(&valid, &ordered) => FailureKind::Refused(Vec::new()),
        FailureKind::Refused(valid) => {
            FailureKind::Refused(ordered.iter().filter(|it| valid.contains(it)).cloned().collect())
        }
        other => other,
    };
    state.order.take_if(|_| !matches!(kind, FailureKind::Transient | FailureKind::Limited));
    state.account.take_if(|_| kind == FailureKind::AccountGone);
    let mut round = Round { state: &state, acme, now, failure: next };
    // Without an earlier failure, the order is from before a change of the hosts.
    if covers(&ordered, &acme.hosts) || kind == FailureKind::AccountGone || round.failure.count == 1
    {
        round.failure.error = failure.message;
        round.fail_full(kind, retry_after);
    } else {
        let first = round.failure.error.split(THEN).next().unwrap_or_default();
        round.failure.error = printable(&format!("{first}{THEN}{}", failure.message));
        round.fail_partial(kind, &ordered, retry_after);
    }
    AcmeState { failure: Some(round.failure), ..state }
}

/// The state after the open order has yielded `certificate`.
pub(crate) fn after_issue(
    mut state: AcmeState,
    acme: &Acme,
    certificate: AcmeCertificate,
) -> AcmeState {
    let now = certificate.obtained;
    let mut left_out: Vec<_> =
        acme.hosts.iter().filter(|it| !certificate.hosts.contains(it)).collect();
    // The hosts that were left out keep their error, their next attempt and their certificates.
    let failure = state.failure.take().filter(|_| !left_out.is_empty());
    state.previous.splice(..0, state.certificate.replace(certificate));
    state.previous.retain(|previous| {
        let before = left_out.len();
        left_out.retain(|host| now >= previous.not_after || !previous.hosts.contains(host));
        left_out.len() < before
    });
    state.previous.truncate(PREVIOUS_MAX);
    let failure = failure.map(|failure| {
        let failure = AcmeFailure { resume_at: 0, ..failure };
        let mut round = Round { state: &state, acme, now, failure };
        round.try_next_group();
        round.failure
    });
    AcmeState { order: None, failure, ..state }
}

/// A round's stored progress, and what it depends on.
struct Round<'a> {
    state: &'a AcmeState,
    acme: &'a Acme,
    now: u64,
    failure: AcmeFailure,
}

impl Round<'_> {
    /// Starts the round after a failure that concerns all hosts.
    fn fail_full(&mut self, kind: FailureKind, retry_after: u64) {
        self.failure.untried.clear();
        self.failure.tried = 0;
        let refusals = self.failure.refusals;
        let delay = match kind {
            FailureKind::Transient | FailureKind::Limited => self.transient_delay(),
            // Let's Encrypt allows ten new accounts in three hours.
            FailureKind::AccountGone => refusal_delay(self.failure.count).min(HOUR),
            FailureKind::Refused(_) | FailureKind::Unexplained => {
                self.failure.refusals = refusals.saturating_add(1);
                refusal_delay(self.failure.refusals)
            }
        };
        self.failure.retry_at = self.now + delay.max(retry_after);
        match kind {
            // The hosts that an earlier round has validated by another challenge stay.
            FailureKind::Refused(valid) if valid.is_empty() => self.pause(retry_after),
            FailureKind::Refused(valid) => {
                self.failure.valid_round = refusals;
                self.order_next(valid);
            }
            // A search issues several certificates, so the refusal must repeat first.
            FailureKind::Unexplained if refusals > 0 => {
                self.failure.valid_round = refusals;
                let mut hosts = self.acme.hosts.clone();
                // Many bad hosts use a search up, so each starts elsewhere.
                hosts.rotate_left(refusals as usize * 5 % self.acme.hosts.len());
                self.split(&hosts);
                self.try_next_group();
                self.pause(retry_after);
            }
            _ => {
                self.failure.valid_hosts.clear();
                self.failure.resume_at = self.failure.retry_at;
            }
        }
    }

    /// Continues the round after the failure of an order for `ordered`.
    fn fail_partial(&mut self, kind: FailureKind, ordered: &[String], retry_after: u64) {
        match kind {
            FailureKind::Refused(valid) if !self.due(&valid).is_empty() => {
                // The hosts left out now must not wait days for another host's rate limit.
                let delay = refusal_delay(self.failure.refusals).max(HOUR).max(retry_after);
                self.failure.retry_at = self.failure.retry_at.min(self.now + delay);
                return self.order_next(valid);
            }
            FailureKind::Refused(_) => {}
            FailureKind::Unexplained if self.due(ordered).len() < 2 => {}
            FailureKind::Unexplained => self.split(ordered),
            _ => {
                self.failure.resume_at = self.now + self.transient_delay().max(retry_after);
                self.failure.retry_at = self.failure.retry_at.max(self.failure.resume_at);
                return;
            }
        }
        if self.try_next_group() {
            return self.pause(retry_after);
        }
        // The next round may be days away. Until then, these hosts try each challenge.
        self.failure.valid_round = self.failure.valid_round.saturating_add(1);
        let delay = refusal_delay(self.failure.refusals).max(HOUR);
        self.failure.resume_at = self.now + delay.max(retry_after);
        let earliest = self.now + refusal_delay(0).max(retry_after);
        self.failure.retry_at = self.failure.retry_at.max(earliest);
    }

    fn order_next(&mut self, hosts: Vec<String>) {
        self.failure.valid_hosts = hosts;
        self.failure.resume_at = 0;
    }

    /// Delays the next partial order, if there is one, without losing its turn to the next round.
    fn pause(&mut self, seconds: u64) {
        if seconds > 0 && !self.failure.valid_hosts.is_empty() {
            self.failure.resume_at = self.now + seconds;
            let after = self.now + (seconds + MINUTE).min(RETRY_AFTER_MAX);
            self.failure.retry_at = self.failure.retry_at.max(after);
        }
    }

    /// Adds the hosts of a refused order to the search, in two groups.
    fn split(&mut self, hosts: &[String]) {
        // A host that has had a certificate is less likely to be at fault.
        let current = self.state.certificate.as_ref().map_or(&[][..], |it| &it.hosts);
        let (mut first, mut second): (Vec<_>, Vec<_>) =
            self.due(hosts).into_iter().partition(|it| current.contains(it));
        if first.is_empty() || second.is_empty() {
            first.append(&mut second);
            second = first.split_off(first.len() / 2);
        }
        let groups = [second, first].into_iter().filter(|it| !it.is_empty());
        self.failure.untried.extend(groups.map(|hosts| AcmeHosts { hosts }));
    }

    /// Makes the search's next group the next order; false if the search is over.
    fn try_next_group(&mut self) -> bool {
        // A host may have turned bad since its certificate, so every third search starts anew.
        let starts_anew = self.failure.refusals.is_multiple_of(3);
        let current = self.state.certificate.as_ref();
        let current = current.filter(|it| !starts_anew || self.now < it.obtained + HOUR);
        let mut proven = current.map(|it| it.hosts.clone()).unwrap_or_default();
        proven.retain(|host| !is_due(self.state, self.acme, host, self.now));
        while self.failure.tried < SEARCH_ORDERS_MAX
            && let Some(AcmeHosts { hosts: group }) = self.failure.untried.pop()
        {
            let mut hosts = self.acme.hosts.clone();
            hosts.retain(|host| proven.contains(host) || group.contains(host));
            if hosts.len() < self.acme.hosts.len() {
                self.failure.tried += 1;
                self.order_next(hosts);
                return true;
            }
            // That order has started this round.
            if group.len() > 1 {
                self.split(&group);
            }
        }
        self.failure.untried.clear();
        false
    }

    /// The hosts that need a certificate.
    fn due(&self, hosts: &[String]) -> Vec<String> {
        hosts.iter().filter(|host| is_due(self.state, self.acme, host, self.now)).cloned().collect()
    }

    fn transient_delay(&self) -> u64 {
        doubled(5, (self.failure.count - 1).saturating_sub(self.failure.refusals)).min(HOUR / 4)
    }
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
