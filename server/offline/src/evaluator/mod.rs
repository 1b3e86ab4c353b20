//! A single node's deciding code with empty counters, whose clock moves only when it is told to.

mod apis;
mod edge;
mod judge;
mod proxy;
mod request;
mod schedule;

use std::cell::OnceCell;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tollgate_config::{Config, Domains, Report};
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock as _, ManualClock, Wall};
use tollgate_registry::Registry;
use tollgate_service::authorize::{AuthzService, SharedAuthState, authorization};
use tollgate_service::decide::Decider;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::Api;

use self::apis::Apis;
use self::edge::OfflineEdge;
use self::judge::Judge;
pub(crate) use self::judge::{LoggedCosts, Settlement};
use self::proxy::has_conditions;
pub(crate) use self::request::{
    Exchange, Forwarded, LogDetails, Outcome, Request, Upstream, UpstreamResponse,
};
pub(crate) use self::schedule::Event;
use self::schedule::Schedule;

/// No result depends on it, and nobody can send a request.
const SECRET: KeySecret = KeySecret::new([0; 16]);

/// A valid configuration, from which any number of evaluators can start.
pub struct OfflineConfig {
    pub(crate) config: Config,
    pub(crate) domains: Domains,
    runtime: Runtime,
}

/// One history of requests under a configuration.
pub struct Evaluator {
    file: Rc<OfflineConfig>,
    clock: Arc<ManualClock>,
    registry: Arc<Registry>,
    judge: Judge,
    /// Present if requests get whole responses. Otherwise they get only decisions.
    edge: Option<OfflineEdge>,
    apis: OnceCell<Apis>,
    schedule: Schedule,
    ids: u64,
}

impl OfflineConfig {
    /// Loads a file without its secrets.
    ///
    /// # Errors
    /// Everything that is wrong in it, or in the files that it names.
    pub fn load(path: &Path) -> Result<Rc<Self>, Report> {
        Self::new(Config::load_offline(path)?)
    }

    /// Reads the rate-limit files of a configuration.
    ///
    /// # Errors
    /// Everything that is wrong in them.
    pub fn new(config: Config) -> Result<Rc<Self>, Report> {
        let no_runtime = |error: io::Error| {
            tollgate_config::Issue::with_file("tollgate", format!("cannot start: {error}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.map_err(no_runtime)?;
        Ok(Rc::new(Self { domains: config.domains()?, config, runtime }))
    }

    /// The IDs of all routes, in the file's order.
    pub fn route_ids(&self) -> Vec<Arc<str>> {
        let routes = self.config.authorization.table.routes.iter();
        let mut all: Vec<_> = routes.map(|(_, route)| (route.index, &route.id)).collect();
        all.sort_unstable();
        all.dedup();
        all.into_iter().map(|(_, id)| Arc::clone(id)).collect()
    }

    /// Runs a future that uses evaluators.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        LocalSet::new().block_on(&self.runtime, future)
    }
}

impl Evaluator {
    /// An evaluator whose clock shows `now`, and whose requests get only decisions.
    pub fn new(file: &Rc<OfflineConfig>, now: Wall) -> Self {
        let OfflineConfig { config, domains, runtime } = &**file;
        // A node that has run since 1970 is past every cold start.
        let clock = Arc::new(ManualClock::default());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let sources = SharedAuthState::new(Arc::clone(&registry), runtime.handle().clone());
        let authorization = authorization(&config.authorization, &sources.without_fetching());
        let active = ActiveConfig::new(domains.clone(), config.responses.clone(), &SECRET);
        let active = active.with_authorization(Arc::new(authorization));
        let ledger = config.ledger;
        let bounds = ShardBounds { keys_max: ledger.keys_max, bytes_max: ledger.bytes_max };
        let decider = Decider::new(active, SECRET, bounds, Arc::clone(&clock) as _);
        let decider = Arc::new(decider.with_reservations_max(ledger.reservations_max));
        let service = AuthzService::new(Arc::clone(&decider), Api::Edge);
        let has_conditions =
            config.authorization.table.routes.iter().any(|it| has_conditions(it.0));
        let judge = Judge { active: decider.snapshot(), decider, service, has_conditions };
        let evaluator = Self {
            file: Rc::clone(file),
            clock,
            registry,
            judge,
            edge: None,
            apis: OnceCell::new(),
            schedule: Schedule::default(),
            ids: 0,
        };
        evaluator.set_clock(now);
        evaluator
    }

    /// Has the edge handle the requests of its routes, and keeps their responses.
    pub(crate) fn with_responses(self) -> Self {
        Self { edge: Some(OfflineEdge::new(&self.judge, &self.file.config)), ..self }
    }

    pub(crate) fn now(&self) -> Wall {
        self.clock.wall()
    }

    /// The address of a request's client, behind the file's trusted proxies.
    pub(crate) fn client(&self, request: &Request) -> Option<IpAddr> {
        self.judge.client(request)
    }

    /// A number that this evaluator has not returned before.
    pub(crate) const fn next_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    /// An earlier time has no effect.
    fn set_clock(&self, to: Wall) {
        self.clock.advance(to.since(self.now()));
        self.registry.set_synced(self.clock.monotonic(), Duration::ZERO);
    }
}
