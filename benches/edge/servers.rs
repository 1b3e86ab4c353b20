//! The upstream and the proxies in front of it, each with one worker.

use std::collections::BTreeMap;
use std::env;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use tempfile::TempDir;
use tollgate_benches::{program, usage};
use tollgate_tests::issuer::{self, Issuer};
use tollgate_tests::proxy::Proxy;

use super::nodes::{DecisionNode, NodeLauncher};
use super::other_proxies::{self, OtherProxy, ProxySetup};

/// Longer than any run, and not longer than a token may live.
const TOKEN_SECONDS: u64 = 12 * 60 * 60;

/// Tollgate, forwarding only.
pub(crate) const PLAIN: &str = "tollgate";

/// The floor of a proxy in Rust.
pub(crate) const HYPER: &str = "hyper alone";

/// Tollgate with authentication and limits.
const DECIDING: &str = "tollgate: token, 3 limits";

/// Tollgate composing one response from several upstream calls.
pub(crate) const COMPOSED: &str = "tollgate: 3 legs in one";
pub(crate) const LEGS: u32 = 3;

const COMPOSED_ROUTE: &str = "  - id: composed
    match: {path: /composed}
    require: none
    compose:
      legs:
        - {name: a, service: origin, path: /open/a}
        - {name: b, service: origin, path: /open/b}
        - {name: c, service: origin, path: /open/c}
";

/// The same checks through Envoy, which calls Tollgate twice per request.
const VIA_ENVOY: &str = "envoy that asks tollgate";

/// A target, a request and the expected status.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) address: SocketAddr,
    /// Whose CPU time and memory count.
    pub(crate) pids: Vec<u32>,
    pub(crate) request: Vec<u8>,
    pub(crate) status: u16,
    /// The equivalent Tollgate case.
    pub(crate) compare_with: Option<&'static str>,
}

impl Case {
    fn for_proxy(name: &'static str, proxy: &Proxy, request: &[u8], status: u16) -> Self {
        Self::at(
            proxy.address(),
            proxy.pid(),
            &Scenario { name, request: request.to_vec(), status },
        )
    }

    /// A scenario against the process at this address.
    pub(crate) fn at(address: SocketAddr, pid: u32, scenario: &Scenario) -> Self {
        let Scenario { name, request, status } = scenario.clone();
        Self { name, address, pids: vec![pid], request, status, compare_with: None }
    }

    /// What its processes have used since they began.
    pub(crate) fn cpu_time(&self) -> io::Result<Duration> {
        self.pids.iter().map(|pid| usage::cpu_time(*pid)).sum()
    }

    /// What its processes keep in memory.
    pub(crate) fn resident_bytes(&self) -> io::Result<u64> {
        self.pids.iter().map(|pid| usage::resident_bytes(*pid)).sum()
    }

    /// The same in MiB.
    pub(crate) fn resident_mib(&self) -> io::Result<f64> {
        Ok(self.resident_bytes()? as f64 / f64::from(1 << 20))
    }
}

/// A request and its expected status.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) request: Vec<u8>,
    pub(crate) status: u16,
}

/// The edge scenarios: plain forwarding, authentication with limits, and two refusals.
pub(crate) fn scenarios(issuer: &Issuer) -> anyhow::Result<[Scenario; 4]> {
    let token = issuer.token("ann", &json!({"exp": issuer::now() + TOKEN_SECONDS}))?;
    let decided = request("/orders/x", &format!("authorization: Bearer {token}\r\n"));
    Ok([
        Scenario { name: PLAIN, request: request("/open/x", ""), status: 200 },
        Scenario { name: DECIDING, request: decided, status: 200 },
        Scenario {
            name: "tollgate: no token, 401",
            request: request("/orders/x", ""),
            status: 401,
        },
        Scenario { name: "tollgate: no quota, 429", request: request("/spent/x", ""), status: 429 },
    ])
}

/// Starts the upstream: this program, which knows by its arguments that it is one.
pub(crate) async fn origin(own: &Path) -> anyhow::Result<Proxy> {
    Proxy::start(own, |_, at| Ok(vec!["edge".into(), "--origin".into(), at.to_string()])).await
}

/// All running processes; killed on drop.
pub(crate) struct Fleet {
    pub(crate) cases: Vec<Case>,
    /// The third-party proxies' versions.
    pub(crate) versions: BTreeMap<&'static str, String>,
    /// Those that this machine lacks, each with where it was looked for.
    pub(crate) skipped: Vec<String>,
    running: Vec<Proxy>,
    decision_nodes: Vec<DecisionNode>,
}

/// Starts all of it, with this Tollgate or the one built beside this program. `open` is how many
/// connections a proxy may have at once.
pub(crate) async fn start(tollgate: Option<&Path>, open: usize) -> anyhow::Result<Fleet> {
    let own = env::current_exe().context("the path of this program")?;
    let origin = origin(&own).await?;
    let upstream = origin.address();
    let prepare = |_: &TempDir, at: SocketAddr| {
        Ok(vec!["edge".into(), "--bare".to_owned(), at.to_string(), upstream.to_string()])
    };
    let bare = Proxy::start(&own, prepare).await?;
    let issuer = Issuer::rsa("bench")?;
    let nodes = NodeLauncher::new(tollgate, &issuer)?;
    let tollgate = nodes.edge(upstream, "", COMPOSED_ROUTE).await?;
    let logging = nodes.edge(upstream, "access.log", "").await?;
    let scenarios = scenarios(&issuer)?;
    let [forwarded, decided, unknown, spent] =
        scenarios.each_ref().map(|one| Case::at(tollgate.address(), tollgate.pid(), one));
    let [forwarding, deciding, ..] = scenarios.map(|one| one.request);
    let cases = vec![
        Case::for_proxy("upstream alone", &origin, &forwarding, 200),
        forwarded,
        decided,
        Case::for_proxy("tollgate: the same, logged", &logging, &deciding, 200),
        unknown,
        spent,
        Case::for_proxy(COMPOSED, &tollgate, &request("/composed", ""), 200),
        Case { compare_with: Some(PLAIN), ..Case::for_proxy(HYPER, &bare, &forwarding, 200) },
    ];
    let mut fleet = Fleet {
        cases,
        versions: BTreeMap::new(),
        skipped: Vec::new(),
        running: vec![origin, bare, tollgate, logging],
        decision_nodes: Vec::new(),
    };
    fleet.add_other_proxies(ProxySetup { upstream, connections_max: open }, &forwarding).await?;
    fleet.add_envoy_with_tollgate(&nodes, upstream, &deciding).await?;
    Ok(fleet)
}

impl Fleet {
    fn or_skip(&mut self, name: &str, program: Result<PathBuf, String>) -> Option<PathBuf> {
        program.map_err(|why| self.skipped.push(format!("{name}: {why}"))).ok()
    }

    /// Other people's proxies, which only forward.
    async fn add_other_proxies(&mut self, setup: ProxySetup, request: &[u8]) -> anyhow::Result<()> {
        for OtherProxy { name, program, version, prepare } in other_proxies::all() {
            let Some(program) = self.or_skip(name, program) else { continue };
            self.versions.insert(name, program::version(&program, version));
            let peer = Proxy::start(&program, |dir, at| prepare(dir, at, setup)).await?;
            self.cases.push(Case {
                compare_with: Some(PLAIN),
                ..Case::for_proxy(name, &peer, request, 200)
            });
            self.running.push(peer);
        }
        Ok(())
    }

    /// Adds an Envoy that calls its own node; the cost of both counts.
    async fn add_envoy_with_tollgate(
        &mut self,
        nodes: &NodeLauncher,
        upstream: SocketAddr,
        request: &[u8],
    ) -> anyhow::Result<()> {
        let Some(program) = self.or_skip(VIA_ENVOY, other_proxies::envoy_program()) else {
            return Ok(());
        };
        let node = nodes.decision_node()?;
        let decide = node.address();
        let prepare = |dir: &TempDir, at: SocketAddr| {
            other_proxies::envoy_with_tollgate(dir, at, upstream, decide)
        };
        let envoy = Proxy::start(&program, prepare).await?;
        let pids = vec![envoy.pid(), node.pid()];
        let case = Case::for_proxy(VIA_ENVOY, &envoy, request, 200);
        self.cases.push(Case { pids, compare_with: Some(DECIDING), ..case });
        self.running.push(envoy);
        self.decision_nodes.push(node);
        Ok(())
    }
}

/// A request as browsers and clients send it.
fn request(path: &str, more: &str) -> Vec<u8> {
    format!(
        "GET {path} HTTP/1.1\r\nhost: api.example.com\r\naccept: application/json\r\n\
         accept-encoding: gzip, deflate\r\nuser-agent: bench/1.0\r\n{more}\r\n"
    )
    .into_bytes()
}
