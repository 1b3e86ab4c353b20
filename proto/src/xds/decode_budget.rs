//! Bounds a message's decoded size before anything is allocated.
//!
//! An empty message takes two bytes on the wire and a hundred times that in memory; and what is
//! nested is decoded, converted and dropped recursively. So messages are counted and their depth is
//! measured first, on the raw bytes.

use prost::bytes::Buf as _;
use prost::encoding::{WireType, decode_key, decode_varint};

/// The message type to scan for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A `DiscoveryResponse`; its resources are counted, not looked into.
    Response,
    /// A `RateLimitConfig`.
    Config,
    #[doc(hidden)]
    Descriptor,
    #[doc(hidden)]
    Policy,
    #[doc(hidden)]
    Struct,
    #[doc(hidden)]
    StructEntry,
    #[doc(hidden)]
    Value,
    #[doc(hidden)]
    List,
    #[doc(hidden)]
    Leaf,
}

/// The remaining budget for all messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodeBudget {
    /// Nested messages still allowed.
    pub messages: usize,
    /// Nesting levels still allowed.
    pub depth: usize,
}

/// Why bytes are not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BudgetError {
    /// Invalid protobuf.
    #[error("the protobuf message is malformed or truncated")]
    Bytes,
    /// Too many messages.
    #[error("the message has too many resources or descriptors")]
    Messages,
    /// Nested too deeply.
    #[error("the descriptors are nested too deeply")]
    Depth,
}

impl Shape {
    /// The type of field `tag`, if it is a message.
    fn field(self, tag: u32) -> Option<Self> {
        match (self, tag) {
            (Self::Response, 2) => Some(Self::Leaf),
            (Self::Config, 3) | (Self::Descriptor, 4) => Some(Self::Descriptor),
            (Self::Descriptor, 3) => Some(Self::Policy),
            (Self::Descriptor, 8) | (Self::Value, 5) => Some(Self::Struct),
            (Self::Policy, 5) => Some(Self::Leaf),
            (Self::Struct, 1) => Some(Self::StructEntry),
            (Self::StructEntry, 2) | (Self::List, 1) => Some(Self::Value),
            (Self::Value, 6) => Some(Self::List),
            _ => None,
        }
    }

    /// Deducts the cost of `bytes` from the budget.
    ///
    /// # Errors
    /// [`BudgetError`] if the budget is exceeded or the bytes are invalid.
    pub fn admit(self, mut bytes: &[u8], budget: &mut DecodeBudget) -> Result<(), BudgetError> {
        while !bytes.is_empty() {
            let (tag, wire) = decode_key(&mut bytes).map_err(|_| BudgetError::Bytes)?;
            let length = match wire {
                WireType::Varint => {
                    decode_varint(&mut bytes).map_err(|_| BudgetError::Bytes)?;
                    continue;
                }
                WireType::SixtyFourBit => 8,
                WireType::ThirtyTwoBit => 4,
                WireType::LengthDelimited => {
                    let length = decode_varint(&mut bytes).map_err(|_| BudgetError::Bytes)?;
                    usize::try_from(length).map_err(|_| BudgetError::Bytes)?
                }
                // No field of any version is a group; a decoder would walk it.
                WireType::StartGroup | WireType::EndGroup => return Err(BudgetError::Bytes),
            };
            let part = bytes.get(..length).ok_or(BudgetError::Bytes)?;
            bytes.advance(length);
            if wire == WireType::LengthDelimited
                && let Some(shape) = self.field(tag)
            {
                shape.admit_inner(part, budget)?;
            }
        }
        Ok(())
    }

    fn admit_inner(self, bytes: &[u8], budget: &mut DecodeBudget) -> Result<(), BudgetError> {
        budget.messages = budget.messages.checked_sub(1).ok_or(BudgetError::Messages)?;
        if self == Self::Leaf {
            return Ok(());
        }
        budget.depth = budget.depth.checked_sub(1).ok_or(BudgetError::Depth)?;
        self.admit(bytes, budget)?;
        budget.depth += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::message;
    use crate::xds::{Any, DiscoveryResponse, Kind, RateLimitConfig, RateLimitDescriptor};
    use crate::xds::{RateLimitPolicy, RateLimitReplace, Struct, Value};

    fn nested(depth: usize) -> RateLimitConfig {
        let mut descriptors = Vec::new();
        for _ in 0..depth {
            descriptors = vec![RateLimitDescriptor { descriptors, ..Default::default() }];
        }
        RateLimitConfig { descriptors, ..Default::default() }
    }

    fn admit(config: &RateLimitConfig, messages: usize, depth: usize) -> Result<(), BudgetError> {
        Shape::Config.admit(&config.encode_to_vec(), &mut DecodeBudget { messages, depth })
    }

    #[test]
    fn message_and_depth_limits_are_exact() {
        let config = nested(5);
        assert_eq!(admit(&config, 5, 5), Ok(()));
        assert_eq!(admit(&config, 4, 5), Err(BudgetError::Messages));
        assert_eq!(admit(&config, 5, 4), Err(BudgetError::Depth));
    }

    #[test]
    fn everything_that_is_allocated_counts() {
        let replaces = vec![RateLimitReplace::default(); 3];
        let text = |text: &str| message!(Value { kind: Some(Kind::StringValue(text.into())) });
        let metadata = message!(Struct { fields: [("a".to_owned(), text("b"))].into() });
        let leaf = RateLimitDescriptor {
            rate_limit: Some(RateLimitPolicy { replaces, ..Default::default() }),
            metadata: Some(metadata),
            ..Default::default()
        };
        let config = RateLimitConfig { descriptors: vec![leaf], ..Default::default() };
        // The descriptor, its policy, three names, the struct, its entry, the value.
        assert_eq!(admit(&config, 8, 40), Ok(()));
        assert_eq!(admit(&config, 7, 40), Err(BudgetError::Messages));
    }

    #[test]
    fn siblings_do_not_add_depth() {
        let mut config = nested(3);
        config.descriptors.extend(nested(3).descriptors);
        assert_eq!(admit(&config, 6, 3), Ok(()));
    }

    #[test]
    fn resources_are_counted_not_scanned() {
        let any = message!(Any { type_url: String::new(), value: vec![0xff; 9] });
        let response = DiscoveryResponse { resources: vec![any; 3], ..Default::default() };
        let bytes = response.encode_to_vec();
        assert_eq!(
            Shape::Response.admit(&bytes, &mut DecodeBudget { messages: 3, depth: 0 }),
            Ok(())
        );
        let refused = Shape::Response.admit(&bytes, &mut DecodeBudget { messages: 2, depth: 0 });
        assert_eq!(refused, Err(BudgetError::Messages));
    }

    #[test]
    fn resource_errors_are_never_allocated() {
        // A thousand details in the status of one error: two bytes each, and a message in memory.
        let details = [0x1a, 0].repeat(1_000);
        let mut status = vec![0x12];
        prost::encoding::encode_varint(details.len() as u64, &mut status);
        status.extend(details);
        let mut bytes = vec![0x3a];
        prost::encoding::encode_varint(status.len() as u64, &mut bytes);
        bytes.extend(status);
        let mut budget = DecodeBudget { messages: 0, depth: 0 };
        assert_eq!(Shape::Response.admit(&bytes, &mut budget), Ok(()));
        let decoded = DiscoveryResponse::decode(&*bytes);
        assert_eq!(decoded, Ok(DiscoveryResponse::default()), "something of it was kept");
    }

    #[test]
    fn nesting_bomb_is_refused_early() {
        let mut bytes = Vec::new();
        for _ in 0..100_000 {
            let mut outer = vec![0x22];
            prost::encoding::encode_varint(bytes.len() as u64, &mut outer);
            // Only the heads: a whole bomb of this depth would take a while to build.
            outer.extend_from_slice(&bytes[..bytes.len().min(64)]);
            bytes = outer;
        }
        let mut budget = DecodeBudget { messages: 1_000_000, depth: 40 };
        assert!(Shape::Descriptor.admit(&bytes, &mut budget).is_err());
        let deep = nested(90).encode_to_vec();
        let mut budget = DecodeBudget { messages: 1_000_000, depth: 40 };
        assert_eq!(Shape::Config.admit(&deep, &mut budget), Err(BudgetError::Depth));
    }

    #[test]
    fn truncation_and_groups_are_refused() {
        let bytes = nested(2).encode_to_vec();
        for end in 1..bytes.len() {
            let mut budget = DecodeBudget { messages: 9, depth: 9 };
            assert_eq!(Shape::Config.admit(&bytes[..end], &mut budget), Err(BudgetError::Bytes));
        }
        let mut budget = DecodeBudget { messages: 9, depth: 9 };
        assert_eq!(Shape::Config.admit(&[0x0b], &mut budget), Err(BudgetError::Bytes));
        assert_eq!(Shape::Config.admit(&[], &mut budget), Ok(()));
    }
}
