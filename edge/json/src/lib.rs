//! JSON that is edited and merged as text.
//!
//! A [`Json`] is the text that came. Only objects and lists that somebody looks into are opened, one level at a time,
//! so that whatever is not named stays as it was, to the last digit and space, and costs nothing but a copy.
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
mod merge;
mod name;
mod node;
mod pointer;
mod read;
#[cfg(test)]
mod tests;

use std::fmt;

pub use self::edits::Edits;
pub use self::name::quoted;
use self::node::{Node, Room};
pub use self::pointer::{BadPointer, Pointer};

/// Objects and lists within each other, at most: programs behind us may read them by recursion.
pub const DEPTH_MAX: usize = 64;

/// A text without what may stand around its value: spaces, and the mark of byte order with which some editors and
/// frameworks begin (RFC 8259 §8.1).
pub fn trimmed(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii()
}

/// A JSON value.
#[derive(Clone, Debug)]
pub struct Json<'a> {
    root: Node<'a>,
    /// How many members and elements may still be opened.
    room: Room,
}

/// Why a text is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadJson {
    /// It is none.
    #[error("it is no JSON: {0}")]
    Syntax(String),
    /// It has objects or lists in each other to more than [`DEPTH_MAX`].
    #[error("objects and lists are nested deeper than {DEPTH_MAX}")]
    Deep,
}

/// So many members and elements would have to be opened that memory for them were many times that of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has too many short members or elements")]
pub struct TooMany;

impl<'a> Json<'a> {
    /// Reads a text.
    ///
    /// # Errors
    /// [`BadJson`].
    pub fn parse(text: &'a str) -> Result<Self, BadJson> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let text = read::checked(text)?;
        Ok(Self::checked(text))
    }

    /// A text that [`Json::parse`] has read before, or that a [`Json`] was written to.
    pub fn checked(text: &'a str) -> Self {
        Self { root: Node::Text(text.into()), room: Room::of(text) }
    }

    /// `null`.
    pub const fn null() -> Self {
        Self { root: Node::null(), room: Room::of("") }
    }

    /// An object without members.
    pub const fn empty() -> Self {
        Self { root: Node::Object(Vec::new()), room: Room::of("") }
    }

    /// A text that is JSON by the way in which it was made.
    pub fn written(text: String) -> Self {
        let room = Room::of(&text);
        Self { root: Node::Text(text.into()), room }
    }

    /// Whether it is `null`.
    pub fn is_null(&self) -> bool {
        self.root.is_null()
    }

    /// Whether it is an object.
    pub fn is_object(&self) -> bool {
        match &self.root {
            Node::Text(text) => text.starts_with('{'),
            Node::Object(_) => true,
            Node::List(_) => false,
        }
    }

    /// What a pointer leads to, as text: a string without its quotes, a number or boolean as it stands, of a list all
    /// elements with commas between; of an empty list, an empty text. Nothing, if there is none, or one of them is
    /// `null`, an object or a list.
    ///
    /// # Errors
    /// [`TooMany`].
    pub fn text(mut self, at: &Pointer) -> Result<Option<String>, TooMany> {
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
        let room = &mut self.room;
        self.root.each(at.tokens(), room, &mut |node, room| {
            found += 1;
            match node.elements(room)? {
                Some(all) => all.iter_mut().for_each(&mut add),
                None => add(node),
            }
            Ok(())
        })?;
        let is_empty = found == 0 && self.root.is_empty_on_way(at.tokens(), room)?;
        Ok(texts.filter(|_| found > 0 || is_empty))
    }
}

impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.write(f)
    }
}
