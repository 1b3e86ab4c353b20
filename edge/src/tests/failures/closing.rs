//! Servers that close connections in every way there is, at any moment: a request is sent again where no server has
//! looked at it, and only there, if it may not be done twice.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use parking_lot::Mutex;

use super::servers::{Then, ask, edge, request};
use super::{PROTOCOLS, run};
use crate::Protocol;

/// How a server closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// Without a word, after an answer.
    Silently,
    /// With GOAWAY after an answer; what is under way goes on.
    Gracefully,
    /// With GOAWAY, which says that the last request was not looked at.
    Unprocessed,
    /// Not at all: it refuses one stream.
    Refuses,
    /// Without an answer to what it has done.
    Breaks,
}

/// What a server has done, by the bodies of requests, and over how many connections.
#[derive(Clone, Default)]
struct Done(Arc<Mutex<HashMap<Vec<u8>, u32>>>, Arc<AtomicUsize>);

impl Done {
    fn count(&self, body: Vec<u8>) {
        *self.0.lock().entry(body).or_default() += 1;
    }
}

/// Every third request meets `way`.
fn serve(way: Way, protocol: Protocol) -> (Arc<str>, Done) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().into();
    let (done, asked) = (Done::default(), Arc::new(Mutex::new(0)));
    let told = done.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            told.1.fetch_add(1, SeqCst);
            let (done, asked) = (told.clone(), Arc::clone(&asked));
            let is_third = move || {
                let mut asked = asked.lock();
                *asked += 1;
                *asked % 3 == 0
            };
            std::thread::spawn(move || match protocol {
                Protocol::Http1 => http1(&stream, way, &done, is_third),
                Protocol::Http2 => http2(&stream, way, &done, is_third),
            });
        }
    });
    (address, done)
}

fn http1(stream: &TcpStream, way: Way, done: &Done, is_third: impl Fn() -> bool) -> Option<()> {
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
        done.count(body);
        let is_third = is_third();
        if is_third && way == Way::Breaks {
            return None;
        }
        (&*stream).write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").ok()?;
        if is_third {
            return None;
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn http2(stream: &TcpStream, way: Way, done: &Done, is_third: impl Fn() -> bool) -> Option<()> {
    const SETTINGS: u8 = 4;
    let mut reader = BufReader::new(stream);
    let send = |bytes: Vec<u8>| (&*stream).write_all(&bytes).ok();
    let goaway = |last: u32| frame(7, 0, 0, &[last.to_be_bytes(), [0; 4]].concat());
    let (mut bodies, mut is_closing) = (HashMap::<u32, Vec<u8>>::new(), false);
    reader.read_exact(&mut [0; 24]).ok()?;
    send(frame(SETTINGS, 0, 0, &[]))?;
    loop {
        let mut head = [0; 9];
        reader.read_exact(&mut head).ok()?;
        let [first, second, third, kind, flags, id @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, first, second, third]) as usize];
        reader.read_exact(&mut payload).ok()?;
        let id = u32::from_be_bytes(id);
        match kind {
            SETTINGS if flags == 0 => send(frame(SETTINGS, 1, 0, &[]))?,
            0 => bodies.entry(id).or_default().extend(payload),
            _ => {}
        }
        // The end of a request.
        if kind > 1 || flags & 1 == 0 || is_closing {
            continue;
        }
        let is_third = is_third();
        if is_third && [Way::Unprocessed, Way::Refuses].contains(&way) {
            is_closing = way == Way::Unprocessed;
            send(if is_closing { goaway(id - 2) } else { frame(3, 0, id, &[0, 0, 0, 7]) })?;
            continue;
        }
        done.count(bodies.remove(&id).unwrap_or_default());
        if is_third && way == Way::Breaks {
            return None;
        }
        // `:status: 200`, and nothing more.
        send(frame(1, 5, id, &[0x88]))?;
        if is_third && way == Way::Silently {
            return None;
        }
        if is_third {
            is_closing = true;
            send(goaway(id))?;
        }
    }
}

/// Sends requests one after the other, and some at once, each with a body of its own.
async fn send(method: &Method, way: Way, upstream: Protocol) -> (Vec<u16>, Vec<u32>) {
    let (address, done) = serve(way, upstream);
    let (edge, _drain) = edge(vec![address], Protocol::Http1, upstream, |_| ());
    let mut statuses = Vec::new();
    let one = async |length: usize| {
        let mut request = request("/", Then::End, &[length]);
        *request.method_mut() = method.clone();
        ask(edge, Protocol::Http1, request).await.unwrap().0.as_u16()
    };
    for length in 1..=9 {
        statuses.push(one(length).await);
    }
    // With the connection, a server would end the others that are under way on it.
    if way != Way::Breaks && (way != Way::Silently || upstream == Protocol::Http1) {
        statuses.extend(join_all((10..=30).map(one)).await);
    }
    let done = done.0.lock().values().copied().collect();
    (statuses, done)
}

#[test]
fn no_post_arrives_twice() {
    run(async {
        for (way, upstream) in [
            (Way::Gracefully, Protocol::Http2),
            (Way::Unprocessed, Protocol::Http2),
            (Way::Refuses, Protocol::Http2),
        ] {
            let (statuses, done) = send(&Method::POST, way, upstream).await;
            assert!(statuses.iter().all(|status| *status == 200), "{way:?}: {statuses:?}");
            assert_eq!(done, vec![1; statuses.len()], "{way:?}");
        }
        for way in [Way::Silently, Way::Breaks] {
            for upstream in PROTOCOLS {
                let (statuses, done) = send(&Method::POST, way, upstream).await;
                assert!(done.iter().all(|count| *count == 1), "{way:?}, {upstream:?}: {done:?}");
                assert!(statuses.iter().all(|status| [200, 502].contains(status)), "{statuses:?}");
            }
        }
    });
}

#[test]
fn what_may_be_done_twice_is_answered_whatever_closes() {
    run(async {
        for upstream in PROTOCOLS {
            for way in [Way::Silently, Way::Gracefully, Way::Unprocessed, Way::Refuses, Way::Breaks]
            {
                if upstream == Protocol::Http2 || [Way::Silently, Way::Breaks].contains(&way) {
                    let (statuses, done) = send(&Method::PUT, way, upstream).await;
                    let are_answered = statuses.iter().all(|status| *status == 200);
                    assert!(are_answered, "{way:?}, {upstream:?}: {statuses:?}");
                    assert_eq!(done.len(), statuses.len(), "{way:?}, {upstream:?}");
                }
            }
        }
    });
}

/// A server that nobody reaches, before one that answers: whoever waits for the same connection learns of it at once.
#[test]
fn an_unreachable_server_holds_up_no_queue() {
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
        let (address, _) = serve(Way::Refuses, Protocol::Http2);
        let servers = vec![there.to_string().into(), address];
        let (edge, _drain) = edge(servers, Protocol::Http1, Protocol::Http2, |service| {
            service.connect_max = Duration::from_millis(200);
            service.answer_max = Duration::from_secs(2);
        });
        let all =
            (1..=40).map(|length| ask(edge, Protocol::Http1, request("/", Then::End, &[length])));
        for answer in join_all(all).await {
            assert_eq!(answer.unwrap().0, 200);
        }
    });
}

#[test]
fn connections_are_kept_as_long_as_configured() {
    run(async {
        for (idle_max, expected) in [(Duration::from_secs(30), 1), (Duration::ZERO, 2)] {
            for upstream in PROTOCOLS {
                let (address, done) = serve(Way::Refuses, upstream);
                let (edge, _drain) = edge(vec![address], Protocol::Http1, upstream, |service| {
                    service.idle_max = idle_max;
                });
                for length in [1, 2] {
                    let request = request("/", Then::End, &[length]);
                    assert_eq!(ask(edge, Protocol::Http1, request).await.unwrap().0, 200);
                }
                assert_eq!(done.1.load(SeqCst), expected, "{upstream:?}, {idle_max:?}");
            }
        }
    });
}
