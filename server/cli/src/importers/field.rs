//! Reads protobuf-style YAML, whose field names may be in snake case or camel case.

use serde_json::Value;

/// A value that may be absent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field<'a>(Option<&'a Value>);

impl<'a> Field<'a> {
    pub(super) fn new(value: &'a Value) -> Self {
        Self(Some(value))
    }

    /// A field, written as `name_of_it` or `nameOfIt`.
    pub(super) fn get(self, name: &str) -> Self {
        let field = |value: &'a Value| value.get(name).or_else(|| value.get(camel_case(name)));
        Self(self.0.and_then(field).filter(|value| !value.is_null()))
    }

    pub(super) fn is_present(self) -> bool {
        self.0.is_some()
    }

    pub(super) fn text(self) -> Option<&'a str> {
        self.0?.as_str()
    }

    pub(super) fn number(self) -> Option<u64> {
        let value = self.0?;
        value.as_u64().or_else(|| value.as_str()?.parse().ok())
    }

    pub(super) fn is_true(self) -> bool {
        self.0.is_some_and(|value| *value == Value::Bool(true))
    }

    /// The elements of a list.
    pub(super) fn list(self) -> impl Iterator<Item = Self> {
        let list = self.0.and_then(Value::as_array);
        list.into_iter().flatten().map(Self::new)
    }

    /// The texts of a list.
    pub(super) fn texts(self) -> Vec<&'a str> {
        self.list().filter_map(Self::text).collect()
    }

    /// The fields of a mapping.
    pub(super) fn entries(self) -> impl Iterator<Item = (&'a str, Self)> {
        let map = self.0.and_then(Value::as_object);
        map.into_iter().flatten().map(|(name, value)| (name.as_str(), Self::new(value)))
    }

    /// Seconds, as protobuf writes them: `300s` or `0.5s`.
    pub(super) fn seconds(self) -> Option<u64> {
        let seconds: f64 = self.text()?.strip_suffix('s')?.parse().ok()?;
        (0.0..1e12).contains(&seconds).then_some(seconds.ceil() as u64)
    }
}

fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |mut name, part| {
        let mut letters = part.chars();
        name.extend(letters.next().map(|letter| letter.to_ascii_uppercase()));
        name.push_str(letters.as_str());
        name
    })
}
