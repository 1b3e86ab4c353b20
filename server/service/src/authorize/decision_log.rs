//! The decision log: one line per decision, to explain denials.
//!
//! It holds no credentials and no query: only the path and the provider's result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_auth::{AuthRequest, PolicyResult};
use tollgate_config::authorization::DecisionLog;
use tollgate_core::limit::headers::{POLICY, RATE_LIMIT};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_runtime::share::{CallerId, Pool};

use super::limit_result::Headers;
use super::{AuthzResult, DecisionId, caller_id};
use crate::events::{self, log};

/// The most characters logged of an untrusted value.
const CHARS_MAX: usize = 256;

/// Delimiters before a possible secret (`;jsessionid=…`, `?key=…`, `#access_token=…`).
pub(super) const PATH_DELIMITERS: [char; 3] = [';', '?', '#'];

/// The most denials logged per second, so that they cannot flood the log. Each caller has a share.
const DENIALS_PER_SECOND: usize = 100;

/// The decision logger of one API.
#[derive(Clone, Debug)]
pub(super) struct DecisionLogger {
    api: &'static str,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    next: AtomicU64,
    /// The denials that were logged in `second`.
    denials: Pool,
    second: AtomicU64,
    /// Denials suppressed since the last logged line.
    suppressed: AtomicU64,
}

impl DecisionLogger {
    pub(super) fn new(api: &'static str) -> Self {
        // Without randomness ids begin at zero: they are names, no secrets.
        let next = getrandom::u64().unwrap_or_default();
        let shared = Shared {
            next: next.into(),
            denials: Pool::new(DENIALS_PER_SECOND),
            second: AtomicU64::new(0),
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
        let admit = || self.admit(caller_id(verdict.identity.as_deref(), request), now);
        let is_logged = match (mode, &verdict.outcome) {
            (DecisionLog::All, _) => true,
            (DecisionLog::Denied, Err(_)) => admit(),
            (DecisionLog::Denied, Ok(_)) => is_shadowed && admit(),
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
    fn admit(&self, caller: CallerId, now: Wall) -> bool {
        let shared = &self.shared;
        let second = now.as_nanos() / NANOS_PER_SECOND;
        // Cores read the clock a moment apart, so only a step of the clock goes back further.
        let latest = shared.second.load(Ordering::Relaxed);
        if second > latest || second + 1 < latest {
            shared.second.store(second, Ordering::Relaxed);
            shared.denials.clear();
        }
        let is_admitted = shared.denials.spend(caller, 1).is_ok();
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
    use std::net::IpAddr;

    use tollgate_auth::{Denial, reasons};
    use tollgate_testing::logs::capture_logs;

    use super::*;
    use crate::authorize::Authorization;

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
            let verdict = tollgate_auth::AuthVerdict::denied(Denial::new(reasons::UNKNOWN_KEY));
            log.write(&request, &AuthzResult { now, ..AuthzResult::of(verdict, &authorization) });
        };
        let ((), lines) = capture_logs(|| {
            (0..98).for_each(|_| deny(1));
            deny(2);
        });
        assert_eq!(lines.len(), 89);
        assert!(lines.iter().all(|line| line["source"] == "192.0.2.1"), "{}", lines[0]);
        assert!(lines[0].get("suppressed").is_none(), "{}", lines[0]);
        assert_eq!(lines[88]["suppressed"], 10);
        assert!(!format!("{lines:?}").contains("hidden"));
    }

    #[test]
    fn one_address_cannot_exhaust_the_log() {
        let log = DecisionLogger::new("tested");
        let now = Wall::from_nanos(5 * NANOS_PER_SECOND);
        let one = |last: u8| CallerId::from_address(Some(IpAddr::from([192, 0, 2, last])));
        let lines = |caller| (0..1_000).filter(|_| log.admit(caller, now)).count();
        assert_eq!(lines(one(1)), 88);
        // Other addresses still get lines, up to the total budget.
        let others: usize = (2..=50).map(|last| lines(one(last))).sum();
        assert!((10..=12).contains(&others), "{others}");
        let suppressed = log.shared.suppressed.load(Ordering::Relaxed);
        assert_eq!(suppressed as usize, 50 * 1_000 - 88 - others);
        let later = Wall::from_nanos(6 * NANOS_PER_SECOND);
        assert!(log.admit(one(1), later));
    }
}
