//! Request semantics and HPACK: sections 7 and 8 of RFC 7540 and all of RFC 7541, as h2spec numbers
//! them.

use super::accepted::{TEST, X_TEST};
use super::case::*;
use super::wire::*;

const METHOD: (&str, &str) = (":method", "GET");
const SCHEME: (&str, &str) = (":scheme", "http");
const PATH: (&str, &str) = (":path", "/");
const AUTHORITY: (&str, &str) = (":authority", "shop");

/// A request that is refused for what stands in its head.
fn refused(section: &'static str, rule: &'static str, all: &[(&str, &str)]) -> Case {
    let head = headers(1, END_BOTH, &fields(all));
    case(section, rule).sends(head).expects(Expect::StreamError(&[PROTOCOL]))
}

pub(super) fn codes_and_bodies() -> Vec<Case> {
    let short = || headers(1, END_HEADERS, &request("POST", &[("content-length", "1")]));
    vec![
        case("http2/7/1", "a client leaves for a reason that nobody knows")
            .sends(go_away(0xff))
            .sends(ping())
            .expects(PONG_OR_CLOSED),
        case("http2/7/2", "a request is taken back for a reason that nobody knows")
            .sends(post(1))
            .sends(reset(1, 0xff))
            .sends(ping())
            .expects(PONG_OR_CLOSED),
        case("http2/8.1/1", "nothing follows trailers")
            .sends(post(1))
            .sends(data(1, 0, b"test"))
            .sends(headers(1, END_HEADERS, &fields(&[("x-test", "ok")])))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/8.1.2.6/1", "a body is as long as it was said to be")
            .sends(short())
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/8.1.2.6/2", "so is one of several frames")
            .sends(short())
            .sends(data(1, 0, b"test"))
            .sends(data(1, END_STREAM, b"test"))
            .expects(Expect::StreamError(&[PROTOCOL])),
        case("http2/8.2/1", "clients push nothing")
            .sends(frame(PUSH, END_HEADERS, 1, &[&[0, 0, 0, 3], &request("GET", &[])[..]].concat()))
            .expects(Expect::ConnectionError(&[PROTOCOL])),
    ]
}

pub(super) fn names() -> Vec<Case> {
    let all = |last| [METHOD, SCHEME, PATH, AUTHORITY, last];
    vec![
        refused("http2/8.1.2/1", "names have small letters", &all(("X-TEST", "ok"))),
        refused("http2/8.1.2.1/1", "names with a colon are known", &all((":test", "ok"))),
        refused("http2/8.1.2.1/2", "requests have no status", &all((":status", "200"))),
        // If they end the stream, as trailers do, hyper takes them. They go no further than the
        // edge.
        case("http2/8.1.2.1/3", "trailers have no method")
            .sends(post(1))
            .sends(data(1, 0, b"test"))
            .sends(headers(1, END_HEADERS, &fields(&[(":method", "POST")])))
            .expects(Expect::StreamError(&[PROTOCOL])),
        refused(
            "http2/8.1.2.1/4",
            "names with a colon stand before all others",
            &[("x-test", "ok"), METHOD, SCHEME, PATH, AUTHORITY],
        ),
        refused(
            "http2/8.1.2.2/1",
            "no header is for the connection",
            &all(("connection", "close")),
        ),
        refused("http2/8.1.2.2/2", "`te` wants trailers alone", &all(("te", "trailers, deflate"))),
        refused("http2/8.1.2.3/1", "a path has bytes", &[METHOD, SCHEME, (":path", ""), AUTHORITY]),
        refused("http2/8.1.2.3/2", "there is a method", &[SCHEME, PATH, AUTHORITY]),
        refused("http2/8.1.2.3/3", "there is a scheme", &[METHOD, PATH, AUTHORITY]),
        refused("http2/8.1.2.3/4", "there is a path", &[METHOD, SCHEME, AUTHORITY]),
        refused("http2/8.1.2.3/5", "there is one method", &all(METHOD)),
        refused("http2/8.1.2.3/6", "there is one scheme", &all(SCHEME)),
        refused("http2/8.1.2.3/7", "there is one path", &all(PATH)),
    ]
}

/// Header blocks that cannot be decoded.
pub(super) fn hpack() -> Vec<Case> {
    let broken = |section, rule, before: &[u8], tail: &[u8]| {
        let block = [before, &request("GET", &[]), tail].concat();
        case(section, rule)
            .sends(headers(1, END_BOTH, &block))
            .expects(Expect::ConnectionError(&[COMPRESSION]))
    };
    // A value that is coded in a wrong way.
    let value = |bits: &str| [vec![0], huffman(X_TEST), huffman(bits)].concat();
    // The EOS symbol, which no string may contain.
    let end = "1".repeat(30);
    let with_end = format!("01001 00101 01000 {end} 01001 111111");
    vec![
        broken("hpack/2.3.3/1", "a field stands in the table", &[], &indexed(70)),
        broken(
            "hpack/2.3.3/2",
            "so does a name",
            &[],
            &[number(0x40, 6, 70), plain("test")].concat(),
        ),
        broken("hpack/4.2/1", "the table changes before all fields", &[], &size_update(1)),
        broken(
            "hpack/5.2/1",
            "a text is filled up by less than a byte",
            &[],
            &value(&format!("{TEST} 1111 11111111")),
        ),
        broken("hpack/5.2/2", "a text is filled up by ones", &[], &value(&format!("{TEST} 0000"))),
        broken("hpack/5.2/3", "a text does not end within itself", &[], &value(&with_end)),
        broken("hpack/6.1/1", "the table begins at 1", &[], &indexed(0)),
        broken(
            "hpack/6.3/1",
            "the table is no larger than the edge has said",
            &size_update(4_097),
            &[],
        ),
    ]
}
