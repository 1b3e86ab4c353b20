//! A decision's cost without the network: the adapter is called in process with encoded messages.
//! The minimum of many short samples is robust against machine noise.

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use futures_util::FutureExt as _;
use prost::Message as _;
use tokio::runtime::Handle;
use tollgate_config::{Config, IssueSettings, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::Clock as _;
use tollgate_proto::authorization::CheckResponse;
use tollgate_registry::{KeySpec, Registry};
use tollgate_runtime::clock::SystemClock;
use tollgate_service::CallInfo;
use tollgate_service::authorize::{AuthzService, SharedAuthState, authorization};
use tollgate_service::decide::Decider;
use tollgate_service::grpc::ExtAuthz;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::{Api, EventQueue};
use tollgate_telemetry::trace::{TraceOptions, TraceSampler};
use tollgate_tests::issuer::Issuer;

use super::cases::{self, Case};
use crate::load::method::code_of;
use crate::load::report::{Report, Summary};
use crate::load::runner::fastest_nanos;

/// The name for `--case`.
pub(crate) const NAME: &str = "in-process";

/// Calls of a reading: about a millisecond, so that many of them meet no interruption.
const CALLS: u32 = 200;

/// Room for a response, as a node reserves it.
const RESPONSE_BYTES: usize = 2_048;

/// A node's ext_authz service, without the node.
pub(crate) struct AuthzFixture {
    service: ExtAuthz,
    decider: Arc<Decider>,
    secret: KeySecret,
    config: Config,
    sources: SharedAuthState,
    /// An API key of the tier `pro`.
    key: String,
}

impl AuthzFixture {
    /// Trusts this issuer. Nothing is fetched, so nothing runs on `runtime`.
    pub(crate) fn new(issuer: &Issuer, runtime: Handle) -> anyhow::Result<Self> {
        // Nothing polls the keys here, so they would become stale on a slow machine.
        let sections = cases::sections(issuer)?
            .replace("authorization: {", "authorization: {max_staleness: 0s, ");
        let config = Config::parse("bench", &sections, Path::new(""))?;
        let secret = KeySecret::new([9; 16]);
        let bounds = store::ShardBounds { keys_max: 1 << 16, bytes_max: 1 << 26 };
        let empty = ActiveConfig::new(Vec::new(), ResponseOptions::default(), &secret);
        let clock = Arc::new(SystemClock::start());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let options =
            KeySpec { client: "shop".into(), tier: Some("pro".into()), ..KeySpec::default() };
        let issuing = IssueSettings::default();
        let created = registry.create_key(&issuing, options, clock.wall()).now_or_never();
        let key = created.context("memory waits")??.text;
        let decider = Arc::new(Decider::new(empty, secret, bounds, clock));
        // As in a node whose traces are on, and which samples none of these calls.
        let sampler = TraceSampler { is_parent_based: true, ratio: 0.0 };
        decider.tracer().enable(TraceOptions {
            sampler,
            queue_max: 1,
            batch_max: 1,
            ..Default::default()
        });
        decider.activity().enable(EventQueue::new(Arc::clone(decider.clock())));
        let service = ExtAuthz::new(AuthzService::new(Arc::clone(&decider), Api::ExtAuthz));
        let sources = SharedAuthState::new(registry, runtime);
        let fixture = Self { service, decider, secret, config, sources, key };
        fixture.reload()?;
        Ok(fixture)
    }

    /// Reloads the configuration, which clears the token cache.
    pub(crate) fn reload(&self) -> anyhow::Result<()> {
        let domains = self.config.domains()?;
        let active = ActiveConfig::new(domains, ResponseOptions::default(), &self.secret);
        let authorization = authorization(&self.config.authorization, &self.sources);
        self.decider.replace(active.with_authorization(Arc::new(authorization)));
        Ok(())
    }

    /// A valid API key.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// The encoded response if it is ready at once, as it is when the keys are loaded.
    pub(crate) fn check(&self, message: &[u8]) -> Option<Vec<u8>> {
        let mut response = Vec::with_capacity(RESPONSE_BYTES);
        self.service
            .answer_encoded(message, CallInfo::default(), &mut response)
            .now_or_never()??;
        Some(response)
    }

    /// The decoded response.
    pub(crate) fn response(&self, message: &[u8]) -> anyhow::Result<CheckResponse> {
        let response = self.check(message).context("the call waits or was declined")?;
        Ok(CheckResponse::decode(&*response)?)
    }
}

/// Measures one case.
pub(crate) fn measure(
    case: &Case,
    service: &AuthzFixture,
    issuer: &Issuer,
    report: &mut Report,
) -> anyhow::Result<()> {
    let message = case.request(issuer, service.key())?.encode_to_vec();
    let response = service.response(&message)?;
    ensure!(code_of(&response) == case.expected, "{}: {response:?}", case.name);
    let nanos = fastest_nanos(CALLS, || service.check(black_box(&message)));
    report
        .row(NAME, &[("case", case.name)])
        .add("ns/decision", nanos, case.goal_nanos.map_or(Summary::Median, Summary::AtMost))
        .median("allocations/decision", case.allocations as f64);
    Ok(())
}
