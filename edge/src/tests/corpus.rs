//! Request corpora: refused requests never reach an upstream, even in part; unusual but valid ones
//! do.

use std::io::Write as _;

use super::fixture::{Fixture, read_to_end, status};

const REFUSED: &str = include_str!("../../corpus/refused.txt");
const ACCEPTED: &str = include_str!("../../corpus/taken.txt");

/// The bytes that a line of the corpus stands for.
fn bytes(mut text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some(first) = text.chars().next() {
        let after = |length| &text[length..];
        match first {
            '{' => {
                let (repeated, rest) = after(1).split_once('}').unwrap();
                let (repeated, count) = repeated.rsplit_once('*').unwrap();
                bytes.extend(self::bytes(repeated).repeat(count.parse().unwrap()));
                text = rest;
            }
            '\\' => {
                let (byte, length) = match text.as_bytes()[1] {
                    b'r' => (b'\r', 2),
                    b'n' => (b'\n', 2),
                    b't' => (b'\t', 2),
                    b'0' => (0, 2),
                    b'x' => (u8::from_str_radix(&text[2..4], 16).unwrap(), 4),
                    other => (other, 2),
                };
                bytes.push(byte);
                text = after(length);
            }
            _ => {
                bytes.push(first as u8);
                text = after(1);
            }
        }
    }
    bytes
}

#[test]
fn ambiguous_requests_never_reach_upstream() {
    let fixture = Fixture::new();
    let mut failures = Vec::new();
    for line in REFUSED.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (expected, rest) = line.split_once(' ').unwrap();
        let (name, text) = rest.trim_start().split_once(' ').unwrap();
        let before = fixture.upstream.received().len();
        let response = fixture.send(&bytes(text.trim_start()));
        let reached = fixture.upstream.received().len() - before;
        let records = fixture.records.take(1);
        let is_recorded = matches!(&*records, [one] if one.status.as_str() == expected
            && response.contains(&format!("{{\"error\":\"{}\"", one.reason))
            && response.contains(&format!("x-request-id: {}", one.id.to_str().unwrap())));
        if !is_recorded {
            failures.push(format!("{name}: {response}, but {records:?}"));
        }
        if (status(&response), reached) != (expected.parse().unwrap(), 0) {
            let first = response.lines().next().unwrap_or("nothing").to_owned();
            failures.push(format!(
                "{name}: {first} instead of {expected}, {reached} reached the upstream"
            ));
        }
        // The next request on the same upstream connection gets its own response.
        assert!(fixture.get("/next", "").contains("GET /next HTTP/1.1"), "after {name}");
        fixture.records.take(1);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn unusual_valid_requests_reach_upstream() {
    let fixture = Fixture::new();
    for line in ACCEPTED.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (expected, text) = line.split_once("  ").unwrap();
        let mut stream = fixture.connect();
        stream.write_all(&bytes(text.trim_start())).unwrap();
        stream.write_all(b"GET /next HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").unwrap();
        let response = read_to_end(&mut stream);
        assert_eq!(status(&response), 200, "{line}: {response}");
        let received = fixture.upstream.received();
        let expected = [bytes(expected), b" HTTP/1.1\r\n".to_vec()].concat();
        let arrived = received.iter().any(|head| head.as_bytes().starts_with(&expected));
        assert!(arrived, "{line}: {received:?}");
    }
}

/// A valid request pipelined before a refused one is still served.
#[test]
fn request_before_refusal_is_served() {
    let fixture = Fixture::new();
    let both =
        b"GET /first HTTP/1.1\r\nhost: a\r\n\r\nGET /second HTTP/1.1\r\nhost: a\r\nhost: b\r\n\r\n\
        GET /third HTTP/1.1\r\nhost: a\r\n\r\n";
    let response = fixture.send(both);
    assert_eq!(
        (response.matches("HTTP/1.1 200").count(), response.matches("HTTP/1.1 400").count()),
        (1, 1)
    );
    assert!(response.contains("GET /first") && !response.contains("/third"), "{response}");
    assert_eq!(fixture.upstream.received().len(), 1);
}
