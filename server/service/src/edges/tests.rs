//! An edge and a node over a real connection: who is let in, and what comes through.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_api::role::{ListenerPermissions, Permission, PermissionSet};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::Clock as _;
use tollgate_core::traffic::Phase;
use tollgate_proto::edge::edges_server::EdgesServer;
use tollgate_registry::Registry;
use tollgate_registry::access::{Access, Wanted as NewToken};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::drain::Drain;

use super::*;
use crate::authorize::{Sources, testing};
use crate::decide::Decider;
use crate::rollouts::Wanted;

const WAIT_MAX: Duration = Duration::from_secs(20);

struct Node {
    registry: Arc<Registry>,
    attached: Arc<Attached>,
    access: Arc<Access>,
    address: SocketAddr,
    drain: Drain,
    tasks: JoinSet<()>,
}

impl Node {
    async fn start(everybody: PermissionSet, secret: Option<&str>) -> Self {
        let clock = Arc::new(SystemClock::start());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let attached = Arc::<Attached>::default();
        let access = Arc::new(Access::of_nobody(Arc::clone(&clock) as _));
        let drain = Drain::new();
        let service = Service::new(Parts {
            registry: Arc::clone(&registry),
            attached: Arc::clone(&attached),
            access: Arc::clone(&access),
            listener: ListenerPermissions { listener: "decide", everybody },
            secret: secret.map(|secret| PeerSecret::new(secret.as_bytes())),
            clock,
            draining: drain.watch(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut tasks = JoinSet::new();
        let known = Arc::clone(&registry);
        tasks.spawn(async move { known.follow_records().await });
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let service = hyper_util::service::TowerToHyperService::new(EdgesServer::new(
                    service.clone(),
                ));
                let builder =
                    hyper::server::conn::http2::Builder::new(hyper_util::rt::TokioExecutor::new());
                let stream = hyper_util::rt::TokioIo::new(stream);
                connections
                    .spawn(async move { drop(builder.serve_connection(stream, service).await) });
            }
        });
        Self { registry, attached, access, address, drain, tasks }
    }

    /// An edge whose file names this node.
    fn edge(&self, secret: Option<&str>, token: Option<&str>) -> (Arc<Decider>, JoinSet<()>) {
        let decider = testing::decider(Arc::new(SystemClock::start()));
        let file = format!(
            "listeners: {{edge: {{address: '127.0.0.1:0', decided_by: nodes}}}}
upstreams:
  nodes: {{endpoints: ['{}'], protocol: http2}}
  shop: {{endpoints: ['10.0.0.1:80']}}
  next: {{endpoints: ['10.0.0.2:80']}}
routes: [{{id: orders, require: none, upstream: {{service: shop}}}}]
rollouts: {{orders-2: {{routes: [orders], from: shop, to: next}}}}",
            self.address
        );
        let sources = Sources::new(Registry::none(), Handle::current());
        testing::load(&decider, &sources, &file);
        let secret = secret.map(|secret| PeerSecret::new(secret.as_bytes()));
        let token = token.map(|token| HeaderValue::from_str(&format!("Bearer {token}")).unwrap());
        let attach = Attach::new(Arc::clone(&decider), "pod-1".into(), secret, token);
        let mut tasks = JoinSet::new();
        tasks.spawn(attach.run());
        (decider, tasks)
    }

    async fn change(&self, decider: &Decider, wanted: Wanted) {
        let rollouts = Arc::clone(&decider.active().authorization.rollouts);
        let now = SystemClock::start().wall();
        wanted.make(&self.registry, &rollouts, "orders-2", "test", now).await.unwrap();
    }
}

async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let waited = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await; // tidy: bounded poll
        }
    };
    timeout(WAIT_MAX, waited).await.unwrap_or_else(|_| panic!("{what}"));
}

fn weight(decider: &Decider) -> String {
    decider.active().authorization.table.rollouts[0].order().weight.to_string()
}

#[tokio::test]
async fn whoever_has_the_secret_hears_of_rollouts() {
    let node = Node::start(PermissionSet::NONE, Some("0123456789abcdef")).await;
    let (edge, _task) = node.edge(Some("0123456789abcdef"), None);
    until("attached", || node.attached.list().len() == 1).await;
    assert_eq!(node.attached.list()[0].name, "pod-1");
    node.change(&edge, Wanted::Start).await;
    until("the first step", || weight(&edge) == "5%").await;
    until("a report", || node.attached.seen().iter().any(|seen| seen.epoch > 0)).await;
    node.change(&edge, Wanted::Change(tollgate_core::traffic::Change::Abort)).await;
    until("the abort", || weight(&edge) == "0%").await;
    assert_eq!(node.registry.rollout("orders-2").unwrap().state.phase, Phase::RolledBack);
}

#[tokio::test]
async fn a_token_or_the_listener_lets_edges_in() {
    let node = Node::start(PermissionSet::NONE, None).await;
    let wanted = NewToken {
        name: "edge".into(),
        role: None,
        permissions: [Permission::Edge].into_iter().collect(),
        life: Some(Duration::from_secs(60)),
    };
    let (token, _) = node.access.create_token(&wanted).unwrap();
    let (_edge, _task) = node.edge(None, Some(token.reveal()));
    until("by its token", || node.attached.list().len() == 1).await;

    let node = Node::start([Permission::Edge].into_iter().collect(), None).await;
    let (_edge, _task) = node.edge(None, None);
    until("as everybody", || node.attached.list().len() == 1).await;
}

#[tokio::test]
async fn strangers_hear_nothing() {
    let node = Node::start(PermissionSet::NONE, Some("0123456789abcdef")).await;
    let mut edges = Vec::new();
    for (secret, token) in [(Some("another-secret-1"), None), (None, None), (None, Some("wrong"))] {
        edges.push(node.edge(secret, token));
    }
    let (first, _task) = node.edge(Some("0123456789abcdef"), None);
    until("the one that may", || node.attached.list().len() == 1).await;
    node.change(&first, Wanted::Start).await;
    until("the first step", || weight(&first) == "5%").await;
    assert_eq!(node.attached.list().len(), 1);
    for (edge, _) in &edges {
        assert_eq!(weight(edge), "0%");
    }
}

/// An edge without a node stays as it is; it never gives a new version more.
#[tokio::test]
async fn an_edge_outlasts_its_node() {
    let mut node = Node::start(PermissionSet::ALL, None).await;
    let (edge, _task) = node.edge(None, None);
    node.change(&edge, Wanted::Start).await;
    until("the first step", || weight(&edge) == "5%").await;
    node.drain.start();
    until("the end of the stream", || node.attached.list().is_empty()).await;
    node.tasks.abort_all();
    assert_eq!(weight(&edge), "5%");
}
