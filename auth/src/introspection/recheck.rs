//! Asks an issuer again about the tokens of open requests.
//!
//! These calls queue among themselves, so that thousands of streams leave room for new requests.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tollgate_core::share;
use tollgate_core::time::Wall;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::share::{CallerId, Pool, Turns};

use super::throttle::Throttle;
use super::{Digest, Introspector, Miss, Settings, TOKEN_BYTES_MAX};
use crate::TokenProof;
use crate::events::{self, log};
use crate::jwks::clock;

/// The shortest time between two calls for a token.
const INTERVAL_MIN: Duration = Duration::from_secs(10);

/// A refusal is kept this long, for an edge that asks other nodes in between.
const REVOKED_TTL: Duration = Duration::from_secs(30);

/// An issuer also calls an expired token inactive, and its clock may be ahead by this much.
const CLOCK_SKEW: Duration = Duration::from_secs(2);

/// For this long before its expiry, every recheck asks about a token: no later one can.
const LAST_CALLS: Duration = Duration::from_secs(5);

/// The edge's cores recheck at different times, and share a call within this time.
const LAST_CALLS_INTERVAL: Duration = Duration::from_secs(2);

/// Tokens whose last recheck is remembered.
const TOKENS_MAX: usize = 1 << 18;

/// Memory for the calls that wait for their turn. Further ones are left for the next recheck.
const QUEUE_BYTES_MAX: usize = 64 << 20;

/// A waiting call's memory beside its token.
const CALL_BYTES: usize = 1 << 10;

/// The rechecks of one provider.
pub(super) struct Rechecks {
    states: Cache<Digest, State>,
    queue_bytes: Pool,
    calls: Turns,
    /// Bounds the calls for made-up proofs. It is not that of new requests, or a client could keep
    /// its stream by sending made-up tokens.
    throttle: Throttle,
    late_calls: Mutex<LogThrottle>,
}

#[derive(Clone, Copy)]
enum State {
    Asking,
    /// The token was active, or the call failed.
    AskedAt(Instant),
    RevokedUntil(Instant),
}

impl Rechecks {
    /// Rechecks take at most half of the provider's `calls_max`.
    pub(super) fn new(settings: &Settings) -> Self {
        let calls_max = (settings.calls_max / 2).max(1);
        Self {
            states: Cache::new(TOKENS_MAX),
            queue_bytes: Pool::new(QUEUE_BYTES_MAX),
            calls: Turns::new(calls_max, share::largest(calls_max)),
            throttle: Throttle::new(settings.inactive_interval),
            late_calls: Mutex::default(),
        }
    }
}

impl Introspector {
    /// Whether the issuer calls a token inactive before its expiry; false in doubt. If this future is
    /// dropped, its call goes on, and the next recheck gets the result.
    pub(crate) async fn is_revoked(
        self: &Arc<Self>,
        text: &str,
        token: &TokenProof,
        now: Wall,
    ) -> bool {
        let digest = self.digest(text);
        let instant = clock::now();
        let margin = self.settings.claims.leeway + CLOCK_SKEW;
        let left = token
            .expires_at
            .map(|end| Duration::from_nanos(end.saturating_sub(now.plus(margin).as_nanos())));
        let has_expired = left == Some(Duration::ZERO);
        let is_expiring = left.is_some_and(|left| left < LAST_CALLS);
        let interval = if is_expiring { LAST_CALLS_INTERVAL } else { self.interval() };
        let cached = self.active.peek(&digest);
        let cached_at = cached.as_ref().map(|(until, _)| *until - self.settings.cache);
        let asked_at = match self.rechecks.states.get(&digest) {
            Some(State::RevokedUntil(until))
                if (instant < until || has_expired) && cached_at.is_none() =>
            {
                return true;
            }
            Some(State::Asking) => return false,
            Some(State::AskedAt(at)) => cached_at.max(Some(at)),
            Some(State::RevokedUntil(_)) | None => cached_at,
        };
        let is_refused = self.refused.peek(&digest).is_some_and(|(until, _)| instant < until);
        let is_due = is_refused || asked_at.is_none_or(|at| instant >= at + interval);
        if !is_due || has_expired || text.len() > TOKEN_BYTES_MAX {
            return false;
        }
        let caller = cached.and_then(|(_, token)| token.identity.caller_id());
        let Ok(permit) =
            self.rechecks.queue_bytes.take(caller.unwrap_or_default(), text.len() + CALL_BYTES)
        else {
            self.report_late_call();
            return false;
        };
        self.rechecks.states.insert(digest, State::Asking);
        let expiry = left.map(|left| instant + left);
        let is_known = asked_at.is_some() || is_refused;
        let call = Arc::clone(self).ask_again(text.into(), digest, caller, expiry, is_known);
        let task = async move {
            let _permit = permit;
            call.await
        };
        TaskTracker::new().spawn_on(task, &self.runtime).await.unwrap_or(false)
    }

    /// Makes one call. Only a token that this node has never seen is throttled.
    async fn ask_again(
        self: Arc<Self>,
        text: Box<str>,
        digest: Digest,
        caller: Option<CallerId>,
        expiry: Option<Instant>,
        is_known: bool,
    ) -> bool {
        let queued = clock::now();
        let _turn = self.rechecks.calls.wait(caller.unwrap_or_default()).await;
        let started = clock::now();
        if started - queued > self.interval() {
            self.report_late_call();
        }
        if !is_known && !self.rechecks.throttle.admits(None, started) {
            self.rechecks.states.remove(&digest);
            return false;
        }
        let miss = Miss { digest, was_active: true, is_trusted: true, caller };
        let outcome = Box::pin(self.call_with_timeout(&text, &miss, None)).await;
        if let Ok(Ok(token)) = &outcome
            && !token.cookies.is_empty()
        {
            // Nobody gets these cookies, so the client's next request must ask for its own.
            self.active.insert(digest, (started, token.without_cookies()));
        }
        let is_revoked = matches!(&outcome, Ok(Err(error)) if error.is_inactive())
            && expiry.is_none_or(|expiry| clock::now() < expiry);
        if !is_known && matches!(outcome, Ok(Err(_))) {
            self.rechecks.throttle.charge(None, clock::now());
        }
        let state = if is_revoked {
            State::RevokedUntil(clock::now() + REVOKED_TTL)
        } else {
            State::AskedAt(started)
        };
        self.rechecks.states.insert(digest, state);
        is_revoked
    }

    fn report_late_call(&self) {
        if let Some(calls) = self.rechecks.late_calls.lock().count() {
            log!(
                events::INTROSPECTION_BEHIND, provider = %self.settings.claims.name, calls,
                "the issuer cannot check the tokens of all open requests in time, so revoked ones \
                 end late; raise `max_requests`"
            );
        }
    }

    /// The time between two calls for a token: half of `cache`, so that the edge has the other half
    /// to end the request.
    fn interval(&self) -> Duration {
        INTERVAL_MIN.max(self.settings.cache / 2)
    }
}
