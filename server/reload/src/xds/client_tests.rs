//! What a subscription makes of the answers of servers that were restarted, on a clock that the
//! tests move.

use prost::Message as _;
use tollgate_config::xds::{Backoff, Headers, Target};
use tollgate_core::key::KeySecret;
use tollgate_core::store::Bounds;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_proto::xds::{
    Any, DiscoveryResponse, RATE_LIMIT_CONFIG, RateLimitConfig, RateLimitDescriptor,
};

use super::super::grace::GRACE;
use super::*;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const SECOND: Duration = Duration::from_secs(1);

struct Bench {
    client: Client,
    clock: Arc<ManualClock>,
}

impl Bench {
    /// A client on whose first stream these domains were answered.
    async fn serving(domains: &[&str]) -> Self {
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000)));
        let nothing = Active::unloaded(Answers::default(), &SECRET);
        let bounds = Bounds { keys_max: 1_000, bytes_max: 1 << 20 };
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
        let client = Client::new(Parts {
            settings,
            options: Options::default(),
            answers: Answers::default(),
            decider: Arc::new(decider),
            clock: Arc::clone(&clock) as _,
            status: ConfigStatus::new("xds", 0, clock.wall()),
        });
        let mut bench = Self { client, clock };
        bench.restarted(domains).await;
        bench
    }

    /// The server was restarted and answers on a new stream.
    async fn restarted(&mut self, domains: &[&str]) {
        self.client.opened();
        self.answered(domains).await;
    }

    async fn answered(&mut self, domains: &[&str]) {
        let any = |domain: &&str| {
            // A name that ends so has a descriptor without a key, which is an error.
            let key = if domain.ends_with("bad") { "" } else { "k" };
            let rule = RateLimitDescriptor { key: key.into(), ..Default::default() };
            let (name, domain) = ((*domain).into(), (*domain).into());
            let config = RateLimitConfig { name, domain, descriptors: vec![rule] };
            Any { type_url: RATE_LIMIT_CONFIG.into(), value: config.encode_to_vec() }
        };
        let resources = domains.iter().map(any).collect();
        let type_url = RATE_LIMIT_CONFIG.into();
        let response = DiscoveryResponse { resources, type_url, ..Default::default() };
        self.client.attend(response.encode_to_vec().into()).await.unwrap();
    }

    async fn pass(&mut self, time: Duration) {
        self.clock.advance(time);
        self.client.let_go().await;
    }

    /// The domains that have limits.
    fn domains(&self) -> Vec<String> {
        let active = self.client.decider.active();
        let mut names: Vec<_> =
            active.limits.domains().map(|domain| domain.name().to_string()).collect();
        names.sort();
        names
    }
}

#[tokio::test]
async fn missing_domains_stay_for_the_grace() {
    let mut bench = Bench::serving(&["a", "b", "c"]).await;
    let hash = bench.client.status.snapshot().hash;
    bench.restarted(&["a", "bad"]).await;
    assert_eq!(bench.domains(), ["a", "b", "c"]);
    // The next answers say more, and time goes on.
    bench.pass(GRACE - SECOND).await;
    bench.answered(&["a", "b", "bad"]).await;
    assert_eq!(bench.domains(), ["a", "b", "c"]);
    bench.pass(SECOND).await;
    assert_eq!(bench.domains(), ["a", "b"]);
    let status = bench.client.status.snapshot();
    assert_ne!(status.hash, hash);
    assert!(status.error.is_some(), "the other domain is still refused");
    assert_eq!(bench.client.grace.wait(bench.clock.monotonic()), None);
}

#[tokio::test]
async fn a_dropped_domain_leaves_at_once() {
    let mut bench = Bench::serving(&["a", "b", "c"]).await;
    bench.answered(&["a", "b"]).await;
    assert_eq!(bench.domains(), ["a", "b"]);
    bench.restarted(&["a"]).await;
    bench.answered(&["a", "b"]).await;
    assert_eq!(bench.domains(), ["a", "b"]);
    bench.answered(&["a"]).await;
    assert_eq!(bench.domains(), ["a"], "it had come back");
}

#[tokio::test]
async fn an_outage_takes_no_limits_away() {
    let mut bench = Bench::serving(&["a", "b"]).await;
    bench.restarted(&[]).await;
    bench.client.opened();
    bench.pass(GRACE * 10).await;
    assert_eq!(bench.domains(), ["a", "b"]);
    bench.answered(&[]).await;
    bench.pass(GRACE - SECOND).await;
    assert_eq!(bench.domains(), ["a", "b"]);
    bench.pass(SECOND).await;
    assert_eq!(bench.domains(), [""; 0]);
}
