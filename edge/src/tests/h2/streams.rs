//! Connections, frames and streams: sections 3 to 5 of RFC 7540, as h2spec numbers them.

use super::case::*;
use super::wire::*;

pub(super) fn connections_and_frames() -> Vec<Case> {
    let unfinished = || headers(1, 0, &request("GET", &[]));
    vec![
        case("http2/3.5/1", "the first frame of all is the edge's settings")
            .without_handshake()
            .sends(PREFACE)
            .sends(settings(&[]))
            .expects(SERVER_PREFACE),
        case("http2/3.5/2", "whoever begins with something else is cut off")
            .without_handshake()
            .sends("GET / HTTP/1.1\r\nhost: shop\r\n\r\n")
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/4.1/1", "a frame of an unknown type says nothing")
            .sends(frame(UNKNOWN, 0, 0, &[0; 8]))
            .sends(ping())
            .expects(PONG),
        case("http2/4.1/2", "flags without a meaning say nothing")
            .sends(frame(PING, 0x16, 0, &PING_PAYLOAD))
            .expects(PONG),
        case("http2/4.1/3", "the bit before a stream's number says nothing")
            .sends(frame(PING, 0x16, 1 << 31, &PING_PAYLOAD))
            .expects(PONG),
        case("http2/4.2/1", "the largest frame that has to be taken is taken")
            .sends(post(1))
            .sends(data(1, END_STREAM, &[b'x'; FRAME_BYTES]))
            .expects(RESPONSE),
        case("http2/4.2/2", "a body's frame may not be larger")
            .sends(post(1))
            .sends(data(1, END_STREAM, &[b'x'; FRAME_BYTES + 1]))
            .expects(Expect::StreamError(&[FRAME_SIZE])),
        case("http2/4.2/3", "nor may a head's")
            .sends(headers(1, END_BOTH, &[request("GET", &[]), large_field().repeat(5)].concat()))
            .expects(Expect::ConnectionError(&[FRAME_SIZE])),
        case("http2/4.3/1", "a head that cannot be unpacked ends the connection")
            .sends(headers(1, END_BOTH, &[0x40]))
            .expects(Expect::ConnectionError(&[COMPRESSION])),
        case("http2/4.3/2", "no priority stands within a head")
            .sends(unfinished())
            .sends(priority(1, 0, 255))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/4.3/3", "no other head stands within a head")
            .sends(unfinished())
            .sends(get(3))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
    ]
}

/// Frames that are invalid on an idle or half-closed stream.
pub(super) fn before_and_after_a_request() -> Vec<Case> {
    vec![
        case("http2/5.1/1", "no body comes before a head")
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[PROTOCOL, STREAM_CLOSED])),
        case("http2/5.1/2", "nothing is taken back before it has begun")
            .sends(reset(1, CANCEL))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/5.1/3", "no window grows before its stream has begun")
            .sends(window(1, 100))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/5.1/4", "nothing goes on that has not begun")
            .sends(continuation(1, END_HEADERS, &request("GET", &[])))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/5.1/5", "no body comes after the request's end")
            .sends(get(1))
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/5.1/6", "no head comes after the request's end")
            .sends(get(1))
            .sends(get(1))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/5.1/7", "no head goes on after the request's end")
            .sends(get(1))
            .sends(continuation(1, END_HEADERS, &request("GET", &[])))
            .expects(Expect::StreamError(&[STREAM_CLOSED, PROTOCOL])),
    ]
}

/// Frames that are invalid on a closed stream.
pub(super) fn after_the_end() -> Vec<Case> {
    let open = || headers(1, END_HEADERS, &request("GET", &[]));
    vec![
        case("http2/5.1/8", "no body comes after a reset")
            .sends(open())
            .sends(reset(1, CANCEL))
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/5.1/9", "no head comes after a reset")
            .sends(open())
            .sends(reset(1, CANCEL))
            .sends(get(1))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/5.1/10", "no head goes on after a reset")
            .sends(open())
            .sends(reset(1, CANCEL))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::StreamError(&[STREAM_CLOSED, PROTOCOL])),
        case("http2/5.1/11", "no body comes after the answer")
            .sends(get(1))
            .expects(RESPONSE_END)
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/5.1/12", "no head comes after the answer")
            .sends(get(1))
            .expects(RESPONSE_END)
            .sends(get(1))
            .expects(Expect::ConnectionError(&[STREAM_CLOSED])),
        case("http2/5.1/13", "no head goes on after the answer")
            .sends(get(1))
            .expects(RESPONSE_END)
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[STREAM_CLOSED, PROTOCOL])),
    ]
}

pub(super) fn numbers_and_errors() -> Vec<Case> {
    let too_many = (0..=100).flat_map(|at| get(2 * at + 1)).collect::<Vec<_>>();
    let on_itself = [dependency(1, 255), request("GET", &[])].concat();
    let misplaced = || frame(PING, 0, 3, &PING_PAYLOAD);
    vec![
        case("http2/5.1.1/1", "clients have odd numbers for their streams")
            .sends(get(2))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/5.1.1/2", "a later stream has a greater number")
            .sends(get(5))
            .sends(get(3))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/5.1.2/1", "there are no more streams at once than the edge has said")
            .sends(settings(&[(INITIAL_WINDOW, 0)]))
            .sends(too_many)
            .expects(Expect::StreamError(&[PROTOCOL, REFUSED_STREAM])),
        case("http2/5.3.1/1", "no stream depends on itself from its head on")
            .sends(headers(1, END_BOTH | WITH_PRIORITY, &on_itself))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/5.3.1/2", "nor later")
            .sends(priority(1, 1, 255))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/5.4.1/1", "whoever breaks the rules is cut off")
            .sends(misplaced())
            .expects(Expect::Closed),
        case("http2/5.4.1/2", "and told so before")
            .sends(misplaced())
            .expects(Expect::First(GO_AWAY, |_| true)),
        case("http2/5.5/1", "an extension that nobody knows says nothing")
            .sends(frame(UNKNOWN, 0, 0, &[0; 8]))
            .sends(ping())
            .expects(PONG),
        case("http2/5.5/2", "no extension stands within a head")
            .sends(headers(1, END_STREAM, &request("GET", &[])))
            .sends(frame(UNKNOWN, 0, 0, &[0; 8]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
    ]
}
