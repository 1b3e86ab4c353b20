//! Authorization state shared across reloads, chiefly the providers' JWKS, each fetched once.
//!
//! A key set lives while a configuration holds it; a reload reuses it unless its source changed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tollgate_auth::Unavailable;
use tollgate_auth::introspection::Introspector;
use tollgate_auth::jwks::{HttpFetcher, KeySet, KeyStore, Proxies, RemoteKeys};
use tollgate_auth::jwt::RevocationList;
use tollgate_auth::jwt::TokenCache;
use tollgate_config::authorization::{Introspection, RemoteJwks};
use tollgate_core::time::{Clock as _, Monotonic};
use tollgate_edge::RouteTable;
use tollgate_registry::Registry;
use tollgate_runtime::clock::SystemClock;

use crate::events::{self, log};
use crate::key_throttle::KeyThrottle;

/// How long a start or reload waits for keys; a JWT that arrives before them gets a retryable
/// error.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The size of the JWT cache, over all providers.
const TOKEN_CACHE_BYTES: u64 = 16 << 20;

/// State that outlives a configuration: fetched keys, verified JWTs, endpoint health.
pub struct SharedAuthState {
    /// Entries are valid only for the configuration that verified them; the capacity is shared.
    pub(super) tokens: Arc<TokenCache>,
    /// The newest configuration's JWT revocations.
    pub(super) revoked: Arc<RevocationList>,
    /// API keys and revocations, which no configuration has.
    pub(super) registry: Arc<Registry>,
    /// Recent invalid API keys.
    pub(super) key_throttle: Arc<KeyThrottle>,
    key_sources: Mutex<Vec<(RemoteJwks, Weak<JwksSource>)>>,
    introspectors: Mutex<Vec<(Introspection, Weak<Introspector>)>>,
    /// The edge's current route table.
    table: Mutex<Arc<RouteTable>>,
    /// HTTP proxies for key fetches, read once from the environment.
    proxies: Proxies,
    clock: SystemClock,
    tasks: TaskTracker,
    runtime: Handle,
    is_fetching: bool,
}

/// A source's keys, fetched with one configuration's settings.
struct JwksSource {
    remote: Arc<RemoteKeys>,
    /// Used while no fetched keys are available.
    fallback: Option<FallbackKeys>,
    clock: SystemClock,
    /// Aborted on drop, though others may hold the keys.
    _refresh: Option<AbortOnDropHandle<()>>,
}

/// Keys of the same source from before its settings changed. They are no longer refreshed.
#[derive(Clone)]
struct FallbackKeys {
    remote: Arc<RemoteKeys>,
    /// The keys' expiry under the new settings; the old settings may expire them sooner.
    until: Monotonic,
}

impl JwksSource {
    /// The fallback for a successor with other settings, if there are keys.
    fn fallback(&self, until: Monotonic) -> Option<FallbackKeys> {
        if self.remote.current().is_ok() {
            return Some(FallbackKeys { remote: Arc::clone(&self.remote), until });
        }
        self.current().ok()?;
        let fallback = self.fallback.clone()?;
        Some(FallbackKeys { until: fallback.until.min(until), ..fallback })
    }
}

impl KeyStore for JwksSource {
    fn current(&self) -> Result<Arc<KeySet>, Unavailable> {
        self.remote.current().or_else(|unavailable| match &self.fallback {
            Some(fallback) if self.clock.monotonic() < fallback.until => fallback.remote.current(),
            _ => Err(unavailable),
        })
    }

    fn refresh_for_kid<'a>(
        &'a self,
        kid: &'a str,
    ) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>> {
        self.remote.refresh_for_kid(kid)
    }

    fn newer_than<'a>(&'a self, current: &'a Arc<KeySet>) -> BoxFuture<'a, Option<Arc<KeySet>>> {
        self.remote.newer_than(current)
    }
}

impl SharedAuthState {
    /// Empty state beside `registry`. Fetches run on `runtime`.
    pub fn new(registry: Arc<Registry>, runtime: Handle) -> Self {
        let tokens = Arc::new(TokenCache::new(TOKEN_CACHE_BYTES));
        let (key_sources, table, tasks) = (Mutex::default(), Mutex::default(), TaskTracker::new());
        let proxies = Proxies::from_env(|name| std::env::var(name).ok());
        let (clock, is_fetching) = (SystemClock::start(), true);
        Self {
            tokens,
            revoked: Arc::default(),
            registry,
            key_throttle: Arc::default(),
            key_sources,
            introspectors: Mutex::default(),
            table,
            proxies,
            clock,
            tasks,
            runtime,
            is_fetching,
        }
    }

    /// For a standalone edge, whose nodes hold the keys.
    pub fn without_fetching(self) -> Self {
        Self { is_fetching: false, ..self }
    }

    /// Carries the previous table's state over to the new one.
    pub(super) fn resume(&self, table: &Arc<RouteTable>) {
        let mut current = self.table.lock();
        table.inherit(&current);
        *current = Arc::clone(table);
    }

    /// A source's keys; starts fetching unless they are already held. If only other settings
    /// changed, the current keys stay valid until new ones arrive.
    pub(super) fn keys(&self, config: &RemoteJwks) -> Arc<dyn KeyStore> {
        let mut key_sources = self.key_sources.lock();
        key_sources.retain(|(_, source)| source.strong_count() > 0);
        let same = key_sources.iter().find(|(fetched, _)| fetched.is_same(config));
        if let Some(source) = same.and_then(|(_, source)| source.upgrade()) {
            return source;
        }
        let settings = &config.settings;
        let until = self.clock.monotonic().plus(settings.refresh).plus(settings.stale_if_error);
        let mut others =
            key_sources.iter().rev().filter(|(fetched, _)| is_same_source(fetched, config));
        let fallback = others.find_map(|(_, source)| source.upgrade()?.fallback(until));
        let web = HttpFetcher::new(&config.tls, config.reach)
            .with_proxies(self.proxies.clone())
            .with_timeout(settings.timeout);
        let (remote, refresh) = RemoteKeys::new(settings.clone(), web);
        let refresh = self
            .is_fetching
            .then(|| AbortOnDropHandle::new(self.tasks.spawn_on(refresh.run(), &self.runtime)));
        let (remote, clock) = (Arc::new(remote), self.clock);
        let source = Arc::new(JwksSource { remote, fallback, clock, _refresh: refresh });
        if self.is_fetching {
            key_sources.push((config.clone(), Arc::downgrade(&source)));
        }
        source
    }

    /// A provider's introspector, with the results that it has cached unless the provider changed.
    pub(super) fn introspector(&self, config: &Introspection) -> Arc<Introspector> {
        let mut all = self.introspectors.lock();
        all.retain(|(_, introspector)| introspector.strong_count() > 0);
        let mut same = all.iter().filter(|(earlier, _)| earlier.is_same(config));
        same.find_map(|(_, introspector)| introspector.upgrade()).unwrap_or_else(|| {
            let http =
                HttpFetcher::new(&config.tls, config.reach).with_timeout(config.settings.timeout);
            let http = match config.is_internal {
                true => http.internal_only(),
                false => http.with_proxies(self.proxies.clone()),
            };
            let new = Arc::new(Introspector::new(
                config.settings.clone(),
                config.endpoint.clone(),
                self.is_fetching.then_some(http),
                self.runtime.clone(),
            ));
            all.push((config.clone(), Arc::downgrade(&new)));
            new
        })
    }

    /// Waits briefly for the first fetch attempt of every source without keys.
    pub async fn first_fetch(&self) {
        let mut sources = self.live_sources();
        sources.retain(|source| source.current().is_err());
        let all = join_all(sources.iter().map(|source| source.remote.first_attempt()));
        if tokio::time::timeout(WAIT_MAX, all).await.is_err() {
            log!(
                events::KEYS_AWAITED,
                "a provider's JWKS has not been fetched yet; its JWTs are rejected until the \
                 fetch succeeds"
            );
        }
    }

    /// The sources that are still referenced.
    fn live_sources(&self) -> Vec<Arc<JwksSource>> {
        self.key_sources.lock().iter().filter_map(|(_, source)| source.upgrade()).collect()
    }

    /// Blocks until the first fetches were attempted; the runtime must be running.
    pub fn wait_blocking(&self) {
        if !self.key_sources.lock().is_empty() {
            self.runtime.block_on(self.first_fetch());
        }
    }

    /// For configurations that fetch nothing.
    #[cfg(any(test, feature = "testing"))]
    #[allow(clippy::unwrap_used, reason = "a test fixture")]
    pub fn none() -> Arc<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        Arc::new(Self::new(Registry::none(), runtime.handle().clone()))
    }
}

/// Whether both yield the same keys, regardless of refresh and timeout settings.
fn is_same_source(one: &RemoteJwks, other: &RemoteJwks) -> bool {
    (&one.settings.source, one.reach, &one.ca) == (&other.settings.source, other.reach, &other.ca)
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, RootCertStore};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;
    use tollgate_auth::jwks::{self, FetchPolicy, Settings};

    use super::*;

    const KEYS: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "a",
        "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

    fn fetched(url: &str) -> RemoteJwks {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let source = jwks::JwksLocation::url(url, &"https://idp.test".into()).unwrap();
        RemoteJwks {
            settings: Settings::new("idp".into(), source),
            reach: FetchPolicy { insecure_http: true, private_networks: true },
            tls: Arc::new(tls),
            ca: None,
        }
    }

    /// Serves the keys once and fails from then on.
    async fn respond_once(listener: TcpListener) {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            assert!(stream.read_buf(&mut request).await.unwrap() > 0);
        }
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{KEYS}", KEYS.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        drop(stream);
        while listener.accept().await.is_ok() {}
    }

    async fn try_all(sources: &SharedAuthState) {
        for source in sources.live_sources() {
            source.remote.first_attempt().await;
        }
    }

    #[tokio::test]
    async fn keys_survive_reload_during_outage() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        let first = fetched(&url);
        let mut issuer = JoinSet::new();
        issuer.spawn(respond_once(listener));
        let sources = SharedAuthState::new(Registry::none(), Handle::current());
        let sources = SharedAuthState { proxies: Proxies::default(), ..sources };
        let mut held = sources.keys(&first);
        try_all(&sources).await;
        let original = held.current().unwrap();

        let with = |change: fn(&mut Settings)| {
            let mut changed = first.clone();
            change(&mut changed.settings);
            changed
        };
        for changed in [
            with(|settings| settings.timeout *= 2),
            with(|settings| settings.refresh *= 2),
            with(|settings| settings.stale_if_error /= 2),
            with(|settings| settings.provider = "other".into()),
        ] {
            // What held the keys before is dropped here.
            held = sources.keys(&changed);
            try_all(&sources).await;
            assert!(Arc::ptr_eq(&held.current().unwrap(), &original), "{:?}", changed.settings);
        }
        let expired = with(|settings| {
            settings.refresh = Duration::ZERO;
            settings.stale_if_error = Duration::ZERO;
        });
        assert!(sources.keys(&expired).current().is_err(), "the new settings give them up at once");

        let client = FetchPolicy { insecure_http: true, private_networks: false };
        for other in [
            fetched(&format!("{url}/others")),
            RemoteJwks { reach: client, ..first.clone() },
            RemoteJwks { ca: Some("ca.pem".into()), ..first.clone() },
        ] {
            assert!(sources.keys(&other).current().is_err(), "keys of another source");
        }
    }
}
