//! Keys that identity providers publish, fetched once for all configurations that want the same.
//!
//! A set lives as long as something that decides holds it; a reload takes over the keys that are here unless
//! they come from somewhere else.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tollgate_auth::jwt::{Listed, TokenCache};
use tollgate_auth::keys::{KeySet, Keys, Proxies, Remote, Web};
use tollgate_auth::{ApiKey, Unavailable};
use tollgate_config::authorization::Fetched;
use tollgate_core::time::{Clock as _, Monotonic};
use tollgate_edge::Table;
use tollgate_registry::Registry;
use tollgate_runtime::clock::SystemClock;

use super::guesses::Guesses;

/// How long a start or a reload waits for keys: whoever shows a token before they are there is told to
/// come back.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Bytes of tokens that are remembered, over all providers.
const REMEMBERED_BYTES: u64 = 16 << 20;

/// What outlasts a configuration: keys that are fetched, tokens that were verified, how servers answer.
pub struct Sources {
    /// What one configuration has verified counts for no other; its place does.
    pub(super) tokens: Arc<TokenCache>,
    /// Tokens that do not count any more, as the newest configuration has them.
    pub(super) revoked: Arc<Listed>,
    /// API keys and revocations, which no configuration has.
    pub(super) registry: Arc<Registry>,
    /// Wrong API keys of the last time.
    pub(super) guesses: Arc<Guesses>,
    known: Mutex<Vec<(Fetched, Weak<Source>)>>,
    /// What the edge forwards to and asks.
    table: Mutex<Arc<Table>>,
    /// Those of the last configuration.
    tiers: Mutex<Arc<[Box<str>]>>,
    /// Through which keys are fetched; what the environment names does not change.
    proxies: Proxies,
    clock: SystemClock,
    tasks: TaskTracker,
    runtime: Handle,
    is_fetching: bool,
}

/// The keys of a source, asked as one configuration wants it.
struct Source {
    remote: Arc<Remote>,
    /// Those that count until there are any.
    earlier: Option<Earlier>,
    clock: SystemClock,
    /// Ends with this, though others may hold the keys.
    _refresh: Option<AbortOnDropHandle<()>>,
}

/// Keys of the same source from before its settings changed. Nobody fetches them any more.
#[derive(Clone)]
struct Earlier {
    remote: Arc<Remote>,
    /// When the new settings give them up, if the old ones have not done so before.
    until: Monotonic,
}

impl Source {
    /// What one of other settings begins with, if there are keys.
    fn earlier(&self, until: Monotonic) -> Option<Earlier> {
        if self.remote.now().is_ok() {
            return Some(Earlier { remote: Arc::clone(&self.remote), until });
        }
        self.now().ok()?;
        let earlier = self.earlier.clone()?;
        Some(Earlier { until: earlier.until.min(until), ..earlier })
    }
}

impl Keys for Source {
    fn now(&self) -> Result<Arc<KeySet>, Unavailable> {
        self.remote.now().or_else(|unavailable| match &self.earlier {
            Some(earlier) if self.clock.monotonic() < earlier.until => earlier.remote.now(),
            _ => Err(unavailable),
        })
    }

    fn lacking<'a>(&'a self, kid: &'a str) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>> {
        self.remote.lacking(kid)
    }

    fn newer<'a>(&'a self, known: &'a Arc<KeySet>) -> BoxFuture<'a, Option<Arc<KeySet>>> {
        self.remote.newer(known)
    }
}

impl Sources {
    /// Nothing yet but what `registry` has. What is fetched, is on `runtime`.
    pub fn new(registry: Arc<Registry>, runtime: Handle) -> Self {
        let tokens = Arc::new(TokenCache::new(REMEMBERED_BYTES));
        let (known, table, tasks) = (Mutex::default(), Mutex::default(), TaskTracker::new());
        let (revoked, tiers) = (Arc::default(), Mutex::new(Arc::default()));
        let proxies = Proxies::read(|name| std::env::var(name).ok());
        let (clock, is_fetching) = (SystemClock::start(), true);
        Self {
            tokens,
            revoked,
            registry,
            guesses: Arc::default(),
            known,
            table,
            tiers,
            proxies,
            clock,
            tasks,
            runtime,
            is_fetching,
        }
    }

    /// For an edge alone: whoever decides for it has the keys.
    pub fn fetching_nothing(self) -> Self {
        Self { is_fetching: false, ..self }
    }

    /// Has the edge go on with what is known of the table before.
    pub(super) fn resume(&self, table: &Arc<Table>) {
        let mut known = self.table.lock();
        table.resume(&known);
        *known = Arc::clone(table);
    }

    /// Warns of API keys whose tier was taken out of the configuration: they go on with the numbers that hold
    /// without one.
    pub(super) fn note_tiers(&self, tiers: &Arc<[Box<str>]>) {
        let before = std::mem::replace(&mut *self.tiers.lock(), Arc::clone(tiers));
        let gone = before.iter().filter(|tier| tiers.binary_search(tier).is_err());
        let gone: Vec<_> = gone.cloned().collect();
        if gone.is_empty() || self.registry.key_count() == 0 {
            return;
        }
        let registry = Arc::clone(&self.registry);
        // There may be millions of keys, and a reload waits for nobody.
        self.tasks.spawn_blocking_on(
            move || {
                for tier in gone {
                    let is_of_it = |key: &ApiKey| key.tier.as_ref() == Some(&tier);
                    let (keys, _) = registry.list_keys(None, 1, is_of_it);
                    if let Some(key) = keys.first() {
                        tracing::warn!(
                            event = "tier_removed", %tier, key = %key.id, client = %key.client,
                            "API keys have a tier that is no longer configured"
                        );
                    }
                }
            },
            &self.runtime,
        );
    }

    /// The keys of a source, fetched from now on if nobody holds them. Settings that do not say where they come
    /// from may change: then those that are here count until there are new ones.
    pub(super) fn keys(&self, wanted: &Fetched) -> Arc<dyn Keys> {
        let mut known = self.known.lock();
        known.retain(|(_, source)| source.strong_count() > 0);
        let same = known.iter().find(|(fetched, _)| fetched.is_same(wanted));
        if let Some(source) = same.and_then(|(_, source)| source.upgrade()) {
            return source;
        }
        let settings = &wanted.settings;
        let until = self.clock.monotonic().plus(settings.refresh).plus(settings.stale_if_error);
        let mut others = known.iter().rev().filter(|(fetched, _)| is_same_source(fetched, wanted));
        let earlier = others.find_map(|(_, source)| source.upgrade()?.earlier(until));
        let web = Web::new(&wanted.tls, wanted.reach)
            .through(self.proxies.clone())
            .within(settings.timeout);
        let (remote, refresh) = Remote::new(settings.clone(), web);
        let refresh = self
            .is_fetching
            .then(|| AbortOnDropHandle::new(self.tasks.spawn_on(refresh.run(), &self.runtime)));
        let (remote, clock) = (Arc::new(remote), self.clock);
        let source = Arc::new(Source { remote, earlier, clock, _refresh: refresh });
        if self.is_fetching {
            known.push((wanted.clone(), Arc::downgrade(&source)));
        }
        source
    }

    /// Waits until every source without keys was asked once, but not for long.
    pub async fn tried(&self) {
        let mut sources = self.held();
        sources.retain(|source| source.now().is_err());
        let all = join_all(sources.iter().map(|source| source.remote.tried()));
        if tokio::time::timeout(WAIT_MAX, all).await.is_err() {
            tracing::warn!(
                event = "keys_awaited",
                "tokens are refused until their keys are loaded"
            );
        }
    }

    /// The sources whose keys somebody holds.
    fn held(&self) -> Vec<Arc<Source>> {
        self.known.lock().iter().filter_map(|(_, source)| source.upgrade()).collect()
    }

    /// The same on a thread that may wait, while the runtime is running.
    pub fn wait(&self) {
        if !self.known.lock().is_empty() {
            self.runtime.block_on(self.tried());
        }
    }

    /// For configurations that fetch nothing.
    #[cfg(any(test, feature = "testing"))]
    pub fn none() -> Arc<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        Arc::new(Self::new(Registry::none(), runtime.handle().clone()))
    }
}

/// Whether the same keys come from there, however often and patiently they are asked for.
fn is_same_source(one: &Fetched, other: &Fetched) -> bool {
    (&one.settings.source, one.reach, &one.ca) == (&other.settings.source, other.reach, &other.ca)
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, RootCertStore};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;
    use tollgate_auth::keys::{self, Reach, Settings};

    use super::*;

    const KEYS: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "a",
        "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

    fn fetched(url: &str) -> Fetched {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let source = keys::Source::url(url, &"https://idp.test".into()).unwrap();
        Fetched {
            settings: Settings::new("idp".into(), source),
            reach: Reach { insecure_http: true, private_networks: true },
            tls: Arc::new(tls),
            ca: None,
        }
    }

    /// Gives the keys once, and is away from then on.
    async fn answer_once(listener: TcpListener) {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            assert!(stream.read_buf(&mut request).await.unwrap() > 0);
        }
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{KEYS}", KEYS.len());
        stream.write_all(answer.as_bytes()).await.unwrap();
        drop(stream);
        while listener.accept().await.is_ok() {}
    }

    async fn try_all(sources: &Sources) {
        for source in sources.held() {
            source.remote.tried().await;
        }
    }

    #[tokio::test]
    async fn keys_outlive_settings_while_their_issuer_is_away() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        let first = fetched(&url);
        let mut issuer = JoinSet::new();
        issuer.spawn(answer_once(listener));
        let sources = Sources::new(Registry::none(), Handle::current());
        let sources = Sources { proxies: Proxies::default(), ..sources };
        let mut held = sources.keys(&first);
        try_all(&sources).await;
        let known = held.now().unwrap();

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
            assert!(Arc::ptr_eq(&held.now().unwrap(), &known), "{:?}", changed.settings);
        }
        let unwanted = with(|settings| {
            settings.refresh = Duration::ZERO;
            settings.stale_if_error = Duration::ZERO;
        });
        assert!(sources.keys(&unwanted).now().is_err(), "the new settings give them up at once");

        let reach = Reach { insecure_http: true, private_networks: false };
        for other in [
            fetched(&format!("{url}/others")),
            Fetched { reach, ..first.clone() },
            Fetched { ca: Some("ca.pem".into()), ..first.clone() },
        ] {
            assert!(sources.keys(&other).now().is_err(), "keys of another source");
        }
    }
}
