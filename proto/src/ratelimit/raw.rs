//! A `RateLimitRequest` whose strings are any bytes.
//!
//! Envoy copies a client's header into a descriptor without checking that it is UTF-8. `prost` would
//! refuse the whole message, so that none of its limits would count.

use std::borrow::Cow;
use std::fmt::Write as _;

use prost::Message as _;
use prost::bytes::{Buf as _, Bytes};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

use crate::message;
use crate::rls::rate_limit_descriptor::{Entry, RateLimitOverride};
use crate::rls::{RateLimitDescriptor, RateLimitRequest, RateLimitResponse, UInt64Value};

/// The server's codec of `ShouldRateLimit`. It leaves the request encoded, so that one which is too
/// long to decode can still be asked for its [mode](quota_mode_of).
#[derive(Clone, Copy, Debug)]
pub struct RawCodec;

impl Codec for RawCodec {
    type Encode = RateLimitResponse;
    type Decode = Bytes;
    type Encoder = ProstEncoder<RateLimitResponse>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::default())
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

/// A request with the fields of Envoy's `rls.proto`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RawRequest {
    #[prost(bytes = "vec", tag = "1")]
    domain: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    descriptors: Vec<RawDescriptor>,
    #[prost(uint32, tag = "3")]
    hits_addend: u32,
    #[prost(int32, tag = "4")]
    quota_mode: i32,
}

/// A request of which only the mode is read.
#[derive(Clone, PartialEq, prost::Message)]
struct ModeOfRequest {
    #[prost(int32, tag = "4")]
    quota_mode: i32,
}

/// The `quota_mode` of an encoded request, for a denial that must repeat it. It allocates nothing.
pub fn quota_mode_of(message: &[u8]) -> i32 {
    ModeOfRequest::decode(message).map_or(0, |request| request.quota_mode)
}

#[derive(Clone, PartialEq, prost::Message)]
struct RawDescriptor {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<RawEntry>,
    #[prost(message, optional, tag = "2")]
    limit: Option<RateLimitOverride>,
    #[prost(message, optional, tag = "3")]
    hits_addend: Option<UInt64Value>,
    #[prost(bool, tag = "4")]
    is_negative_hits: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RawEntry {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl From<RawRequest> for RateLimitRequest {
    fn from(raw: RawRequest) -> Self {
        message!(RateLimitRequest {
            domain: into_text(raw.domain),
            descriptors: raw.descriptors.into_iter().map(Into::into).collect(),
            hits_addend: raw.hits_addend,
            quota_mode: raw.quota_mode,
        })
    }
}

impl From<RawDescriptor> for RateLimitDescriptor {
    fn from(raw: RawDescriptor) -> Self {
        let entry = |raw: RawEntry| {
            message!(Entry { key: into_text(raw.key), value: into_text(raw.value) })
        };
        message!(RateLimitDescriptor {
            entries: raw.entries.into_iter().map(entry).collect(),
            limit: raw.limit,
            hits_addend: raw.hits_addend,
            is_negative_hits: raw.is_negative_hits,
        })
    }
}

/// Percent-encodes the bytes that are not UTF-8. With U+FFFD for each, all names in Latin-1 that
/// differ only in an accent would share a counter.
pub fn escape_invalid(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            // Writing to memory does not fail.
            let _ = write!(text, "%{byte:02X}");
        }
    }
    text.into()
}

fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| escape_invalid(error.as_bytes()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invalid_bytes_are_escaped() {
        assert_eq!(escape_invalid("Jos\u{e9} 5%".as_bytes()), "Jos\u{e9} 5%");
        assert_eq!(escape_invalid(b"Jos\xe9 \xc3\xa9\xff"), "Jos%E9 \u{e9}%FF");
    }
}
