//! Remote JWKS, which the issuer may rotate at any time.
//!
//! One task per source fetches; verifiers read its latest result and may request a refresh. The
//! last valid set stays until it is replaced, even by an empty one, or is too stale to trust.

pub(crate) mod clock;
mod negative_cache;
mod refresh;
#[cfg(test)]
mod remote_tests;
mod telemetry;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::Uri;
use metrics::Counter;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use self::negative_cache::NegativeCache;
pub use self::refresh::RefreshTask;
pub use self::telemetry::log_skipped_key;
use super::jwk::KID_BYTES_MAX;
use super::{Discovery, Fetch, FetchError, KeySet, KeySetBounds, KeyStore};
use crate::reasons;
use crate::{Algorithm, Issuer, Unavailable};

/// Fetch settings of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The provider's name in the configuration, for logs and metrics.
    pub provider: Arc<str>,
    /// The key set's location.
    pub source: JwksLocation,
    /// The provider's algorithms, to report a set that fits none.
    pub algorithms: Vec<Algorithm>,
    /// Refresh interval, unless the response is fresh for less; 10 s to 24 h.
    pub refresh: Duration,
    /// Minimum time between fetches; 1 s to [`Self::refresh`].
    pub min_refetch: Duration,
    /// How long a stale set is used while refreshes fail; 0 to 30 days.
    pub stale_if_error: Duration,
    /// Size bounds of a set; 1 KiB to 4 MiB, 1 to 1 000 keys.
    pub bounds: KeySetBounds,
    /// How long a request waits for an unknown key; 0 to 1 s.
    pub wait: Duration,
    /// Overall fetch timeout; 100 ms to 30 s.
    pub timeout: Duration,
}

impl Settings {
    /// Defaults: 5 minutes, 10 s, 24 hours, 256 KiB and 100 keys, 80 ms, 5 s.
    pub fn new(provider: Arc<str>, source: JwksLocation) -> Self {
        Self {
            provider,
            source,
            algorithms: Algorithm::ALL.to_vec(),
            refresh: Duration::from_secs(5 * 60),
            min_refetch: Duration::from_secs(10),
            stale_if_error: Duration::from_secs(24 * 60 * 60),
            bounds: KeySetBounds::default(),
            wait: Duration::from_millis(80),
            timeout: Duration::from_secs(5),
        }
    }
}

/// The location of a remote key set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwksLocation {
    /// A JWKS URL.
    Url(Uri),
    /// Found in the issuer's metadata.
    Issuer(Discovery),
}

impl JwksLocation {
    /// The set at a URL, or of the issuer whose configuration is there.
    pub fn url(url: &str, issuer: &Issuer) -> Result<Self, FetchError> {
        let url: Uri =
            url.parse().map_err(|_| FetchError::Url("the JWKS URL is not a valid URL"))?;
        Ok(Discovery::at(&url, issuer).map_or(Self::Url(url), Self::Issuer))
    }

    /// The set of an issuer.
    pub fn issuer(issuer: &Issuer) -> Result<Self, FetchError> {
        Discovery::new(issuer).map(Self::Issuer)
    }

    /// The first URL to fetch; [`super::FetchPolicy::permits`] checks it beforehand.
    pub fn first_url(&self) -> &Uri {
        match self {
            Self::Url(url) => url,
            Self::Issuer(discovery) => &discovery.first,
        }
    }
}

/// The last good key set.
struct CachedKeys {
    keys: Arc<KeySet>,
    /// When the keys become too stale to trust.
    expires_at: Instant,
}

/// The outcome of the last fetch.
#[derive(Clone, Copy, Default)]
struct FetchStatus {
    /// The start of the last finished fetch, if any.
    started: Option<Instant>,
    is_ok: bool,
}

/// The keys of a source. They are kept up to date by the [`RefreshTask`] that is made with it.
pub struct RemoteKeys {
    cached: Arc<ArcSwapOption<CachedKeys>>,
    status_rx: watch::Receiver<FetchStatus>,
    /// Wakes the task; dropping it stops the task.
    refresh_tx: watch::Sender<()>,
    unknown: NegativeCache,
    min_refetch: Duration,
    wait: Duration,
    misses: Counter,
}

impl RemoteKeys {
    /// Keys, and the task that fetches them: nothing is fetched until it runs.
    pub fn new(settings: Settings, fetch: impl Fetch + 'static) -> (Self, RefreshTask) {
        let cached = Arc::default();
        let (status_tx, status_rx) = watch::channel(FetchStatus::default());
        let (refresh_tx, refresh_rx) = watch::channel(());
        let remote = Self {
            cached: Arc::clone(&cached),
            status_rx,
            refresh_tx,
            unknown: NegativeCache::default(),
            min_refetch: settings.min_refetch,
            wait: settings.wait,
            misses: telemetry::miss_counter(&settings.provider),
        };
        (remote, RefreshTask::new(settings, Box::new(fetch), cached, status_tx, refresh_rx))
    }

    /// Waits until the first fetch has succeeded or failed.
    pub async fn first_attempt(&self) {
        let _ = self.status_rx.clone().wait_for(|status| status.started.is_some()).await;
    }

    async fn refetch_for_kid(&self, kid: &str) -> Result<Arc<KeySet>, Unavailable> {
        const NOT_REFRESHED: Unavailable = Unavailable(reasons::KEYS_NOT_REFRESHED);

        // Subscribe before reading the set, so that no later update is missed.
        let mut status_rx = self.status_rx.clone();
        let last = *status_rx.borrow_and_update();
        let (keys, now) = (self.current()?, clock::now());
        if keys.has_kid(kid) {
            return Ok(keys);
        }
        self.misses.increment(1);
        if kid.len() > KID_BYTES_MAX || self.unknown.contains(kid, now) {
            return Ok(keys);
        }
        if self.is_recent(last) {
            // A fetch just ran; if it succeeded, its result stands.
            return if last.is_ok { Ok(keys) } else { Err(NOT_REFRESHED) };
        }
        self.refresh_tx.send_replace(());
        match timeout(self.wait, status_rx.changed()).await {
            Ok(Ok(())) if status_rx.borrow().is_ok => {}
            _ => return Err(NOT_REFRESHED),
        }
        let keys = self.current()?;
        if !keys.has_kid(kid) {
            self.unknown.insert(kid, now);
        }
        Ok(keys)
    }

    async fn refetch_newer(&self, stale: &Arc<KeySet>) -> Option<Arc<KeySet>> {
        let mut status_rx = self.status_rx.clone();
        let last = *status_rx.borrow_and_update();
        let newer = || self.current().ok().filter(|keys| !Arc::ptr_eq(keys, stale));
        if newer().is_none() && !self.is_recent(last) {
            self.refresh_tx.send_replace(());
            // On timeout the signature is treated as invalid.
            let _ = timeout(self.wait, status_rx.changed()).await;
        }
        newer()
    }

    /// Whether it is too soon to fetch again.
    fn is_recent(&self, status: FetchStatus) -> bool {
        status.started.is_some_and(|started| clock::now() < started + self.min_refetch)
    }
}

impl KeyStore for RemoteKeys {
    fn current(&self) -> Result<Arc<KeySet>, Unavailable> {
        match &*self.cached.load() {
            Some(cached) if clock::now() < cached.expires_at => Ok(Arc::clone(&cached.keys)),
            Some(_) => Err(Unavailable(reasons::KEYS_TOO_OLD)),
            None => Err(Unavailable(reasons::KEYS_NOT_FETCHED)),
        }
    }

    fn refresh_for_kid<'a>(
        &'a self,
        kid: &'a str,
    ) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>> {
        self.refetch_for_kid(kid).boxed()
    }

    fn newer_than<'a>(&'a self, stale: &'a Arc<KeySet>) -> BoxFuture<'a, Option<Arc<KeySet>>> {
        self.refetch_newer(stale).boxed()
    }
}
