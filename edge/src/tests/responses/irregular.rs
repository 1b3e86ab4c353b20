//! Responses that are repaired, refused or cut short, and connections that close or die.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc;

use h2::Reason;

use super::*;
use crate::tests::fixture::status;
use crate::tests::h2::wire::{END_BOTH, HEADERS, PING, PREFACE, headers, settings};

#[test]
fn refused_responses_log_their_cause() {
    let cases = [
        ("200 OK\r\ntransfer-encoding: gzip, chunked\r\n\r\n", 502, "Transfer-Encoding"),
        ("101 Switching Protocols\r\nupgrade: h2c\r\n\r\n", 502, "101"),
        ("200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\nzz\r\n", 200, "chunk"),
        ("200 OK\r\ncontent-length: 5\r\n\r\nok", 200, "closed"),
    ];
    for (sent, expected, cause) in cases {
        let edge = TestEdge::new(fixed_upstream(format!("HTTP/1.1 {sent}")));
        assert_eq!(status(&edge.send("GET / HTTP/1.1", "")), expected, "{sent}");
        let logged = edge.records.take(1).remove(0).cause.unwrap();
        assert!(logged.contains(cause), "{logged}");
    }
}

#[test]
fn upgrade_to_another_protocol_is_refused() {
    let edge = TestEdge::new(fixed_upstream("HTTP/1.1 101 X\r\nupgrade: h2c\r\n\r\n"));
    let response = edge.send("GET / HTTP/1.1", "connection: upgrade\r\nupgrade: websocket\r\n");
    assert_eq!(status(&response), 502);
}

#[test]
fn hop_by_hop_trailers_are_removed() {
    let edge = TestEdge::new(fixed_upstream(
        "HTTP/1.1 200 OK\r\nconnection: é, x-hop\r\nx-hop: 1\r\ntransfer-encoding: chunked\r\n\r\n\
        0\r\nx-hop: 2\r\nkeep-alive: 1\r\ncontent-length: 9\r\nx-sum: 3\r\n\r\n",
    ));
    run(async {
        let (response, _) = edge.connect_http2().await.send_request(get("/"), true).unwrap();
        let (head, mut body) = response.await.unwrap().into_parts();
        assert!(!head.headers.contains_key("x-hop"));
        let trailers = body.trailers().await.unwrap().unwrap();
        assert_eq!(trailers.keys().collect::<Vec<_>>(), ["x-sum"]);
    });
}

/// The second request on a connection gets a 408, as if that had been on its way.
#[test]
fn idle_connection_408_is_not_forwarded() {
    let edge = TestEdge::new(raw_upstream(|stream| {
        for status in ["200 OK", "408 Timeout\r\nconnection: close"] {
            read_head(stream);
            let _ = stream
                .write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes());
        }
    }));
    let statuses =
        ["GET", "GET", "POST"].map(|it| status(&edge.send(&format!("{it} / HTTP/1.1"), "")));
    assert_eq!(statuses, [200, 200, 408]);
}

#[test]
fn announced_idle_timeout_limits_reuse() {
    for (seconds, expected) in [(0, 2), (3_600, 1)] {
        let connections = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&connections);
        let edge = TestEdge::new(raw_upstream(move |stream| {
            count.fetch_add(1, SeqCst);
            let lines = format!("connection: keep-alive\r\nkeep-alive: timeout={seconds}");
            while !read_head(stream).is_empty() {
                write!(stream, "HTTP/1.0 204 No Content\r\n{lines}\r\n\r\n").unwrap();
            }
        }));
        assert_eq!([(); 2].map(|()| status(&edge.send("GET / HTTP/1.1", ""))), [204; 2]);
        assert_eq!(connections.load(SeqCst), expected);
    }
}

#[test]
fn reset_without_error_truncates_the_response() {
    let edge = TestEdge::new(http2_upstream(|request, mut respond| async move {
        let mut body = respond.send_response(response(200), false).unwrap();
        request.into_body().data().await;
        body.send_reset(Reason::NO_ERROR);
    }));
    run(async {
        let (response, mut upload) =
            edge.connect_http2().await.send_request(get("/"), false).unwrap();
        let mut body = response.await.unwrap().into_body();
        upload.send_data("now".into(), true).unwrap();
        let error = body.data().await.unwrap().unwrap_err();
        assert_eq!(error.reason(), Some(Reason::INTERNAL_ERROR));
    });
}

/// The first connection goes silent; later ones respond.
#[test]
fn timeout_pings_and_replaces_the_connection() {
    let ((pinged, pings), connections) = (mpsc::channel(), AtomicUsize::new(0));
    let mut service = raw_upstream(move |stream| {
        let (is_dead, mut head) = (connections.fetch_add(1, SeqCst) == 0, [0; 9]);
        stream.read_exact(&mut [0; PREFACE.len()]).unwrap();
        stream.write_all(&settings(&[])).unwrap();
        while stream.read_exact(&mut head).is_ok() {
            let [first, second, third, kind, _, id @ ..] = head;
            let length = u32::from_be_bytes([0, first, second, third]) as usize;
            stream.read_exact(&mut vec![0; length]).unwrap();
            if kind == PING {
                let _ = pinged.send(());
            } else if kind == HEADERS && !is_dead {
                stream.write_all(&headers(u32::from_be_bytes(id), END_BOTH, &[0x88])).unwrap();
            }
        }
    });
    (service.protocol, service.response_timeout) = (Protocol::Http2, Duration::from_millis(300));
    let edge = TestEdge::new(service);
    let statuses = std::iter::repeat_with(|| status(&edge.send("GET / HTTP/1.1", "")));
    assert!(statuses.take(50).any(|status| status == 200));
    assert_eq!(pings.recv_timeout(WAIT_MAX), Ok(()));
}

#[test]
fn zero_retries_deliver_only_once() {
    for (retries_max, answer) in [(0, ""), (0, "HTTP/1.1 200 OK\r\nno colon\r\n\r\n"), (1, "")] {
        let (deliver, delivered) = std::sync::mpsc::channel();
        let mut service = raw_upstream(move |stream| {
            while read_head(stream).starts_with("GET") {
                stream.write_all(b"HTTP/1.1 204 \r\n\r\n").unwrap();
            }
            deliver.send(()).unwrap();
            stream.write_all(answer.as_bytes()).unwrap();
        });
        service.retries_max = retries_max;
        let edge = TestEdge::new(service);
        edge.send("GET / HTTP/1.1", "");
        assert!(edge.send("DELETE / HTTP/1.1", "").starts_with("HTTP/1.1 502"));
        assert_eq!(delivered.try_iter().count(), 1 + retries_max as usize);
    }
}
