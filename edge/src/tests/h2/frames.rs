//! Each type of frame: section 6 of RFC 7540, as h2spec numbers it.

use super::case::*;
use super::wire::*;

/// The largest window.
const WINDOW_MAX: u32 = (1 << 31) - 1;

pub(super) fn bodies_and_heads() -> Vec<Case> {
    let unfinished = || headers(1, 0, &request("GET", &[]));
    let with_length = request("POST", &[("content-length", "4")]);
    // Two bytes more than there are.
    let get = request("GET", &[]);
    let beyond = [&[get.len() as u8 + 1], &get[..]].concat();
    vec![
        case("http2/6.1/1", "a body belongs to a stream")
            .sends(data(0, END_STREAM, b"test"))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.1/2", "a body belongs to a request that has not ended")
            .sends(headers(1, END_BOTH, &request("POST", &[])))
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[STREAM_CLOSED])),
        case("http2/6.1/3", "a body's padding ends with its frame")
            .sends(headers(1, END_HEADERS, &with_length))
            .sends(data(1, END_STREAM | PADDED, b"\x06test"))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.2/1", "no priority stands within a head")
            .sends(unfinished())
            .sends(priority(1, 0, 255))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.2/2", "no other head stands within a head")
            .sends(unfinished())
            .sends(super::wire::get(3))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.2/3", "a head belongs to a stream")
            .sends(super::wire::get(0))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.2/4", "a head's padding ends with its frame")
            .sends(headers(1, END_BOTH | PADDED, &beyond))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/6.3/1", "a priority belongs to a stream")
            .sends(priority(0, 0, 255))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.3/2", "a priority has five bytes")
            .sends(super::wire::get(1))
            .sends(frame(PRIORITY, 0, 1, &[0x80, 0, 0, 1]))
            .expects(Expect::StreamError(&[FRAME_SIZE])),
        case("http2/6.4/1", "a reset belongs to a stream")
            .sends(reset(0, CANCEL))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.4/2", "a reset belongs to a stream that has begun")
            .sends(reset(1, CANCEL))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.4/3", "a reset has four bytes")
            .sends(super::wire::get(1))
            .sends(frame(RESET, 0, 1, &[0; 3]))
            .expects(Expect::StreamError(&[FRAME_SIZE])),
    ]
}

pub(super) fn settings_and_pings() -> Vec<Case> {
    vec![
        case("http2/6.5/1", "whoever takes settings has none beside")
            .sends(frame(SETTINGS, ACK, 0, &[0]))
            .expects(Expect::ConnectionError(&[FRAME_SIZE])),
        case("http2/6.5/2", "settings belong to no stream")
            .sends(frame(SETTINGS, 0, 1, &[0, 3, 0, 0, 0, 100]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.5/3", "each setting has six bytes")
            .sends(frame(SETTINGS, 0, 0, &[0, 3, 0]))
            .expects(Expect::StreamError(&[PROTOCOL, FRAME_SIZE])),
        case("http2/6.5.2/1", "pushes are wanted or not")
            .sends(settings(&[(ENABLE_PUSH, 2)]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.5.2/2", "no window begins beyond the largest")
            .sends(settings(&[(INITIAL_WINDOW, WINDOW_MAX + 1)]))
            .expects(Expect::ConnectionError(&[FLOW_CONTROL])),
        case("http2/6.5.2/3", "the largest frame has a least size")
            .sends(settings(&[(MAX_FRAME_SIZE, 16_383)]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.5.2/4", "and a greatest")
            .sends(settings(&[(MAX_FRAME_SIZE, 1 << 24)]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.5.2/5", "an unknown setting says nothing")
            .sends(settings(&[(0xff, 1)]))
            .sends(ping())
            .expects(PONG),
        case("http2/6.5.3/1", "of two values for a setting the last one counts")
            .sends(settings(&[(INITIAL_WINDOW, 100), (INITIAL_WINDOW, 1)]))
            .expects(SETTINGS_ACK)
            .sends(get(1))
            .expects(ONE_BYTE),
        case("http2/6.5.3/2", "settings are taken at once")
            .sends(settings(&[(ENABLE_PUSH, 0)]))
            .expects(SETTINGS_ACK),
        case("http2/6.7/1", "a ping comes back as it was").sends(ping()).expects(PONG),
        case("http2/6.7/2", "the answer to a ping is not answered")
            .sends(frame(PING, ACK, 0, b"nobody's"))
            .sends(ping())
            .expects(PONG),
        case("http2/6.7/3", "a ping belongs to no stream")
            .sends(frame(PING, 0, 1, &PING_PAYLOAD))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.7/4", "a ping has eight bytes")
            .sends(frame(PING, 0, 0, &PING_PAYLOAD[..6]))
            .expects(Expect::ConnectionError(&[FRAME_SIZE])),
        case("http2/6.8/1", "whoever leaves names no stream for it")
            .sends(frame(GO_AWAY, 0, 1, &[0; 8]))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
    ]
}

pub(super) fn windows() -> Vec<Case> {
    let first = |bytes| settings(&[(INITIAL_WINDOW, bytes)]);
    vec![
        case("http2/6.9/1", "the connection's window does not grow by nothing")
            .sends(window(0, 0))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.9/2", "nor does a stream's")
            .sends(post(1))
            .sends(window(1, 0))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/6.9/3", "how far a window grows has four bytes")
            .sends(frame(WINDOW, 0, 0, &[0, 0, 1]))
            .expects(Expect::ConnectionError(&[FRAME_SIZE])),
        case("http2/6.9.1/1", "no more is sent than the window has")
            .sends(first(1))
            .expects(SETTINGS_ACK)
            .sends(get(1))
            .expects(ONE_BYTE),
        case("http2/6.9.1/2", "the connection's window has an end")
            .sends(window(0, WINDOW_MAX))
            .sends(window(0, WINDOW_MAX))
            .expects(Expect::First(GO_AWAY, |frame| frame.code() == Some(FLOW_CONTROL))),
        case("http2/6.9.1/3", "a stream's window has an end")
            .sends(post(1))
            .sends(window(1, WINDOW_MAX))
            .sends(window(1, WINDOW_MAX))
            .expects(Expect::First(RESET, |frame| {
                frame.stream == 1 && frame.code() == Some(FLOW_CONTROL)
            })),
        case("http2/6.9.2/1", "a new first window moves those of open streams")
            .sends(first(0))
            .expects(SETTINGS_ACK)
            .sends(get(1))
            .sends(first(1))
            .expects(ONE_BYTE),
        case("http2/6.9.2/2", "a window may owe something")
            .sends(first(3))
            .expects(SETTINGS_ACK)
            .sends(get(1))
            .expects(SOME_DATA)
            .sends(first(2))
            .expects(SETTINGS_ACK)
            .sends(window(1, 2))
            .expects(ONE_BYTE),
        case("http2/6.9.2/3", "no first window is beyond the largest")
            .sends(frame(SETTINGS, 0, 0, &[0, 4, 0x80, 0, 0, 0]))
            .expects(Expect::ConnectionError(&[FLOW_CONTROL])),
    ]
}

pub(super) fn continuations() -> Vec<Case> {
    let partial = || headers(1, END_STREAM, &request("GET", &[]));
    let partial_post = || headers(1, 0, &request("POST", &[]));
    vec![
        case("http2/6.10/1", "a head goes on in several frames")
            .sends(partial())
            .sends(continuation(1, 0, &large_field()))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(RESPONSE),
        case("http2/6.10/2", "no body stands within a head")
            .sends(partial_post())
            .sends(continuation(1, 0, &large_field()))
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.10/3", "a head goes on on its own stream")
            .sends(partial())
            .sends(continuation(0, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.10/4", "a head that was whole does not go on")
            .sends(get(1))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.10/5", "nor does one that was whole after several frames")
            .sends(partial())
            .sends(continuation(1, END_HEADERS, &large_field()))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
        case("http2/6.10/6", "a head does not go on after a body")
            .sends(partial_post())
            .sends(data(1, END_STREAM, b"test"))
            .sends(continuation(1, END_HEADERS, &large_field()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
    ]
}
