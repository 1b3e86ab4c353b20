//! Builds the services of the decide and http listeners.

use std::sync::Arc;

use tollgate_config::{Cluster, Config};
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls::SecretTls;
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_runtime::cores::BoxServe;
use tollgate_runtime::drain::DrainSignal;
use tollgate_service::authorize::{AuthzService, HttpAuthz, Queue};
use tollgate_service::authorize_api::AuthorizeApi;
use tollgate_service::decide::Decider;
use tollgate_service::decision_api::{self, DecisionApi, LeaseService};
use tollgate_service::edge_control;
use tollgate_service::grpc::{
    ExtAuthz, ExtProc, GrpcServer, Health, Http2Bounds, RateLimit, Router, Services, Stopwatches,
};
use tollgate_service::holds::Holder;
use tollgate_service::http::{DecideHttp, DecisionApiHttp};
use tollgate_telemetry::activity::Api;

use super::listener_access::ListenerAccess;

/// The adapter of the decide listener.
pub(super) fn decision_api(
    config: &Config,
    decider: &Arc<Decider>,
    access: &Arc<AccessControl>,
) -> DecisionApi {
    let (decider, access) = (Arc::clone(decider), Arc::clone(access));
    let shared = decision_api::Shared { decider, access, bounds: config.bounds.request_bounds() };
    DecisionApi::new(shared, config.listeners.decide_access())
}

/// The http listener's handler.
pub(super) fn decide_http(
    config: &Config,
    decider: &Arc<Decider>,
    decision_api: DecisionApi,
    state: HealthState,
    registry: Arc<Registry>,
    access: &ListenerAccess,
) -> DecideHttp {
    let (statistics, clock) = (decider.statistics(), decider.clock());
    let authorize_api = AuthorizeApi::beside(&decision_api, Arc::clone(&registry));
    let authorize =
        AuthzService::new(Arc::clone(decider), Api::ForwardAuth).with_registry(registry);
    let gate = decision_api.gate(access.http_anonymous.clone(), Arc::default());
    DecideHttp {
        gate,
        rate_limit: RateLimit::beside(&decision_api, Api::Json),
        stopwatch: statistics.json.stopwatch(Arc::clone(clock)),
        decision_api: DecisionApiHttp::new(
            decision_api,
            authorize_api,
            statistics.decision_api.stopwatch(Arc::clone(clock)),
        ),
        state,
        authorize: HttpAuthz::new(&authorize, config.listeners.passes_reserved_headers)
            .with_certificate_header(config.listeners.certificate_header.clone()),
        proxies: config.listeners.authorizing_proxies.clone().into(),
    }
}

/// The services of the decide listener.
pub(super) struct DecideServices {
    pub(super) health: Health,
    pub(super) decision_api: DecisionApi,
    pub(super) edges: edge_control::ControlService,
    pub(super) budget: MemoryBudget,
    pub(super) registry: Arc<Registry>,
    pub(super) holder: Arc<Holder>,
    /// The result of [`secret_tls`].
    pub(super) secret: Option<SecretTls>,
}

/// The TLS by which a member's gRPC listener without certificates serves edges and agents that have
/// the cluster's secret.
pub(super) fn secret_tls(config: &Config) -> anyhow::Result<Option<SecretTls>> {
    let Some(cluster) = &config.cluster else { return Ok(None) };
    if config.listeners.decide_tls.is_some() {
        return Ok(None);
    }
    Ok(Some(cluster.secret_tls()?))
}

/// Returns the factory of each decide core's gRPC server.
pub(super) fn decide(
    config: &Config,
    decider: &Arc<Decider>,
    DecideServices { health, decision_api, edges, budget, registry, holder, secret }: DecideServices,
    access: &ListenerAccess,
    draining: DrainSignal,
) -> impl Fn(usize) -> BoxServe + Send + Sync + 'static {
    let (age, body_bytes_max) = (config.listeners.decide_age, config.bounds.message_bytes_max);
    let (rate_limit, health) = (RateLimit::beside(&decision_api, Api::Rls), health.service());
    let queue = Queue::new(draining.clone(), config.node.drain_timeout);
    let authorization = AuthzService::new(Arc::clone(decider), Api::ExtAuthz).with_queue(queue);
    let authorization = ExtAuthz::new(authorization.with_registry(Arc::clone(&registry)));
    let leases =
        LeaseService::new(decision_api.clone(), config.listeners.lease_from.clone().into());
    let secrets = config.cluster.iter().flat_map(Cluster::secrets);
    let edge_tokens = secrets.filter_map(|secret| edge_control::edge_token(secret.as_bytes()));
    let gate = Some(decision_api.gate(access.decide_anonymous.clone(), edge_tokens.collect()));
    let acceptor = access.decide.tls.clone();
    let authorize_api = AuthorizeApi::beside(&decision_api, Arc::clone(&registry));
    let processor = ExtProc::new(decider, Arc::clone(&registry), holder, config.node.drain_timeout);
    let services = Services {
        processor,
        rate_limit,
        authorize_api,
        authorization,
        decision_api,
        leases,
        registry,
        edges,
        health,
    };
    let (statistics, clock) = (Arc::clone(decider.statistics()), Arc::clone(decider.clock()));
    move |_| {
        let stopwatches = Stopwatches {
            rls: statistics.rls.stopwatch(Arc::clone(&clock)),
            authorization: statistics.authorization.stopwatch(Arc::clone(&clock)),
            decision_api: statistics.decision_api.stopwatch(Arc::clone(&clock)),
        };
        let (draining, acceptor) = (draining.clone(), acceptor.clone());
        let router = Router::new(services.clone(), body_bytes_max, draining.clone(), stopwatches);
        let bounds = Http2Bounds::default();
        let secret = secret.clone();
        GrpcServer { router, gate: gate.clone(), bounds, budget, acceptor, secret, age, draining }
            .boxed()
    }
}
