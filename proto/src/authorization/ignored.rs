//! Checks the fields of a `CheckRequest` that no verdict depends on.
//!
//! `prost` refuses a message with any malformed field, so skipping them unread would allow requests
//! that it denies. The tables follow Envoy's `attribute_context.proto`, `address.proto` and
//! `base.proto`.

use self::Kind::{Bytes, Fixed64, Message, String, Varint};
use crate::protobuf::{Field, for_each_field};

/// Nested messages that are followed; deeper ones are left to `prost`, which allows 100.
const DEPTH_MAX: u32 = 16;

/// A message's fields by number.
pub(super) type Schema = &'static [(u32, Kind)];

/// A field's type.
pub(super) enum Kind {
    Varint,
    Fixed64,
    Bytes,
    String,
    Message(Schema),
    /// `google.protobuf.Value`, which contains itself.
    Value,
}

pub(super) const ATTRIBUTES: Schema = &[
    (2, Message(PEER)),
    (11, Message(METADATA)),
    (12, Message(&[(1, String)])),
    (13, Message(METADATA)),
];

pub(super) const REQUEST: Schema = &[(1, Message(&[(1, Varint), (2, Varint)]))];

pub(super) const HTTP_REQUEST: Schema = &[(1, String), (7, String), (8, String), (10, String)];

pub(super) const PEER: Schema =
    &[(1, Message(ADDRESS)), (2, String), (3, Message(TWO_STRINGS)), (4, String), (5, String)];

pub(super) const ADDRESS: Schema = &[
    (1, Message(SOCKET_ADDRESS)),
    (2, Message(&[(1, String), (2, Varint)])),
    (3, Message(TWO_STRINGS)),
];

pub(super) const SOCKET_ADDRESS: Schema =
    &[(1, Varint), (2, String), (3, Varint), (4, String), (5, String), (6, Varint), (7, String)];

const TWO_STRINGS: Schema = &[(1, String), (2, String)];

const METADATA: Schema = &[
    (1, Message(&[(1, String), (2, Message(STRUCT))])),
    (2, Message(&[(1, String), (2, Message(&[(1, String), (2, Bytes)]))])),
];

const STRUCT: Schema = &[(1, Message(&[(1, String), (2, Kind::Value)]))];

const VALUE: Schema = &[
    (1, Varint),
    (2, Fixed64),
    (3, String),
    (4, Varint),
    (5, Message(STRUCT)),
    (6, Message(&[(1, Kind::Value)])),
];

/// `Some` if the field has the type that `schema` gives it, or is unknown.
pub(super) fn check_field(schema: Schema, number: u32, field: Field<'_>) -> Option<()> {
    check_nested(schema, number, field, DEPTH_MAX)
}

fn check_nested(schema: Schema, number: u32, field: Field<'_>, depth_left: u32) -> Option<()> {
    let nested = match schema.iter().find(|(known, _)| *known == number).map(|(_, kind)| kind) {
        None => return Some(()),
        Some(Varint) => return field.varint().map(drop),
        Some(Fixed64) => return matches!(field, Field::Fixed64).then_some(()),
        Some(Bytes) => return field.bytes().map(drop),
        Some(String) => return field.utf8().map(drop),
        Some(Message(nested)) => nested,
        Some(Kind::Value) => VALUE,
    };
    let depth_left = depth_left.checked_sub(1)?;
    for_each_field(field.bytes()?, |number, field| check_nested(nested, number, field, depth_left))
}
