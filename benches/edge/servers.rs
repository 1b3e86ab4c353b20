//! The upstream and the proxies in front of it, each with one worker.

use std::env;
use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;
use tempfile::TempDir;
use tollgate_tests::issuer::{self, Issuer};
use tollgate_tests::proxy::Proxy;

use super::nodes;
use super::other_proxies::{self, OtherProxy, ProxySetup};
use crate::load::process::ServerProcess;
use crate::load::program;
use crate::load::report::Report;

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
    /// The processes whose CPU time and memory count.
    pub(crate) pids: Vec<u32>,
    pub(crate) request: Vec<u8>,
    pub(crate) status: u16,
    /// The equivalent Tollgate case.
    pub(crate) compare_with: Option<&'static str>,
}

impl Case {
    /// A request that another proxy forwards.
    fn for_proxy(name: &'static str, proxy: &Proxy, request: &[u8]) -> Self {
        let (address, pids) = (proxy.address(), vec![proxy.pid()]);
        Self {
            name,
            address,
            pids,
            request: request.into(),
            status: 200,
            compare_with: Some(PLAIN),
        }
    }

    pub(crate) fn for_node(node: &ServerProcess, scenario: &Scenario) -> Self {
        let Scenario { name, request, status } = scenario.clone();
        let (address, pids) = (node.address(), vec![node.pid()]);
        Self { name, address, pids, request, status, compare_with: None }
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

/// The same request, counted by its address and by a header.
pub(crate) fn key_scenarios() -> [Scenario; 2] {
    let scenario = |name, path| Scenario {
        name,
        request: request(path, "x-tenant: acme-corp\r\n"),
        status: 200,
    };
    [scenario("tollgate: limit by ip", "/a/x"), scenario("tollgate: limit by header", "/b/x")]
}

/// Starts this program as the upstream.
pub(crate) async fn origin() -> anyhow::Result<Proxy> {
    Proxy::start(&env::current_exe()?, |_, at| Ok(vec!["origin".into(), at.to_string()])).await
}

/// All running processes; killed on drop.
pub(crate) struct Fleet {
    pub(crate) cases: Vec<Case>,
    _proxies: Vec<Proxy>,
    _nodes: Vec<ServerProcess>,
}

/// Starts every proxy that this machine has, and notes their versions and the missing ones.
pub(crate) async fn start(
    binary: &Path,
    connections_max: usize,
    report: &mut Report,
) -> anyhow::Result<Fleet> {
    let origin = origin().await?;
    let upstream = origin.address();
    let prepare = |_: &TempDir, at: SocketAddr| {
        Ok(vec!["bare-hyper".into(), at.to_string(), upstream.to_string()])
    };
    let bare = Proxy::start(&env::current_exe()?, prepare).await?;
    let issuer = Issuer::rsa("bench")?;
    let mut composing = nodes::edge(&issuer, upstream, "")?;
    composing.config.push_str(COMPOSED_ROUTE);
    let tollgate = composing.start(binary)?;
    let logging = nodes::edge(&issuer, upstream, "access.log")?.start(binary)?;
    let [plain, deciding, unknown, spent] = &scenarios(&issuer)?;
    let composed = Scenario { name: COMPOSED, request: request("/composed", ""), status: 200 };
    let mut cases = vec![
        Case { compare_with: None, ..Case::for_proxy("upstream alone", &origin, &plain.request) },
        Case::for_node(&tollgate, plain),
        Case::for_node(&tollgate, deciding),
        Case { name: "tollgate: the same, logged", ..Case::for_node(&logging, deciding) },
        Case::for_node(&tollgate, unknown),
        Case::for_node(&tollgate, spent),
        Case::for_node(&tollgate, &composed),
        Case::for_proxy(HYPER, &bare, &plain.request),
    ];
    let (mut proxies, mut nodes) = (vec![origin, bare], vec![tollgate, logging]);
    let setup = ProxySetup { upstream, connections_max };
    for OtherProxy { name, program, version, prepare } in other_proxies::all() {
        let Some(program) = program::or_skip(name, program, report) else { continue };
        report.note(format!("{name} {}", program::version(&program, version)));
        let proxy = Proxy::start(&program, |dir, at| prepare(dir, at, setup)).await?;
        cases.push(Case::for_proxy(name, &proxy, &plain.request));
        proxies.push(proxy);
    }
    if let Some(program) = program::or_skip(VIA_ENVOY, other_proxies::envoy_program(), report) {
        let node = nodes::decision_node(&issuer)?.start(binary)?;
        let prepare = |dir: &TempDir, at: SocketAddr| {
            other_proxies::envoy_with_tollgate(dir, at, upstream, node.address())
        };
        let envoy = Proxy::start(&program, prepare).await?;
        let pids = vec![envoy.pid(), node.pid()];
        let case = Case::for_proxy(VIA_ENVOY, &envoy, &deciding.request);
        cases.push(Case { pids, compare_with: Some(DECIDING), ..case });
        proxies.push(envoy);
        nodes.push(node);
    }
    Ok(Fleet { cases, _proxies: proxies, _nodes: nodes })
}

/// A request as browsers and clients send it.
pub(super) fn request(path: &str, more: &str) -> Vec<u8> {
    format!(
        "GET {path} HTTP/1.1\r\nhost: api.example.com\r\naccept: application/json\r\n\
         accept-encoding: gzip, deflate\r\nuser-agent: bench/1.0\r\n{more}\r\n"
    )
    .into_bytes()
}
