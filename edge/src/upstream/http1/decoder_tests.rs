//! Tests of the response decoder. The fuzz target `upstream_response` compares it with hyper.

use proptest::prelude::*;

use super::*;

/// What a decoder made of a connection's bytes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Received {
    status: u16,
    body: Vec<u8>,
    trailers: HeaderMap,
    is_reusable: bool,
    /// Bytes after the response.
    surplus: usize,
}

/// Decodes what a server sends, in reads of `piece` bytes, before it closes.
fn decode_with(
    mut decoder: ResponseDecoder,
    bytes: &[u8],
    piece: usize,
) -> Result<Received, ResponseError> {
    let (mut received, mut buffer) = (Received::default(), BytesMut::new());
    let mut reads = bytes.chunks(piece);
    while !decoder.is_done() {
        match decoder.decode(&mut buffer)? {
            Some(Decoded::Head(head)) => received.status = head.status().as_u16(),
            Some(Decoded::Data(data)) => received.body.extend_from_slice(&data),
            Some(Decoded::Trailers(trailers)) => received.trailers = trailers,
            Some(Decoded::End) => {}
            None => match reads.next() {
                Some(read) => buffer.extend_from_slice(read),
                None => drop(decoder.decode_eof()?),
            },
        }
    }
    let surplus = buffer.len() + reads.map(<[u8]>::len).sum::<usize>();
    Ok(Received { is_reusable: decoder.is_reusable(), surplus, ..received })
}

/// The same, byte by byte and at once, which must agree.
fn decode(text: &str) -> Result<Received, ResponseError> {
    let [bytewise, whole] = [1, usize::MAX]
        .map(|piece| decode_with(ResponseDecoder::new(false), text.as_bytes(), piece));
    assert_eq!(bytewise, whole, "{text:?}");
    whole
}

fn ok(rest: &str) -> Result<Received, ResponseError> {
    decode(&format!("HTTP/1.1 200 OK\r\n{rest}"))
}

fn chunked(chunks: &str) -> Result<Received, ResponseError> {
    ok(&format!("transfer-encoding: chunked\r\n\r\n{chunks}"))
}

fn hello(is_reusable: bool) -> Received {
    Received { status: 200, body: b"hello".to_vec(), is_reusable, ..Received::default() }
}

#[test]
fn each_framing_delimits_the_body() {
    assert_eq!(ok("Content-Length: 5\r\n\r\nhello"), Ok(hello(true)));
    assert_eq!(ok("content-length: 5, 5\r\ncontent-length: 5\r\n\r\nhello"), Ok(hello(true)));
    assert_eq!(chunked("2\r\nhe\r\n03 ;a=b\r\nllo\r\n0\r\n\r\n"), Ok(hello(true)));
    assert_eq!(ok("\r\nhello"), Ok(hello(false)));
    assert_eq!(ok("transfer-encoding: chunked, gzip\r\n\r\nhello"), Ok(hello(false)));
    assert_eq!(decode("\r\nHTTP/1.1 200 OK\ncontent-length: 5\n\nhello"), Ok(hello(true)));
}

#[test]
fn version_and_connection_decide_reuse() {
    let cases = [
        ("1.1", "x", true),
        ("1.1", "x, Close", false),
        ("1.0", "x", false),
        ("1.0", "Keep-Alive", true),
        ("1.0", "keep-alive, close", false),
    ];
    for (version, connection, is_reusable) in cases {
        let head = format!("HTTP/{version} 200 OK\r\nconnection: {connection}\r\n");
        assert_eq!(decode(&(head + "content-length: 5\r\n\r\nhello")), Ok(hello(is_reusable)));
    }
}

#[test]
fn bodiless_responses_ignore_their_length() {
    for (status, is_head_request) in [(200, true), (204, false), (304, false)] {
        let text = format!("HTTP/1.1 {status} X\r\ncontent-length: 5\r\n\r\nhello");
        let received = decode_with(ResponseDecoder::new(is_head_request), text.as_bytes(), 3);
        let expected = Received { status, is_reusable: true, surplus: 5, ..Received::default() };
        assert_eq!(received, Ok(expected));
    }
}

#[test]
fn interim_responses_are_skipped() {
    let interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n";
    let last = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";
    assert_eq!(decode(&[interim, last].concat()), Ok(hello(true)));
    assert_eq!(decode(interim), Err(ResponseError::Incomplete));
}

#[test]
fn upgrade_leaves_following_bytes_alone() {
    let received = decode("HTTP/1.1 101 Switching Protocols\r\n\r\nframes");
    assert_eq!(received, Ok(Received { status: 101, surplus: 6, ..Received::default() }));
}

#[test]
fn trailers_end_a_chunked_body() {
    let received = chunked("5\r\nhello\r\n0\r\nx-sum: 1\r\nx-sum: 2\r\n\r\n").unwrap();
    assert_eq!(received.trailers.get_all("x-sum").iter().collect::<Vec<_>>(), ["1", "2"]);
    assert!(received.is_reusable);
}

#[test]
fn ambiguous_framing_is_refused() {
    let twice = "content-length: 5\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n";
    assert_eq!(ok(twice), Err(ResponseError::FramedTwice));
    assert_eq!(decode(&format!("HTTP/1.1 101 X\r\n{twice}")), Err(ResponseError::FramedTwice));
    for length in ["5, 6", "5\r\ncontent-length: 6", "+5", "-5", "0x5", "", "9223372036854775808"] {
        let error = ok(&format!("content-length: {length}\r\n\r\nhello")).unwrap_err();
        assert_eq!(error, ResponseError::Invalid("content-length"), "{length:?}");
    }
    let old = decode("HTTP/1.0 200 OK\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n");
    assert_eq!(old, Err(ResponseError::Invalid("transfer-encoding")));
    assert_eq!(ok("transfer-encoding: gzíp, chunked\r\n\r\n0\r\n\r\n"), old);
}

#[test]
fn malformed_chunks_are_refused() {
    for size in ["\r\n", "5\n", "+5\r\n", " 5\r\n", "5 5\r\n", "5;\r\r\n", "10000000000000005\r\n"]
    {
        let error = chunked(&format!("{size}hello\r\n0\r\n\r\n")).unwrap_err();
        assert_eq!(error, ResponseError::Invalid("chunk size"), "{size:?}");
    }
    for chunks in ["5\r\nhello!\r\n0\r\n\r\n", "5\r\nhello\n0\r\n\r\n"] {
        assert_eq!(chunked(chunks), Err(ResponseError::Invalid("end of a chunk")));
    }
    for chunks in ["0\r\n\n", "0\r\na: b\n\n", "0\r\na: b\nc: d\r\n\r\n"] {
        assert_eq!(chunked(chunks), Err(ResponseError::Invalid("trailers")));
    }
}

#[test]
fn other_protocols_fail_at_once() {
    let mut buffer = BytesMut::from("SSH-2.0-OpenSSH_9.6\r\n");
    let error = ResponseDecoder::new(false).decode(&mut buffer).unwrap_err();
    assert_eq!(error, ResponseError::Invalid("version"));
}

#[test]
fn oversized_parts_are_refused() {
    let too_large = |what| Err(ResponseError::TooLarge(what));
    assert_eq!(ok(&format!("a: {}", "x".repeat(HEAD_BYTES_MAX))), too_large("headers"));
    assert_eq!(ok(&("a: b\r\n".repeat(101) + "\r\n")), too_large("headers"));
    let long = "x".repeat(METADATA_BYTES_MAX);
    assert_eq!(chunked(&format!("0\r\na: {long}")), too_large("trailers"));
    assert_eq!(chunked(&format!("1;{long}")), too_large("chunk extensions"));
    let chunk = format!("1;{}\r\nx\r\n", &long[..1024]);
    assert_eq!(chunked(&chunk.repeat(16)), too_large("chunk extensions"));
}

proptest! {
    #[test]
    fn only_complete_responses_are_accepted(
        chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..40), 0..5),
        is_chunked: bool,
        piece in 1..64_usize,
        cut: prop::sample::Index,
    ) {
        let body = chunks.concat();
        let mut bytes = b"HTTP/1.1 200 OK\r\n".to_vec();
        if is_chunked {
            bytes.extend(b"transfer-encoding: chunked\r\n\r\n");
            for chunk in &chunks {
                bytes.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
            }
            bytes.extend(b"0\r\n\r\n");
        } else {
            bytes.extend(format!("content-length: {}\r\n\r\n", body.len()).bytes());
            bytes.extend(&body);
        }
        let decode = |bytes: &[u8]| decode_with(ResponseDecoder::new(false), bytes, piece);
        prop_assert_eq!(decode(&bytes[..cut.index(bytes.len())]), Err(ResponseError::Incomplete));
        bytes.extend(b"HTTP");
        prop_assert_eq!(decode(&bytes), Ok(Received { body, surplus: 4, ..hello(true) }));
    }
}
