//! The upstream, and the proxies before it: each with one worker.

use std::collections::BTreeMap;
use std::env;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use tempfile::TempDir;
use tollgate_benches::usage;
use tollgate_tests::issuer::{self, Issuer};
use tollgate_tests::proxy::Proxy;

use super::nodes::{Asked, Nodes};
use super::peers::{self, Peer, Place};

/// Longer than any run, and not longer than a token may live.
const TOKEN_SECONDS: u64 = 12 * 60 * 60;

/// Tollgate, where it only forwards.
pub(crate) const PLAIN: &str = "tollgate";

/// Tollgate, where it does all that it is for.
const DECIDING: &str = "tollgate: token, 3 limits";

/// Tollgate, where one answer is put together from so many of the upstream's.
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

/// The same with a proxy that was there before, which asks about each request twice.
const ASKING: &str = "envoy that asks tollgate";

/// What is asked of whom, and what it must say.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) address: SocketAddr,
    /// Whose CPU time and memory count.
    pub(crate) pids: Vec<u32>,
    pub(crate) request: Vec<u8>,
    pub(crate) status: u16,
    /// The case of Tollgate's that does the same.
    pub(crate) beside: Option<&'static str>,
}

impl Case {
    fn of(name: &'static str, proxy: &Proxy, request: &[u8], status: u16) -> Self {
        Self::at(
            proxy.address(),
            proxy.pid(),
            &Question { name, request: request.to_vec(), status },
        )
    }

    /// A question to the process that listens there.
    pub(crate) fn at(address: SocketAddr, pid: u32, question: &Question) -> Self {
        let Question { name, request, status } = question.clone();
        Self { name, address, pids: vec![pid], request, status, beside: None }
    }

    /// What its processes have used since they began.
    pub(crate) fn cpu_time(&self) -> io::Result<Duration> {
        self.pids.iter().map(|pid| usage::cpu_time(*pid)).sum()
    }

    /// What its processes keep in memory.
    pub(crate) fn resident_mib(&self) -> io::Result<f64> {
        let bytes: io::Result<u64> = self.pids.iter().map(|pid| usage::resident_bytes(*pid)).sum();
        Ok(bytes? as f64 / f64::from(1 << 20))
    }
}

/// What Tollgate is asked, and what it must say.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) name: &'static str,
    pub(crate) request: Vec<u8>,
    pub(crate) status: u16,
}

/// What a node with an edge is asked: to forward, to do all that it is for, and twice to refuse.
pub(crate) fn questions(issuer: &Issuer) -> anyhow::Result<[Question; 4]> {
    let token = issuer.token("ann", &json!({"exp": issuer::now() + TOKEN_SECONDS}))?;
    let decided = request("/orders/x", &format!("authorization: Bearer {token}\r\n"));
    Ok([
        Question { name: PLAIN, request: request("/open/x", ""), status: 200 },
        Question { name: DECIDING, request: decided, status: 200 },
        Question {
            name: "tollgate: no token, 401",
            request: request("/orders/x", ""),
            status: 401,
        },
        Question { name: "tollgate: no quota, 429", request: request("/spent/x", ""), status: 429 },
    ])
}

/// Starts the upstream: this program, which knows by its arguments that it is one.
pub(crate) async fn origin(own: &Path) -> anyhow::Result<Proxy> {
    Proxy::start(own, |_, at| Ok(vec!["edge".into(), "--origin".into(), at.to_string()])).await
}

/// All that runs; dropped, it ends.
pub(crate) struct Fleet {
    pub(crate) cases: Vec<Case>,
    /// What other people's proxies say that they are.
    pub(crate) versions: BTreeMap<&'static str, String>,
    /// Those that this machine lacks.
    pub(crate) absent: Vec<&'static str>,
    running: Vec<Proxy>,
    asked: Vec<Asked>,
}

/// Starts all of it, with this Tollgate or the one built beside this program. `open` is how many connections a proxy
/// may have at once.
pub(crate) async fn start(tollgate: Option<&Path>, open: usize) -> anyhow::Result<Fleet> {
    let own = env::current_exe().context("the path of this program")?;
    let origin = origin(&own).await?;
    let upstream = origin.address();
    let arrange = |_: &TempDir, at: SocketAddr| {
        Ok(vec!["edge".into(), "--bare".to_owned(), at.to_string(), upstream.to_string()])
    };
    let bare = Proxy::start(&own, arrange).await?;
    let issuer = Issuer::rsa("bench")?;
    let nodes = Nodes::new(tollgate, &issuer)?;
    let tollgate = nodes.edge(upstream, "", COMPOSED_ROUTE).await?;
    let logging = nodes.edge(upstream, "access.log", "").await?;
    let questions = questions(&issuer)?;
    let [forwarded, decided, unknown, spent] =
        questions.each_ref().map(|one| Case::at(tollgate.address(), tollgate.pid(), one));
    let [forwarding, deciding, ..] = questions.map(|one| one.request);
    let cases = vec![
        Case::of("upstream alone", &origin, &forwarding, 200),
        forwarded,
        decided,
        Case::of("tollgate: the same, logged", &logging, &deciding, 200),
        unknown,
        spent,
        Case::of(COMPOSED, &tollgate, &request("/composed", ""), 200),
        Case { beside: Some(PLAIN), ..Case::of("hyper alone", &bare, &forwarding, 200) },
    ];
    let mut fleet = Fleet {
        cases,
        versions: BTreeMap::new(),
        absent: Vec::new(),
        running: vec![origin, bare, tollgate, logging],
        asked: Vec::new(),
    };
    fleet.add_peers(Place { upstream, open }, &forwarding).await?;
    fleet.add_asking(&nodes, upstream, &deciding).await?;
    Ok(fleet)
}

impl Fleet {
    /// Other people's proxies, which only forward.
    async fn add_peers(&mut self, place: Place, request: &[u8]) -> anyhow::Result<()> {
        for Peer { name, program, version, arrange } in peers::all() {
            let Some(program) = program.filter(|program| program.is_file()) else {
                self.absent.push(name);
                continue;
            };
            self.versions.insert(name, peers::version(&program, version));
            let peer = Proxy::start(&program, |folder, at| arrange(folder, at, place)).await?;
            self.cases.push(Case { beside: Some(PLAIN), ..Case::of(name, &peer, request, 200) });
            self.running.push(peer);
        }
        Ok(())
    }

    /// An Envoy that asks a node of its own, whose work counts as the Envoy's does.
    async fn add_asking(
        &mut self,
        nodes: &Nodes,
        upstream: SocketAddr,
        request: &[u8],
    ) -> anyhow::Result<()> {
        let Some(program) = peers::envoy_program().filter(|program| program.is_file()) else {
            self.absent.push(ASKING);
            return Ok(());
        };
        let asked = nodes.asked()?;
        let decide = asked.address();
        let arrange =
            |folder: &TempDir, at: SocketAddr| peers::asking(folder, at, upstream, decide);
        let envoy = Proxy::start(&program, arrange).await?;
        let pids = vec![envoy.pid(), asked.pid()];
        let case = Case::of(ASKING, &envoy, request, 200);
        self.cases.push(Case { pids, beside: Some(DECIDING), ..case });
        self.running.push(envoy);
        self.asked.push(asked);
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
