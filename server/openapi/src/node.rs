//! A JSON or YAML value with its position, which prints as one line of YAML.
//!
//! The tree of `tollgate-config` does not serve here: a document is far larger than a configuration
//! may be, and a repeated key in one of its examples must not stop the import.

use std::fmt::{self, Write as _};
use std::rc::Rc;

use tollgate_config::{Issue, excerpt};
use tollgate_core::plan::is_unprintable;

/// A value. Copies share their content.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub(crate) source: Rc<str>,
    /// From 1, like the column; 0 for a value that is in no file.
    pub(crate) line: u32,
    pub(crate) column: u32,
    pub(crate) value: Value,
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    /// Any scalar. Only a plain one can be a number or a boolean.
    Text {
        text: Rc<str>,
        is_plain: bool,
    },
    List(Rc<[Node]>),
    Map(Rc<Map>),
}

/// A mapping, in the order of its file.
#[derive(Debug)]
pub(crate) struct Map {
    entries: Vec<(Node, Node)>,
    /// Indices of the entries, ordered by key.
    sorted: Vec<usize>,
    /// The index of a key that an earlier entry has too.
    repeated: Option<usize>,
}

impl Map {
    pub(crate) fn new(entries: Vec<(Node, Node)>) -> Self {
        let key = |index: usize| entries[index].0.as_str();
        let mut sorted: Vec<_> = (0..entries.len()).collect();
        sorted.sort_by_key(|index| key(*index));
        let repeated = sorted.windows(2).find(|it| key(it[0]) == key(it[1])).map(|it| it[1]);
        Self { entries, sorted, repeated }
    }
}

impl Node {
    pub(crate) fn text(text: &str) -> Self {
        Self { value: Value::Text { text: text.into(), is_plain: false }, ..Self::default() }
    }

    pub(crate) fn yes() -> Self {
        Self { value: Value::Text { text: "true".into(), is_plain: true }, ..Self::default() }
    }

    pub(crate) fn texts(texts: &[impl AsRef<str>]) -> Self {
        Self::list(texts.iter().map(|text| Self::text(text.as_ref())))
    }

    pub(crate) fn list(items: impl IntoIterator<Item = Self>) -> Self {
        Self { value: Value::List(items.into_iter().collect()), ..Self::default() }
    }

    /// A mapping of the entries that have a value.
    pub(crate) fn map<'a>(entries: impl IntoIterator<Item = (&'a str, Option<Self>)>) -> Self {
        let entries = entries.into_iter().filter_map(|(key, it)| Some((Self::text(key), it?)));
        Self { value: Value::Map(Rc::new(Map::new(entries.collect()))), ..Self::default() }
    }

    /// This mapping with some keys set or removed.
    pub(crate) fn with(&self, changes: &[(&str, Option<Self>)]) -> Self {
        let own = self.entries().iter().map(|(key, value)| {
            let change = changes.iter().find(|(name, _)| *name == key.as_str());
            (key.as_str(), change.map_or(Some(value.clone()), |(_, new)| new.clone()))
        });
        Self::map(own.chain(changes.iter().filter(|(key, _)| self.get(key).is_none()).cloned()))
    }

    /// Whether the two are one mapping of a file, and not only equal.
    pub(crate) fn is_same_map(&self, other: &Self) -> bool {
        match (&self.value, &other.value) {
            (Value::Map(own), Value::Map(other)) => Rc::ptr_eq(own, other),
            _ => false,
        }
    }

    pub(crate) const fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// A scalar's text; empty for other values.
    pub(crate) fn as_str(&self) -> &str {
        if let Value::Text { text, .. } = &self.value { text } else { "" }
    }

    pub(crate) fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    pub(crate) fn entries(&self) -> &[(Self, Self)] {
        if let Value::Map(map) = &self.value { &map.entries } else { &[] }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        let Value::Map(map) = &self.value else { return None };
        let at = map.sorted.binary_search_by_key(&key, |at| map.entries[*at].0.as_str()).ok()?;
        Some(&map.entries[map.sorted[at]].1)
    }

    /// The text of a key, unless it is absent or empty.
    pub(crate) fn str_at(&self, key: &str) -> Option<&str> {
        self.get(key).map(Self::as_str).filter(|text| !text.is_empty())
    }

    /// The texts in the list of a key. One text counts as a list.
    pub(crate) fn strings_at(&self, key: &str) -> Vec<String> {
        let items = self.get(key).map_or(&[][..], Self::items).iter().map(Self::as_str);
        items.chain(self.str_at(key)).map(str::to_owned).collect()
    }

    /// The entries of what must be a mapping without a repeated key.
    pub(crate) fn expect_map(&self, what: &str) -> Result<&[(Self, Self)], Issue> {
        let Value::Map(map) = &self.value else {
            return Err(self.unexpected(what, "a mapping"));
        };
        let Some(index) = map.repeated else { return Ok(&map.entries) };
        let key = &map.entries[index].0;
        let message = format!("duplicate key `{}`", excerpt(key.as_str()));
        Err(key.error(message, "remove one of the two keys"))
    }

    pub(crate) fn expect_list(&self, what: &str) -> Result<&[Self], Issue> {
        match &self.value {
            Value::List(items) => Ok(items),
            _ => Err(self.unexpected(what, "a list")),
        }
    }

    /// The text of what must be a scalar of a sensible length.
    pub(crate) fn expect_str(&self, what: &str) -> Result<&str, Issue> {
        /// Longer than any real path, URL or name.
        const BYTES_MAX: usize = 2048;
        match &self.value {
            Value::Text { text, .. } if text.len() <= BYTES_MAX => Ok(text),
            Value::Text { .. } => {
                Err(self.error(format!("{what} is longer than {BYTES_MAX} bytes"), "shorten it"))
            }
            _ => Err(self.unexpected(what, "text")),
        }
    }

    pub(crate) fn error(&self, message: impl Into<String>, help: impl Into<String>) -> Issue {
        let mut issue = Issue::with_file(&self.source, message);
        (issue.line, issue.column, issue.help) = (self.line, self.column, Some(help.into()));
        issue
    }

    fn unexpected(&self, what: &str, expected: &str) -> Issue {
        let (found, help) = match self.value {
            Value::Null => ("no value", "add the value, and check that the file is complete"),
            Value::Text { .. } => ("text", "check the syntax, and that the file is complete"),
            Value::List(_) => ("a list", "check the indentation and the brackets"),
            Value::Map(_) => ("a mapping", "check the indentation and the brackets"),
        };
        self.error(format!("{what} must be {expected}, found {found}"), help)
    }
}

/// Compares the content.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        match (&self.value, &other.value) {
            (Value::Null, Value::Null) => true,
            (Value::Text { text, .. }, Value::Text { text: other, .. }) => text == other,
            (Value::List(items), Value::List(others)) => items == others,
            (Value::Map(map), Value::Map(others)) => {
                let same =
                    |(one, other): (&usize, &usize)| map.entries[*one] == others.entries[*other];
                map.sorted.len() == others.sorted.len()
                    && map.sorted.iter().zip(&others.sorted).all(same)
            }
            _ => false,
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { ", " };
        match &self.value {
            Value::Null => f.write_str("null"),
            Value::Text { text, is_plain } => write_scalar(f, text, *is_plain),
            Value::List(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_char(']')
            }
            Value::Map(map) => {
                f.write_char('{')?;
                for (index, (key, value)) in map.entries.iter().enumerate() {
                    write!(f, "{}{key}: {value}", comma(index))?;
                }
                f.write_char('}')
            }
        }
    }
}

/// Quotes all text that YAML 1.1 or 1.2 could read as something else.
fn write_scalar(f: &mut fmt::Formatter<'_>, text: &str, is_plain: bool) -> fmt::Result {
    const WORDS: [&str; 9] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"];
    let is_simple = text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-./:".contains(&it))
        && !text.ends_with([':', '-']);
    let is_word = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && !WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_simple && (is_word || is_plain && !text.starts_with(':')) {
        return f.write_str(text);
    }
    f.write_char('"')?;
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(f, "\\{character}")?,
            _ if is_unprintable(character) || "\u{feff}\u{fffe}\u{ffff}".contains(character) => {
                write!(f, "\\u{:04x}", u32::from(character))?;
            }
            _ => f.write_char(character)?,
        }
    }
    f.write_char('"')
}
