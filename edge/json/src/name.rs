//! Names of members, as they were written.

use std::borrow::Cow;

/// A name, with its quotes and escapes.
#[derive(Clone, Debug)]
pub(super) struct Name<'a>(Cow<'a, str>);

/// A text as a string of JSON.
pub fn quote(text: &str) -> String {
    // Strings can always be written.
    serde_json::to_string(text).unwrap_or_else(|_| "\"\"".to_owned())
}

/// Decodes a JSON string; leaves it as written if it has lone surrogates.
pub(super) fn unquote(text: &str) -> Cow<'_, str> {
    let inner = text.get(1..text.len().saturating_sub(1)).unwrap_or_default();
    if !inner.contains('\\') {
        return inner.into();
    }
    serde_json::from_str::<String>(text).map_or(inner.into(), Cow::Owned)
}

impl<'a> Name<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self(Cow::Borrowed(text))
    }

    /// Quotes this text as a name.
    pub(super) fn from_text(text: &str) -> Self {
        Self(quote(text).into())
    }

    /// An owned copy.
    pub(super) fn into_owned<'b>(self) -> Name<'b> {
        Name(self.0.into_owned().into())
    }

    /// The decoded name.
    pub(super) fn decode(&self) -> Cow<'_, str> {
        unquote(&self.0)
    }

    /// Whether it has half of a surrogate pair, which parsers keep, replace or drop.
    pub(super) fn has_lone_surrogate(&self) -> bool {
        self.0.contains('\\') && serde_json::from_str::<String>(&self.0).is_err()
    }

    /// The raw name.
    pub(super) fn as_written(&self) -> &str {
        &self.0
    }
}
