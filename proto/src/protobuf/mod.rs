//! The protobuf wire format without owned messages, for the calls that are made once per request.
//!
//! A decoder that is built on it borrows from the received bytes, and may decline any message:
//! its caller then uses `prost`, which also words every error. So a decoder has one duty, which
//! property tests and fuzzing check: what it accepts, `prost` accepts with the same content.
//!
//! Source: <https://protobuf.dev/programming-guides/encoding/>.

mod decode;
mod encode;

#[cfg(feature = "envoy")]
pub(crate) use self::decode::Field;
pub(crate) use self::decode::{for_each_field, set_once, string_pair};
pub use self::encode::Encoder;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;
