//! A native adapter with three limits and a manual clock, and its ledger's invariant.

use std::future::Future;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{LimitSet, NAMED_DOMAIN};
use tollgate_core::plan::{Label, Plan};
use tollgate_core::store;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_registry::access::AccessControl;
use tollgate_service::decide::Decider;
use tollgate_service::decision_api::{DecisionApi, Shared};
use tollgate_service::snapshot::ActiveConfig;

/// One limit of each algorithm. They record no debt, so that nothing may exceed them.
const LIMITS: &str = "limits:
  fixed: { by: [k], limit: 7, window: 60s, overdraft: false }
  slide: { by: [k], limit: 7, window: 60s, algorithm: sliding_window, overdraft: false }
  drops: { by: [k], rate: 7/m, burst: 5, overdraft: false }
";

const START: Wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
const LEDGER: store::ShardBounds = store::ShardBounds { keys_max: 1 << 16, bytes_max: 1 << 26 };
/// So few that an input can fill it.
const RESERVATIONS_MAX: usize = 8;

static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let parsed = Config::parse("native.yaml", LIMITS, Path::new(""));
    assert!(parsed.is_ok(), "{parsed:?}");
    parsed.unwrap_or_else(|_| Config::empty())
});

/// Named limits by no key, one and two.
pub(crate) fn limit_set() -> &'static LimitSet {
    static SET: LazyLock<LimitSet> = LazyLock::new(|| {
        let text =
            "limits: {all: {rate: 1/s}, fixed: {by: [k], rate: 1/s}, two: {by: [k, a], rate: 1/s}}";
        let domains = Config::parse("set.yaml", text, Path::new("")).map(|config| config.domains());
        assert!(matches!(domains, Ok(Ok(_))), "{domains:?}");
        LimitSet::new(domains.into_iter().flatten().flatten(), &KeySecret::new([3; 16]))
    });
    &SET
}

/// The adapter under test.
pub(crate) struct NativeFixture {
    pub(crate) native: DecisionApi,
    decider: Arc<Decider>,
    clock: Arc<ManualClock>,
}

impl NativeFixture {
    /// An empty ledger, and a caller who may do everything.
    pub(crate) fn new() -> Self {
        let domains = CONFIG.domains();
        assert!(domains.is_ok(), "{domains:?}");
        let secret = KeySecret::new([3; 16]);
        let active =
            ActiveConfig::new(domains.unwrap_or_default(), ResponseOptions::default(), &secret);
        let clock = Arc::new(ManualClock::starting_at(START));
        let shared: Arc<dyn Clock> = Arc::clone(&clock) as _;
        let decider = Decider::new(active, secret, LEDGER, Arc::clone(&shared));
        let decider = Arc::new(decider.with_reservations_max(RESERVATIONS_MAX));
        let access = Arc::new(AccessControl::empty(shared));
        let bounds = CONFIG.bounds.request_bounds();
        let parts = Shared { decider: Arc::clone(&decider), access, bounds };
        let listener = ListenerPermissions { listener: "fuzz", public: PermissionSet::ALL };
        Self { native: DecisionApi::new(parts, listener), decider, clock }
    }

    /// Advances time and runs the node's periodic work.
    pub(crate) fn advance(&self, by: Duration) {
        self.clock.advance(by);
        self.decider.tick();
        self.native.tick();
    }

    /// Panics if spent and held hits exceed a named limit.
    pub(crate) fn assert_limits(&self) {
        let mut keys = Vec::new();
        let now = self.decider.now();
        let mut keep = |key, text: &str| keys.push((key, text.to_owned()));
        self.decider
            .ledger()
            .own()
            .visit(now, &Default::default(), |slot, _| keep(slot.key, slot.text));
        let (active, now) = (self.decider.active(), self.decider.now());
        for (key, text) in keys {
            let Some((domain, entries)) = Label::parse(&text) else { continue };
            if domain != NAMED_DOMAIN {
                continue;
            }
            let descriptors =
                [Descriptor { entries: &entries, limit_override: None, charge: None }];
            let request = Request { domain, descriptors: &descriptors, hits_addend: 0 };
            let plan = Plan::new(&active.limits, &request);
            let matched = plan.operations.iter().find(|operation| operation.key == key);
            let Some((matched, mut bucket)) = matched.zip(self.decider.ledger().own().bucket(key))
            else {
                continue;
            };
            let spent = bucket.charge(&matched.quota, Charge::Hits(0), now).before;
            let held = self.decider.ledger().own().held(key, now);
            let max = matched.quota.burst();
            assert!(spent + held <= max, "{text}: {spent} spent, {held} held of {max}");
        }
    }
}

/// Polls a future once; `None` if it is pending.
pub(crate) fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}
