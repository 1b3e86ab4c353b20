//! What a decision costs beside the wire: the adapter is called in this process, with messages that are
//! decoded already. The least of many short readings is near to the truth, whatever else the machine does.

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use futures_util::FutureExt as _;
use serde::Serialize;
use tokio::runtime::Handle;
use tollgate_benches::clock::Stopwatch;
use tollgate_benches::method::code_of;
use tollgate_config::{Answers, Config, Issuing};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::Clock as _;
use tollgate_proto::authorization::{CheckRequest, CheckResponse};
use tollgate_registry::{Registry, Wanted};
use tollgate_runtime::clock::SystemClock;
use tollgate_service::authorize::{Authorize, Sources, authorization};
use tollgate_service::decide::{Active, Decider};
use tollgate_service::grpc::ExtAuthz;
use tollgate_tests::issuer::Issuer;

use super::cases::{self, Case};

/// The name that `--case` knows it by.
pub(crate) const NAME: &str = "in-process";

/// Readings of each case.
const ROUNDS: usize = 1_000;

/// Calls of a reading: about a millisecond, so that many of them meet no interruption.
const CALLS: u32 = 200;

/// What was found of one case.
#[derive(Debug, Serialize)]
pub(crate) struct InProcess {
    pub(crate) case: &'static str,
    /// Of the quickest reading.
    pub(crate) nanos_per_decision: f64,
    pub(crate) goal_nanos: Option<f64>,
    pub(crate) allocations_per_decision: u64,
}

/// What a node answers ext_authz with, without the node.
pub(crate) struct Judge {
    service: ExtAuthz,
    decider: Arc<Decider>,
    secret: KeySecret,
    config: Config,
    sources: Sources,
    /// An API key of the tier `pro`.
    key: String,
}

impl Judge {
    /// One that knows the clients of this issuer. Nothing is fetched, so nothing runs on `runtime`.
    pub(crate) fn new(issuer: &Issuer, runtime: Handle) -> anyhow::Result<Self> {
        let config = Config::parse("bench", &cases::sections(issuer)?, Path::new(""))?;
        let secret = KeySecret::new([9; 16]);
        let bounds = store::Bounds { keys_max: 1 << 16, bytes_max: 1 << 26 };
        let nothing = Active::new(Vec::new(), Answers::default(), &secret);
        let clock = Arc::new(SystemClock::start());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let wanted =
            Wanted { client: "shop".into(), tier: Some("pro".into()), ..Wanted::default() };
        let issuing = Issuing::default();
        let made = registry.create_key(&issuing, wanted, clock.wall()).now_or_never();
        let key = made.context("memory waits")??.text;
        let decider = Arc::new(Decider::new(nothing, secret, bounds, clock));
        let service = ExtAuthz::new(Authorize::new(Arc::clone(&decider), "ext_authz"));
        let sources = Sources::new(registry, runtime);
        let judge = Self { service, decider, secret, config, sources, key };
        judge.forget()?;
        Ok(judge)
    }

    /// Loads the configuration anew: tokens that were verified before it are new ones.
    pub(crate) fn forget(&self) -> anyhow::Result<()> {
        let domains = self.config.domains()?;
        let active = Active::new(domains, Answers::default(), &self.secret);
        let authorization = authorization(&self.config.authorization, &self.sources);
        self.decider.replace(active.authorizing(Arc::new(authorization)));
        Ok(())
    }

    /// What a client shows that has a key.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// What is answered at once, as everything is whose keys are known.
    pub(crate) fn answer(&self, message: &CheckRequest) -> Option<CheckResponse> {
        self.service.answer(message, None).now_or_never()
    }
}

/// Reads one case.
pub(crate) fn measure(case: &Case, judge: &Judge, issuer: &Issuer) -> anyhow::Result<InProcess> {
    let message = case.request(issuer, judge.key())?;
    let answer = judge.answer(&message).context("the judge waits")?;
    ensure!(code_of(&answer) == case.expected, "{}: {answer:?}", case.name);
    let mut least = f64::INFINITY;
    for _ in 0..ROUNDS {
        let begun = Stopwatch::start();
        for _ in 0..CALLS {
            black_box(judge.answer(black_box(&message)));
        }
        least = least.min(begun.passed().as_secs_f64() * 1e9 / f64::from(CALLS));
    }
    Ok(InProcess {
        case: case.name,
        nanos_per_decision: least,
        goal_nanos: case.goal_nanos,
        allocations_per_decision: case.allocations,
    })
}
