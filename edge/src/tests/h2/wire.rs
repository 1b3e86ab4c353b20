//! Builds raw HTTP/2 frames (RFC 9113 §4.1, §6) and HPACK fields (RFC 7541 §5, §6), including
//! invalid ones.

pub(crate) const DATA: u8 = 0x0;
pub(crate) const HEADERS: u8 = 0x1;
pub(super) const PRIORITY: u8 = 0x2;
pub(super) const RESET: u8 = 0x3;
pub(crate) const SETTINGS: u8 = 0x4;
pub(super) const PUSH: u8 = 0x5;
pub(crate) const PING: u8 = 0x6;
pub(crate) const GO_AWAY: u8 = 0x7;
pub(super) const WINDOW: u8 = 0x8;
pub(super) const CONTINUATION: u8 = 0x9;
/// An unassigned frame type.
pub(super) const UNKNOWN: u8 = 0x16;

pub(crate) const ACK: u8 = 0x1;
pub(crate) const END_STREAM: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
/// A head that is whole, and all of its request.
pub(crate) const END_BOTH: u8 = END_STREAM | END_HEADERS;
pub(super) const PADDED: u8 = 0x8;
pub(super) const WITH_PRIORITY: u8 = 0x20;

pub(crate) const NO_ERROR: u32 = 0x0;
pub(super) const PROTOCOL: u32 = 0x1;
pub(crate) const INTERNAL_ERROR: u32 = 0x2;
pub(super) const FLOW_CONTROL: u32 = 0x3;
pub(super) const STREAM_CLOSED: u32 = 0x5;
pub(super) const FRAME_SIZE: u32 = 0x6;
pub(crate) const REFUSED_STREAM: u32 = 0x7;
pub(super) const CANCEL: u32 = 0x8;
pub(super) const COMPRESSION: u32 = 0x9;
pub(super) const ENHANCE_YOUR_CALM: u32 = 0xb;

pub(super) const TABLE_SIZE: u16 = 0x1;
pub(super) const ENABLE_PUSH: u16 = 0x2;
pub(super) const STREAMS: u16 = 0x3;
pub(super) const INITIAL_WINDOW: u16 = 0x4;
pub(super) const MAX_FRAME_SIZE: u16 = 0x5;
pub(super) const LIST_SIZE: u16 = 0x6;

/// The client preface.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) const PING_PAYLOAD: [u8; 8] = *b"tollgate";

/// The frame size that every peer must accept.
pub(super) const FRAME_BYTES: usize = 16 * 1024;

/// The exclusive dependency flag.
pub(super) const EXCLUSIVE: u32 = 1 << 31;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

pub(crate) fn headers(stream: u32, flags: u8, block: &[u8]) -> Vec<u8> {
    frame(HEADERS, flags, stream, block)
}

pub(super) fn continuation(stream: u32, flags: u8, block: &[u8]) -> Vec<u8> {
    frame(CONTINUATION, flags, stream, block)
}

/// A whole request without a body.
pub(super) fn get(stream: u32) -> Vec<u8> {
    headers(stream, END_BOTH, &request("GET", &[]))
}

/// The head of a request whose body is to come.
pub(super) fn post(stream: u32) -> Vec<u8> {
    headers(stream, END_HEADERS, &request("POST", &[]))
}

pub(super) fn data(stream: u32, flags: u8, payload: &[u8]) -> Vec<u8> {
    frame(DATA, flags, stream, payload)
}

/// The payload of a padded frame.
pub(super) fn padded(length: u8, payload: &[u8]) -> Vec<u8> {
    [&[length], payload, &vec![0; usize::from(length)]].concat()
}

/// A stream dependency and weight.
pub(super) fn dependency(on: u32, weight: u8) -> Vec<u8> {
    [&on.to_be_bytes()[..], &[weight]].concat()
}

pub(super) fn priority(stream: u32, on: u32, weight: u8) -> Vec<u8> {
    frame(PRIORITY, 0, stream, &dependency(on, weight))
}

pub(crate) fn reset(stream: u32, code: u32) -> Vec<u8> {
    frame(RESET, 0, stream, &code.to_be_bytes())
}

pub(crate) fn settings(all: &[(u16, u32)]) -> Vec<u8> {
    let one = |(name, value): &(u16, u32)| [&name.to_be_bytes()[..], &value.to_be_bytes()].concat();
    frame(SETTINGS, 0, 0, &all.iter().flat_map(one).collect::<Vec<_>>())
}

pub(super) fn ping() -> Vec<u8> {
    frame(PING, 0, 0, &PING_PAYLOAD)
}

pub(super) fn go_away(code: u32) -> Vec<u8> {
    frame(GO_AWAY, 0, 0, &[[0; 4], code.to_be_bytes()].concat())
}

pub(super) fn window(stream: u32, more: u32) -> Vec<u8> {
    frame(WINDOW, 0, stream, &more.to_be_bytes())
}

/// The fields of a request to `/`, and further ones.
pub(super) fn request(method: &str, further: &[(&str, &str)]) -> Vec<u8> {
    let own = [(":method", method), (":scheme", "http"), (":path", "/"), (":authority", "shop")];
    [fields(&own), fields(further)].concat()
}

/// Literal fields without indexing.
pub(super) fn fields(all: &[(&str, &str)]) -> Vec<u8> {
    all.iter().flat_map(|(name, value)| [vec![0], plain(name), plain(value)].concat()).collect()
}

/// A field that no frame can take many of.
pub(super) fn large_field() -> Vec<u8> {
    fields(&[("x-large", &"x".repeat(4_000))])
}

/// An indexed field.
pub(super) fn indexed(index: usize) -> Vec<u8> {
    number(0x80, 7, index)
}

/// A dynamic table size update.
pub(super) fn size_update(bytes: usize) -> Vec<u8> {
    number(0x20, 5, bytes)
}

/// An HPACK integer with a prefix of `bits` bits.
pub(super) fn number(before: u8, bits: u32, value: usize) -> Vec<u8> {
    let max = (1_usize << bits) - 1;
    if value < max {
        return vec![before | value as u8];
    }
    let (mut bytes, mut left) = (vec![before | max as u8], value - max);
    while left >= 0x80 {
        bytes.push(0x80 | left as u8);
        left >>= 7;
    }
    bytes.push(left as u8);
    bytes
}

pub(super) fn plain(text: &str) -> Vec<u8> {
    [number(0, 7, text.len()), text.as_bytes().to_vec()].concat()
}

/// A Huffman string from its bits, including padding.
pub(super) fn huffman(bits: &str) -> Vec<u8> {
    let bits: Vec<_> = bits.bytes().filter(|bit| *bit != b' ').collect();
    assert_eq!(bits.len() % 8, 0);
    let byte = |bits: &[u8]| bits.iter().fold(0, |byte, bit| byte << 1 | (bit - b'0'));
    let bytes: Vec<u8> = bits.chunks(8).map(byte).collect();
    [number(0x80, 7, bytes.len()), bytes].concat()
}
