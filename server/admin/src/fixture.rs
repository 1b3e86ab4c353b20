//! An in-memory admin API for tests, with a token of each kind and real connections.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::net::UnixStream;
use tollgate_admin_api::role::{Permission, Role};
use tollgate_auth::Peppers;
use tollgate_config::{IssueSettings, ResponseOptions};
use tollgate_core::descriptor::{Charge, Descriptor, Entry};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_core::traffic::{Plan, Rollout};
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls::TlsAcceptor;
use tollgate_registry::access::{AccessControl, PeerIdentity, TokenSpec};
use tollgate_registry::{Block, BlockTarget, Registry, RevocationRecord, RolloutRecord, Subject};
use tollgate_reload::ConfigStatus;
use tollgate_runtime::drain::Drain;
use tollgate_runtime::stream::Peer;
use tollgate_service::authorize::Authorization;
use tollgate_service::decide::{CallOptions, CallSource, Decider};
use tollgate_service::http::Http1Bounds;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::EventQueue;
use tollgate_testing::block_on::BlockOn as _;

use crate::cluster::fake::FakeCluster;
use crate::endpoints::{AdminOp, Endpoint};
use crate::listener::{Admin, AdminConnections};
use crate::{Api, ApiParts};

const SECRET: KeySecret = KeySecret::new([3; 16]);

const TTL: Duration = Duration::from_secs(60);

/// Where every call comes from.
const PEER: Peer = Peer::Address(SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)), 5));

pub(crate) struct Fixture {
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) decider: Arc<Decider>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) api: Arc<Api>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) cluster: Arc<FakeCluster>,
    serve: AdminConnections,
    _drain: Drain,
    /// The `Authorization` of every caller but the first and the last.
    tokens: [String; 7],
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::named("a")
    }

    pub(crate) fn named(name: &str) -> Self {
        let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
        let clock = Arc::new(ManualClock::starting_at(wall));
        let bounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 24 };
        let decider =
            Arc::new(Decider::new(active(), SECRET, bounds, Arc::clone(&clock) as Arc<dyn Clock>));
        let access =
            AccessControl::open(None, Vec::new(), Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
        let access = Arc::new(access);
        let token = |role, ttl| create_token(&access, role, ttl);
        let (_, expired) = token(Some(Role::Admin), Duration::from_secs(1));
        let (id, revoked) = token(Some(Role::Admin), TTL);
        access.revoke_token(&id).unwrap();
        clock.advance(Duration::from_secs(1));
        let invalid = create_token(&unrelated_access(), Some(Role::Admin), TTL).1;
        let [viewer, operator, admin, caller] =
            [Some(Role::Viewer), Some(Role::Operator), Some(Role::Admin), None]
                .map(|role| token(role, TTL).1);
        let tokens = [invalid, expired, revoked, viewer, operator, admin, caller];
        let drain = Drain::new();
        let cluster = Arc::new(FakeCluster::default());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let api = Arc::new(Api::new(ApiParts {
            name: name.to_owned(),
            cluster: Some(Arc::clone(&cluster) as _),
            decider: Arc::clone(&decider),
            bounds: tollgate_config::Config::empty().bounds.request_bounds(),
            ledger: tollgate_config::Config::empty().ledger,
            state: HealthState::starting(drain.watch()),
            config: ConfigStatus::new("test", 0, wall),
            access: Arc::clone(&access),
            registry: Arc::clone(&registry),
            attached: Arc::default(),
        }));
        decider.activity().enable(EventQueue::new(Arc::clone(&clock) as _));
        api.serve_peers();
        let metrics = PrometheusBuilder::new().build_recorder().handle();
        let serve = AdminConnections {
            handler: Admin {
                api: Arc::clone(&api),
                metrics,
                access: Arc::clone(&access),
                hosts: Arc::new(["ops.example.com".to_owned()]),
            },
            http1: Http1Bounds::default(),
            budget: MemoryBudget::new(1 << 20),
            acceptor: TlsAcceptor::plaintext(),
            draining: drain.watch(),
        };
        Self { clock, decider, access, api, registry, cluster, serve, _drain: drain, tokens }
    }

    /// The path and body for an endpoint, after creating its target.
    pub(crate) fn target(&self, endpoint: &Endpoint) -> (String, String) {
        let path = |id: &str| match endpoint.split_at_param() {
            Some((before, after)) => format!("{before}{id}{after}"),
            None => endpoint.path.to_owned(),
        };
        match endpoint.op {
            AdminOp::ShowCounter | AdminOp::ResetCounter => (path(&self.hit()), String::new()),
            AdminOp::Release => (path(""), format!(r#"{{"ids": ["{}"]}}"#, self.reserve())),
            AdminOp::RevokeToken => (path(&create_token(&self.access, None, TTL).0), String::new()),
            AdminOp::CreateToken => {
                let body = r#"{"name": "n", "role": "viewer", "expires_seconds": null}"#;
                (path(""), body.to_owned())
            }
            AdminOp::ShowKey | AdminOp::RotateKey | AdminOp::DeleteKey => {
                (path(&self.key()), String::new())
            }
            AdminOp::ChangeKey => (path(&self.key()), r#"{"tier": "pro"}"#.to_owned()),
            AdminOp::CreateKey => (path(""), r#"{"client": "acme"}"#.to_owned()),
            AdminOp::ImportKeys => {
                let new = self.registry.revision();
                let key =
                    format!(r#"{{"key": "sk-made-elsewhere-{new}", "of": {{"client": "a"}}}}"#);
                (path(""), format!(r#"{{"keys": [{key}]}}"#))
            }
            AdminOp::Revoke => (path(""), r#"{"issuer": "i", "token": "t"}"#.to_owned()),
            AdminOp::Unrevoke => (path(&self.revoke()), String::new()),
            AdminOp::CreateBlock => (path(""), r#"{"user": "a", "reason": "r"}"#.to_owned()),
            AdminOp::ImportBlocks => {
                (path(""), r#"{"targets": ["192.0.2.1"], "reason": "r"}"#.to_owned())
            }
            AdminOp::DeleteBlock => (path(&self.block()), String::new()),
            AdminOp::DeleteBlocks => (path(&self.block()), r#"{"client": "gone"}"#.to_owned()),
            AdminOp::ChangeRollout => {
                let body = r#"{"change": "set_weight", "weight_percent": 5}"#;
                (path(&self.rollout()), body.to_owned())
            }
            AdminOp::ChangeCluster => (path(""), r#"{"add": "d"}"#.to_owned()),
            AdminOp::CreateDashboardLink => (path(""), "{}".to_owned()),
            AdminOp::Explain => (path(""), EXPLAIN.to_owned()),
            AdminOp::ExplainRequest => (path(""), r#"{"url": "http://a/"}"#.to_owned()),
            _ => (path(""), String::new()),
        }
    }

    /// Creates an API key and returns its ID.
    pub(crate) fn key(&self) -> String {
        let spec = tollgate_registry::KeySpec { client: "acme".into(), ..Default::default() };
        let issuing = IssueSettings::default();
        let created = self.registry.create_key(&issuing, spec, Wall::default());
        created.block_on().unwrap().key.id.into()
    }

    /// Starts a rollout if there is none, and returns its name.
    fn rollout(&self) -> String {
        let (name, plan) = ("orders-2", Plan::default());
        if self.registry.rollout(name).is_none() {
            let state = Rollout::start(&plan, 1);
            let rollout = RolloutRecord::new(
                name.into(),
                state,
                plan,
                "shop".into(),
                "shop-next".into(),
                Wall::default(),
            );
            assert!(self.registry.write_rollout(&rollout).block_on().unwrap());
        }
        name.to_owned()
    }

    /// Blocks a client and returns the block's ID.
    fn block(&self) -> String {
        let (target, now) = (BlockTarget::Client("gone".into()), Wall::default());
        let blocks = [Block { target, reason: "r".into(), created: now, until: None }];
        self.registry.block(&blocks, now).block_on().unwrap();
        blocks[0].target.id().to_string()
    }

    /// Revokes a JWT and returns the revocation's ID.
    fn revoke(&self) -> String {
        let (subject, now) = (Subject::Token("gone".to_owned()), Wall::default());
        let revoked = RevocationRecord::new("i".to_owned(), subject, now, None);
        self.registry.revoke(revoked, now).block_on().unwrap().id
    }

    /// Reserves a hit for a new user and returns the reservation's ID.
    pub(crate) fn reserve(&self) -> String {
        static USERS: AtomicU64 = AtomicU64::new(0);
        let user = format!("u{}", USERS.fetch_add(1, Ordering::Relaxed));
        let (active, hold_for) = (self.decider.active(), TTL);
        let reserved = with_request(&user, |request| {
            let reserved = self.decider.reserve(&active, request, hold_for, CallOptions::default());
            reserved.block_on().unwrap().id
        });
        reserved.unwrap().to_string()
    }

    /// Spends a hit and returns the counter's key.
    pub(crate) fn hit(&self) -> String {
        with_request("alice", |request| {
            let active = self.decider.active();
            self.decider
                .check(&active, request, CallOptions::default())
                .block_on()
                .map(drop)
                .unwrap();
        });
        let search = crate::counters::Search { limit: 1, ..Default::default() };
        self.api.counters().find(&search).counters[0].key.clone()
    }

    /// Has the decider answer so many calls of Envoy for a user.
    pub(crate) fn decide(&self, user: &str, calls: usize) {
        let source = Some(CallSource { api: tollgate_telemetry::activity::Api::Rls, parent: None });
        let (active, options) =
            (self.decider.active(), CallOptions { source, ..Default::default() });
        for _ in 0..calls {
            with_request(user, |request| {
                self.decider.check(&active, request, options.clone()).block_on().map(drop).unwrap();
            });
        }
    }

    /// The peer identity and header of a column's caller.
    pub(crate) fn credentials(&self, credentials: usize) -> (PeerIdentity, Option<&str>) {
        let tcp = PeerIdentity::Names(Arc::default());
        match credentials {
            0 => (tcp, None),
            8 => (PeerIdentity::Socket { uid: 7 }, None),
            _ => (tcp, Some(&self.tokens[credentials - 1])),
        }
    }

    pub(crate) async fn call(
        &self,
        column: usize,
        method: &str,
        path: &str,
        body: &str,
    ) -> TestResponse {
        let (peer, token) = self.credentials(column);
        self.send(peer, request(method, path, body, token), false).await
    }

    /// Opens an idle connection as `peer`; returns once it has closed.
    pub(crate) async fn idle(&self, peer: PeerIdentity) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let served = self.serve.serve(ours, PEER, peer);
        let (_sender, connection) =
            http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), TokioIo::new(theirs))
                .await
                .unwrap();
        // It may end before it has begun.
        tokio::join!(served, async { drop(connection.await) });
    }

    /// Sends one request on a connection of its own.
    pub(crate) async fn send(
        &self,
        peer: PeerIdentity,
        request: Request<Full<Bytes>>,
        is_http2: bool,
    ) -> TestResponse {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let served = self.serve.serve(ours, PEER, peer);
        let theirs = TokioIo::new(theirs);
        let exchange = async {
            if is_http2 {
                let (mut sender, connection) =
                    http2::handshake(TokioExecutor::new(), theirs).await.unwrap();
                tokio::select! {
                    response = async { read(sender.send_request(request).await.unwrap()).await } => response,
                    ended = connection => panic!("{ended:?}"),
                }
            } else {
                let (mut sender, connection) = http1::handshake(theirs).await.unwrap();
                tokio::select! {
                    biased;
                    response = async { read(sender.send_request(request).await.unwrap()).await } => response,
                    ended = connection => panic!("{ended:?}"),
                }
            }
        };
        tokio::select! {
            response = exchange => response,
            () = served => panic!("the connection ended"),
        }
    }
}

/// Calls `run` with a request for a hit of a user.
fn with_request<T>(
    user: &str,
    run: impl FnOnce(&tollgate_core::descriptor::Request<'_>) -> T,
) -> T {
    let entries = [Entry { key: "user", value: user }];
    let charge = Some(Charge::Hits(1));
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge }];
    run(&tollgate_core::descriptor::Request {
        domain: "d",
        descriptors: &descriptors,
        hits_addend: 0,
    })
}

const EXPLAIN: &str =
    r#"{"domain": "d", "descriptors": [{"entries": [{"key": "user", "value": "a"}]}]}"#;

#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) head: http::response::Parts,
    pub(crate) body: Bytes,
    pub(crate) trailers: http::HeaderMap,
}

impl TestResponse {
    pub(crate) fn grpc_status(&self) -> &str {
        let status = self.head.headers.get("grpc-status").or(self.trailers.get("grpc-status"));
        status.unwrap().to_str().unwrap()
    }
}

async fn read(response: Response<Incoming>) -> TestResponse {
    let (head, body) = response.into_parts();
    let body = body.collect().await.unwrap();
    let trailers = body.trailers().cloned().unwrap_or_default();
    TestResponse { head, body: body.to_bytes(), trailers }
}

pub(crate) fn request(
    method: &str,
    path: &str,
    body: &str,
    token: Option<&str>,
) -> Request<Full<Bytes>> {
    let method: Method = method.parse().unwrap();
    let mut request = Request::builder().method(method).uri(path);
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, token);
    }
    request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap()
}

fn active() -> ActiveConfig {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(3, Unit::Year)), "d.user".into());
    let mut rules = Rules::default();
    rules.add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() }).unwrap();
    let domains = vec![(Arc::from("d"), rules, Options::default())];
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    let issuing = IssueSettings { peppers, ..IssueSettings::default() };
    let tiers = ["free", "gold"].map(Into::into).into();
    let rollouts = vec![tollgate_config::Rollout {
        edge: tollgate_edge::EdgeRollout::new("orders-2", "shop", "shop-next", &["next:80".into()]),
        plan: Plan::default(),
        deadline: Some(Duration::from_secs(600)),
    }];
    let rollouts = rollouts.into();
    let authorization = Authorization { issuing, tiers, rollouts, ..Authorization::default() };
    let active = ActiveConfig::new(domains, ResponseOptions::default(), &SECRET);
    active.with_authorization(Arc::new(authorization))
}

/// Access control with an unrelated token store.
pub(crate) fn unrelated_access() -> AccessControl {
    AccessControl::open(None, Vec::new(), Arc::new(ManualClock::default())).unwrap()
}

pub(crate) fn create_token(
    access: &AccessControl,
    role: Option<Role>,
    ttl: Duration,
) -> (String, String) {
    let permissions = [Permission::Refund].into_iter().collect();
    let spec = TokenSpec { name: "t".into(), role, permissions, ttl: Some(ttl) };
    let (token, record) = access.create_token(&spec).unwrap();
    (record.id.to_string(), format!("Bearer {}", token.reveal()))
}
