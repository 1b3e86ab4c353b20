//! Requests that the HTTP/2 library refuses still get a response and a record.

use super::peer::{Event, Frame, Peer};
use super::wire::*;
use crate::Settings;
use crate::tests::fixture::Fixture;

fn request_to(path: &str) -> Vec<u8> {
    fields(&[(":method", "GET"), (":scheme", "http"), (":path", path), (":authority", "shop")])
}

/// Reads a stream's frames until it ends.
fn all(peer: &mut Peer, stream: u32) -> Vec<Frame> {
    let mut frames = Vec::new();
    loop {
        match peer.next() {
            Event::Frame(frame) if frame.stream == stream => {
                let is_over = frame.kind == RESET;
                frames.push(frame);
                if is_over {
                    return frames;
                }
            }
            Event::Frame(_) => {}
            event => panic!("{event:?} after {frames:?}"),
        }
    }
}

#[test]
fn malformed_head_gets_recorded_response() {
    let fixture = Fixture::http2(Settings::default());
    for opened in [100_000, 0] {
        let mut peer = Peer::handshake(&fixture);
        if opened > 0 {
            peer.send(&window(0, opened));
        }
        let bad = [r#"/a?q="b""#, "/<a>", "a", ""].map(request_to);
        let twice = [request_to("/"), fields(&[(":path", "/")])].concat();
        for (count, head) in bad.iter().chain([&twice]).enumerate() {
            let stream = 1 + 4 * count as u32;
            // A valid request next to it is served as usual.
            peer.send(&[headers(stream, END_BOTH, head), get(stream + 2)].concat());
            let frames = all(&mut peer, stream);
            let has = |text: &[u8]| frames[0].payload.windows(text.len()).any(|part| part == text);
            assert!(frames[0].kind == HEADERS && has(b"400") && has(b"x-request-id"), "{frames:?}");
            assert_eq!(frames.last().and_then(Frame::code), Some(PROTOCOL));
            let body = String::from_utf8_lossy(&frames[1].payload);
            assert_eq!(body.contains("malformed_head"), opened > 0, "{frames:?}");
            assert!(peer.response_body(stream + 2).starts_with("GET / HTTP/1.1"));
            let mut records = fixture.records.take(2);
            records.sort_by_key(|record| record.status);
            let [fine, refused] = &*records else { panic!("{records:?}") };
            assert!(fine.status == 200 && refused.status == 400, "{records:?}");
            assert_eq!(refused.reason, "malformed_head");
            assert_eq!(refused.peer.unwrap().to_string(), "127.0.0.1");
        }
    }
}

/// Injected responses use only the reserve, so the client's window is never exceeded.
#[test]
fn injected_responses_respect_the_window() {
    let fixture = Fixture::http2(Settings::default());
    let mut peer = Peer::handshake(&fixture);
    peer.send(&window(0, 1_000));
    let mut taken = 0;
    for count in 0..40 {
        let stream = 1 + 2 * count;
        peer.send(&headers(stream, END_BOTH, &request_to("a")));
        let frames = all(&mut peer, stream);
        taken +=
            frames.iter().filter(|it| it.kind == DATA).map(|it| it.payload.len()).sum::<usize>();
    }
    assert!((1..1_000).contains(&taken), "{taken}");
}
