//! Tests of the client against restarted servers, with a manual clock.

use prost::Message as _;
use tollgate_config::ResponseOptions;
use tollgate_config::xds::{Backoff, Headers, Target};
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_proto::message;
use tollgate_proto::xds::{
    Any, DiscoveryResponse, RATE_LIMIT_CONFIG, RateLimitConfig, RateLimitDescriptor,
};
use tollgate_service::decide::Decider;
use tollgate_service::snapshot::ActiveConfig;

use super::super::grace::GRACE;
use super::*;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const SECOND: Duration = Duration::from_secs(1);

struct Fixture {
    client: Client,
    clock: Arc<ManualClock>,
}

impl Fixture {
    /// A client that received these domains on its first stream.
    async fn serving(domains: &[&str]) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000)));
        let nothing = ActiveConfig::unloaded(ResponseOptions::default(), &SECRET);
        let bounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
        let decider = Decider::new(nothing, SECRET, bounds, Arc::clone(&clock) as _);
        let settings = Settings {
            target: Target { host: "127.0.0.1".into(), port: 1 },
            node_id: String::new(),
            node_metadata: Vec::new(),
            headers: Headers::default(),
            tls: None,
            server_name: None,
            backoff: Backoff::default(),
            message_bytes_max: 1 << 20,
        };
        let publisher = Arc::new(Publisher::new(Arc::clone(decider.config()), true));
        let status = ConfigStatus::unloaded("xds".to_owned()).add_xds();
        let client = Client::new(settings, Options::default(), &publisher, decider.clock(), status);
        let mut fixture = Self { client, clock };
        fixture.restart_server(domains).await;
        fixture
    }

    /// The server was restarted and answers on a new stream.
    async fn restart_server(&mut self, domains: &[&str]) {
        self.client.on_stream_open();
        self.respond(domains).await;
    }

    async fn respond(&mut self, domains: &[&str]) {
        let any = |domain: &&str| {
            // A name that ends so has a descriptor without a key, which is an error.
            let key = if domain.ends_with("bad") { "" } else { "k" };
            let rule = RateLimitDescriptor { key: key.into(), ..Default::default() };
            let (name, domain) = ((*domain).into(), (*domain).into());
            let config = RateLimitConfig { name, domain, descriptors: vec![rule] };
            message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: config.encode_to_vec() })
        };
        let resources = domains.iter().map(any).collect();
        let type_url = RATE_LIMIT_CONFIG.into();
        let response = DiscoveryResponse { resources, type_url, ..Default::default() };
        self.client.handle_response(response.encode_to_vec().into()).await.unwrap();
    }

    async fn advance(&mut self, time: Duration) {
        self.clock.advance(time);
        self.client.expire_grace().await;
    }

    /// The domains that have limits.
    fn domains(&self) -> Vec<String> {
        let active = self.client.publisher.active();
        let mut names: Vec<_> =
            active.limits.domains().map(|domain| domain.name().to_string()).collect();
        names.sort();
        names
    }
}

#[tokio::test]
async fn missing_domains_stay_for_the_grace() {
    let mut fixture = Fixture::serving(&["a", "b", "c"]).await;
    let hash = fixture.client.status.snapshot().hash;
    fixture.restart_server(&["a", "bad"]).await;
    assert_eq!(fixture.domains(), ["a", "b", "c"]);
    // Later responses add domains without extending the grace period.
    fixture.advance(GRACE - SECOND).await;
    fixture.respond(&["a", "b", "bad"]).await;
    assert_eq!(fixture.domains(), ["a", "b", "c"]);
    fixture.advance(SECOND).await;
    assert_eq!(fixture.domains(), ["a", "b"]);
    let status = fixture.client.status.snapshot();
    assert_ne!(status.hash, hash);
    assert!(status.error.is_some(), "the other domain is still refused");
    assert_eq!(fixture.client.grace.wait(fixture.clock.monotonic()), None);
}

#[tokio::test]
async fn a_dropped_domain_leaves_at_once() {
    let mut fixture = Fixture::serving(&["a", "b", "c"]).await;
    fixture.respond(&["a", "b"]).await;
    assert_eq!(fixture.domains(), ["a", "b"]);
    fixture.restart_server(&["a"]).await;
    fixture.respond(&["a", "b"]).await;
    assert_eq!(fixture.domains(), ["a", "b"]);
    fixture.respond(&["a"]).await;
    assert_eq!(fixture.domains(), ["a"], "it had come back");
}

#[tokio::test]
async fn an_outage_takes_no_limits_away() {
    let mut fixture = Fixture::serving(&["a", "b"]).await;
    fixture.restart_server(&[]).await;
    fixture.client.on_stream_open();
    fixture.advance(GRACE * 10).await;
    assert_eq!(fixture.domains(), ["a", "b"]);
    fixture.respond(&[]).await;
    fixture.advance(GRACE - SECOND).await;
    assert_eq!(fixture.domains(), ["a", "b"]);
    fixture.advance(SECOND).await;
    assert_eq!(fixture.domains(), [""; 0]);
}
