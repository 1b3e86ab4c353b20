//! Validates JSON and parses it one level at a time.

use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::name::Name;
use super::node::Node;
use super::{DEPTH_MAX, JsonError};

/// The text, without the spaces around it.
pub(super) fn validate(text: &str) -> Result<&str, JsonError> {
    let read: &RawValue =
        serde_json::from_str(text).map_err(|error| JsonError::Syntax(error.to_string()))?;
    let text = read.get();
    if depth(text) > DEPTH_MAX { Err(JsonError::TooDeep) } else { Ok(text) }
}

/// The maximum nesting depth.
fn depth(text: &str) -> usize {
    let (mut current, mut max, mut bytes) = (0_usize, 0, text.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'{' | b'[' => {
                current += 1;
                max = max.max(current);
            }
            b'}' | b']' => current = current.saturating_sub(1),
            b'"' => loop {
                match bytes.next() {
                    Some(b'\\') => drop(bytes.next()),
                    Some(b'"') | None => break,
                    Some(_) => {}
                }
            },
            _ => {}
        }
    }
    max
}

/// The members of an object, at most so many.
pub(super) fn members(text: &str, max: usize) -> Option<Vec<(Name<'_>, Node<'_>)>> {
    let mut reader = serde_json::Deserializer::from_str(text);
    reader.deserialize_map(Members(max)).ok()
}

/// The elements of a list, at most so many.
pub(super) fn elements(text: &str, max: usize) -> Option<Vec<Node<'_>>> {
    let mut reader = serde_json::Deserializer::from_str(text);
    reader.deserialize_seq(Elements(max)).ok()
}

struct Members(usize);
struct Elements(usize);

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(Name<'de>, Node<'de>)>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(name) = map.next_key::<&RawValue>()? {
            if all.len() == self.0 {
                return Err(A::Error::custom("too many object fields"));
            }
            all.push((
                Name::new(name.get()),
                Node::Text(map.next_value::<&RawValue>()?.get().into()),
            ));
        }
        Ok(all)
    }
}

impl<'de> Visitor<'de> for Elements {
    type Value = Vec<Node<'de>>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(text) = list.next_element::<&RawValue>()? {
            if all.len() == self.0 {
                return Err(A::Error::custom("too many array elements"));
            }
            all.push(Node::Text(text.get().into()));
        }
        Ok(all)
    }
}
