//! Input that every server must accept: h2spec's "generic" part.

use super::case::*;
use super::wire::*;

/// Huffman's code (RFC 7541, appendix B) of `x-test`, with what fills its last byte.
pub(super) const X_TEST: &str = "1111001 010110 01001 00101 01000 01001 1111111";

/// The Huffman code of `test`, without padding.
pub(super) const TEST: &str = "01001 00101 01000 01001";

/// `user-agent` in the static table.
const USER_AGENT: usize = 58;

/// Literal field forms (indexed, unindexed, never indexed): the first byte and the prefix bits of
/// the name index.
const LITERALS: [(u8, u32); 3] = [(0x40, 6), (0x00, 4), (0x10, 4)];

pub(super) fn streams() -> Vec<Case> {
    let no_window = || settings(&[(INITIAL_WINDOW, 0)]);
    vec![
        case("generic/1/1", "a connection begins with settings")
            .without_handshake()
            .sends(PREFACE)
            .sends(settings(&[]))
            .expects(SERVER_PREFACE),
        case("generic/2/1", "a stream may have a priority before it begins")
            .sends(priority(1, 0, 255))
            .sends(ping())
            .expects(PONG),
        case("generic/2/2", "the window of a stream grows after its request has ended")
            .sends(no_window())
            .sends(get(1))
            .sends(window(1, 1))
            .expects(SOME_DATA),
        case("generic/2/3", "a stream's priority changes after its request has ended")
            .sends(no_window())
            .sends(get(1))
            .sends(priority(1, 0, 255))
            .sends(window(1, 1))
            .expects(SOME_DATA),
        case("generic/2/4", "a stream is reset after its request has ended")
            .sends(get(1))
            .sends(reset(1, CANCEL))
            .sends(ping())
            .expects(PONG_OR_CLOSED),
        case("generic/2/5", "a stream may have a priority after its end")
            .sends(get(1))
            .expects(RESPONSE_END)
            .sends(priority(1, 0, 255))
            .sends(ping())
            .expects(PONG),
    ]
}

pub(super) fn bodies_and_heads() -> Vec<Case> {
    let with_priority = [dependency(0, 255), request("GET", &[])].concat();
    vec![
        case("generic/3.1/1", "a body comes in one frame")
            .sends(post(1))
            .sends(data(1, END_STREAM, b"test"))
            .expects(RESPONSE),
        case("generic/3.1/2", "a body comes in several frames")
            .sends(post(1))
            .sends(data(1, 0, b"test"))
            .sends(data(1, END_STREAM, b"test"))
            .expects(RESPONSE),
        case("generic/3.1/3", "a body may have padding")
            .sends(post(1))
            .sends(data(1, END_STREAM | PADDED, &padded(5, b"test")))
            .expects(RESPONSE),
        case("generic/3.2/1", "a head opens a stream").sends(get(1)).expects(RESPONSE),
        case("generic/3.2/2", "a head may have padding")
            .sends(headers(1, END_BOTH | PADDED, &padded(8, &request("GET", &[]))))
            .expects(RESPONSE),
        case("generic/3.2/3", "a head may have a priority")
            .sends(headers(1, END_BOTH | WITH_PRIORITY, &with_priority))
            .expects(RESPONSE),
        case("generic/3.10/1", "a head goes on in another frame")
            .sends(headers(1, END_STREAM, &request("GET", &[])[..5]))
            .sends(continuation(1, END_HEADERS, &request("GET", &[])[5..]))
            .expects(RESPONSE),
        case("generic/3.10/2", "a head goes on in several frames")
            .sends(headers(1, END_STREAM, &request("GET", &[])[..5]))
            .sends(continuation(1, 0, &request("GET", &[])[5..10]))
            .sends(continuation(1, END_HEADERS, &request("GET", &[])[10..]))
            .expects(RESPONSE),
    ]
}

pub(super) fn other_frames() -> Vec<Case> {
    let all = [
        (TABLE_SIZE, 4_096),
        (ENABLE_PUSH, 1),
        (STREAMS, 100),
        (INITIAL_WINDOW, 65_535),
        (MAX_FRAME_SIZE, 16_384),
        (LIST_SIZE, 100),
    ];
    vec![
        case("generic/3.3/1", "the least priority")
            .sends(priority(1, 0, 0))
            .sends(get(1))
            .expects(RESPONSE),
        case("generic/3.3/2", "the greatest")
            .sends(priority(1, 0, 255))
            .sends(get(1))
            .expects(RESPONSE),
        case("generic/3.3/3", "a stream depends on one that begins later")
            .sends(priority(3, 1, 0))
            .sends(get(1))
            .expects(RESPONSE),
        case("generic/3.3/4", "a stream is the only one to depend on another")
            .sends(priority(1, EXCLUSIVE, 0))
            .sends(get(1))
            .expects(RESPONSE),
        case("generic/3.3/5", "a priority uses up no number of a stream")
            .sends(priority(3, 0, 255))
            .sends(get(1))
            .expects(RESPONSE),
        case("generic/3.4/1", "a request is taken back")
            .sends(headers(1, END_HEADERS, &request("GET", &[])))
            .sends(reset(1, CANCEL))
            .sends(ping())
            .expects(PONG_OR_CLOSED),
        case("generic/3.5/1", "all settings are taken").sends(settings(&all)).expects(SETTINGS_ACK),
        case("generic/3.7/1", "a ping comes back").sends(ping()).expects(PONG),
        case("generic/3.8/1", "a client that leaves is no fault")
            .sends(go_away(NO_ERROR))
            .sends(ping())
            .expects(PONG_OR_CLOSED),
        case("generic/3.9/1", "the connection's window grows")
            .sends(window(0, 1))
            .sends(ping())
            .expects(PONG),
        case("generic/3.9/2", "a stream's window grows")
            .sends(get(1))
            .sends(window(1, 1))
            .expects(RESPONSE),
    ]
}

pub(super) fn requests() -> Vec<Case> {
    vec![
        case("generic/4/1", "GET").sends(get(1)).expects(RESPONSE),
        case("generic/4/2", "HEAD")
            .sends(headers(1, END_BOTH, &request("HEAD", &[])))
            .expects(RESPONSE),
        case("generic/4/3", "POST")
            .sends(post(1))
            .sends(data(1, END_STREAM, b"test"))
            .expects(RESPONSE),
        case("generic/4/4", "POST with trailers")
            .sends(headers(1, END_HEADERS, &request("POST", &[("trailer", "x-test")])))
            .sends(data(1, 0, b"test"))
            .sends(headers(1, END_BOTH, &fields(&[("x-test", "ok")])))
            .expects(RESPONSE),
    ]
}

/// Every form that a field can have.
pub(super) fn field_encodings() -> Vec<Case> {
    let with = |field: Vec<u8>| headers(1, END_BOTH, &[request("GET", &[]), field].concat());
    let after = |sizes: Vec<u8>| headers(1, END_BOTH, &[sizes, request("GET", &[])].concat());
    let test = huffman(&format!("{TEST} 1111"));
    let mut cases = vec![
        case("generic/5/1", "name and value are known")
            .sends(with(indexed(USER_AGENT)))
            .expects(RESPONSE),
    ];
    let sections = [
        ["generic/5/2", "generic/5/3", "generic/5/4", "generic/5/5"],
        ["generic/5/6", "generic/5/7", "generic/5/8", "generic/5/9"],
        ["generic/5/10", "generic/5/11", "generic/5/12", "generic/5/13"],
    ];
    for ((first, bits), [named, named_coded, new, new_coded]) in LITERALS.into_iter().zip(sections)
    {
        let name = number(first, bits, USER_AGENT);
        let literal_case = |section, parts: [&[u8]; 3]| {
            case(section, "name and value are as they stand")
                .sends(with(parts.concat()))
                .expects(RESPONSE)
        };
        cases.extend([
            literal_case(named, [&name, &plain("test"), &[]]),
            literal_case(named_coded, [&name, &test, &[]]),
            literal_case(new, [&[first], &plain("x-test"), &plain("test")]),
            literal_case(new_coded, [&[first], &huffman(X_TEST), &test]),
        ]);
    }
    cases.extend([
        case("generic/5/14", "the table shrinks").sends(after(size_update(128))).expects(RESPONSE),
        case("generic/5/15", "the table shrinks and grows again")
            .sends(after([size_update(128), size_update(4_096)].concat()))
            .expects(RESPONSE),
    ]);
    cases
}
