//! JSON that is edited and merged as text.
//!
//! A [`Json`] keeps its original text. Objects and arrays are expanded lazily, one level at a time,
//! so untouched parts keep every digit and space and cost only a copy.
//!
//! ```
//! use tollgate_json::{Edits, Json, Pointer};
//!
//! let mut page = Json::empty();
//! page.merge(&Pointer::parse("/user")?, &Json::parse(r#"{"id": 1.50, "secret": "x"}"#)?)?;
//! page.merge(&Pointer::parse("/feed")?, &Json::parse("[ 1, 2 ]")?)?;
//! let edits = Edits::<()> { remove: vec![Pointer::parse("/user/secret")?], ..Edits::default() };
//! let page = edits.apply(page, |()| Json::null())?;
//! assert_eq!(page.to_string(), r#"{"user":{"id":1.50},"feed":[ 1, 2 ]}"#);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```

mod edits;
mod find;
mod join;
mod merge;
mod name;
mod node;
mod parse;
mod pointer;
mod shape;
#[cfg(test)]
mod tests;

use std::fmt;

pub use self::edits::Edits;
pub use self::find::Found;
pub use self::join::Join;
pub use self::name::quote;
use self::node::{Node, NodeBudget};
pub use self::pointer::{Pointer, PointerError};

/// Maximum nesting depth, since downstream parsers may recurse.
pub const DEPTH_MAX: usize = 64;

/// Strips surrounding whitespace and the byte order mark that some editors and frameworks add (RFC
/// 8259 §8.1).
pub fn trim(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii()
}

/// A JSON value.
#[derive(Clone, Debug)]
pub struct Json<'a> {
    root: Node<'a>,
    /// How many members and elements may still be opened.
    budget: NodeBudget,
}

/// Why a text is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// Invalid syntax.
    #[error("invalid JSON: {0}")]
    Syntax(String),
    /// Nested deeper than [`DEPTH_MAX`].
    #[error("the JSON document is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
}

/// Expanding the members and elements would take many times the memory of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the JSON document has too many fields or array elements to edit")]
pub struct BudgetError;

/// Why [`Edits::enforce`] rejects a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// The value is too complex.
    #[error(transparent)]
    Budget(#[from] BudgetError),
    /// The value has a shape that an edit would miss.
    #[error("the JSON document does not have the structure that the body edits expect")]
    Shape,
}

impl<'a> Json<'a> {
    /// Reads a text.
    ///
    /// # Errors
    /// [`JsonError`].
    pub fn parse(text: &'a str) -> Result<Self, JsonError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let text = parse::validate(text)?;
        Ok(Self::from_validated(text))
    }

    /// A text that [`Json::parse`] has read before, or that a [`Json`] was written to.
    pub fn from_validated(text: &'a str) -> Self {
        Self { root: Node::Text(text.into()), budget: NodeBudget::for_text(text) }
    }

    /// `null`.
    pub const fn null() -> Self {
        Self { root: Node::null(), budget: NodeBudget::for_text("") }
    }

    /// An object without members.
    pub const fn empty() -> Self {
        Self { root: Node::Object(Vec::new()), budget: NodeBudget::for_text("") }
    }

    /// Wraps text that is valid JSON by construction.
    pub fn from_serialized(text: String) -> Self {
        let budget = NodeBudget::for_text(&text);
        Self { root: Node::Text(text.into()), budget }
    }

    /// Whether the value is `null`.
    pub fn is_null(&self) -> bool {
        self.root.is_null()
    }

    /// Whether the value is an object.
    pub fn is_object(&self) -> bool {
        self.root.is_object()
    }

    /// Whether the value is a list.
    pub fn is_list(&self) -> bool {
        self.root.is_list()
    }

    /// The value at a pointer, as JSON. A pointer with `*` gives the list of its values.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn select(mut self, at: &Pointer) -> Result<Option<String>, BudgetError> {
        let (mut found, budget) = (Vec::new(), &mut self.budget);
        self.root.for_each(at.tokens(), budget, &mut |node, _| {
            found.push(node.to_string());
            Ok(())
        })?;
        if at.is_single() {
            return Ok(found.pop());
        }
        let exists = !found.is_empty() || self.root.crosses_empty_list(at.tokens(), budget)?;
        Ok(exists.then(|| format!("[{}]", found.join(","))))
    }

    /// The value at a pointer, as text: a string without quotes, a number or boolean verbatim, or a
    /// list's elements joined by commas. `None` if the value is missing, `null` or an object, or if
    /// an element is `null`, an object or a list.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn text(mut self, at: &Pointer) -> Result<Option<String>, BudgetError> {
        let mut texts = Some(String::new());
        let mut add = |node: &mut Node<'a>| {
            let joined = texts.take().zip(node.scalar());
            texts = joined.map(|(mut all, one)| {
                if !all.is_empty() {
                    all.push(',');
                }
                all.push_str(&one);
                all
            });
        };
        let mut found = 0;
        let budget = &mut self.budget;
        self.root.for_each(at.tokens(), budget, &mut |node, budget| {
            found += 1;
            match node.elements(budget)? {
                Some(all) => all.iter_mut().for_each(&mut add),
                None => add(node),
            }
            Ok(())
        })?;
        let is_empty = found == 0 && self.root.crosses_empty_list(at.tokens(), budget)?;
        Ok(texts.filter(|_| found > 0 || is_empty))
    }
}

impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.fmt(f)
    }
}
