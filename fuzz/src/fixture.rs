//! A node's decider, on a frozen clock.

use std::sync::{Arc, LazyLock};

use tollgate_config::{Config, Domains, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::Rules;
use tollgate_core::store;
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_proto::ratelimit::RequestBounds;
use tollgate_proto::rls::{RateLimitRequest, RateLimitResponse};
use tollgate_service::CallInfo;
use tollgate_service::decide::Decider;
use tollgate_service::error::CallError;
use tollgate_service::grpc::RateLimit;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::Api;

use crate::native_fixture::poll_once;

/// Rules with every feature that a decision can use.
const RICH_RULES: &str = include_str!("../rules/rich.yaml");
/// The named limits that they count in.
const NAMED_LIMITS: &str = include_str!("../rules/named.yaml");

/// More than one input can fill.
const LEDGER: store::ShardBounds = store::ShardBounds { keys_max: 1 << 16, bytes_max: 1 << 26 };

static BARE: LazyLock<Config> = LazyLock::new(Config::empty);
static RICH: LazyLock<Domains> = LazyLock::new(rich);

/// A fixture's time and secret. No decision may depend on them.
#[derive(Clone, Copy)]
pub(crate) struct Setup {
    at: Wall,
    secret: [u8; 16],
}

/// Two that differ in everything.
pub(crate) const SETUPS: [Setup; 2] = [
    Setup { at: Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND), secret: [3; 16] },
    Setup {
        at: Wall::from_nanos(1_811_471_159 * NANOS_PER_SECOND + 999_999_999),
        secret: [250; 16],
    },
];

/// The service under test.
pub(crate) struct Fixture {
    decider: Arc<Decider>,
    rate_limit: RateLimit,
}

impl Fixture {
    /// An empty ledger and these limits.
    pub(crate) fn new(domains: &Domains, options: ResponseOptions, setup: Setup) -> Self {
        let secret = KeySecret::new(setup.secret);
        let active = ActiveConfig::new(domains.clone(), options, &secret);
        let clock = Arc::new(ManualClock::starting_at(setup.at));
        let decider = Arc::new(Decider::new(active, secret, LEDGER, clock));
        Self { rate_limit: RateLimit::new(Arc::clone(&decider), bounds(), Api::Rls), decider }
    }

    /// A fixture with every feature.
    pub(crate) fn rich(setup: Setup) -> Self {
        let options = ResponseOptions { dynamic_metadata: true, ..ResponseOptions::default() };
        Self::new(&RICH, options, setup)
    }

    pub(crate) fn call(&self, request: &RateLimitRequest) -> Result<RateLimitResponse, CallError> {
        let response = poll_once(self.rate_limit.answer(request, CallInfo::default()));
        assert!(response.is_some(), "a lone node waits");
        response.unwrap_or(Err(CallError::Malformed(String::new())))
    }

    pub(crate) fn active(&self) -> Arc<ActiveConfig> {
        Arc::clone(&self.decider.active())
    }
}

/// The default bounds of a message.
pub(crate) fn bounds() -> RequestBounds {
    BARE.bounds.request_bounds()
}

/// The bytes of a message that are decoded at all, by default.
pub(crate) fn message_bytes_max() -> usize {
    BARE.bounds.message_bytes_max
}

/// The named limits that ratelimit files may count in.
pub(crate) fn named() -> &'static Rules {
    static NAMED: LazyLock<Config> = LazyLock::new(named_config);
    &NAMED.limits
}

fn named_config() -> Config {
    let parsed = Config::parse("named.yaml", NAMED_LIMITS, std::path::Path::new(""));
    assert!(parsed.is_ok(), "{parsed:?}");
    parsed.unwrap_or_else(|_| Config::empty())
}

/// The rich rules and the named limits.
fn rich() -> Domains {
    let options = tollgate_config::ratelimit::Options { merge_domains: true };
    let mut domains = Domains::new();
    for text in RICH_RULES.split("\n---\n") {
        let loaded = tollgate_config::ratelimit::parse("rich.yaml", text, options, named());
        assert!(loaded.is_ok(), "{loaded:?}");
        domains.extend(loaded.map(|loaded| loaded.domains).unwrap_or_default());
    }
    let own = named_config().domains();
    assert!(own.is_ok(), "{own:?}");
    domains.extend(own.unwrap_or_default());
    domains
}
