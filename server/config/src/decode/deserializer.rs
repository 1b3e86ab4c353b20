//! A serde deserializer over a document node. Scalars are typed on demand and errors carry
//! positions.
//!
//! Each method is compiled once for every type that it reads, so it handles only the kinds of node
//! that such a type accepts and leaves the others to `mismatch`. For the same reason they use
//! `match` where `map_err` would compile a closure for every type, and placeholders have no
//! deserializer of their own.

use std::convert::Infallible;
use std::{fmt, slice};

use serde::de::value::StrDeserializer;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error as _, Expected, IntoDeserializer as _,
    MapAccess, SeqAccess, Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;

use super::Skipped;
use super::error::DecodeError;
use crate::document::{KeyPath, Kind, Node, Position, Resolved};
use crate::report::excerpt;

/// A node with what an error about it needs.
#[derive(Clone, Copy)]
pub(super) struct NodeDeserializer<'a> {
    node: &'a Node,
    /// The position to report.
    pub(super) position: Position,
    key_path: KeyPath<'a>,
    /// The node to leave out if this one is wrong: itself, or the key of the entry.
    cause: &'a Node,
    skipped: &'a Skipped,
    /// Takes the place of `node` for a missing key: first its name, and then an empty string or
    /// list, so that the rest of its section can be validated.
    placeholder: Option<&'a str>,
}

impl<'a> NodeDeserializer<'a> {
    /// A node that is itself left out if it is wrong.
    pub(super) fn new(node: &'a Node, key_path: KeyPath<'a>, skipped: &'a Skipped) -> Self {
        Self { node, position: node.position, key_path, cause: node, skipped, placeholder: None }
    }

    fn locate(&self, error: DecodeError) -> DecodeError {
        if let (Some(_), KeyPath::Key(_, name)) = (self.placeholder, self.key_path) {
            return DecodeError::missing(name);
        }
        let error = error.with_section_advice(&self.key_path, self.node);
        error.at(&self.key_path, self.position, self.cause)
    }

    fn located<T>(&self, result: Result<T, DecodeError>) -> Result<T, DecodeError> {
        match result {
            Ok(value) => Ok(value),
            Err(error) => Err(self.locate(error)),
        }
    }

    /// The error of a visitor that does not accept this kind of node.
    fn mismatch(&self, expected: &dyn Expected) -> DecodeError {
        let Err(error) = self.visit(RejectAll(expected));
        self.locate(error)
    }

    /// Any scalar except null.
    fn text(&self) -> Option<&'a str> {
        self.placeholder.or_else(|| self.node.as_text().filter(|_| !self.node.is_null()))
    }

    /// A list whose elements are all commented out is empty. One word stands for a list of it;
    /// `a, b` does not, because it would silently be one element.
    fn elements(self) -> Option<Elements<'a>> {
        let elements: &[Node] = match &self.node.kind {
            _ if self.placeholder.is_some() => &[],
            Kind::Sequence(elements) => elements,
            _ if self.node.is_null() => &[],
            Kind::Scalar(scalar) if matches!(scalar.resolve(), Resolved::Text(text) if is_word(text)) => {
                slice::from_ref(self.node)
            }
            _ => return None,
        };
        Some(Elements { parent: self, rest: elements.iter().enumerate() })
    }

    /// A section whose keys are all commented out is empty.
    fn entries(self) -> Option<Entries<'a>> {
        match &self.node.kind {
            _ if self.placeholder.is_some() => None,
            Kind::Mapping(entries) => Some(Entries::new(self, entries)),
            _ => self.node.is_null().then(|| Entries::new(self, &[])),
        }
    }

    fn visit<'de, V: Visitor<'de>>(&self, visitor: V) -> Result<V::Value, DecodeError> {
        match &self.node.kind {
            _ if self.placeholder.is_some() => {
                Err(DecodeError::invalid_type(Unexpected::Unit, &visitor))
            }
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

fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c == ',' || c.is_whitespace())
}

/// Accepts nothing, and says what another visitor expects.
struct RejectAll<'a>(&'a dyn Expected);

impl Visitor<'_> for RejectAll<'_> {
    type Value = Infallible;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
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

impl<'de> Deserializer<'de> for &NodeDeserializer<'_> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.located(self.visit(visitor))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.text() {
            Some(text) => self.located(visitor.visit_str(text)),
            None => Err(self.mismatch(&visitor)),
        }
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

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.elements() {
            Some(elements) => self.located(visitor.visit_seq(elements)),
            None => Err(self.mismatch(&visitor)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.entries() {
            Some(entries) => self.located(visitor.visit_map(entries)),
            None => Err(self.mismatch(&visitor)),
        }
    }

    /// Only a mapping: serde would also take a list, by position.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self.entries() {
            Some(entries) => self.located(visitor.visit_map(entries)),
            None => Err(self.mismatch(&visitor).with_keys(fields)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.located(match self.text() {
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

impl Elements<'_> {
    fn advance(&mut self) -> Option<NodeDeserializer<'_>> {
        let skipped = self.parent.skipped;
        let (index, node) = self.rest.find(|(_, node)| !skipped.contains(node))?;
        Some(NodeDeserializer::new(node, self.parent.key_path.index(index), skipped))
    }
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        let Some(element) = self.advance() else { return Ok(None) };
        match seed.deserialize(&element) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(element.locate(error)),
        }
    }
}

/// A mapping's entries that are not skipped, then placeholders for missing ones.
struct Entries<'a> {
    parent: NodeDeserializer<'a>,
    rest: slice::Iter<'a, (Node, Node)>,
    current: Option<&'a (Node, Node)>,
    placeholders: slice::Iter<'a, String>,
    placeholder: &'a str,
}

impl<'a> Entries<'a> {
    fn new(parent: NodeDeserializer<'a>, entries: &'a [(Node, Node)]) -> Self {
        let placeholders = parent.skipped.placeholders(parent.cause).iter();
        Self { parent, rest: entries.iter(), current: None, placeholders, placeholder: "" }
    }

    /// Moves to the next entry, or else to the next placeholder.
    fn advance(&mut self) -> Option<()> {
        let skipped = self.parent.skipped;
        self.current = self.rest.find(|(key, _)| !skipped.contains(key));
        if self.current.is_none() {
            self.placeholder = self.placeholders.next()?;
        }
        Some(())
    }

    fn key(&self) -> NodeDeserializer<'_> {
        let Some((key, _)) = self.current else {
            let key_path = self.parent.key_path.key(self.placeholder);
            return NodeDeserializer {
                key_path,
                placeholder: Some(self.placeholder),
                ..self.parent
            };
        };
        let key_path = self.parent.key_path.key(key.as_text().unwrap_or("?"));
        NodeDeserializer::new(key, key_path, self.parent.skipped)
    }

    fn value(&self) -> NodeDeserializer<'_> {
        match self.current {
            Some((key, node)) => {
                NodeDeserializer { node, position: node.position_under(key), ..self.key() }
            }
            None => NodeDeserializer { placeholder: Some(""), ..self.key() },
        }
    }

    /// A key that is already present is not the one that was meant, so its own errors still count.
    fn without_taken_suggestion(&self, mut error: DecodeError) -> DecodeError {
        if let Some(at) = &mut error.0.at {
            let is_present = |name: &str| self.parent.node.entry(name).is_some();
            at.suggestion.take_if(|path| path.rsplit('.').next().is_some_and(is_present));
        }
        error
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        let Some(()) = self.advance() else { return Ok(None) };
        let key = self.key();
        match seed.deserialize(&key) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(self.without_taken_suggestion(key.locate(error))),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        let value = self.value();
        value.located(seed.deserialize(&value))
    }

    /// The provided method would compile three more functions for every type of field.
    fn next_value<V: Deserialize<'de>>(&mut self) -> Result<V, DecodeError> {
        let value = self.value();
        match V::deserialize(&value) {
            Ok(decoded) => Ok(decoded),
            Err(error) => Err(value.locate(error)),
        }
    }
}
