//! Tests upstream connection closes: a non-idempotent request is retried only if no server
//! processed it.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use parking_lot::Mutex;

use super::frames::FrameServer;
use super::servers::{BodyEnd, edge, fetch, request};
use super::{PROTOCOLS, run};
use crate::Protocol;
use crate::tests::h2::wire::NO_ERROR;

/// How a server closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloseMode {
    /// Silently, after a response.
    Silently,
    /// With GOAWAY after a response; in-flight requests continue.
    Gracefully,
    /// With a GOAWAY that marks the last request as unprocessed.
    Unprocessed,
    /// Not at all: it refuses one stream.
    Refuses,
    /// After processing a request, without responding.
    Breaks,
}

/// How often each request body was processed, and the connection count.
#[derive(Clone, Default)]
struct Processed(Arc<Mutex<HashMap<Vec<u8>, u32>>>, Arc<AtomicUsize>);

impl Processed {
    fn count(&self, body: Vec<u8>) {
        *self.0.lock().entry(body).or_default() += 1;
    }
}

/// Closes in the given mode on every third request.
fn serve(mode: CloseMode, protocol: Protocol) -> (Arc<str>, Processed) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().into();
    let (processed, requests) = (Processed::default(), Arc::new(Mutex::new(0)));
    let shared = processed.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            shared.1.fetch_add(1, SeqCst);
            let (processed, requests) = (shared.clone(), Arc::clone(&requests));
            let is_third = move || {
                let mut requests = requests.lock();
                *requests += 1;
                *requests % 3 == 0
            };
            std::thread::spawn(move || match protocol {
                Protocol::Http1 => http1(&stream, mode, &processed, is_third),
                Protocol::Http2 => http2(&stream, mode, &processed, is_third),
            });
        }
    });
    (address, processed)
}

fn http1(
    stream: &TcpStream,
    mode: CloseMode,
    processed: &Processed,
    is_third: impl Fn() -> bool,
) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            (reader.read_line(&mut head).ok()? > 0).then_some(())?;
        }
        // The edge knows no length either.
        let mut body = Vec::new();
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).ok()?;
            let mut chunk = vec![0; usize::from_str_radix(line.trim(), 16).ok()? + 2];
            reader.read_exact(&mut chunk).ok()?;
            if chunk.len() == 2 {
                break;
            }
            body.extend(&chunk[..chunk.len() - 2]);
        }
        processed.count(body);
        let is_third = is_third();
        if is_third && mode == CloseMode::Breaks {
            return None;
        }
        (&*stream).write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").ok()?;
        if is_third {
            return None;
        }
    }
}

fn http2(
    stream: &TcpStream,
    mode: CloseMode,
    processed: &Processed,
    is_third: impl Fn() -> bool,
) -> Option<()> {
    let mut server = FrameServer::accept(stream)?;
    // As named by GOAWAY: streams up to it are still served.
    let mut last_stream = None;
    loop {
        let (id, body) = server.next_request()?;
        if last_stream.is_some_and(|last| id > last) {
            continue;
        }
        let close = (last_stream.is_none() && is_third()).then_some(mode);
        match close {
            Some(CloseMode::Refuses) => server.refuse(id)?,
            Some(CloseMode::Unprocessed) => {
                server.go_away(*last_stream.insert(id.saturating_sub(2)), NO_ERROR)?;
            }
            Some(CloseMode::Breaks) => {
                processed.count(body);
                return None;
            }
            Some(CloseMode::Silently | CloseMode::Gracefully) | None => {
                processed.count(body);
                server.respond(id)?;
            }
        }
        match close {
            Some(CloseMode::Silently) => return None,
            Some(CloseMode::Gracefully) => server.go_away(*last_stream.insert(id), NO_ERROR)?,
            _ => {}
        }
    }
}

/// Sends requests one after the other, and some at once, each with a body of its own.
async fn send(method: &Method, mode: CloseMode, upstream: Protocol) -> (Vec<u16>, Vec<u32>) {
    let (address, processed) = serve(mode, upstream);
    let (edge, _drain) = edge(vec![address], Protocol::Http1, upstream, |_| ());
    let mut statuses = Vec::new();
    let one = async |length: usize| {
        let mut request = request("/", BodyEnd::End, &[length]);
        *request.method_mut() = method.clone();
        fetch(edge, Protocol::Http1, request).await.unwrap().0.as_u16()
    };
    for length in 1..=9 {
        statuses.push(one(length).await);
    }
    // With the connection, a server would end the others that are under way on it.
    if mode != CloseMode::Breaks && (mode != CloseMode::Silently || upstream == Protocol::Http1) {
        statuses.extend(join_all((10..=30).map(one)).await);
    }
    let processed = processed.0.lock().values().copied().collect();
    (statuses, processed)
}

#[test]
fn no_post_arrives_twice() {
    run(async {
        for (mode, upstream) in [
            (CloseMode::Gracefully, Protocol::Http2),
            (CloseMode::Unprocessed, Protocol::Http2),
            (CloseMode::Refuses, Protocol::Http2),
        ] {
            let (statuses, processed) = send(&Method::POST, mode, upstream).await;
            assert!(statuses.iter().all(|status| *status == 200), "{mode:?}: {statuses:?}");
            assert_eq!(processed, vec![1; statuses.len()], "{mode:?}");
        }
        for mode in [CloseMode::Silently, CloseMode::Breaks] {
            for upstream in PROTOCOLS {
                let (statuses, processed) = send(&Method::POST, mode, upstream).await;
                assert!(
                    processed.iter().all(|count| *count == 1),
                    "{mode:?}, {upstream:?}: {processed:?}"
                );
                assert!(statuses.iter().all(|status| [200, 502].contains(status)), "{statuses:?}");
            }
        }
    });
}

#[test]
fn idempotent_requests_survive_every_close() {
    run(async {
        for upstream in PROTOCOLS {
            for mode in [
                CloseMode::Silently,
                CloseMode::Gracefully,
                CloseMode::Unprocessed,
                CloseMode::Refuses,
                CloseMode::Breaks,
            ] {
                if upstream == Protocol::Http2
                    || [CloseMode::Silently, CloseMode::Breaks].contains(&mode)
                {
                    let (statuses, processed) = send(&Method::PUT, mode, upstream).await;
                    let all_ok = statuses.iter().all(|status| *status == 200);
                    assert!(all_ok, "{mode:?}, {upstream:?}: {statuses:?}");
                    assert_eq!(processed.len(), statuses.len(), "{mode:?}, {upstream:?}");
                }
            }
        }
    });
}

/// With an unreachable endpoint before a healthy one, all requests waiting for its connection fail
/// over together.
#[test]
fn unreachable_endpoint_blocks_no_queue() {
    run(async {
        // Its queue is full, and further connections wait until they are given up.
        let silent =
            socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        let any: std::net::SocketAddr = "127.0.0.1:0".parse().unwrap();
        silent.bind(&any.into()).unwrap();
        silent.listen(0).unwrap();
        let there = silent.local_addr().unwrap().as_socket().unwrap();
        let _full: Vec<_> =
            (0..4).map(|_| TcpStream::connect_timeout(&there, Duration::from_millis(50))).collect();
        let (address, _) = serve(CloseMode::Refuses, Protocol::Http2);
        let servers = vec![there.to_string().into(), address];
        let (edge, _drain) = edge(servers, Protocol::Http1, Protocol::Http2, |service| {
            service.connect_timeout = Duration::from_millis(200);
            service.response_timeout = Duration::from_secs(2);
        });
        let all = (1..=40)
            .map(|length| fetch(edge, Protocol::Http1, request("/", BodyEnd::End, &[length])));
        for response in join_all(all).await {
            assert_eq!(response.unwrap().0, 200);
        }
    });
}

#[test]
fn idle_timeout_controls_connection_reuse() {
    run(async {
        for (idle_max, expected) in [(Duration::from_secs(30), 1), (Duration::ZERO, 2)] {
            for upstream in PROTOCOLS {
                let (address, processed) = serve(CloseMode::Refuses, upstream);
                let (edge, _drain) = edge(vec![address], Protocol::Http1, upstream, |service| {
                    service.idle_max = idle_max;
                });
                for length in [1, 2] {
                    let request = request("/", BodyEnd::End, &[length]);
                    assert_eq!(fetch(edge, Protocol::Http1, request).await.unwrap().0, 200);
                }
                assert_eq!(processed.1.load(SeqCst), expected, "{upstream:?}, {idle_max:?}");
            }
        }
    });
}
