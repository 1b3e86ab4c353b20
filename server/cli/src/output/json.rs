//! Machine-readable results: the API's JSON, and its YAML equivalent.

use std::fmt;

use bytes::Bytes;
use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_saphyr::DoubleQuoted;
use tollgate_core::escape;
use tollgate_core::plan::is_unprintable;

use crate::error::{CliError, next};
use crate::exit::Cause;

/// A JSON result, from the admin API or from the command itself.
#[derive(Debug)]
pub(crate) struct JsonOutput(Bytes);

impl JsonOutput {
    /// Wraps the body of a response.
    pub(crate) fn from_wire(body: Bytes) -> Self {
        Self(body)
    }

    /// A result of the command itself.
    pub(crate) fn from_value(value: &impl Serialize) -> Result<Self, CliError> {
        let body = serde_json::to_vec(value);
        body.map(|body| Self(body.into())).map_err(|error| parse_error(&error))
    }

    ///
    /// # Errors
    /// If it does not have the expected shape.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, CliError> {
        self.read_with(|json| serde_json::from_slice(json))
    }

    /// Like [`Self::read`], with this parser.
    pub(crate) fn read_with<T>(
        &self,
        parse: fn(&[u8]) -> serde_json::Result<T>,
    ) -> Result<T, CliError> {
        parse(&self.0).map_err(|error| parse_error(&error))
    }

    /// Appends the items of the list `name` to `items` as JSON, with commas, and returns how many
    /// there were.
    pub(crate) fn append_items(&self, name: &str, items: &mut Vec<u8>) -> Result<usize, CliError> {
        let mut fields = self.fields()?.into_iter();
        let Some((_, OrderedValue::List(list))) = fields.find(|(field, _)| field == name) else {
            return Err(parse_error(&format!("the list `{name}` is missing")));
        };
        for item in &list {
            items.extend((!items.is_empty()).then_some(b','));
            write_json(items, item)?;
        }
        Ok(list.len())
    }

    /// The same object with other items in the list `name`, as [`Self::append_items`] wrote them.
    pub(crate) fn with_items(&self, name: &str, items: &[u8]) -> Result<Self, CliError> {
        let mut body = vec![b'{'];
        for (field, value) in self.fields()? {
            body.extend((body.len() > 1).then_some(b','));
            write_json(&mut body, &field)?;
            body.push(b':');
            match field == name {
                true => body.extend([b"[", items, b"]"].concat()),
                false => write_json(&mut body, &value)?,
            }
        }
        body.push(b'}');
        Ok(Self(body.into()))
    }

    fn fields(&self) -> Result<Vec<(String, OrderedValue)>, CliError> {
        match self.read()? {
            OrderedValue::Fields(fields) => Ok(fields),
            _ => Err(parse_error(&"expected a JSON object")),
        }
    }

    /// The JSON as it came, except that it is safe for a terminal.
    pub(super) fn json(&self) -> String {
        escaped(&self.0)
    }

    /// The same fields in the same order, as YAML.
    pub(crate) fn yaml(&self) -> Result<String, CliError> {
        let any: OrderedValue = self.read()?;
        let mut options = serde_saphyr::SerializerOptions::default();
        options.prefer_block_scalars = false; // a client's text stays on one line
        let yaml = serde_saphyr::to_string_with_options(&any, options);
        Ok(escaped(yaml.map_err(|error| parse_error(&error))?.as_bytes()))
    }
}

fn escaped(document: &[u8]) -> String {
    String::from_utf8_lossy(&escape::serialized(document)).into_owned()
}

fn write_json(to: &mut Vec<u8>, value: &impl Serialize) -> Result<(), CliError> {
    serde_json::to_writer(to, value).map_err(|error| parse_error(&error))
}

fn parse_error(error: &impl fmt::Display) -> CliError {
    let message = format!(
        "cannot parse the node's response: {error}; the node may run another version, so upgrade \
         it, or run this command with the node's own binary"
    );
    CliError::new(Cause::Other, message, next::RAW_JSON)
}

/// Any JSON, with the order of its fields; unknown ones of a newer node included.
#[derive(Debug, PartialEq)]
enum OrderedValue {
    Null,
    Bool(bool),
    Number(serde_json::Number),
    Text(String),
    List(Vec<OrderedValue>),
    Fields(Vec<(String, OrderedValue)>),
}

impl Serialize for OrderedValue {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => to.serialize_unit(),
            Self::Bool(value) => to.serialize_bool(*value),
            Self::Number(value) => value.serialize(to),
            // No other style of YAML has escapes.
            Self::Text(value) if value.contains(is_unprintable) => {
                DoubleQuoted(value).serialize(to)
            }
            Self::Text(value) => to.serialize_str(value),
            Self::List(items) => to.collect_seq(items),
            Self::Fields(fields) => to.collect_map(fields.iter().map(|(name, any)| (name, any))),
        }
    }
}

impl<'de> Deserialize<'de> for OrderedValue {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = OrderedValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<OrderedValue, E> {
        Ok(OrderedValue::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<OrderedValue, E> {
        Ok(OrderedValue::Bool(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<OrderedValue, E> {
        Ok(OrderedValue::Number(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<OrderedValue, E> {
        Ok(OrderedValue::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<OrderedValue, E> {
        Ok(serde_json::Number::from_f64(value).map_or(OrderedValue::Null, OrderedValue::Number))
    }

    fn visit_str<E>(self, value: &str) -> Result<OrderedValue, E> {
        Ok(OrderedValue::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<OrderedValue, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(OrderedValue::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<OrderedValue, A::Error> {
        let mut found = Vec::new();
        while let Some(field) = fields.next_entry()? {
            found.push(field);
        }
        Ok(OrderedValue::Fields(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_preserves_fields_and_order() {
        let body = r#"{"z":1,"a":[{"b":null},2.5,true,-3],"new":"x"}"#;
        let yaml = JsonOutput::from_wire(Bytes::from_static(body.as_bytes())).yaml().unwrap();
        assert_eq!(yaml, "z: 1\na:\n- b: null\n- 2.5\n- true\n- -3\nnew: x\n");
    }

    #[test]
    fn yaml_escapes_untrusted_text() {
        for (text, expected) in [
            ("no", "- \"no\"\n"),
            ("12", "- \"12\"\n"),
            ("a: b", "- \"a: b\"\n"),
            ("\u{1b}[31mred", "- \"\\e[31mred\"\n"),
            ("two\nlines", "- \"two\\nlines\"\n"),
            ("", "- \"\"\n"),
            ("- x", "- \"- x\"\n"),
            ("# c", "- \"# c\"\n"),
        ] {
            assert_eq!(JsonOutput::from_value(&[text]).unwrap().yaml().unwrap(), expected);
        }
    }

    #[test]
    fn escaped_output_keeps_its_values() {
        let dir = tempfile::tempdir().unwrap();
        for c in ('\u{1}'..'\u{3000}').filter(|c| is_unprintable(*c)) {
            let value = serde_json::json!({"list": [format!("é{c}b")]});
            let output = JsonOutput::from_value(&value).unwrap();
            for text in [output.json(), output.yaml().unwrap()] {
                assert!(!text.replace('\n', "").contains(is_unprintable), "{text:?}");
                let file = dir.path().join("output.yaml");
                std::fs::write(&file, &text).unwrap();
                assert_eq!(tollgate_config::read_tree(&file).unwrap(), value, "{text}");
            }
        }
    }

    #[test]
    fn parse_error_suggests_raw_output() {
        let failure = JsonOutput::from_wire(Bytes::from_static(b"{")).read::<u8>().unwrap_err();
        assert_eq!(failure.next(), next::RAW_JSON);
    }
}
