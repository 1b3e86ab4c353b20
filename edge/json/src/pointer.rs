//! JSON Pointer (RFC 6901).

use std::fmt;

/// A pointer: `/user/orders/0`. `/` is the whole value, and `*` stands for all elements of a list
/// and all members of an object. `~0` is `~`, `~1` is `/`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pointer(Box<[Token]>);

/// A step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A member, or an element by its number.
    Name(Box<str>),
    /// Like `Name`, and also the members whose names differ only in letter case.
    AnyCase(Box<str>),
    /// Every member or element.
    Wildcard,
}

/// Steps of a pointer, at most.
const TOKENS_MAX: usize = 16;

/// Why a pointer is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PointerError {
    /// The pointer lacks its leading `/`, or has a doubled or trailing one.
    #[error(
        "invalid JSON pointer: expected a `/` before each field name, such as `/user/name`, \
         `/items/0` or `/items/*/id` (`/` alone is the whole body)"
    )]
    Malformed,
    /// The pointer is too long.
    #[error("a JSON pointer must have at most {TOKENS_MAX} segments")]
    TooLong,
}

impl Pointer {
    /// Parses a pointer.
    ///
    /// # Errors
    /// [`PointerError`].
    pub fn parse(text: &str) -> Result<Self, PointerError> {
        match text.strip_prefix('/') {
            None => Err(PointerError::Malformed),
            Some("") => Ok(Self::default()),
            Some(inner) => Self::from_names(inner.split('/').map(|token| match token {
                "*" => token.to_owned(),
                _ => token.replace("~1", "/").replace("~0", "~"),
            })),
        }
    }

    /// Builds a pointer from non-empty names; `*` is the wildcard.
    ///
    /// # Errors
    /// [`PointerError`].
    pub fn from_names(names: impl IntoIterator<Item = String>) -> Result<Self, PointerError> {
        let token = |name: String| match &*name {
            "" => Err(PointerError::Malformed),
            "*" => Ok(Token::Wildcard),
            _ => Ok(Token::Name(name.into())),
        };
        let tokens = names.into_iter().map(token).collect::<Result<Box<[_]>, _>>()?;
        if tokens.len() > TOKENS_MAX { Err(PointerError::TooLong) } else { Ok(Self(tokens)) }
    }

    /// The member that stands for a form's field: `/user/email` for `user[email]`.
    ///
    /// # Errors
    /// [`PointerError`].
    pub fn from_field(name: &str) -> Result<Self, PointerError> {
        Self::from_names(name.split(['[', ']']).filter(|key| !key.is_empty()).map(str::to_owned))
    }

    /// Whether the pointer selects the whole value.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the pointer selects at most one value.
    pub fn is_single(&self) -> bool {
        !self.0.contains(&Token::Wildcard)
    }

    /// Whether the pointer selects the member at `path`, or an object that contains it.
    pub fn covers(&self, path: &[&str]) -> bool {
        let selects = |(token, name): (&Token, &&str)| match token {
            Token::Name(own) => **own == **name,
            Token::AnyCase(own) => own.eq_ignore_ascii_case(name),
            Token::Wildcard => true,
        };
        self.0.len() <= path.len() && self.0.iter().zip(path).all(selects)
    }

    /// Whether its first step is the member of this name.
    pub fn starts_with(&self, name: &str) -> bool {
        matches!(self.0.first(), Some(Token::Name(own) | Token::AnyCase(own)) if **own == *name)
    }

    /// Makes its names match in any letter case.
    pub(super) fn ignore_case(&mut self) {
        for token in &mut self.0 {
            if let Token::Name(name) = token {
                *token = Token::AnyCase(std::mem::take(name));
            }
        }
    }

    pub(super) fn tokens(&self) -> &[Token] {
        &self.0
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("/");
        }
        self.0.iter().try_for_each(|token| match token {
            Token::Wildcard => f.write_str("/*"),
            Token::Name(name) | Token::AnyCase(name) => {
                write!(f, "/{}", name.replace('~', "~0").replace('/', "~1"))
            }
        })
    }
}
