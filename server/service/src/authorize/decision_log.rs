//! The decision log: one line per decision, to explain denials.
//!
//! It holds no credentials and no query: only the path and the provider's result.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_auth::{AuthRequest, PolicyResult};
use tollgate_config::authorization::DecisionLog;
use tollgate_core::limit::headers::{POLICY, RATE_LIMIT};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::limit_result::Headers;
use super::{AuthzResult, DecisionId};
use crate::events::{self, log};
use crate::origin::Origin;

/// The most characters logged of an untrusted value.
const CHARS_MAX: usize = 256;

/// Delimiters before a possible secret (`;jsessionid=…`, `?key=…`, `#access_token=…`).
pub(super) const PATH_DELIMITERS: [char; 3] = [';', '?', '#'];

/// The most denials logged per second, so that they cannot flood the log.
const DENIALS_PER_SECOND: u64 = 100;

/// The share of one [`Origin`], which leaves room for others.
const DENIALS_PER_ORIGIN: u64 = DENIALS_PER_SECOND / 2;

/// Hash slots for origins; colliding origins share one allowance.
const SLOTS: usize = 256;

/// The decision logger of one API.
#[derive(Clone, Debug)]
pub(super) struct DecisionLogger {
    api: &'static str,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    next: AtomicU64,
    denials: LineBudget,
    seeds: RandomState,
    by_origin: [LineBudget; SLOTS],
    /// Denials suppressed since the last logged line.
    suppressed: AtomicU64,
}

/// Denials that were logged in one second: `second << 16 | count`.
#[derive(Debug, Default)]
struct LineBudget(AtomicU64);

impl LineBudget {
    /// Counts one more in this second, if there may be one more.
    fn take(&self, second: u64, max: u64) -> bool {
        let taken = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |last| {
            let count = if last >> 16 == second { last & 0xffff } else { 0 };
            (count < max).then_some(second << 16 | (count + 1))
        });
        taken.is_ok()
    }
}

impl DecisionLogger {
    pub(super) fn new(api: &'static str) -> Self {
        // Without randomness ids begin at zero: they are names, no secrets.
        let next = getrandom::u64().unwrap_or_default();
        let shared = Shared {
            next: next.into(),
            denials: LineBudget::default(),
            seeds: RandomState::new(),
            by_origin: std::array::from_fn(|_| LineBudget::default()),
            suppressed: AtomicU64::new(0),
        };
        Self { api, shared: Arc::new(shared) }
    }

    /// An id that no other decision of this node has.
    pub(super) fn next_id(&self) -> DecisionId {
        DecisionId(self.shared.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Logs a decision if the mode and the throttle allow.
    pub(super) fn write(&self, request: &AuthRequest<'_>, decided: &AuthzResult<'_>) {
        let AuthzResult { verdict, headers, id, .. } = decided;
        let (mode, now) = (decided.authorization.log, decided.now);
        let is_shadowed =
            verdict.shadow.is_some_and(|judgement: PolicyResult| !judgement.is_allowed());
        let is_logged = match (mode, &verdict.outcome) {
            (DecisionLog::All, _) => true,
            (DecisionLog::Denied, Err(_)) => self.admit(request.source, now),
            (DecisionLog::Denied, Ok(_)) => is_shadowed && self.admit(request.source, now),
            (DecisionLog::None, _) => false,
        };
        if !is_logged {
            return;
        }
        let suppressed = self.shared.suppressed.swap(0, Ordering::Relaxed);
        let denied = verdict.outcome.as_ref().err();
        let (result, reason) =
            denied.map_or(("allowed", ""), |denied| (denied.kind.code(), denied.reason));
        let token = denied.and_then(|denied| denied.token.as_ref());
        let path = request.target.split(PATH_DELIMITERS).next().unwrap_or_default();
        let identity = verdict.identity.as_deref();
        log!(
            events::DECISION,
            %id,
            api = self.api,
            result,
            reason,
            header = denied.and_then(|denied| denied.header.as_deref()).map(truncate),
            // Which claim does not fit which setting.
            detail = token.map(|refused| refused.detail()).as_deref(),
            shadow_denied = is_shadowed,
            route = verdict.route.map(|route| &**route),
            method = truncate(request.method),
            host = truncate(request.host),
            path = truncate(path),
            source = request.source.map(tracing::field::display),
            suppressed = Some(suppressed).filter(|count| *count > 0),
            provider = identity.map(|identity| &*identity.provider),
            user = identity.and_then(|identity| identity.user.as_deref()).map(truncate),
            client = identity.and_then(|identity| identity.client.as_deref()).map(truncate),
            tier = identity.and_then(|identity| identity.tier.as_deref()).map(truncate),
            applied = decided.applied_limits(request).as_deref(),
            // As sent to the client.
            limits = value(headers, POLICY),
            left = value(headers, RATE_LIMIT),
            "request {}",
            if denied.is_some() { "denied" } else { "allowed" }
        );
    }

    /// Whether a denial may be logged; counts it as suppressed otherwise.
    fn admit(&self, source: Option<IpAddr>, now: Wall) -> bool {
        let (shared, second) = (&self.shared, now.as_nanos() / NANOS_PER_SECOND);
        let slot = (shared.seeds.hash_one(source.map(Origin::from)) % SLOTS as u64) as usize;
        let origin = shared.by_origin.get(slot);
        let is_admitted = origin.is_none_or(|lines| lines.take(second, DENIALS_PER_ORIGIN))
            && shared.denials.take(second, DENIALS_PER_SECOND);
        if !is_admitted {
            shared.suppressed.fetch_add(1, Ordering::Relaxed);
        }
        is_admitted
    }
}

fn value<'a>(headers: &'a Headers, header: &str) -> Option<&'a str> {
    headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(header)).map(|(_, value)| &**value)
}

/// The beginning of a text.
fn truncate(text: &str) -> &str {
    let end = text.char_indices().nth(CHARS_MAX).map_or(text.len(), |(end, _)| end);
    &text[..end]
}

#[cfg(test)]
mod tests {
    use tollgate_auth::{Denial, reasons};
    use tollgate_testing::logs::capture_logs;

    use super::*;
    use crate::authorize::{Authorization, early_denial};

    #[test]
    fn denial_logs_address_and_suppressed_count() {
        let log = DecisionLogger::new("tested");
        let source = Some(IpAddr::from([192, 0, 2, 1]));
        let request = AuthRequest {
            method: "GET",
            target: "/x?key=hidden",
            source,
            ..AuthRequest::default()
        };
        let authorization = Authorization { log: DecisionLog::Denied, ..Authorization::default() };
        let deny = |second: u64| {
            let now = Wall::from_nanos(second * NANOS_PER_SECOND);
            let verdict = early_denial(Denial::new(reasons::UNKNOWN_KEY));
            log.write(&request, &AuthzResult { now, ..AuthzResult::of(verdict, &authorization) });
        };
        let ((), lines) = capture_logs(|| {
            (0..60).for_each(|_| deny(1));
            deny(2);
        });
        assert_eq!(lines.len(), 51);
        assert!(lines.iter().all(|line| line["source"] == "192.0.2.1"), "{}", lines[0]);
        assert!(lines[0].get("suppressed").is_none(), "{}", lines[0]);
        assert_eq!(lines[50]["suppressed"], 10);
        assert!(!format!("{lines:?}").contains("hidden"));
    }

    #[test]
    fn one_address_cannot_exhaust_the_log() {
        let log = DecisionLogger::new("tested");
        let now = Wall::from_nanos(5 * NANOS_PER_SECOND);
        let one = |last: u8| Some(IpAddr::from([192, 0, 2, last]));
        let lines = |source| (0..1_000).filter(|_| log.admit(source, now)).count();
        assert_eq!(lines(one(1)) as u64, DENIALS_PER_ORIGIN);
        // Other addresses still get lines, up to the total budget.
        let others: usize = (2..=50).map(|last| lines(one(last))).sum();
        assert_eq!(others as u64, DENIALS_PER_SECOND - DENIALS_PER_ORIGIN);
        let suppressed = log.shared.suppressed.load(Ordering::Relaxed);
        assert_eq!(suppressed, 50 * 1_000 - DENIALS_PER_SECOND);
        let later = Wall::from_nanos(6 * NANOS_PER_SECOND);
        assert!(log.admit(one(1), later));
    }

    #[test]
    fn ipv6_network_shares_one_allowance() {
        let log = DecisionLogger::new("tested");
        let now = Wall::from_nanos(5 * NANOS_PER_SECOND);
        let address = |last: u16| Some(IpAddr::from([0x2001, 0xdb8, 1, 2, 0, 0, 0, last]));
        let lines = (0..1_000_u16).filter(|last| log.admit(address(*last), now)).count();
        assert_eq!(lines as u64, DENIALS_PER_ORIGIN);
    }
}
