//! Failure attribution across protocols: only an upstream's own failures count against it.

mod breakers;
mod closing;
mod frames;
mod goaway;
mod servers;

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::servers::{BODY_MAX, BodyEnd, ServerPair, request};
use crate::Protocol;

/// More than a server may fail in a row.
const TIMES: usize = 6;

const PROTOCOLS: [Protocol; 2] = [Protocol::Http1, Protocol::Http2];

/// What a client does wrong.
#[derive(Clone, Copy, Debug)]
enum ClientFault {
    /// The client's deadline is shorter than the response time.
    Deadline,
    /// The client disconnects while awaiting the response.
    Cancels,
    /// The client disconnects during the upload.
    Aborts,
    /// The client's body is longer than the edge allows.
    TooLong,
    /// The client sends so slowly that the server gives up.
    Slow,
}

fn run(test: impl Future<Output = ()>) {
    run_boxed(Box::pin(test));
}

/// Not generic, so that the runtime is compiled once.
fn run_boxed(test: futures_util::future::LocalBoxFuture<'_, ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { timeout(Duration::from_secs(60), test).await.unwrap() });
}

impl ClientFault {
    /// Sends one faulty request and returns the status, if any.
    async fn fail(self, pair: &ServerPair) -> Option<u16> {
        let result = match self {
            Self::Deadline => {
                let mut request = request("/never", BodyEnd::End, &[10]);
                request.headers_mut().insert("grpc-timeout", "20m".parse().unwrap());
                pair.fetch(request).await
            }
            Self::Cancels => {
                let started = pair.state.started.load(SeqCst);
                let arrival = async {
                    while pair.state.started.load(SeqCst) == started {
                        tokio::task::yield_now().await;
                    }
                };
                tokio::select! {
                    result = pair.fetch(request("/never", BodyEnd::End, &[10])) => result,
                    () = arrival => return None,
                }
            }
            Self::Aborts => pair.fetch(request("/who", BodyEnd::Abort, &[10, 10])).await,
            Self::TooLong => pair.fetch(request("/who", BodyEnd::End, &[BODY_MAX, 10])).await,
            Self::Slow => pair.fetch(request("/impatient", BodyEnd::Stall, &[10, 10])).await,
        };
        result.ok().map(|(status, _)| status.as_u16())
    }
}

/// Has `case` run for every pair of protocols and every fault, all at the same time.
async fn matrix<F: Copy, C: Future<Output = ()>>(
    faults: &[F],
    case: impl Fn(F, Protocol, Protocol) -> C,
) {
    let pairs = PROTOCOLS.into_iter().flat_map(|a| PROTOCOLS.map(|b| (a, b)));
    let cases = pairs.flat_map(|(a, b)| faults.iter().map(move |fault| (*fault, a, b)));
    join_all(cases.map(|(fault, client, upstream)| case(fault, client, upstream))).await;
}

#[test]
fn client_faults_never_eject_endpoint() {
    let faults = [
        (ClientFault::Deadline, Some(504)),
        (ClientFault::Cancels, None),
        (ClientFault::Aborts, None),
        (ClientFault::TooLong, Some(413)),
        (ClientFault::Slow, Some(408)),
    ];
    run(matrix(&faults, async |(fault, expected), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        let before = pair.current_server().await;
        for _ in 0..TIMES {
            let status = fault.fail(&pair).await;
            assert_eq!(status, expected, "{fault:?}, {client:?} to {upstream:?}");
        }
        assert_eq!(pair.current_server().await, before, "{fault:?}, {client:?} to {upstream:?}");
    }));
}

#[test]
fn failing_endpoint_is_ejected() {
    let faults = [("/breaks", 502), ("/never", 504), ("/busy", 503)];
    run(matrix(&faults, async |(path, expected), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        let before = pair.current_server().await;
        for _ in 0..TIMES {
            let (status, _) = pair.fetch(request(path, BodyEnd::End, &[10])).await.unwrap();
            assert_eq!(status, expected, "{path}, {client:?} to {upstream:?}");
        }
        assert_ne!(pair.current_server().await, before, "{path}, {client:?} to {upstream:?}");
    }));
}

/// Asserts that a late response yields a 504.
async fn assert_timeout(pair: &ServerPair) {
    let (status, _) = pair.fetch(request("/never", BodyEnd::End, &[10])).await.unwrap();
    assert_eq!(status, 504);
}

#[test]
fn upload_may_outlast_response_timeout() {
    run(matrix(&[()], async |(), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        let (end, ended) = oneshot::channel();
        let upload = pair.fetch(request("/who", BodyEnd::Wait(ended), &[10]));
        let response = async {
            assert_timeout(&pair).await;
            end.send(()).unwrap();
        };
        let (uploaded, ()) = tokio::join!(upload, response);
        assert_eq!(uploaded.unwrap().0, 200, "{client:?} to {upstream:?}");
    }));
}

#[test]
fn route_without_timeout_keeps_waiting() {
    run(matrix(&[()], async |(), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        let response = pair.fetch(request("/endless/released", BodyEnd::End, &[10]));
        let release = async {
            assert_timeout(&pair).await;
            pair.fetch(request("/release", BodyEnd::End, &[])).await.unwrap();
        };
        let (response, ()) = tokio::join!(response, release);
        assert_eq!(response.unwrap().0, 200, "{client:?} to {upstream:?}");
    }));
}

#[test]
fn body_timeout_exempts_grpc_streams() {
    run(matrix(&[()], async |(), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        let (end, ended) = oneshot::channel();
        let mut call = request("/who", BodyEnd::Wait(ended), &[10]);
        call.headers_mut().insert("content-type", "application/grpc".parse().unwrap());
        let silent = async {
            let (status, _) = pair.fetch(request("/who", BodyEnd::Stall, &[10])).await.unwrap();
            assert_eq!(status, 408, "{client:?} to {upstream:?}");
            end.send(()).unwrap();
        };
        if client == Protocol::Http2 {
            let (response, ()) = tokio::join!(pair.fetch(call), silent);
            assert_eq!(response.unwrap().0, 200, "{client:?} to {upstream:?}");
        } else {
            drop(call);
            let (status, _) = pair.fetch(request("/who", BodyEnd::Stall, &[10])).await.unwrap();
            assert_eq!(status, 408, "{client:?} to {upstream:?}");
        }
    }));
}

#[test]
fn slow_readers_block_no_others() {
    run(matrix(&[()], async |(), _, upstream| {
        let pair = ServerPair::start(Protocol::Http1, upstream).await;
        let mut readers = Vec::new();
        for _ in 0..60 {
            readers.push(pair.begin("/large").await);
        }
        for _ in 0..4 {
            pair.current_server().await;
        }
    }));
}

#[test]
fn refused_upload_gets_its_response() {
    run(matrix(&[()], async |(), client, upstream| {
        let pair = ServerPair::start(client, upstream).await;
        // The body is never read, yet the client sends all of it.
        let response = pair.fetch(request("/denied", BodyEnd::End, &[100_000; 30])).await;
        assert_eq!(response.unwrap().0, 429, "{client:?} to {upstream:?}");
    }));
}
