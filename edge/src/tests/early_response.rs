//! Tests upstreams that respond right after the head, where leftover bytes could desynchronize the
//! connection.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Barrier};

use parking_lot::Mutex;
use tollgate_core::route::{Match, PathPattern};

use super::fixture::{Fixture, forward, read_to_end, status};
use crate::{Action, Route, Service};

/// Connections pooled at once.
const POOLED: usize = 12;

/// Servers of one service, each of which answers with the first line that it has read.
#[derive(Clone)]
struct EagerUpstream {
    /// The lines received so far.
    received: Arc<Mutex<Vec<String>>>,
    /// Makes every response a 503.
    are_down: Arc<AtomicBool>,
    /// Holds `/together` requests until enough have arrived.
    barrier: Arc<Barrier>,
}

impl EagerUpstream {
    /// An edge before two of them.
    fn start() -> (Fixture, Self) {
        let (received, are_down) = (Arc::default(), Arc::default());
        let this = Self { received, are_down, barrier: Arc::new(Barrier::new(POOLED)) };
        let addresses = [this.listen(), this.listen()];
        let routes = |_: &Arc<Service>| {
            let service = Arc::new(Service::new("hasty", addresses));
            let path = PathPattern::parse("/*").unwrap();
            let route = Route { action: Action::Forward(forward(&service)), ..Route::default() };
            vec![(Match { path, ..Match::default() }, route)]
        };
        (Fixture::with_routes(routes, &[]), this)
    }

    fn listen(&self) -> Arc<str> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, this) = (listener.local_addr().unwrap(), self.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let this = this.clone();
                std::thread::spawn(move || this.serve(&stream));
            }
        });
        address.to_string().into()
    }

    /// Until the connection ends, or what comes is no text.
    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if reader.read_line(&mut head)? == 0 {
                    return Ok(());
                }
            }
            let first = head.lines().next().unwrap_or_default();
            self.received.lock().push(first.to_owned());
            if first.contains("/fatal") {
                return Ok(());
            }
            if first.contains("/together") {
                self.barrier.wait();
            }
            let status =
                if self.are_down.load(SeqCst) { "503 Service Unavailable" } else { "200 OK" };
            let length = first.len();
            let response = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{first}");
            stream.write_all(response.as_bytes())?;
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let length = length.and_then(|length| length.parse().ok()).unwrap_or(0);
            io::copy(&mut reader.by_ref().take(length), &mut io::sink())?;
        }
    }
}

/// Asserts that later requests get their own responses.
fn assert_no_desync(fixture: &Fixture) {
    for path in ["/a", "/b", "/c", "/d"] {
        let response = fixture.get(path, "");
        assert!(response.ends_with(&format!("\r\n\r\nGET {path} HTTP/1.1")), "{path}: {response}");
    }
}

/// Without the announced body, the next request on that connection would be read as the body, and
/// its remainder as an unauthorized request.
#[test]
fn upgrade_with_body_never_desyncs() {
    let (fixture, upstream) = EagerUpstream::start();
    for _ in 0..4 {
        let upgrade =
            "connection: close, upgrade\r\nupgrade: websocket\r\ncontent-length: 40\r\n\r\n";
        let head = format!("GET /wish HTTP/1.1\r\nhost: a\r\n{upgrade}");
        let response = fixture.send(format!("{head}{}", "x".repeat(40)).as_bytes());
        assert!([200, 400].contains(&status(&response)), "{response}");
        assert_no_desync(&fixture);
    }
    let received = upstream.received.lock();
    assert!(received.iter().all(|line| line.starts_with("GET /")), "{received:?}");
}

/// Others kept a connection on which the upstream still waited for the body (`Expect`, 2024).
#[test]
fn early_response_never_desyncs() {
    let (fixture, upstream) = EagerUpstream::start();
    let smuggled = "GET /hidden HTTP/1.1\r\nhost: a\r\n\r\n";
    for lines in ["expect: 100-continue\r\n", ""] {
        let mut stream = fixture.connect();
        let length = smuggled.len();
        let framed = format!("{lines}content-length: {length}\r\n\r\n");
        let head = format!("POST /early HTTP/1.1\r\nhost: a\r\n{framed}");
        stream.write_all(head.as_bytes()).unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"POST /early HTTP/1.1") {
            let mut more = [0; 1_024];
            let read = stream.read(&mut more).unwrap();
            assert!(read > 0, "{}", String::from_utf8_lossy(&response));
            response.extend_from_slice(&more[..read]);
        }
        assert_no_desync(&fixture);
        // The connection may have ended by now.
        let _ = stream.write_all(smuggled.as_bytes());
        drop(stream);
        assert_no_desync(&fixture);
    }
    let received = upstream.received.lock();
    assert!(!received.iter().any(|line| line.contains("hidden")), "{received:?}");
}

/// When all endpoints are ejected, requests do not wait for the ejection to expire.
#[test]
fn fully_ejected_service_recovers_immediately() {
    const REQUESTS: usize = 20;
    let (fixture, upstream) = EagerUpstream::start();
    upstream.are_down.store(true, SeqCst);
    for _ in 0..REQUESTS {
        assert_eq!(status(&fixture.get("/", "")), 503);
    }
    let attempts = upstream.received.lock().len();
    assert!(
        (REQUESTS..=2 * REQUESTS).contains(&attempts),
        "each is asked once at most: {attempts}"
    );
    upstream.are_down.store(false, SeqCst);
    for _ in 0..REQUESTS {
        assert_eq!(status(&fixture.get("/", "")), 200);
    }
}

/// A closed connection may have been stale, or killed by the request.
#[test]
fn fatal_request_spares_the_pool() {
    let (fixture, upstream) = EagerUpstream::start();
    let request = b"GET /together HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
    let send = |_| {
        let mut stream = fixture.connect();
        stream.write_all(request).unwrap();
        stream
    };
    let mut streams: Vec<_> = (0..POOLED).map(send).collect();
    assert!(streams.iter_mut().all(|stream| status(&read_to_end(stream)) == 200));
    assert_eq!(status(&fixture.get("/fatal", "")), 502);
    let fatal = upstream.received.lock().iter().filter(|line| line.contains("/fatal")).count();
    assert!(fatal <= 4, "sent {fatal} times");
}
