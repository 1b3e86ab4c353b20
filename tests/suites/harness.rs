//! The harness itself, against a rate-limit service of a few lines: so that a failure of the other
//! suites is Tollgate's and not the harness's.

use std::collections::HashMap;
use std::sync::Mutex;

use anyhow::ensure;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::DescriptorStatus;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::RateLimit;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::rate_limit::Unit;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinSet;
use tollgate_proto::message;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, generic_key, request_header};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::rls::{
    Code, RateLimitRequest, RateLimitResponse, RateLimitService, RateLimitServiceServer,
};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

/// Admits the first `LIMIT` requests of every set of entries.
const LIMIT: u32 = 2;

#[tokio::test]
async fn envoy_calls_fake_rls_service() -> anyhow::Result<()> {
    let name = "envoy_calls_fake_rls_service";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let service = FakeRls::start().await?;
    let upstream = Upstream::start().await?;
    let route = Route::new("/limited")
        .descriptor(&[generic_key("limited"), request_header("x-user", "user")]);
    let bootstrap = Bootstrap::new(service.address, upstream.address(), "throwaway").route(route);
    let envoy = Envoy::start(&binary, &bootstrap).await?;

    for (user, expected) in [("a", 200), ("b", 200), ("a", 200), ("a", 429), ("b", 200)] {
        let response = envoy.get("/limited/x", &[("x-user", user)]).await?;
        ensure!(response.status == expected, "{user}: {response:?}");
        let denied = response.header("x-envoy-ratelimited");
        ensure!(denied == (expected == 429).then_some("true"), "{user}: {response:?}");
        ensure!(
            response.header("x-ratelimit-limit") == Some("2, 2;w=3600"),
            "{user}: {response:?}"
        );
    }
    // Neither an action without its header nor another path causes a call.
    ensure!(envoy.get("/limited", &[]).await?.status == 200);
    ensure!(envoy.get("/free", &[("x-user", "a")]).await?.status == 200);
    ensure!(upstream.received() == 6, "{} arrived", upstream.received());
    ensure!(envoy.counter("cluster.upstream.ratelimit.over_limit").await? == 1);
    Ok(())
}

#[tokio::test]
async fn refused_connection_applies_failure_mode() -> anyhow::Result<()> {
    let name = "refused_connection_applies_failure_mode";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let upstream = Upstream::start().await?;
    let held = HeldPort::any()?;
    let bootstrap = Bootstrap::new(held.address()?, upstream.address(), "throwaway")
        .route(Route::new("/").descriptor(&[generic_key("any")]));
    let open = Envoy::start(&binary, &bootstrap).await?;
    ensure!(open.get("/", &[]).await?.status == 200);
    let closed = Envoy::start(&binary, &bootstrap.failure_mode_deny()).await?;
    ensure!(closed.get("/", &[]).await?.status == 500);
    ensure!(upstream.received() == 1);
    drop(held);
    Ok(())
}

#[tokio::test]
async fn node_never_releases_its_ports() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().start().await?;
    // The listeners close without the harness's knowledge, as at the start of a drain.
    node.process().kill()?;
    for address in [node.decide_addr(), node.http_addr(), node.admin_addr()] {
        ensure!(TcpSocket::new_v4()?.bind(address).is_err(), "another test can get {address}");
    }
    node.start_again().await
}

#[tokio::test]
async fn raw_call_reads_both_status_forms() -> anyhow::Result<()> {
    use tollgate_tests::rls::{SHOULD_RATE_LIMIT, request};
    let service = FakeRls::start().await?;
    let mut raw = RawGrpc::connect(service.address).await?;
    let message = prost::Message::encode_to_vec(&request("d", &[("k", "v")]));
    let response = raw.call(SHOULD_RATE_LIMIT, &message).await?;
    ensure!(response.code == tonic::Code::Ok && response.body.len() > 5, "{response:?}");
    // Without a message there are only trailers.
    let response = raw.call("/no.such.Service/Method", &message).await?;
    ensure!(response.code == tonic::Code::Unimplemented, "{response:?}");
    Ok(())
}

/// A rate-limit service that counts in a map. Dropped, it ends.
struct FakeRls {
    address: std::net::SocketAddr,
    _serving: JoinSet<()>,
}

impl FakeRls {
    async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let service = tonic::service::Routes::new(RateLimitServiceServer::new(Counts::default()));
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _peer)) = listener.accept().await {
                let service = hyper_util::service::TowerToHyperService::new(service.clone());
                connections.spawn(async move {
                    let executor = hyper_util::rt::TokioExecutor::new();
                    let serving = hyper::server::conn::http2::Builder::new(executor);
                    // A connection ends when its client goes.
                    let _ = serving.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Ok(Self { address, _serving: serving })
    }
}

#[derive(Default)]
struct Counts {
    hits: Mutex<HashMap<String, u32>>,
}

#[tonic::async_trait]
impl RateLimitService for Counts {
    async fn should_rate_limit(
        &self,
        request: tonic::Request<RateLimitRequest>,
    ) -> Result<tonic::Response<RateLimitResponse>, tonic::Status> {
        let key = format!("{:?}", request.into_inner());
        let mut hits = self.hits.lock().map_err(|_| tonic::Status::internal("poisoned"))?;
        let hits = hits.entry(key).or_default();
        *hits += 1;
        let code = if *hits > LIMIT { Code::OverLimit } else { Code::Ok } as i32;
        let limit = message!(RateLimit { requests_per_unit: LIMIT, unit: Unit::Hour as i32 });
        let status = message!(DescriptorStatus {
            code,
            current_limit: Some(limit),
            limit_remaining: LIMIT.saturating_sub(*hits)
        });
        let response = message!(RateLimitResponse { overall_code: code, statuses: vec![status] });
        Ok(tonic::Response::new(response))
    }
}
