//! Segments of patterns.

use std::ops::Range;
use std::{fmt, slice};

use super::PatternError;
use super::spellings::{Spellings, lower_case};
use super::template::Template;
use crate::path;

/// A pattern for one path segment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Segment {
    /// A normalized literal.
    Literal(Box<str>),
    /// A named parameter of this kind.
    Named(Box<str>, Kind),
    /// Parameters and text.
    Template(Box<Template>),
}

/// The values that a named segment accepts; never an empty one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Any,
    /// Decimal digits, at most 19.
    Int,
    /// As RFC 9562 writes it, in lower or upper case.
    Uuid,
    /// Lower-case letters, digits and single `-` between them.
    Slug,
    /// What some server parses as an `Int`, such as `+7`, `7.0` or `0x7`.
    LikeInt,
    /// Also a number with any suffix: Rails reads `7-title` as 7.
    SuffixedInt,
    /// What some server parses as a `Uuid`, such as one without hyphens or in braces.
    LikeUuid,
}

const KINDS: [(&str, Kind); 3] = [("int", Kind::Int), ("uuid", Kind::Uuid), ("slug", Kind::Slug)];

impl Kind {
    fn matches(self, segment: &str) -> bool {
        let mut bytes = segment.bytes();
        match self {
            Self::Any => true,
            Self::Int => segment.len() <= 19 && bytes.all(|byte| byte.is_ascii_digit()),
            Self::Uuid => {
                segment.len() == 36
                    && bytes.enumerate().all(|(at, byte)| match at {
                        8 | 13 | 18 | 23 => byte == b'-',
                        _ => byte.is_ascii_hexdigit(),
                    })
            }
            Self::Slug => segment.split('-').all(|word| {
                let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
                !word.is_empty() && word.bytes().all(is_allowed)
            }),
            Self::LikeInt => is_like_int(segment),
            Self::SuffixedInt => {
                bytes.find(|byte| *byte != b'+').is_some_and(|it| it.is_ascii_digit())
                    || is_like_int(segment)
            }
            Self::LikeUuid => is_like_uuid(segment),
        }
    }

    pub(super) fn regex(self) -> &'static str {
        match self {
            Self::Any | Self::LikeInt | Self::SuffixedInt | Self::LikeUuid => "[^/]+",
            Self::Int => "[0-9]{1,19}",
            Self::Uuid => "[[:xdigit:]]{8}(-[[:xdigit:]]{4}){4}[[:xdigit:]]{8}",
            Self::Slug => "(?-i:[a-z0-9]+(-[a-z0-9]+)*)",
        }
    }
}

#[inline(never)]
fn is_like_int(segment: &str) -> bool {
    let number = segment.strip_prefix('+').unwrap_or(segment);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let hex = ["0x", "0X", "%23"].iter().find_map(|prefix| whole.strip_prefix(prefix));
    u64::from_str_radix(hex.unwrap_or(whole), if hex.is_some() { 16 } else { 10 }).is_ok()
        && fraction.bytes().all(|digit| digit == b'0')
}

#[inline(never)]
fn is_like_uuid(segment: &str) -> bool {
    let bare = segment.trim_start_matches("urn:uuid:").trim_start_matches("%7B");
    let digits = bare.trim_end_matches("%7D").bytes().filter(|byte| !b"-()".contains(byte));
    digits.clone().count() == 32 && digits.into_iter().all(|byte| byte.is_ascii_hexdigit())
}

impl Segment {
    pub(super) fn parse(text: &str) -> Result<Self, PatternError> {
        if let Some(name) = text.strip_prefix(':') {
            let (name, kind) = match name.strip_suffix(')').and_then(|name| name.split_once('(')) {
                Some((name, kind)) => {
                    let entry = KINDS.iter().find(|(entry, _)| *entry == kind);
                    (name, entry.ok_or(PatternError::Kind)?.1)
                }
                None => (name, Kind::Any),
            };
            return Ok(Self::Named(parse_name(name)?, kind));
        }
        if !text.contains('{') {
            return parse_literal(text).map(Self::Literal);
        }
        let template = Template::parse(text)?;
        Ok(match &*template.names {
            [name] if template.texts.concat().is_empty() => Self::Named(name.clone(), Kind::Any),
            _ => Self::Template(Box::new(template)),
        })
    }

    #[inline]
    pub(super) fn matches(&self, segment: &str) -> bool {
        match self {
            Self::Literal(literal) => **literal == *segment,
            Self::Named(_, kind) => !segment.is_empty() && kind.matches(segment),
            Self::Template(template) => template.capture(0, segment).is_some(),
        }
    }

    pub(super) fn names(&self) -> &[Box<str>] {
        match self {
            Self::Named(name, _) => slice::from_ref(name),
            Self::Template(template) => &template.names,
            Self::Literal(_) => &[],
        }
    }

    /// The range of a parameter in a matching segment.
    pub(super) fn capture(&self, name: &str, segment: &str) -> Option<Range<usize>> {
        let index = self.names().iter().position(|own| **own == *name)?;
        match self {
            Self::Template(template) => template.capture(index, segment),
            Self::Named(..) | Self::Literal(_) => Some(0..segment.len()),
        }
    }

    /// Smaller is more specific.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Literal(_) => 0,
            Self::Template(template) => 200 - template.texts.concat().len().min(199) as u8,
            Self::Named(_, Kind::Any) => 202,
            Self::Named(..) => 201,
        }
    }

    /// The same without names.
    pub(super) fn shape(&self) -> Self {
        let mut shape = self.clone();
        match &mut shape {
            Self::Named(name, _) => *name = "".into(),
            Self::Template(template) => template.names.fill("".into()),
            Self::Literal(_) => {}
        }
        shape
    }

    /// See [`PathPattern::lenient`](super::PathPattern::lenient).
    pub(super) fn lenient(&self, spellings: Spellings) -> Self {
        let folds_case = !spellings.is_case_sensitive;
        let mut lenient = self.clone();
        match &mut lenient {
            Self::Named(_, kind @ Kind::Int) if spellings.path_suffixes => {
                *kind = Kind::SuffixedInt;
            }
            Self::Named(_, kind @ Kind::Int) => *kind = Kind::LikeInt,
            Self::Named(_, kind @ Kind::Uuid) => *kind = Kind::LikeUuid,
            Self::Literal(literal) if folds_case => *literal = lower_case(literal).into(),
            Self::Template(template) if folds_case => {
                for text in &mut template.texts {
                    *text = lower_case(text).into_owned();
                }
            }
            _ => {}
        }
        lenient
    }

    pub(super) fn to_regex(&self) -> String {
        match self {
            Self::Literal(literal) => regex::escape(literal),
            Self::Named(_, kind) => kind.regex().to_owned(),
            Self::Template(template) => {
                let texts: Vec<_> = template.texts.iter().map(|it| regex::escape(it)).collect();
                texts.join(Kind::Any.regex())
            }
        }
    }

    /// A segment that matches.
    pub(super) fn example(&self) -> String {
        match self {
            Self::Literal(literal) => literal.to_string(),
            Self::Named(_, Kind::Uuid) => "00000000-0000-0000-0000-000000000000".to_owned(),
            Self::Named(..) => "7".to_owned(),
            Self::Template(template) => template.texts.join("7"),
        }
    }
}

pub(super) fn parse_name(name: &str) -> Result<Box<str>, PatternError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let is_name = !name.is_empty() && name.bytes().all(is_allowed);
    is_name.then(|| name.into()).ok_or(PatternError::Name)
}

pub(super) fn parse_literal(text: &str) -> Result<Box<str>, PatternError> {
    if text.contains('*') {
        return Err(PatternError::Star);
    }
    // These mark parameters, here or in other software, so literal ones must be encoded.
    if text.contains(['{', '}', '<', '>', '[', ']']) {
        return Err(PatternError::Brackets);
    }
    if text.contains('?') {
        return Err(PatternError::Query);
    }
    path::normalize_segment(text).ok_or(PatternError::NotCanonical)
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Escape characters that have a meaning in patterns.
            Self::Literal(literal) => {
                let rest = literal.strip_prefix(':');
                f.write_str(if rest.is_some() { "%3A" } else { "" })?;
                f.write_str(&rest.unwrap_or(literal).replace('*', "%2A"))
            }
            Self::Template(template) => template.fmt(f),
            Self::Named(name, kind) => {
                write!(f, ":{name}")?;
                match KINDS.iter().find(|(_, entry)| entry == kind) {
                    Some((word, _)) => write!(f, "({word})"),
                    None => Ok(()),
                }
            }
        }
    }
}
