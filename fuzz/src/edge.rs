//! Fuzzes request smuggling: client bytes go through a real edge to a strict HTTP/1 upstream.

use crate::edge_fixture::{CHUNK_SIZE, Fixture, SEQUENCE_HEADER, Transcript};
use crate::http1::{self, Request, Sender};

/// Appended to every input. It continues an incomplete request, or else makes the edge close the
/// connection.
const LAST: &[u8] = b"GET /last HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

/// With this header the edge may time out before the upstream responds.
const TIMEOUT_HEADER: &[u8] = b"grpc-timeout";

thread_local! {
    static FIXTURE: Fixture = Fixture::new();
}

/// Panics if the upstream gets an ambiguous request or one the client never completed, if the
/// client does not get exactly the upstream's responses, or if the next client gets another's. The
/// same must hold when bytes arrive one at a time.
pub fn edge(data: &[u8]) {
    if data.to_ascii_lowercase().windows(TIMEOUT_HEADER.len()).any(|name| name == TIMEOUT_HEADER) {
        return;
    }
    let bytes = [data, LAST].concat();
    let (sent, expected) = parse_requests(&bytes, data.len());
    for chunk_size in [CHUNK_SIZE, 1] {
        verify(&sent, FIXTURE.with(|fixture| fixture.run(&bytes, chunk_size, expected)));
    }
}

/// Parses the requests, and returns how many responses to await: unbounded if the edge must close
/// the connection. `last` is the offset of `LAST`.
fn parse_requests(bytes: &[u8], last: usize) -> (Vec<Request>, usize) {
    let (mut requests, mut rest) = (Vec::new(), bytes);
    loop {
        let is_last = bytes.len() - rest.len() == last;
        match http1::request(rest, Sender::Client) {
            Ok(Some((request, tail))) => {
                requests.push(request);
                rest = tail;
                if is_last {
                    return (requests, usize::MAX);
                }
            }
            Ok(None) => {
                let count = requests.len();
                return (requests, count);
            }
            Err(_) => return (requests, usize::MAX),
        }
    }
}

fn verify(sent: &[Request], transcript: Transcript) {
    let Transcript { responses, next, received } = transcript;
    let error = received.iter().find_map(|received| received.as_ref().err());
    assert!(error.is_none(), "the upstream cannot be sure what it is asked: {error:?}");
    let received: Vec<_> = received.into_iter().flatten().collect();
    // Exclude the next client's request.
    let count = received.len().saturating_sub(1);
    assert_eq!(numbers(&next), [count], "somebody else's answer: {next:?}, {received:?}");
    assert_eq!(received[count].target, "/next", "somebody else's request: {received:?}");
    let all: Vec<_> = (0..count).collect();
    assert_eq!(numbers(&responses), all, "asked is not answered: {responses:?}, {received:?}");
    let mut sent = sent.iter();
    for one in &received[..count] {
        let is_same = |sent: &Request| (&sent.method, &sent.body) == (&one.method, &one.body);
        assert!(sent.any(is_same), "nobody has asked for this: {one:?}");
    }
}

/// The upstream's sequence numbers in these responses.
fn numbers(responses: &str) -> Vec<usize> {
    let numbers = responses.split(SEQUENCE_HEADER).skip(1);
    numbers.filter_map(|rest| rest.lines().next()?.parse().ok()).collect()
}
