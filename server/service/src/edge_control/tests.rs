//! Tests of an edge and a node over a real connection: authentication and rollout updates.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_admin_api::role::{ListenerPermissions, Permission, PermissionSet};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::Clock as _;
use tollgate_core::traffic::Phase;
use tollgate_proto::edge::edges_server::EdgesServer;
use tollgate_registry::Registry;
use tollgate_registry::access::{AccessControl, TokenSpec as NewToken};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::drain::Drain;

use super::*;
use crate::authorize::{SharedAuthState, testing};
use crate::decide::Decider;
use crate::edge_control::rollouts::RolloutCommand;

const WAIT_MAX: Duration = Duration::from_secs(20);

struct Node {
    registry: Arc<Registry>,
    attached: Arc<AttachedEdges>,
    access: Arc<AccessControl>,
    address: SocketAddr,
    drain: Drain,
    tasks: JoinSet<()>,
}

impl Node {
    async fn start(everybody: PermissionSet, secrets: &[&str]) -> Self {
        let clock = Arc::new(SystemClock::start());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let attached = Arc::<AttachedEdges>::default();
        let access = Arc::new(AccessControl::empty(Arc::clone(&clock) as _));
        let drain = Drain::new();
        let service = ControlService::new(ControlState {
            registry: Arc::clone(&registry),
            attached: Arc::clone(&attached),
            access: Arc::clone(&access),
            listener: ListenerPermissions { listener: "decide", public: everybody },
            secrets: secrets.iter().map(|secret| PeerSecret::new(secret.as_bytes())).collect(),
            clock,
            draining: drain.watch(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut tasks = JoinSet::new();
        let follower = Arc::clone(&registry);
        tasks.spawn(async move { follower.follow_records().await });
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
        let decider = Self::edge_config(&[self.address]);
        let secret = secret.map(|secret| PeerSecret::new(secret.as_bytes()));
        let token = token
            .map(|token| HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()).unwrap());
        let attach = ControlClient::new(Arc::clone(&decider), "pod-1".into(), secret, token);
        let mut tasks = JoinSet::new();
        tasks.spawn(attach.run());
        (decider, tasks)
    }

    fn edge_config(nodes: &[SocketAddr]) -> Arc<Decider> {
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let decider = testing::decider(Arc::new(SystemClock::start()));
        let file = format!(
            "listeners: {{edge: {{address: '127.0.0.1:0', decision_service: nodes}}}}
upstreams:
  nodes: {{endpoints: {nodes:?}, protocol: http2}}
  shop: {{endpoints: ['10.0.0.1:80']}}
  next: {{endpoints: ['10.0.0.2:80']}}
routes: [{{id: orders, auth: none, upstream: {{service: shop}}}}]
rollouts: {{orders-2: {{routes: [orders], from: shop, to: next}}}}"
        );
        let sources = SharedAuthState::new(Registry::none(), Handle::current());
        testing::load(&decider, &sources, &file);
        decider
    }

    async fn change(&self, decider: &Decider, action: RolloutCommand) {
        let rollouts = Arc::clone(&decider.active().authorization.rollouts);
        let now = SystemClock::start().wall();
        action.apply(&self.registry, &rollouts, "orders-2", "test", now).await.unwrap();
    }
}

async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let waited = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await; // tidy: bounded poll
        }
    };
    timeout(WAIT_MAX, waited).await.unwrap_or_else(|_| panic!("{what}"));
}

fn weight(decider: &Decider) -> String {
    decider.active().authorization.table.rollouts[0].directive().weight.to_string()
}

#[tokio::test]
async fn edge_with_secret_receives_rollouts() {
    let node = Node::start(PermissionSet::NONE, &["0123456789abcdef"]).await;
    let (edge, _task) = node.edge(Some("0123456789abcdef"), None);
    wait_until("attached", || node.attached.list().len() == 1).await;
    assert_eq!(node.attached.list()[0].name, "pod-1");
    node.change(&edge, RolloutCommand::Start).await;
    wait_until("the first step", || weight(&edge) == "5%").await;
    wait_until("a report", || node.attached.reports().iter().any(|seen| seen.epoch > 0)).await;
    node.change(&edge, RolloutCommand::Change(tollgate_core::traffic::Change::Abort)).await;
    wait_until("the abort", || weight(&edge) == "0%").await;
    assert_eq!(node.registry.rollout("orders-2").unwrap().state.phase, Phase::RolledBack);
}

#[tokio::test]
async fn token_or_listener_permission_admits_edge() {
    let node = Node::start(PermissionSet::NONE, &[]).await;
    let spec = NewToken {
        name: "edge".into(),
        role: None,
        permissions: [Permission::Edge].into_iter().collect(),
        ttl: Some(Duration::from_secs(60)),
    };
    let (token, _) = node.access.create_token(&spec).unwrap();
    let (_edge, _task) = node.edge(None, Some(token.reveal()));
    wait_until("by its token", || node.attached.list().len() == 1).await;

    let node = Node::start([Permission::Edge].into_iter().collect(), &[]).await;
    let (_edge, _task) = node.edge(None, None);
    wait_until("as everybody", || node.attached.list().len() == 1).await;
}

#[tokio::test]
async fn unauthenticated_edges_receive_nothing() {
    let node = Node::start(PermissionSet::NONE, &["0123456789abcdef"]).await;
    let mut edges = Vec::new();
    for (secret, token) in [(Some("another-secret-1"), None), (None, None), (None, Some("wrong"))] {
        edges.push(node.edge(secret, token));
    }
    let (first, _task) = node.edge(Some("0123456789abcdef"), None);
    wait_until("the one that may", || node.attached.list().len() == 1).await;
    node.change(&first, RolloutCommand::Start).await;
    wait_until("the first step", || weight(&first) == "5%").await;
    assert_eq!(node.attached.list().len(), 1);
    for (edge, _) in &edges {
        assert_eq!(weight(edge), "0%");
    }
}

/// An edge without a node stays as it is; it never gives a new version more.
#[tokio::test]
async fn an_edge_outlasts_its_node() {
    let mut node = Node::start(PermissionSet::ALL, &[]).await;
    let (edge, _task) = node.edge(None, None);
    node.change(&edge, RolloutCommand::Start).await;
    wait_until("the first step", || weight(&edge) == "5%").await;
    node.drain.start();
    wait_until("the end of the stream", || node.attached.list().is_empty()).await;
    node.tasks.abort_all();
    assert_eq!(weight(&edge), "5%");
}

/// The weight of an edge that has just become ready.
async fn weight_at_start(nodes: &[SocketAddr]) -> String {
    let edge = Node::edge_config(nodes);
    ControlClient::new(Arc::clone(&edge), "pod-1".into(), None, None).load().await;
    weight(&edge)
}

#[tokio::test]
async fn starting_edge_skips_bad_first_node() {
    let node = Node::start(PermissionSet::ALL, &[]).await;
    node.change(&Node::edge_config(&[node.address]), RolloutCommand::Start).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let refusing = Node::start(PermissionSet::NONE, &[]).await;
    let stale = Node::start(PermissionSet::ALL, &[]).await;
    for first in [silent.local_addr().unwrap(), refusing.address, stale.address] {
        assert_eq!(weight_at_start(&[first, node.address]).await, "5%", "{first}");
    }
    assert_eq!(weight_at_start(&[refusing.address]).await, "0%", "it has tried every node");
}

#[tokio::test]
async fn either_secret_of_a_rotation_admits_edge() {
    let secrets = ["the-new-secret-01", "the-old-secret-01"];
    let node = Node::start(PermissionSet::NONE, &secrets).await;
    let _edges = secrets.map(|secret| node.edge(Some(secret), None));
    wait_until("both edges", || node.attached.list().len() == 2).await;
}
