//! The driver against the floor: a real server process, real connections.

use std::env;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser as _;
use envoy_types::pb::envoy::extensions::common::ratelimit::v3::RateLimitDescriptor;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use envoy_types::pb::envoy::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use prost::Message as _;
use tokio::time::error::Elapsed;
use tollgate_proto::authorization::{
    CheckRequest, CheckResponse, DeniedHttpResponse, HttpResponse, Status,
};
use tollgate_proto::message;

use crate::floor;
use crate::load::bodies::Bodies;
use crate::load::callers::RunLength;
use crate::load::drive::{ConnectionPool, RunSpec, Shape};
use crate::load::method::{CHECK, Method, RLS, code_of};
use crate::load::picker::Order;
use crate::load::process::ServerProcess;
use crate::load::usage;

const TIME_MAX: Duration = Duration::from_secs(20);
const SHAPE: Shape = Shape { connections: 3, streams: 5 };

/// Holds the floor's one argument in a child process.
const FLOOR_VARIABLE: &str = "TOLLGATE_TEST_FLOOR";

/// Starts this test program as the floor, because a test run does not build `bench`.
fn floor(argument: &str) -> anyhow::Result<ServerProcess> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["--nocapture", "child_process_serves_the_floor"]).env(FLOOR_VARIABLE, argument);
    floor::launch(command)
}

#[test]
fn child_process_serves_the_floor() {
    if let Ok(argument) = env::var(FLOOR_VARIABLE) {
        floor::run(&floor::Arguments::parse_from(["floor", &argument])).unwrap();
    }
}

fn work(calls: u64, time_max: Duration) -> RunSpec {
    let request = |descriptors| {
        message!(RateLimitRequest {
            domain: "test".to_owned(),
            descriptors: vec![RateLimitDescriptor::default(); descriptors],
            hits_addend: 0,
        })
    };
    let bodies = Arc::new(Bodies::encode([request(2), request(3)]));
    RunSpec { bodies, order: Order::Random, length: RunLength::Calls(calls), seed: 1, time_max }
}

#[tokio::test]
async fn any_worker_count_serves_all_calls() {
    for workers in ["--workers=1", "--workers=2"] {
        let server = floor(workers).unwrap();
        let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
        let work = work(2_000, TIME_MAX);
        let response: RateLimitResponse =
            pool.call_once(work.bodies.first(), TIME_MAX).await.unwrap();
        assert_eq!(response.overall_code(), Code::Ok);
        assert_eq!(response.statuses.len(), 2);

        let before = usage::cpu_time(server.pid()).unwrap();
        let outcome = pool.run(&work).await.unwrap();
        assert_eq!((outcome.ok, outcome.over, outcome.other), (2_000, 0, 0));
        assert_eq!((outcome.failed, outcome.first_failure), (0, None));
        assert_eq!(outcome.latency.len(), 2_000);
        assert!(usage::cpu_time(server.pid()).unwrap() > before);
    }
}

#[tokio::test]
async fn timed_run_counts_its_calls() {
    let server = floor("--workers=1").unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    let work = RunSpec { length: RunLength::Time(Duration::from_millis(50)), ..work(0, TIME_MAX) };
    let outcome = pool.run(&work).await.unwrap();
    assert!(outcome.ok > 0);
    assert_eq!((outcome.completed(), outcome.failed), (outcome.ok, 0));
}

#[tokio::test]
async fn cpu_time_is_read_per_thread() {
    let server = floor("--workers=2").unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    let cores = || usage::threads(server.pid(), "core-").unwrap();
    // A thread has its name once it runs.
    assert_eq!(pool.run(&work(100, TIME_MAX)).await.unwrap().failed, 0);
    let before = cores();
    assert_eq!(before.iter().map(|(name, _)| &**name).collect::<Vec<_>>(), ["core-0", "core-1"]);
    assert_eq!(pool.run(&work(2_000, TIME_MAX)).await.unwrap().failed, 0);
    let is_more = |(after, before): (&(String, Duration), &(String, Duration))| after.1 > before.1;
    assert!(cores().iter().zip(&before).all(is_more), "{before:?}");
}

#[tokio::test]
async fn refused_calls_fail_with_a_reason() {
    let server = floor("--workers=1").unwrap();
    let pool =
        ConnectionPool::connect(server.address(), Method { path: "/no.Such/Method", ..RLS }, SHAPE)
            .await
            .unwrap();
    let outcome = pool.run(&work(100, TIME_MAX)).await.unwrap();
    assert_eq!((outcome.ok, outcome.failed), (0, 100));
    assert!(outcome.first_failure.unwrap().starts_with("grpc-status 12"));
}

#[tokio::test]
async fn server_exit_fails_remaining_calls() {
    let server = floor("--workers=1").unwrap();
    let pool = ConnectionPool::connect(server.address(), RLS, SHAPE).await.unwrap();
    assert_eq!(pool.run(&work(100, TIME_MAX)).await.unwrap().ok, 100);
    drop(server);
    let outcome = pool.run(&work(100, TIME_MAX)).await.unwrap();
    assert_eq!((outcome.ok, outcome.failed), (0, 100));
}

#[tokio::test]
async fn silent_server_hits_the_deadline() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let pool = ConnectionPool::connect(silent.local_addr().unwrap(), RLS, SHAPE).await.unwrap();
    let ran = pool.run(&work(100, Duration::from_millis(100))).await;
    assert!(ran.as_ref().is_err_and(anyhow::Error::is::<Elapsed>), "{ran:?}");
}

#[tokio::test]
async fn floor_returns_fixed_authz_response() {
    let denied = HttpResponse::DeniedResponse(DeniedHttpResponse::default());
    let status =
        Some(message!(Status { code: 7, message: "forbidden".to_owned(), details: Vec::new() }));
    let expected =
        message!(CheckResponse { status, http_response: Some(denied), dynamic_metadata: None });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), expected.encode_to_vec()).unwrap();
    let server = floor(&format!("--answer={}", file.path().display())).unwrap();

    let pool = ConnectionPool::connect(server.address(), CHECK, SHAPE).await.unwrap();
    let bodies = Arc::new(Bodies::encode([CheckRequest::default()]));
    let response: CheckResponse = pool.call_once(bodies.first(), TIME_MAX).await.unwrap();
    assert_eq!((code_of(&response), &response), (Code::OverLimit, &expected));
    let outcome = pool.run(&RunSpec { bodies, ..work(100, TIME_MAX) }).await.unwrap();
    assert_eq!((outcome.over, outcome.failed), (100, 0));
}
