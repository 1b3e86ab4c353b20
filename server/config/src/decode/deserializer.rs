//! A serde deserializer over a document node. Scalars are typed on demand and errors carry
//! positions.

use std::slice;

use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, IntoDeserializer as _, MapAccess, SeqAccess,
    Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;

use super::Skipped;
use super::error::DecodeError;
use crate::document::{KeyPath, Kind, Node, Position, Resolved};
use crate::report::excerpt;

/// A node with what an error about it needs.
#[derive(Clone, Copy)]
pub(super) struct NodeDeserializer<'a> {
    pub(super) node: &'a Node,
    /// The position to report.
    pub(super) position: Position,
    pub(super) key_path: &'a KeyPath<'a>,
    /// The node to leave out if this one is wrong: itself, or the key of the entry.
    pub(super) cause: &'a Node,
    pub(super) skipped: &'a Skipped,
}

impl NodeDeserializer<'_> {
    fn located<T>(&self, result: Result<T, DecodeError>) -> Result<T, DecodeError> {
        result.map_err(|error| error.at(self.key_path, self.position, self.cause))
    }

    fn visit<'de, V: Visitor<'de>>(&self, visitor: V) -> Result<V::Value, DecodeError> {
        match &self.node.kind {
            Kind::Sequence(elements) => {
                visitor.visit_seq(Elements { parent: *self, rest: elements.iter().enumerate() })
            }
            Kind::Mapping(entries) => visitor.visit_map(Entries::new(*self, entries)),
            Kind::Scalar(scalar) => match scalar.resolve() {
                Resolved::Null => visitor.visit_unit(),
                Resolved::Boolean(value) => visitor.visit_bool(value),
                Resolved::Integer(number) => visit_integer(number, visitor),
                Resolved::Float(number) => visitor.visit_f64(number),
                Resolved::Text(text) => visitor.visit_str(text),
            },
        }
    }
}

/// The smallest of serde's integers that holds the number, so that its own bounds check applies.
fn visit_integer<'de, V: Visitor<'de>>(number: i128, visitor: V) -> Result<V::Value, DecodeError> {
    if let Ok(number) = u64::try_from(number) {
        visitor.visit_u64(number)
    } else if let Ok(number) = i64::try_from(number) {
        visitor.visit_i64(number)
    } else {
        let digits = excerpt(&number.to_string());
        Err(DecodeError::invalid_value(Unexpected::Other(&digits), &visitor))
    }
}

impl<'de> Deserializer<'de> for NodeDeserializer<'_> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.located(self.visit(visitor))
    }

    /// Any scalar except null is accepted as a string.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let text = self.node.as_text().filter(|_| !self.node.is_null());
        self.located(match text {
            Some(text) => visitor.visit_str(text),
            None => self.visit(visitor),
        })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.node.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    /// A list whose elements are all commented out is empty.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.node.is_null() {
            let none = Elements { parent: self, rest: [].iter().enumerate() };
            return self.located(visitor.visit_seq(none));
        }
        self.deserialize_any(visitor)
    }

    /// A section whose keys are all commented out is empty.
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.node.is_null() {
            return self.located(visitor.visit_map(Entries::new(self, &[])));
        }
        self.deserialize_any(visitor)
    }

    /// Only a mapping: serde would also take a list, by position.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        if let Kind::Sequence(_) = self.node.kind {
            let error = DecodeError::invalid_type(Unexpected::Seq, &visitor);
            return self.located(Err(error));
        }
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        let text = self.node.as_text().filter(|_| !self.node.is_null());
        self.located(match text {
            Some(text) => {
                let name: StrDeserializer<'_, DecodeError> = text.into_deserializer();
                visitor.visit_enum(name)
            }
            None => Err(DecodeError::none_of(variants, &self.node.describe())),
        })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct
        tuple tuple_struct
    }
}

/// The elements of a list that are not left out.
struct Elements<'a> {
    parent: NodeDeserializer<'a>,
    rest: std::iter::Enumerate<slice::Iter<'a, Node>>,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        let skipped = self.parent.skipped;
        let Some((index, node)) = self.rest.find(|(_, node)| !skipped.contains(node)) else {
            return Ok(None);
        };
        let key_path = self.parent.key_path.index(index);
        let element = NodeDeserializer {
            node,
            position: node.position,
            key_path: &key_path,
            cause: node,
            skipped,
        };
        seed.deserialize(element)
            .map_err(|error| error.at(&key_path, node.position, node))
            .map(Some)
    }
}

/// A mapping's entries that are not skipped, then placeholders for missing ones.
struct Entries<'a> {
    parent: NodeDeserializer<'a>,
    rest: slice::Iter<'a, (Node, Node)>,
    current: Option<&'a (Node, Node)>,
    placeholders: slice::Iter<'a, String>,
    placeholder: Option<&'a str>,
}

impl<'a> Entries<'a> {
    fn new(parent: NodeDeserializer<'a>, entries: &'a [(Node, Node)]) -> Self {
        let placeholders = parent.skipped.placeholders(parent.cause).iter();
        Self { parent, rest: entries.iter(), current: None, placeholders, placeholder: None }
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        let skipped = self.parent.skipped;
        self.current = self.rest.find(|(key, _)| !skipped.contains(key));
        let Some((key, _)) = self.current else {
            self.placeholder = self.placeholders.next().map(String::as_str);
            let Some(name) = self.placeholder else { return Ok(None) };
            let name: StrDeserializer<'_, DecodeError> = name.into_deserializer();
            return seed.deserialize(name).map(Some);
        };
        let name = key.as_text().unwrap_or("?");
        let key_path = self.parent.key_path.key(name);
        let node = NodeDeserializer {
            node: key,
            position: key.position,
            key_path: &key_path,
            cause: key,
            skipped,
        };
        let entries = self.parent.node;
        let located = |mut error: DecodeError| {
            // Do not suggest a key that is already present.
            error.0.suggestion =
                error.0.suggestion.filter(|suggestion| entries.entry(suggestion).is_none());
            error.at(&key_path, key.position, key)
        };
        seed.deserialize(node).map_err(located).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        if let Some(name) = self.placeholder.take() {
            return seed.deserialize(Placeholder).map_err(|_| DecodeError::missing(name));
        }
        let Some((key, value)) = self.current else {
            return Err(DecodeError::custom("a value was requested before its key"));
        };
        let key_path = self.parent.key_path.key(key.as_text().unwrap_or("?"));
        let position = value.position_under(key);
        let skipped = self.parent.skipped;
        let node =
            NodeDeserializer { node: value, position, key_path: &key_path, cause: key, skipped };
        seed.deserialize(node).map_err(|error| error.at(&key_path, position, key))
    }
}

/// An empty string or list in place of a missing key, so that the rest of its section can be
/// validated.
struct Placeholder;

impl<'de> Deserializer<'de> for Placeholder {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        Err(DecodeError::invalid_type(Unexpected::Unit, &visitor))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_str("")
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(SeqDeserializer::new(std::iter::empty::<()>()))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf option unit
        unit_struct newtype_struct tuple tuple_struct map struct enum identifier ignored_any
    }
}
