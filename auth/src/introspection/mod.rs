//! Verifies opaque tokens by asking their issuer (RFC 7662).
//!
//! ```text
//! cache      a recent result for this token
//! in flight  or the call that another request has started for it
//! throttle   or else a new call, unless inactive tokens have spent the budget
//! ```
//!
//! Calls run on a runtime of their own, so a request that is cancelled fails no other.

mod endpoint;
mod recheck;
mod response;
#[cfg(test)]
mod tests;
mod throttle;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;
use tollgate_core::time::Wall;

pub use self::endpoint::{ClientAuth, ClientSecret, Endpoint, EndpointSettings, Introspect};
use self::recheck::Rechecks;
use self::response::ActiveToken;
pub use self::response::Response;
use self::throttle::Throttle;
use crate::jwks::clock;
use crate::jwt::{self, Token};
use crate::minted::MintedToken;
use crate::{CredentialError, Unavailable, reasons};

/// Memory for the results of one provider's active tokens.
const ACTIVE_BYTES_MAX: u64 = 32 << 20;

/// The estimated size of an active token's result, for the cache's initial capacity.
const TOKEN_BYTES: u64 = 2 << 10;

/// Refused tokens have a cache of their own, so that a flood of them evicts no active one.
const REFUSED_MAX: usize = 4_096;

/// A new token may reach us before it reaches every server of its issuer.
const REFUSED_TTL_MAX: Duration = Duration::from_secs(5);

/// Tokens that are being checked or wait for a call.
const PENDING_MAX: usize = 4_096;

/// Longer tokens are not sent.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

/// Settings of an introspection provider, validated by the caller.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// What a response must say, and how it becomes an identity.
    pub claims: jwt::Settings,
    /// If any are listed, only tokens that start with one are this issuer's.
    pub prefixes: Vec<Box<str>>,
    /// How long a result is used.
    pub cache: Duration,
    /// The timeout of a call, including its wait for a turn.
    pub timeout: Duration,
    /// Calls in flight, at most.
    pub calls_max: usize,
    /// The time that each call without an active token takes from the budget.
    pub inactive_interval: Duration,
}

/// Checks the tokens of one issuer.
pub struct Introspector {
    settings: Settings,
    endpoint: Box<dyn Introspect>,
    /// Keys the cache, so that its memory does not help to guess a token.
    key: hmac::Key,
    active: Cache<Digest, (Instant, Arc<ActiveToken>), Weight>,
    refused: Cache<Digest, (Instant, CredentialError)>,
    pending: Mutex<HashMap<Digest, Shared<BoxFuture<'static, Outcome>>>>,
    calls: Semaphore,
    throttle: Throttle,
    rechecks: Rechecks,
    runtime: Handle,
}

type Digest = [u8; 32];

/// What the issuer says of a token, unless it cannot be asked.
pub(crate) type Outcome = Result<Result<Arc<ActiveToken>, CredentialError>, Unavailable>;

/// A token that is not in the cache.
pub(crate) struct Miss {
    digest: Digest,
    /// Whether the token was active before. Such a token is not part of a flood.
    was_active: bool,
}

impl Introspector {
    /// Creates an introspector whose calls run on `runtime`.
    pub fn new(settings: Settings, endpoint: impl Introspect + 'static, runtime: Handle) -> Self {
        let mut key = [0; 32];
        // Without random bytes, the digest is still one-way.
        let _ = getrandom::fill(&mut key);
        let tokens = usize::try_from(ACTIVE_BYTES_MAX / TOKEN_BYTES).unwrap_or(usize::MAX);
        Self {
            endpoint: Box::new(endpoint),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            active: Cache::with_weighter(tokens, ACTIVE_BYTES_MAX, Weight),
            refused: Cache::new(REFUSED_MAX),
            pending: Mutex::default(),
            calls: Semaphore::new(settings.calls_max),
            throttle: Throttle::new(settings.inactive_interval),
            rechecks: Rechecks::new(&settings),
            settings,
            runtime,
        }
    }

    /// The provider's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// See [`Introspect::id`].
    pub(crate) fn endpoint_id(&self) -> u64 {
        self.endpoint.id()
    }

    /// Whether a credential's form shows that it is somebody else's, so that the issuer must not
    /// see it.
    pub(crate) fn is_foreign(&self, text: &str) -> bool {
        let Settings { prefixes, claims, .. } = &self.settings;
        let jwt = Token::new(text.as_bytes()).ok().filter(Token::has_json_header);
        text.len() > TOKEN_BYTES_MAX
            || !prefixes.is_empty() && !prefixes.iter().any(|prefix| text.starts_with(&**prefix))
            || MintedToken::parse(text).is_some()
            || jwt.is_some_and(|jwt| !jwt.issuer().is_ok_and(|it| claims.issuer.matches(it)))
    }

    /// The cached result for a token.
    pub(crate) fn cached(&self, text: &str, now: Wall) -> Result<Outcome, Miss> {
        self.lookup(self.digest(text), now)
    }

    fn digest(&self, text: &str) -> Digest {
        let mut digest = Digest::default();
        digest.copy_from_slice(hmac::sign(&self.key, text.as_bytes()).as_ref());
        digest
    }

    fn lookup(&self, digest: Digest, now: Wall) -> Result<Outcome, Miss> {
        let (active, instant) = (self.active.get(&digest), clock::now());
        match active {
            Some((until, token)) if instant < until && !token.has_expired(now) => Ok(Ok(Ok(token))),
            _ => match self.refused.get(&digest) {
                Some((until, error)) if instant < until => Ok(Ok(Err(error))),
                _ => Err(Miss { digest, was_active: active.is_some() }),
            },
        }
    }

    /// Asks the issuer about a token from this address, or waits for the call that already does.
    pub(crate) async fn introspect(
        self: &Arc<Self>,
        text: &str,
        miss: Miss,
        source: Option<IpAddr>,
        now: Wall,
    ) -> Outcome {
        let call = {
            let mut pending = self.pending.lock();
            match (pending.get(&miss.digest), self.lookup(miss.digest, now)) {
                (Some(call), _) => call.clone(),
                // A call has ended since the first lookup.
                (None, Ok(outcome)) => return outcome,
                (None, Err(_)) => {
                    self.admit(&miss, source)?;
                    if pending.len() >= PENDING_MAX && !miss.was_active {
                        return Err(Unavailable(reasons::INTROSPECTION_THROTTLED));
                    }
                    let digest = miss.digest;
                    let task = Arc::clone(self).run(text.into(), miss, source);
                    let task = TaskTracker::new().spawn_on(task, &self.runtime);
                    let failed = Err(Unavailable(reasons::INTROSPECTION_FAILED));
                    let call = task.map(|ended| ended.unwrap_or(failed)).boxed().shared();
                    pending.insert(digest, call.clone());
                    call
                }
            }
        };
        call.await
    }

    fn admit(&self, miss: &Miss, source: Option<IpAddr>) -> Result<(), Unavailable> {
        if miss.was_active || self.throttle.admits(source, clock::now()) {
            return Ok(());
        }
        endpoint::count_call(&self.settings.claims.name, "throttled");
        Err(Unavailable(reasons::INTROSPECTION_THROTTLED))
    }

    async fn run(self: Arc<Self>, text: Box<str>, miss: Miss, source: Option<IpAddr>) -> Outcome {
        let outcome = self.call_with_timeout(&text, &miss, source).await;
        self.pending.lock().remove(&miss.digest);
        outcome
    }

    async fn call_with_timeout(&self, text: &str, miss: &Miss, source: Option<IpAddr>) -> Outcome {
        let outcome = timeout(self.settings.timeout, self.call(text, miss, source)).await;
        outcome.unwrap_or_else(|_| {
            self.endpoint.report_timeout();
            Err(Unavailable(reasons::INTROSPECTION_FAILED))
        })
    }

    /// Makes one call, and caches its result.
    async fn call(&self, text: &str, miss: &Miss, source: Option<IpAddr>) -> Outcome {
        let _permit = self.calls.acquire().await;
        // The calls before it may have spent the budget.
        self.admit(miss, source)?;
        // A revocation during the call may not show in its result.
        let (started, Settings { claims, cache, .. }) = (clock::now(), &self.settings);
        let body = self.endpoint.introspect(text).await;
        let outcome = body.map(|body| ActiveToken::new(body, claims).map(Arc::new));
        match &outcome {
            Some(Ok(token)) => {
                self.active.insert(miss.digest, (started + *cache, Arc::clone(token)));
            }
            Some(Err(error)) => {
                self.active.remove(&miss.digest);
                let until = started + REFUSED_TTL_MAX.min(*cache);
                self.refused.insert(miss.digest, (until, error.clone()));
            }
            None => {}
        }
        if !matches!(outcome, Some(Ok(_))) && !miss.was_active {
            self.throttle.charge(source, clock::now());
        }
        outcome.ok_or(Unavailable(reasons::INTROSPECTION_FAILED))
    }
}

#[derive(Clone)]
struct Weight;

impl Weighter<Digest, (Instant, Arc<ActiveToken>)> for Weight {
    fn weight(&self, _: &Digest, (_, token): &(Instant, Arc<ActiveToken>)) -> u64 {
        token.bytes as u64
    }
}
