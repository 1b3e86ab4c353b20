//! Request bodies, framed for gRPC and encoded once, before any time is measured.
//!
//! Encoding inside the loop would charge the driver's own work to the figures.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

/// Length of a gRPC message's prefix: one compression flag and a big-endian length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The bodies of one case: one, or many to pick from.
#[derive(Clone, Debug)]
pub(crate) struct Bodies {
    framed: Vec<Bytes>,
}

impl Bodies {
    /// Encodes each message as one uncompressed gRPC frame.
    pub(crate) fn encode<M: Message>(messages: impl IntoIterator<Item = M>) -> Self {
        Self { framed: messages.into_iter().map(|message| frame(&message)).collect() }
    }

    /// The first body, for a single call; an empty frame if there are none.
    pub(crate) fn first(&self) -> Bytes {
        self.framed.first().cloned().unwrap_or_default()
    }

    pub(crate) fn count(&self) -> u64 {
        self.framed.len() as u64
    }

    /// The body at an index; an empty frame beyond the last.
    pub(crate) fn at(&self, index: u64) -> Bytes {
        let index = usize::try_from(index).ok();
        index.and_then(|index| self.framed.get(index)).cloned().unwrap_or_default()
    }
}

fn frame<M: Message>(message: &M) -> Bytes {
    let encoded = message.encode_to_vec();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + encoded.len());
    framed.put_u8(0);
    // A request of 4 GiB cannot be written here by hand, and a server would refuse the length.
    framed.put_u32(u32::try_from(encoded.len()).unwrap_or(u32::MAX));
    framed.put_slice(&encoded);
    framed.freeze()
}

#[cfg(test)]
mod tests {
    use envoy_types::pb::envoy::service::ratelimit::v3::RateLimitRequest;
    use tollgate_proto::message;

    use super::*;

    fn request(domain: &str) -> RateLimitRequest {
        message!(RateLimitRequest { domain: domain.to_owned() })
    }

    #[test]
    fn frame_has_flag_and_length() {
        let bodies = Bodies::encode([request("abc")]);
        assert_eq!(bodies.first().as_ref(), b"\x00\x00\x00\x00\x05\x0a\x03abc");
    }
}
