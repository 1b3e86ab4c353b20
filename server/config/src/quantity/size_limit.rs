//! A maximum size that can be `off`.

use serde::{Serialize, Serializer, de};

use super::ByteSize;
use crate::macros::visit_forms;

/// A number of bytes, or `off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SizeLimit {
    Off,
    Bytes(u64),
}

impl Serialize for SizeLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::Off => serializer.serialize_str("off"),
            Self::Bytes(bytes) => ByteSize(bytes).serialize(serializer),
        }
    }
}

visit_forms! {
    SizeLimit, deserialize_any, "a size such as `65536`, `64KiB`, `10MiB` or `10MB`, or `off`";

    fn visit_u64<E: de::Error>(self, bytes: u64) -> Result<SizeLimit, E> {
        Ok(SizeLimit::Bytes(bytes))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<SizeLimit, E> {
        match ByteSize::parse(text) {
            Some(ByteSize(bytes)) => Ok(SizeLimit::Bytes(bytes)),
            None if text == "off" => Ok(SizeLimit::Off),
            None => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
        }
    }

    /// YAML 1.1 tools such as Helm turn `off` into `false`.
    fn visit_bool<E: de::Error>(self, is_on: bool) -> Result<SizeLimit, E> {
        let invalid = || E::invalid_value(de::Unexpected::Bool(is_on), &self);
        if is_on { Err(invalid()) } else { Ok(SizeLimit::Off) }
    }
}
