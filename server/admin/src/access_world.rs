//! A node's operators' side in memory, for tests: its admin API, a token of each kind, and calls over
//! the connections that operators use.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use metrics_exporter_prometheus::PrometheusBuilder;
use parking_lot::Mutex;
use tokio::net::UnixStream;
use tollgate_api::role::{Permission, Role};
use tollgate_api::view::{AskedView, ClusterView};
use tollgate_auth::Peppers;
use tollgate_config::{Answers, Issuing};
use tollgate_core::descriptor::{Charge, Descriptor, Entry};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::store::Bounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_core::traffic::{Plan, Rollout};
use tollgate_listen::budget::Budget;
use tollgate_listen::state::State;
use tollgate_listen::tls::Door;
use tollgate_raft::node::{Change, NotChanged};
use tollgate_registry::access::{Access, Shown, Wanted};
use tollgate_registry::{Recorded, Registry, Revoked, Subject};
use tollgate_reload::ConfigStatus;
use tollgate_runtime::drain::Drain;
use tollgate_runtime::stream::Peer;
use tollgate_service::authorize::Authorization;
use tollgate_service::decide::{Active, Decider, Terms};
use tollgate_service::http::Http1Bounds;
use tollgate_testing::done::Done as _;

use super::cluster::Operated;
use super::verbs::{Does, Verb};
use super::{Api, Parts};
use crate::listener::{Admin, ServeAdmin};

const SECRET: KeySecret = KeySecret::new([3; 16]);

const LIFE: Duration = Duration::from_secs(60);

/// Where every call comes from.
const PEER: Peer = Peer::Address(SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)), 5));

pub(super) struct World {
    pub(super) decider: Arc<Decider>,
    pub(super) access: Arc<Access>,
    pub(super) api: Arc<Api>,
    pub(super) registry: Arc<Registry>,
    pub(super) cluster: Arc<Three>,
    serve: ServeAdmin,
    _drain: Drain,
    /// `Authorization` of everybody but the first and the last.
    tokens: [String; 7],
}

impl World {
    pub(super) fn new() -> Self {
        let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
        let clock = Arc::new(ManualClock::starting_at(wall));
        let bounds = Bounds { keys_max: 1_000, bytes_max: 1 << 24 };
        let decider =
            Arc::new(Decider::new(active(), SECRET, bounds, Arc::clone(&clock) as Arc<dyn Clock>));
        let access = Access::open(None, Vec::new(), Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
        let access = Arc::new(access);
        let token = |role, life| make(&access, role, life);
        let (_, expired) = token(Some(Role::Admin), Duration::from_secs(1));
        let (id, revoked) = token(Some(Role::Admin), LIFE);
        access.revoke_token(&id).unwrap();
        clock.advance(Duration::from_secs(1));
        let wrong = make(&foreign(), Some(Role::Admin), LIFE).1;
        let [viewer, operator, admin, caller] =
            [Some(Role::Viewer), Some(Role::Operator), Some(Role::Admin), None]
                .map(|role| token(role, LIFE).1);
        let tokens = [wrong, expired, revoked, viewer, operator, admin, caller];
        let drain = Drain::new();
        let cluster = Arc::new(Three::default());
        let registry = Registry::in_memory(Arc::clone(&clock) as _);
        let api = Arc::new(Api::new(Parts {
            cluster: Some(Arc::clone(&cluster) as _),
            decider: Arc::clone(&decider),
            bounds: tollgate_config::Config::bare().bounds.of_request(),
            ledger: tollgate_config::Config::bare().ledger,
            state: State::starting(drain.watch()),
            config: ConfigStatus::new("test", 0, wall),
            access: Arc::clone(&access),
            registry: Arc::clone(&registry),
            attached: Arc::default(),
        }));
        let metrics = PrometheusBuilder::new().build_recorder().handle();
        let serve = ServeAdmin {
            handler: Admin { api: Arc::clone(&api), metrics, access: Arc::clone(&access) },
            http1: Http1Bounds::default(),
            budget: Budget::new(1 << 20),
            door: Door::clear(),
            draining: drain.watch(),
        };
        Self { decider, access, api, registry, cluster, serve, _drain: drain, tokens }
    }

    /// The path of a verb whose target is there, and its body.
    pub(super) fn target(&self, verb: &Verb) -> (String, String) {
        let path = |open: &str| match verb.around() {
            Some((before, behind)) => format!("{before}{open}{behind}"),
            None => verb.path.to_owned(),
        };
        match verb.does {
            Does::ShowCounter | Does::ResetCounter => (path(&self.hit()), String::new()),
            Does::Release => (path(""), format!(r#"{{"ids": ["{}"]}}"#, self.reserve())),
            Does::RevokeToken => (path(&make(&self.access, None, LIFE).0), String::new()),
            Does::CreateToken => {
                let body = r#"{"name": "n", "role": "viewer", "expires_seconds": null}"#;
                (path(""), body.to_owned())
            }
            Does::ShowKey | Does::RotateKey | Does::ForgetKey => (path(&self.key()), String::new()),
            Does::ChangeKey => (path(&self.key()), r#"{"tier": "pro"}"#.to_owned()),
            Does::CreateKey => (path(""), r#"{"client": "acme"}"#.to_owned()),
            Does::ImportKeys => {
                let new = self.registry.revision();
                let key =
                    format!(r#"{{"key": "sk-made-elsewhere-{new}", "of": {{"client": "a"}}}}"#);
                (path(""), format!(r#"{{"keys": [{key}]}}"#))
            }
            Does::Revoke => (path(""), r#"{"issuer": "i", "token": "t"}"#.to_owned()),
            Does::Unrevoke => (path(&self.revoke()), String::new()),
            Does::ChangeRollout => {
                let body = r#"{"change": "set_weight", "weight_percent": 5}"#;
                (path(&self.rollout()), body.to_owned())
            }
            Does::ChangeCluster => (path(""), r#"{"add": "d"}"#.to_owned()),
            Does::Explain => (path(""), EXPLAIN.to_owned()),
            Does::ExplainRequest => (path(""), r#"{"url": "http://a/"}"#.to_owned()),
            _ => (path(""), String::new()),
        }
    }

    /// Makes an API key, and says its ID.
    pub(super) fn key(&self) -> String {
        let wanted = tollgate_registry::Wanted { client: "acme".into(), ..Default::default() };
        let issuing = Issuing::default();
        let made = self.registry.create_key(&issuing, wanted, Wall::default());
        made.done().unwrap().key.id.into()
    }

    /// Begins a rollout, if none has begun, and says its name.
    fn rollout(&self) -> String {
        let (name, plan) = ("orders-2", Plan::default());
        if self.registry.rollout(name).is_none() {
            let state = Rollout::started(&plan, 1);
            let rollout = Recorded::new(
                name.into(),
                state,
                plan,
                "shop".into(),
                "shop-next".into(),
                Wall::default(),
            );
            assert!(self.registry.write_rollout(&rollout).done().unwrap());
        }
        name.to_owned()
    }

    /// Takes a token back, and says by which revocation.
    fn revoke(&self) -> String {
        let (subject, now) = (Subject::Token("gone".to_owned()), Wall::default());
        let revoked = Revoked::new("i".to_owned(), subject, now, None);
        self.registry.revoke(revoked, now).done().unwrap().id
    }

    /// Holds a hit of a new user, and says by which reservation.
    pub(super) fn reserve(&self) -> String {
        static USERS: AtomicU64 = AtomicU64::new(0);
        let user = format!("u{}", USERS.fetch_add(1, Ordering::Relaxed));
        let (active, hold_for) = (self.decider.active(), LIFE);
        let reserved = with_request(&user, |request| {
            let reserved = self.decider.reserve(&active, request, hold_for, Terms::default());
            reserved.done().unwrap().id
        });
        reserved.unwrap().to_string()
    }

    /// Spends a hit, and says on which counter.
    pub(super) fn hit(&self) -> String {
        with_request("alice", |request| {
            let active = self.decider.active();
            self.decider.check(&active, request, Terms::default()).done().map(drop).unwrap();
        });
        let search = super::counters::Search { limit: 1, ..Default::default() };
        super::counters::find(&self.decider, &self.registry, &search).counters[0].key.clone()
    }

    /// What the connection of a column shows, and its header.
    pub(super) fn column(&self, column: usize) -> (Shown, Option<&str>) {
        let tcp = Shown::Names(Arc::default());
        match column {
            0 => (tcp, None),
            8 => (Shown::Socket { uid: 7 }, None),
            _ => (tcp, Some(&self.tokens[column - 1])),
        }
    }

    pub(super) async fn ask(
        &self,
        column: usize,
        method: &str,
        path: &str,
        body: &str,
    ) -> Answered {
        let (shown, token) = self.column(column);
        self.send(shown, request(method, path, body, token), false).await
    }

    /// Opens a connection that shows `shown` and asks nothing; returns once it has ended.
    pub(super) async fn idle(&self, shown: Shown) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let served = self.serve.serve(ours, PEER, shown);
        let (_sender, connection) =
            http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), TokioIo::new(theirs))
                .await
                .unwrap();
        // It may end before it has begun.
        tokio::join!(served, async { drop(connection.await) });
    }

    /// Sends one request on a connection of its own.
    pub(super) async fn send(
        &self,
        shown: Shown,
        request: Request<Full<Bytes>>,
        is_http2: bool,
    ) -> Answered {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let served = self.serve.serve(ours, PEER, shown);
        let theirs = TokioIo::new(theirs);
        let asked = async {
            if is_http2 {
                let (mut sender, connection) =
                    http2::handshake(TokioExecutor::new(), theirs).await.unwrap();
                tokio::select! {
                    answered = async { read(sender.send_request(request).await.unwrap()).await } => answered,
                    ended = connection => panic!("{ended:?}"),
                }
            } else {
                let (mut sender, connection) = http1::handshake(theirs).await.unwrap();
                tokio::select! {
                    biased;
                    answered = async { read(sender.send_request(request).await.unwrap()).await } => answered,
                    ended = connection => panic!("{ended:?}"),
                }
            }
        };
        tokio::select! {
            answered = asked => answered,
            () = served => panic!("the connection ended"),
        }
    }
}

/// Calls `ask` with a request for a hit of a user.
fn with_request<T>(
    user: &str,
    ask: impl FnOnce(&tollgate_core::descriptor::Request<'_>) -> T,
) -> T {
    let entries = [Entry { key: "user", value: user }];
    let charge = Some(Charge::Hits(1));
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge }];
    ask(&tollgate_core::descriptor::Request {
        domain: "d",
        descriptors: &descriptors,
        hits_addend: 0,
    })
}

const EXPLAIN: &str =
    r#"{"domain": "d", "descriptors": [{"entries": [{"key": "user", "value": "a"}]}]}"#;

#[derive(Debug)]
pub(super) struct Answered {
    pub(super) head: http::response::Parts,
    pub(super) body: Bytes,
    pub(super) trailers: http::HeaderMap,
}

impl Answered {
    pub(super) fn grpc(&self) -> &str {
        let status = self.head.headers.get("grpc-status").or(self.trailers.get("grpc-status"));
        status.unwrap().to_str().unwrap()
    }
}

async fn read(response: Response<Incoming>) -> Answered {
    let (head, body) = response.into_parts();
    let body = body.collect().await.unwrap();
    let trailers = body.trailers().cloned().unwrap_or_default();
    Answered { head, body: body.to_bytes(), trailers }
}

pub(super) fn request(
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

fn active() -> Active {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(3, Unit::Year)), "d.user".into());
    let mut rules = Rules::default();
    rules.add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() }).unwrap();
    let domains = vec![(Arc::from("d"), rules, Options::default())];
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    let issuing = Issuing { peppers, ..Issuing::default() };
    let tiers = ["free", "gold"].map(Into::into).into();
    let rollouts = vec![tollgate_config::Rollout {
        name: "orders-2".into(),
        plan: Plan::default(),
        from: "shop".into(),
        to: "shop-next".into(),
    }];
    let rollouts = rollouts.into();
    let authorization = Authorization { issuing, tiers, rollouts, ..Authorization::default() };
    let active = Active::new(domains, Answers::default(), &SECRET);
    active.authorizing(Arc::new(authorization))
}

/// An access that knows none of the other's tokens.
fn foreign() -> Access {
    Access::open(None, Vec::new(), Arc::new(ManualClock::default())).unwrap()
}

pub(super) fn make(access: &Access, role: Option<Role>, life: Duration) -> (String, String) {
    let permissions = [Permission::Refund].into_iter().collect();
    let wanted = Wanted { name: "t".into(), role, permissions, life: Some(life) };
    let (token, record) = access.create_token(&wanted).unwrap();
    (record.id.to_string(), format!("Bearer {}", token.reveal()))
}

/// A cluster that makes every change, and answers unless it is silent.
#[derive(Default)]
pub(super) struct Three {
    pub(super) changes: Mutex<Vec<Change>>,
    pub(super) is_silent: AtomicBool,
}

impl Operated for Three {
    fn refresh_figures(&self) {}

    fn show(&self, _: bool) -> ClusterView {
        ClusterView {
            node: "a".to_owned(),
            id: "1".to_owned(),
            cluster: None,
            is_whole: false,
            troubles: Vec::new(),
            members: Vec::new(),
            feature_level: 0,
            invited: Vec::new(),
            groups: Vec::new(),
            asked: AskedView::default(),
        }
    }

    fn check(&self, change: &Change) -> Result<(), String> {
        match change {
            Change::Invite(name) if name == "a" => Err("a is a member".to_owned()),
            _ => Ok(()),
        }
    }

    fn change(&self, change: Change) -> BoxFuture<'static, Result<(), NotChanged>> {
        self.changes.lock().push(change);
        let is_silent = self.is_silent.load(Ordering::Relaxed);
        Box::pin(async move { if is_silent { Err(NotChanged::Unheard) } else { Ok(()) } })
    }

    fn copy(&self, _: PathBuf) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}
