//! Strict, bounded JSON parsing.
//!
//! Duplicate members are refused at any depth: parsers that resolve `{"sub":"a","sub":"b"}`
//! differently see different users (RFC 8725 §2.4). Memory use is bounded during parsing and
//! reported afterwards. An integer beyond 64 bits becomes a string of its digits: rounding it would
//! give different users the same ID.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::map::Entry;

use super::JwtError;
use super::number_literals::NumberLiterals;
use crate::Claims;

/// Maximum nesting depth; each level uses stack.
const DEPTH_MAX: usize = 32;

/// A parsed document's maximum memory: with its text, less than 64 KiB.
const BYTES_MAX: usize = 48 * 1024;

/// The approximate memory of a document's parts. An object is a half-empty B-tree whose smallest
/// node has room for eleven members; a list begins with room for four, and doubles.
const OBJECT_BYTES: usize = 640;
const MEMBER_BYTES: usize = 136;
const LIST_BYTES: usize = 96;
const ELEMENT_BYTES: usize = 48;

/// Parses exactly one JSON object; also returns its approximate size in memory.
pub(crate) fn parse_object(text: &[u8]) -> Result<(Claims, usize), JwtError> {
    let mut state = ParseState { bytes: 0, error: None, numbers: NumberLiterals::new(text) };
    let mut json = serde_json::Deserializer::from_slice(text);
    let value = ValueSeed { state: &mut state, depth: 0 }.deserialize(&mut json);
    match value.and_then(|value| json.end().map(|()| value)) {
        Ok(Value::Object(members)) => Ok((members, state.bytes)),
        Ok(_) => Err(JwtError::Json),
        Err(_) => Err(state.error.unwrap_or(JwtError::Json)),
    }
}

/// How far a document has been read.
struct ParseState<'t> {
    numbers: NumberLiterals<'t>,
    bytes: usize,
    /// Our typed error, since the parser's errors are only text.
    error: Option<JwtError>,
}

impl ParseState<'_> {
    fn account<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.bytes += bytes;
        if self.bytes > BYTES_MAX { Err(self.refuse(JwtError::TooLarge)) } else { Ok(()) }
    }

    fn refuse<E: Error>(&mut self, cause: JwtError) -> E {
        let error = E::custom(&cause);
        self.error = Some(cause);
        error
    }
}

/// Parses one value at nesting level `depth`.
struct ValueSeed<'r, 't> {
    state: &'r mut ParseState<'t>,
    depth: usize,
}

impl<'t> ValueSeed<'_, 't> {
    /// Goes into an object or an array.
    fn enter<E: Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(self.state.refuse(JwtError::TooDeep)) } else { Ok(()) }
    }

    /// A value in this one.
    fn child(&mut self) -> ValueSeed<'_, 't> {
        ValueSeed { state: self.state, depth: self.depth }
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed<'_, '_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSeed<'_, '_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.state.numbers.skip();
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.state.numbers.skip();
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        match self.state.numbers.next_if_integer() {
            Some(digits) => self.visit_str(digits),
            None => Ok(value.into()),
        }
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.state.account(value.len())?;
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<Value, A::Error> {
        self.enter()?;
        self.state.account(LIST_BYTES)?;
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(self.child())? {
            self.state.account(ELEMENT_BYTES)?;
            list.push(element);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Value, A::Error> {
        self.enter()?;
        self.state.account(OBJECT_BYTES)?;
        let mut object = Claims::new();
        while let Some(name) = members.next_key::<String>()? {
            self.state.account(MEMBER_BYTES + name.len())?;
            match object.entry(name) {
                Entry::Vacant(slot) => slot.insert(members.next_value_seed(self.child())?),
                Entry::Occupied(_) => return Err(self.state.refuse(JwtError::DuplicateMember)),
            };
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_error(text: &str) -> JwtError {
        parse_object(text.as_bytes()).unwrap_err()
    }

    #[test]
    fn valid_json_parses_unchanged() {
        let text = r#"{"a":[1,-2,0.5,true,null,"é\n"],"b":{"c":{}},"ü":18446744073709551615}"#;
        let (members, _) = parse_object(text.as_bytes()).unwrap();
        let plain: Value = serde_json::from_str(text).unwrap();
        assert_eq!(Value::Object(members), plain);
    }

    #[test]
    fn huge_integers_keep_their_digits() {
        let text =
            r#"{"1\"2\\":[3,true,-0,1e2,18446744073709551617],"b":4,"c":-9223372036854775809}"#;
        let (members, _) = parse_object(text.as_bytes()).unwrap();
        let expected = serde_json::json!({
            "1\"2\\": [3, true, -0.0, 100.0, "18446744073709551617"], "b": 4, "c": "-9223372036854775809",
        });
        assert_eq!(Value::Object(members), expected);
    }

    /// J9.
    #[test]
    fn nested_duplicate_members_are_refused() {
        for text in [
            r#"{"sub":"a","sub":"b"}"#,
            r#"{"sub":"a","sub":"a"}"#,
            r#"{"sub":"a","s\u0075b":"b"}"#,
            r#"{"a":[{"b":{"role":1,"x":2,"role":1}}]}"#,
        ] {
            assert_eq!(parse_error(text), JwtError::DuplicateMember, "{text}");
        }
        assert!(parse_object(br#"{"a":{"b":1},"b":{"b":1}}"#).is_ok(), "in two objects");
    }

    #[test]
    fn only_one_valid_object_parses() {
        for text in ["", "{", "[]", "1", "null", r#""a""#, "{} {}", "{}x", "{}\0", "{'a':1}"] {
            assert_eq!(parse_error(text), JwtError::Json, "{text}");
        }
        for text in
            [r#"{"a":1,}"#, r#"{"a":1e999}"#, r#"{"a":NaN}"#, r#"{"a":"\ud800"}"#, "\u{feff}{}"]
        {
            assert_eq!(parse_error(text), JwtError::Json, "{text}");
        }
        assert_eq!(parse_object(b"{\"a\":\"\xff\"}").unwrap_err(), JwtError::Json);
        assert!(parse_object(b" {\n} ").is_ok());
    }

    /// J14.
    #[test]
    fn depth_and_size_are_bounded() {
        let nested = |open: &str, close: &str, depth: usize| {
            format!(r#"{{"a":{}1{}}}"#, open.repeat(depth), close.repeat(depth))
        };
        assert!(parse_object(nested("[", "]", DEPTH_MAX - 1).as_bytes()).is_ok());
        assert_eq!(parse_error(&nested("[", "]", DEPTH_MAX)), JwtError::TooDeep);
        assert_eq!(parse_error(&nested(r#"{"a":"#, "}", 10_000)), JwtError::TooDeep);
        let many = |part: &str| format!(r#"{{"a":[{}0]}}"#, part.repeat(12 * 1024 / part.len()));
        for part in ["1,", "{},", "[1],", r#"{"a":1},"#] {
            assert_eq!(parse_error(&many(part)), JwtError::TooLarge, "{part}");
        }
    }
}
