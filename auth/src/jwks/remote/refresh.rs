//! The task that keeps a source's keys up to date.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use aws_lc_rs::digest::{SHA256, digest};
use http::Uri;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tollgate_runtime::backoff::{Backoff, around};

use super::super::fetch::{Fetch, FetchRequest, FetchResponse, RefreshError};
use super::super::{FetchError, Freshness, KeyOrigin, KeySet};
use super::{CachedKeys, FetchStatus, JwksLocation, Settings, clock, telemetry};

/// First retry delay while there are no usable keys and every request fails.
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// Periodically fetches the keys of one source.
pub struct RefreshTask {
    settings: Settings,
    fetch: Box<dyn Fetch>,
    cached: Arc<ArcSwapOption<CachedKeys>>,
    status_tx: watch::Sender<FetchStatus>,
    refresh_rx: watch::Receiver<()>,
    /// The document that the published keys are from.
    document: Option<Document>,
    /// Consecutive failed fetches.
    failures: u32,
    logged: telemetry::LoggedKeys,
}

struct Document {
    url: Uri,
    etag: Option<Box<str>>,
    digest: Box<[u8]>,
    freshness: Freshness,
}

impl RefreshTask {
    pub(super) fn new(
        settings: Settings,
        fetch: Box<dyn Fetch>,
        cached: Arc<ArcSwapOption<CachedKeys>>,
        status_tx: watch::Sender<FetchStatus>,
        refresh_rx: watch::Receiver<()>,
    ) -> Self {
        let logged = telemetry::LoggedKeys::default();
        Self { settings, fetch, cached, status_tx, refresh_rx, document: None, failures: 0, logged }
    }

    /// Fetches for as long as it is polled and somebody holds the [`super::RemoteKeys`].
    pub async fn run(mut self) {
        let mut is_urgent = false;
        loop {
            let started = clock::now();
            let fetched = timeout(self.settings.timeout, self.fetch(is_urgent)).await;
            let result = match fetched.unwrap_or(Err(RefreshError::Timeout)) {
                Ok((url, response)) => self.publish(started, url, response),
                Err(error) => Err(error),
            };
            let is_ok = result.is_ok();
            let wait = match result {
                Ok(fresh_for) => self.refresh_delay(fresh_for),
                Err(error) => self.retry_delay(&error),
            };
            self.status_tx.send_replace(FetchStatus { started: Some(started), is_ok });
            // This fetch satisfies refresh requests that arrived meanwhile.
            self.refresh_rx.mark_unchanged();
            tokio::select! {
                () = sleep(wait) => is_urgent = false,
                woken = self.refresh_rx.changed() => {
                    if woken.is_err() {
                        return;
                    }
                    sleep_until(started + self.settings.min_refetch).await;
                    is_urgent = true;
                }
            }
        }
    }

    /// Fetches the set. Skips discovery if a request is waiting.
    async fn fetch(&self, is_urgent: bool) -> Result<(Uri, FetchResponse), RefreshError> {
        let url = match (&self.settings.source, &self.document) {
            (JwksLocation::Url(url), _) => url.clone(),
            (JwksLocation::Issuer(_), Some(document)) if is_urgent => document.url.clone(),
            (JwksLocation::Issuer(discovery), _) => {
                discovery.find(&*self.fetch, "jwks_uri", self.settings.bounds.bytes).await?
            }
        };
        let document = self.document.as_ref().filter(|document| document.url == url);
        let etag = document.and_then(|document| document.etag.as_deref());
        let request = FetchRequest { url: &url, etag, bytes_max: self.settings.bounds.bytes };
        let response = self.fetch.get(request).await?;
        Ok((url, response))
    }

    /// Publishes a valid response; returns how long it is fresh.
    fn publish(
        &mut self,
        started: Instant,
        url: Uri,
        response: FetchResponse,
    ) -> Result<Duration, RefreshError> {
        let FetchResponse { body, etag, freshness } = response;
        let digest = body.as_ref().map(|body| Box::from(digest(&SHA256, body).as_ref()));
        let is_unchanged =
            |document: &Document| digest.as_ref().is_none_or(|new| *new == document.digest);
        let last = self.cached.load_full();
        let keys = match (last, body) {
            (Some(last), _) if self.document.as_ref().is_some_and(is_unchanged) => {
                Arc::clone(&last.keys)
            }
            (_, None) => return Err(FetchError::Status(304).into()),
            (_, Some(body)) => {
                let keys = KeySet::parse_within(&body, KeyOrigin::Fetched, self.settings.bounds)?;
                telemetry::record_change(&self.settings, &keys, &mut self.logged);
                Arc::new(keys)
            }
        };
        self.document = match digest {
            Some(digest) => Some(Document { url, etag, digest, freshness }),
            None => self.document.take().map(|stored| Document {
                freshness: stored.freshness.revalidated(freshness),
                ..stored
            }),
        };
        let Settings { refresh, min_refetch, timeout, stale_if_error, .. } = self.settings;
        let remaining = match &self.document {
            // Every token is rejected until the issuer publishes a key.
            _ if keys.keys().is_empty() => Some(Duration::ZERO),
            document => document.as_ref().and_then(|it| it.freshness.remaining(clock::wall())),
        };
        let fresh_for = remaining.map_or(refresh, |remaining| remaining.min(refresh));
        // The keys outlast this fetch and the next one, so that a working server leaves no gap.
        let replaced_within = fresh_for.max(min_refetch) + 2 * timeout;
        let expires_at = started + replaced_within.min(refresh) + stale_if_error;
        self.cached.store(Some(Arc::new(CachedKeys { keys, expires_at })));
        Ok(fresh_for)
    }

    /// Refreshes ahead of expiry, with jitter between nodes.
    fn refresh_delay(&mut self, fresh_for: Duration) -> Duration {
        telemetry::record_success(&self.settings.provider, self.failures);
        self.failures = 0;
        around(fresh_for.mul_f64(0.8)).max(self.settings.min_refetch)
    }

    /// Exponential backoff, capped at `refresh`, or at `min_refetch` while there are no keys.
    fn retry_delay(&mut self, error: &RefreshError) -> Duration {
        let Settings { refresh, min_refetch, .. } = self.settings;
        let cached = self.cached.load();
        let has_keys = cached
            .as_ref()
            .is_some_and(|last| clock::now() < last.expires_at && !last.keys.keys().is_empty());
        let (first, max) =
            if has_keys { (min_refetch, refresh) } else { (FIRST_RETRY, min_refetch) };
        let wait = around(Backoff { first, max }.delay(self.failures)).max(first);
        self.failures = self.failures.saturating_add(1);
        telemetry::record_failure(&self.settings.provider, error, self.failures, wait);
        wait
    }
}
