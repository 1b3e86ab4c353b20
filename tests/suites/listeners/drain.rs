//! Graceful shutdown on SIGTERM: calls in flight are answered, new ones are refused
//! distinguishably, and the process exits cleanly and in time.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use prost::Message as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_tests::process::Signal;
use tollgate_tests::raw_grpc::{RawGrpc, framed};
use tollgate_tests::rls::{RateLimitServiceClient, SHOULD_RATE_LIMIT, admitted, request};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const LIMITS: &str = "
domain: drain
descriptors:
  - {key: any, rate_limit: {unit: year, requests_per_unit: 100000000}}
";

const CONNECTIONS: usize = 4;
const CALLERS: usize = 16;

/// Bounds each caller's loop; far above what fits into a drain.
const CALLS_MAX: u32 = 1_000_000;

/// Answers before the signal, so that it falls into steady traffic.
const WARMUP_RESPONSES: u32 = 500;

/// The timeout for one call: longer than this is a call without an answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest wait from the signal to the first sign of it.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(10);

async fn start() -> anyhow::Result<Tollgate> {
    Tollgate::builder().limits("drain.yaml", LIMITS).start().await
}

#[tokio::test]
async fn half_sent_call_survives_drain() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    let message = framed(&request("drain", &[("any", "half")]).encode_to_vec());
    let (first, second) = message.split_at(message.len() / 2);
    let mut raw = RawGrpc::connect(tollgate.decide_addr()).await?;
    let mut call = raw.open(SHOULD_RATE_LIMIT)?;
    call.send(first.to_vec().into()).await?;
    // A whole call behind it on the same connection: once that is answered, the node has both.
    let whole = raw.call(SHOULD_RATE_LIMIT, &message[5..]).await?;
    ensure!(whole.code == Code::Ok, "{whole:?}");

    tollgate.process().signal(Signal::Terminate)?;
    expect_notice(&tollgate).await?;
    expect_closed(&tollgate).await?;
    // The admin listener still responds.
    let ready = tollgate.admin_get("/readyz").await?;
    ensure!(ready.status == 503 && ready.text() == "draining\n", "{ready:?}");
    call.send(second.to_vec().into()).await?;
    let response = call.finish().await.with_context(|| tollgate.process().log_tail())?;
    ensure!(response.code == Code::Ok && response.body.len() > 5, "{response:?}");
    tollgate.wait_clean_exit().await
}

#[tokio::test]
async fn calls_complete_or_get_connection_error() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    let signalled = Arc::new(AtomicBool::new(false));
    let answered = Arc::new(AtomicU32::new(0));
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(tollgate.rls().await?);
    }
    let mut callers = JoinSet::new();
    for client in clients.into_iter().cycle().take(CALLERS) {
        callers.spawn(call_until_refused(client, Arc::clone(&signalled), Arc::clone(&answered)));
    }
    wait::until("steady traffic", NOTICE_TIMEOUT, async || {
        let responses = answered.load(Ordering::SeqCst);
        if responses < WARMUP_RESPONSES {
            Probe::NotYet(format!("{responses}"))
        } else {
            Probe::Ready(())
        }
    })
    .await?;
    signalled.store(true, Ordering::SeqCst);
    tollgate.process().signal(Signal::Terminate)?;
    for caller in callers.join_all().await {
        caller?;
    }
    tollgate.wait_clean_exit().await
}

#[tokio::test]
async fn idle_connections_never_delay_shutdown() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    let mut silent = Vec::new();
    for address in [tollgate.decide_addr(), tollgate.http_addr(), tollgate.admin_addr()] {
        silent.push(TcpStream::connect(address).await?);
    }
    // And one that has been used and is kept, as a proxy keeps its own.
    let mut client = tollgate.rls().await?;
    client.should_rate_limit(request("drain", &[("any", "idle")])).await?;
    tollgate.stop().await?;
    drop(silent);
    let late = client.should_rate_limit(request("drain", &[("any", "late")])).await;
    let late = late.err().context("a node that has ended answers")?;
    expect_connection_error(&late)
}

#[tokio::test]
async fn drain_notice_fails_only_health_checks() -> anyhow::Result<()> {
    // Longer than any test.
    let builder = Tollgate::builder().limits("drain.yaml", LIMITS).shutdown_delay("10m");
    let mut tollgate = builder.start().await?;
    let mut existing = RawGrpc::connect(tollgate.decide_addr()).await?;
    let message = request("drain", &[("any", "kept")]).encode_to_vec();
    ensure!(existing.call(SHOULD_RATE_LIMIT, &message).await?.code == Code::Ok);
    tollgate.process().signal(Signal::Terminate)?;
    expect_notice(&tollgate).await?;
    for service in ["", "ratelimit"] {
        // A new connection is served and sees NOT_SERVING.
        let probe = HealthCheckRequest { service: service.into() };
        let reported = HealthClient::new(tollgate.channel().await?).check(probe).await?;
        ensure!(
            reported.get_ref().status() == ServingStatus::NotServing,
            "{service:?}: {reported:?}"
        );
    }
    let ready = tollgate.admin_get("/readyz").await?;
    ensure!(ready.status == 503 && ready.text() == "draining\n", "{ready:?}");
    ensure!(tollgate.http_get("/ready").await?.status == 500);
    let health = tollgate.http_get("/healthcheck").await?;
    ensure!(health.status == 500, "{health:?}");
    ensure!(health.header("connection") == Some("close"), "callers would stay: {health:?}");
    tollgate.rls().await?.should_rate_limit(request("drain", &[("any", "new")])).await?;
    // No GOAWAY yet: the old connection takes calls, too.
    ensure!(existing.call(SHOULD_RATE_LIMIT, &message).await?.code == Code::Ok);
    tollgate.process().signal(Signal::Terminate)?;
    let exit = tollgate.process().wait_exit(NOTICE_TIMEOUT).await?;
    ensure!(exit.code() == Some(130), "{exit}");
    Ok(())
}

#[tokio::test]
async fn sigint_skips_notice_and_idle_connections() -> anyhow::Result<()> {
    // Longer than any test: after this signal there is none.
    let builder = Tollgate::builder().limits("drain.yaml", LIMITS).shutdown_delay("10m");
    let mut tollgate = builder.edge("").start().await?;
    let mut client = tollgate.rls().await?;
    client.should_rate_limit(request("drain", &[("any", "idle")])).await?;
    let mut silent = Vec::new();
    for listener in ["decide", "http", "admin", "edge"] {
        silent.push(TcpStream::connect(tollgate.address_of(listener)?).await?);
    }
    tollgate.process().signal(Signal::Interrupt)?;
    tollgate.wait_clean_exit().await?;
    let cut_off = |event: &serde_json::Value| event["event"] == "drain_cut_off";
    ensure!(!tollgate.log().iter().any(cut_off), "{:?}", tollgate.log());
    Ok(())
}

#[tokio::test]
async fn second_sigterm_skips_drain_notice() -> anyhow::Result<()> {
    let mut tollgate = Tollgate::builder().shutdown_delay("10m").start().await?;
    tollgate.process().signal(Signal::Terminate)?;
    wait::until("the notice", NOTICE_TIMEOUT, async || match tollgate.admin_get("/readyz").await {
        Ok(ready) if ready.status == 503 => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    // Nobody is connected, but who knows who will: it goes on serving.
    tollgate.rls().await?.should_rate_limit(request("drain", &[("any", "late")])).await?;
    tollgate.process().signal(Signal::Terminate)?;
    let exit = tollgate.process().wait_exit(NOTICE_TIMEOUT).await?;
    ensure!(exit.code() == Some(130), "{exit}");
    Ok(())
}

#[tokio::test]
async fn health_watch_is_notified_and_closed() -> anyhow::Result<()> {
    let mut tollgate = start().await?;
    let probe = HealthCheckRequest { service: "ratelimit".into() };
    let watching = HealthClient::new(tollgate.channel().await?).watch(probe).await?;
    let mut watching = watching.into_inner();
    let first = watching.message().await?.context("nothing is told")?;
    ensure!(first.status() == ServingStatus::Serving, "{first:?}");
    tollgate.process().signal(Signal::Terminate)?;
    let second = watching.message().await?.context("the end is not told")?;
    ensure!(second.status() == ServingStatus::NotServing, "{second:?}");
    let ended = watching.message().await.err().context("the watch goes on")?;
    ensure!(ended.code() == Code::Unavailable, "{ended:?}");
    tollgate.wait_clean_exit().await?;
    let cut_off = |event: &serde_json::Value| event["event"] == "drain_cut_off";
    ensure!(!tollgate.log().iter().any(cut_off), "{:?}", tollgate.log());
    Ok(())
}

/// One caller: every call is answered until the node says that it goes.
async fn call_until_refused(
    mut client: RateLimitServiceClient<Channel>,
    signalled: Arc<AtomicBool>,
    answered: Arc<AtomicU32>,
) -> anyhow::Result<()> {
    for _ in 0..CALLS_MAX {
        let call = client.should_rate_limit(request("drain", &[("any", "steady")]));
        let called = tokio::time::timeout(CALL_TIMEOUT, call).await.context("a call hangs")?;
        match called {
            Ok(response) => {
                ensure!(admitted(&response.into_inner())?, "denied below the limit");
                answered.fetch_add(1, Ordering::SeqCst);
            }
            Err(status) => {
                let expected = signalled.load(Ordering::SeqCst);
                ensure!(expected, "an error before the signal: {status:?}");
                return expect_connection_error(&status);
            }
        }
    }
    bail!("the node answers on and on after the signal")
}

/// A refusal must be distinguishable from a response: UNAVAILABLE, or a client-side transport
/// error. A status that the node sent has no source.
fn expect_connection_error(status: &Status) -> anyhow::Result<()> {
    let of_connection = status.code() == Code::Unavailable || status.source().is_some();
    ensure!(of_connection, "not an error of the connection: {status:?}");
    Ok(())
}

/// Waits until the listener is closed.
async fn expect_closed(tollgate: &Tollgate) -> anyhow::Result<()> {
    wait::until("a closed listener", NOTICE_TIMEOUT, async || {
        match TcpStream::connect(tollgate.decide_addr()).await {
            Ok(_) => Probe::NotYet("connected".into()),
            Err(_) => Probe::Ready(()),
        }
    })
    .await
}

/// Waits until a new client is refused or sees NOT_SERVING.
async fn expect_notice(tollgate: &Tollgate) -> anyhow::Result<()> {
    wait::until("a sign of the drain", NOTICE_TIMEOUT, async || {
        let Ok(channel) = tollgate.channel().await else {
            return Probe::Ready(());
        };
        let probe = HealthCheckRequest { service: "ratelimit".into() };
        match HealthClient::new(channel).check(probe).await {
            Ok(response) if response.get_ref().status() == ServingStatus::Serving => {
                Probe::NotYet("SERVING".into())
            }
            _ => Probe::Ready(()),
        }
    })
    .await
}
