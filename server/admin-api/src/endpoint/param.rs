//! The parameters of paths and queries: their types, bounds and descriptions.

use crate::query::{ROWS_DEFAULT, ROWS_MAX, SCANNED_ROWS_MAX};

pub(crate) const DRY_RUN: Param =
    Param::new(Kind::Flag).about("Returns the result without making the change. Default: false.");
pub(crate) const AFTER: Param =
    Param::new(Kind::Text).about("The `next` value of the previous page.");
pub(crate) const PAGE_SIZE: Param =
    Param::count(ROWS_DEFAULT, ROWS_MAX).about("Rows per page. Default: 100.");
pub(crate) const SCAN_SIZE: Param = Param::count(ROWS_DEFAULT, SCANNED_ROWS_MAX).about(
    "Rows per page. Each page scans the whole ledger, so read a long list in large pages. \
     Default: 100.",
);
pub(crate) const KEY: Kind = Kind::Pattern("^[0-9a-fA-F]{32}$");
pub(crate) const OPTIONAL_KEY: Kind = Kind::Pattern("^([0-9a-fA-F]{32})?$");

/// A parameter. An empty value counts as absent.
#[derive(Clone, Copy, Debug)]
pub struct Param {
    /// The name.
    pub name: &'static str,
    /// The description.
    pub about: &'static str,
    /// The valid values.
    pub kind: Kind,
    /// Whether the parameter is in the path, and not in the query.
    pub is_in_path: bool,
}

/// The valid values of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// Any text, which is percent-decoded in a path too.
    Name,
    /// An ID that is not empty. The handler looks it up.
    Id,
    /// Text that the handler parses. The regular expression documents its form.
    Pattern(&'static str),
    /// Text of at most so many bytes.
    Short(usize),
    /// One of these words. An empty word only documents that the value may be empty.
    OneOf(&'static [&'static str]),
    /// Some of these words, with commas between them.
    AnyOf(&'static [&'static str]),
    /// `true` or `false`.
    Flag,
    /// A positive integer.
    Count {
        /// The value of an absent parameter.
        default: usize,
        /// The greatest value.
        max: usize,
    },
}

impl Param {
    pub(crate) const fn new(kind: Kind) -> Self {
        Self { name: "", about: "", kind, is_in_path: false }
    }

    pub(crate) const fn count(default: usize, max: usize) -> Self {
        Self::new(Kind::Count { default, max })
    }

    pub(crate) const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    pub(crate) const fn of(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// The parameter of a field, whose declaration may have `given` one.
    pub(crate) const fn declare<T: Value>(
        name: &'static str,
        doc: &'static str,
        given: &[Self],
    ) -> Self {
        let param = if let [given] = given { *given } else { Self::new(T::KIND) };
        let about = if doc.is_empty() { param.about } else { doc };
        Self { name, about, kind: param.kind, is_in_path: T::IS_IN_PATH }
    }

    /// Returns a valid value, or the default of an empty one.
    pub(super) fn validate(&self, text: String) -> Result<String, String> {
        let name = self.name;
        Err(match self.kind {
            Kind::Count { default, .. } if text.is_empty() => return Ok(default.to_string()),
            _ if text.is_empty() => return Ok(text),
            Kind::Count { max, .. } if !text.parse().is_ok_and(|it| (1..=max).contains(&it)) => {
                format!("`{name}` must be an integer from 1 to {max}, found `{text}`")
            }
            Kind::Flag => return self.of(Kind::OneOf(&["true", "false"])).validate(text),
            Kind::Short(max) if text.len() > max => {
                format!("`{name}` must be at most {max} bytes, found {}", text.len())
            }
            Kind::OneOf(words @ [others @ .., last]) if !words.contains(&&*text) => {
                let others = others.strip_prefix(&[""]).unwrap_or(others).join("`, `");
                format!("`{name}` must be `{others}` or `{last}`, found `{text}`")
            }
            Kind::AnyOf(words)
                if let Some(word) = text.split(',').find(|it| !words.contains(it)) =>
            {
                format!("unknown value `{word}` in `{name}`: expected any of {}", words.join(", "))
            }
            _ => return Ok(text),
        })
    }
}

/// The type of a parameter: `String` in the path, and `Option<String>`, `bool` or `usize` in the
/// query. `None`, `false` and 0 are not sent, because a node of the previous release rejects a
/// parameter that was added since.
pub(crate) trait Value {
    const KIND: Kind = Kind::Text;
    const IS_IN_PATH: bool = false;

    /// Converts a validated value.
    fn from_text(text: String) -> Self;

    fn to_text(&self) -> String;
}

impl Value for String {
    const IS_IN_PATH: bool = true;

    fn from_text(text: String) -> Self {
        text
    }

    fn to_text(&self) -> String {
        self.clone()
    }
}

impl Value for Option<String> {
    fn from_text(text: String) -> Self {
        (!text.is_empty()).then_some(text)
    }

    fn to_text(&self) -> String {
        self.clone().unwrap_or_default()
    }
}

impl Value for bool {
    const KIND: Kind = Kind::Flag;

    fn from_text(text: String) -> Self {
        text == "true"
    }

    fn to_text(&self) -> String {
        if *self { self.to_string() } else { String::new() }
    }
}

impl Value for usize {
    const KIND: Kind = PAGE_SIZE.kind;

    fn from_text(text: String) -> Self {
        text.parse().unwrap_or_default()
    }

    fn to_text(&self) -> String {
        if *self > 0 { self.to_string() } else { String::new() }
    }
}
