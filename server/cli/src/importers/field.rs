//! Reads protobuf-style YAML, whose field names may be in snake case or camel case.

use serde_json::Value;

/// A value that may be absent.
#[derive(Clone, Copy, Debug, Default)]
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

    /// Whether the field is absent, or has no items or characters.
    pub(super) fn is_empty(self) -> bool {
        match self.0 {
            None | Some(Value::Null) => true,
            Some(Value::String(text)) => text.is_empty(),
            Some(Value::Array(items)) => items.is_empty(),
            Some(Value::Object(fields)) => fields.is_empty(),
            Some(_) => false,
        }
    }

    /// A string, a number or a boolean as text; empty for anything else.
    pub(super) fn scalar(self) -> String {
        match self.0 {
            Some(Value::String(text)) => text.clone(),
            Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string(),
            _ => String::new(),
        }
    }

    /// The names by which it refers to another entity: itself, or its fields that identify one.
    pub(super) fn references(self) -> Vec<&'a str> {
        let fields = ["name", "username", "id", "custom_id"].map(|name| self.get(name));
        [self].into_iter().chain(fields).filter_map(Self::text).collect()
    }

    /// The names of the fields that are not `known` in either spelling, except null ones and empty
    /// lists.
    pub(super) fn others(self, known: &[&str]) -> Vec<&'a str> {
        let is_known = |name: &str| known.iter().any(|it| *it == name || camel_case(it) == name);
        let is_set = |it: &Self| !it.is_empty() || it.0.is_some_and(Value::is_object);
        let others = self.entries().filter(|(name, value)| !is_known(name) && is_set(value));
        others.map(|(name, _)| name).collect()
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

    /// The fields of a mapping.
    pub(super) fn entries(self) -> impl Iterator<Item = (&'a str, Self)> {
        let map = self.0.and_then(Value::as_object);
        map.into_iter().flatten().map(|(name, value)| (name.as_str(), Self::new(value)))
    }

    /// The elements of a repeated field of protobuf, for which Envoy also takes a single value.
    pub(super) fn repeated(self) -> Vec<Self> {
        match self.0 {
            None => Vec::new(),
            Some(Value::Array(_)) => self.list().collect(),
            Some(_) => vec![self],
        }
    }

    /// A boolean in any spelling that Envoy reads.
    pub(super) fn boolean(self) -> Option<bool> {
        match self.scalar().to_ascii_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Some(true),
            "false" | "no" | "n" | "off" => Some(false),
            _ => None,
        }
    }

    /// The whole seconds of a duration of protobuf: `300s`, `0.5s` or `{seconds: 300}`.
    pub(super) fn seconds(self) -> Option<u64> {
        let Some(text) = self.text() else { return self.get("seconds").number() };
        let seconds: f64 = text.strip_suffix('s')?.parse().ok()?;
        if (0.0..1e12).contains(&seconds) { Some(seconds as u64) } else { None }
    }

    /// This value and all values within it, each before its parts.
    pub(super) fn descendants(self) -> Vec<Self> {
        let mut found = Vec::new();
        let mut pending = vec![self];
        while let Some(next) = pending.pop() {
            found.push(next);
            let start = pending.len();
            pending.extend(next.list());
            pending.extend(next.entries().map(|(_, value)| value));
            pending[start..].reverse();
        }
        found
    }

    /// Whether any text or key within this value contains `word`.
    pub(super) fn mentions(self, word: &str) -> bool {
        self.0.is_some_and(|value| value.to_string().contains(word))
    }

    /// Whether both are the same place of a document, and not merely equal.
    pub(super) fn is_same(self, other: Self) -> bool {
        self.0.map(std::ptr::from_ref) == other.0.map(std::ptr::from_ref)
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
