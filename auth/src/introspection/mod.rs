//! Asks an issuer about opaque tokens (RFC 7662), or the service of an `http` provider about
//! requests. For a service, the "token" is the text of a `Question`.
//!
//! ```text
//! cache      a recent result for this token
//! in flight  or the call that another request has started for it
//! throttle   or else a new call, unless inactive tokens have spent the budget
//! ```
//!
//! Calls run on a runtime of their own, so a request that is cancelled fails no other. Each caller has
//! a share of those that run and of those that wait.

mod call_log;
mod endpoint;
mod question;
mod recheck;
mod response;
mod service;
mod service_answer;
#[cfg(test)]
mod service_tests;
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
use tokio::time::{Instant, timeout};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tollgate_core::share;
use tollgate_core::time::Wall;
use tollgate_http::HttpFetcher;
use tollgate_runtime::share::{CallerId, Pool, Turns};

use self::call_log::{CallError, CallLog};
use self::endpoint::Endpoint;
pub use self::endpoint::{ClientAuth, ClientSecret, EndpointSettings};
pub(crate) use self::question::Question;
pub use self::question::SentPart;
use self::recheck::Rechecks;
pub(crate) use self::response::ActiveToken;
use self::service::Service;
pub use self::service::{Protocol, ServiceSettings};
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

/// Settings of an `introspection` or `http` provider, validated by the caller.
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

/// Whom a provider asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// An issuer's introspection endpoint.
    Issuer(EndpointSettings),
    /// The operator's own service.
    Service(ServiceSettings),
}

/// Asks about tokens.
trait Introspect: Send + Sync {
    /// Makes one call. The caller applies the timeout.
    fn introspect<'a>(
        &'a self,
        token: &'a str,
        claims: &'a jwt::Settings,
    ) -> BoxFuture<'a, Result<Answer, CallError>>;

    /// Equal for providers that call one URL in one way, in any process.
    fn id(&self) -> u64;
}

/// The result of a call.
struct Answer {
    result: Result<ActiveToken, CredentialError>,
    /// The longest time for which it may be reused, if it states one.
    lifetime: Option<Duration>,
}

/// Checks the tokens of one issuer.
pub struct Introspector {
    settings: Settings,
    /// A standalone edge has none: it lacks the secret, and leaves tokens to its nodes.
    endpoint: Option<Box<dyn Introspect>>,
    log: CallLog,
    /// Keys the cache, so that its memory does not help to guess a token.
    key: hmac::Key,
    active: Cache<Digest, (Instant, Arc<ActiveToken>), Weight>,
    refused: Cache<Digest, (Instant, CredentialError)>,
    pending: Mutex<HashMap<Digest, Shared<BoxFuture<'static, Outcome>>>>,
    /// The places in `pending`.
    places: Pool,
    calls: Turns,
    throttle: Throttle,
    rechecks: Rechecks,
    runtime: Handle,
}

pub(crate) type Digest = [u8; 32];

/// What the issuer says of a token, unless it cannot be asked.
pub(crate) type Outcome = Result<Result<Arc<ActiveToken>, CredentialError>, Unavailable>;

/// A token that is not in the cache.
#[derive(Clone, Copy)]
pub(crate) struct Miss {
    digest: Digest,
    /// Whether the token was active before. Such a token is not part of a flood.
    was_active: bool,
    /// Whether the question is new, but its caller is known. That is no flood either.
    is_trusted: bool,
    /// The client or user that an earlier answer has named.
    caller: Option<CallerId>,
}

impl Miss {
    /// The same for a caller that was accepted before, and that may have a name.
    pub(crate) fn trusted(self, caller: Option<CallerId>) -> Self {
        Self { is_trusted: true, caller: caller.or(self.caller), ..self }
    }

    /// Whose share the call uses.
    fn caller_id(&self, source: Option<IpAddr>) -> CallerId {
        self.caller.unwrap_or_else(|| CallerId::from_address(source))
    }

    const fn is_throttled(&self) -> bool {
        !self.was_active && !self.is_trusted
    }
}

const FAILED: Unavailable = Unavailable(reasons::INTROSPECTION_FAILED);

impl Introspector {
    /// Creates an introspector whose calls run on `runtime`. Without `http`, all of them fail.
    pub fn new(
        settings: Settings,
        target: Target,
        http: Option<HttpFetcher>,
        runtime: Handle,
    ) -> Self {
        let endpoint = http.map(|http| -> Box<dyn Introspect> {
            match target {
                Target::Issuer(issuer) => Box::new(Endpoint::new(issuer, http)),
                Target::Service(service) => Box::new(Service::new(service, http)),
            }
        });
        Self::with_endpoint(settings, endpoint, runtime)
    }

    fn with_endpoint(
        settings: Settings,
        endpoint: Option<Box<dyn Introspect>>,
        runtime: Handle,
    ) -> Self {
        let mut key = [0; 32];
        // Without random bytes, the digest is still one-way.
        let _ = getrandom::fill(&mut key);
        let tokens = usize::try_from(ACTIVE_BYTES_MAX / TOKEN_BYTES).unwrap_or(usize::MAX);
        Self {
            endpoint,
            log: CallLog::new(&settings.claims.name),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            active: Cache::with_weighter(tokens, ACTIVE_BYTES_MAX, Weight),
            refused: Cache::new(REFUSED_MAX),
            pending: Mutex::default(),
            places: Pool::new(PENDING_MAX),
            calls: Turns::new(settings.calls_max, share::largest(settings.calls_max)),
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
        self.endpoint.as_ref().map_or(0, |endpoint| endpoint.id())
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

    pub(crate) fn digest(&self, text: &str) -> Digest {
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
                _ => {
                    let caller = active.as_ref().and_then(|(_, token)| token.identity.caller_id());
                    Err(Miss { digest, was_active: active.is_some(), is_trusted: false, caller })
                }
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
        let (call, is_shared) = {
            let mut pending = self.pending.lock();
            match (pending.get(&miss.digest), self.lookup(miss.digest, now)) {
                (Some(call), _) => (call.clone(), true),
                // A call has ended since the first lookup.
                (None, Ok(outcome)) => return outcome,
                (None, Err(_)) => {
                    self.admit(&miss, source)?;
                    let place = self.places.take(miss.caller_id(source), 1);
                    // The cache bounds the number of tokens that were active.
                    if place.is_err() && !miss.was_active {
                        return Err(Unavailable(reasons::INTROSPECTION_THROTTLED));
                    }
                    let run = Arc::clone(self).run(text.into(), miss, source);
                    let task = async move {
                        let _place = place;
                        run.await
                    };
                    let task = TaskTracker::new().spawn_on(task, &self.runtime);
                    let call = task.map(|ended| ended.unwrap_or(Err(FAILED))).boxed().shared();
                    pending.insert(miss.digest, call.clone());
                    (call, false)
                }
            }
        };
        // Cookies are for the request that has started the call. A refusal is useless without them.
        match call.await {
            Ok(Ok(token)) if is_shared => return Ok(Ok(token.without_cookies())),
            Ok(Err(error)) if is_shared && error.sets_cookie() => {}
            outcome => return outcome,
        }
        let (this, text) = (Arc::clone(self), Box::<str>::from(text));
        let task = async move { this.call_with_timeout(&text, &miss, source).await };
        let task = AbortOnDropHandle::new(TaskTracker::new().spawn_on(task, &self.runtime));
        task.await.unwrap_or(Err(FAILED))
    }

    fn admit(&self, miss: &Miss, source: Option<IpAddr>) -> Result<(), Unavailable> {
        if !miss.is_throttled() || self.throttle.admits(source, clock::now()) {
            return Ok(());
        }
        self.log.count("throttled");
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
            self.log.report_failure(&CallError::Timeout);
            Err(FAILED)
        })
    }

    /// Makes one call, and caches its result.
    async fn call(&self, text: &str, miss: &Miss, source: Option<IpAddr>) -> Outcome {
        let _turn = self.calls.wait(miss.caller_id(source)).await;
        // The calls before it may have spent the budget.
        self.admit(miss, source)?;
        // A revocation during the call may not show in its result.
        let started = clock::now();
        let endpoint = self.endpoint.as_ref().ok_or(FAILED)?;
        let outcome = match endpoint.introspect(text, &self.settings.claims).await {
            Ok(answer) => Ok(self.store(miss.digest, answer, started)),
            Err(error) => {
                self.log.report_failure(&error);
                Err(FAILED)
            }
        };
        if !matches!(outcome, Ok(Ok(_))) && miss.is_throttled() {
            self.throttle.charge(source, clock::now());
        }
        outcome
    }

    fn store(
        &self,
        digest: Digest,
        answer: Answer,
        started: Instant,
    ) -> Result<Arc<ActiveToken>, CredentialError> {
        let lifetime = self.settings.cache.min(answer.lifetime.unwrap_or(Duration::MAX));
        let result = answer.result.map(Arc::new);
        self.log.report_answer(!result.as_ref().is_err_and(CredentialError::is_inactive));
        match &result {
            Ok(token) => self.active.insert(digest, (started + lifetime, token.without_cookies())),
            Err(error) => {
                self.active.remove(&digest);
                if !error.sets_cookie() {
                    let until = started + REFUSED_TTL_MAX.min(lifetime);
                    self.refused.insert(digest, (until, error.clone()));
                }
            }
        }
        result
    }
}

#[derive(Clone)]
struct Weight;

impl Weighter<Digest, (Instant, Arc<ActiveToken>)> for Weight {
    fn weight(&self, _: &Digest, (_, token): &(Instant, Arc<ActiveToken>)) -> u64 {
        token.bytes as u64
    }
}
