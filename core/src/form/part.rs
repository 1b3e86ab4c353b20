//! One part of a multipart form.

use super::odd_head::OddHead;
use super::{CHARSETS, is_one_of, unquote};
use crate::lenient_name::is_read_as;
use crate::query::decode;

/// The transfer encodings that change nothing. Go and Django decode others.
const TRANSFER_ENCODINGS: [&str; 3] = ["7bit", "8bit", "binary"];

const CHARSET_FIELD: &str = "_charset_";

/// One part of a multipart form.
#[derive(Debug)]
pub enum Part<'a> {
    /// Every server finds the same name.
    Named {
        /// The name as it was sent.
        name: &'a str,
        /// `None` if a header makes servers decode it.
        content: Option<&'a str>,
    },
    /// Servers may find different names.
    Odd(OddHead),
}

impl<'a> Part<'a> {
    /// `None` if the part is malformed, or may hold further fields.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (head, content) = text.split_once("\r\n\r\n")?;
        let mut disposition = None;
        let mut has_other_name = false;
        let mut is_plain = true;
        for line in head.split("\r\n") {
            let (header, value) = line.split_once(':')?;
            if line.contains(['\r', '\n']) || !is_header_name(header) {
                return None;
            }
            let header = header.to_ascii_lowercase();
            if header == "content-disposition" && disposition.is_none() {
                disposition = Some(value);
                continue;
            }
            let lower = value.trim().to_ascii_lowercase();
            // Rack searches the whole head for the name.
            if header.contains("content-disposition") || lower.contains("content-disposition") {
                return None;
            }
            has_other_name |= has_name(&lower);
            match &*header {
                "content-type" if is_nested_form(&lower) => return None,
                "content-type" => is_plain &= has_known_charsets(&lower),
                "content-transfer-encoding" => is_plain &= is_one_of(&lower, &TRANSFER_ENCODINGS),
                // aiohttp inflates a part.
                "content-encoding" => is_plain &= lower == "identity",
                "content-length" => is_plain &= lower.parse() == Ok(content.len()),
                // RFC 7578 §4.8 has servers ignore other headers.
                _ => {}
            }
        }
        match field_name(disposition?) {
            Some(name) if !has_other_name => {
                let content = if is_plain { Some(content) } else { None };
                Some(Self::Named { name, content })
            }
            _ => OddHead::parse(head).map(Self::Odd),
        }
    }

    /// Whether some server takes the part for this field.
    pub(super) fn may_be(&self, field: &str) -> bool {
        match self {
            Self::Named { name, .. } => is_read_as(&decode(name), field),
            Self::Odd(head) => head.may_name(field),
        }
    }

    /// Whether the part may set the charset of the others (RFC 7578 §4.6).
    pub(super) fn is_charset(&self) -> bool {
        match self {
            Self::Named { name, .. } => *name == CHARSET_FIELD,
            Self::Odd(head) => head.may_name(CHARSET_FIELD),
        }
    }

    /// The part's value, if all servers agree on it and on its field.
    pub(super) const fn value(&self) -> Option<&'a str> {
        match self {
            Self::Named { content, .. } => *content,
            Self::Odd(_) => None,
        }
    }
}

/// A line that starts with a space continues the previous one, but only for some servers.
fn is_header_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
}

/// Older servers parse a form within a part. A saved web page is `multipart/related` without a
/// boundary, and so has no parts for them.
fn is_nested_form(content_type: &str) -> bool {
    let has_parts = content_type.contains("multipart/") && content_type.contains("boundary");
    has_parts || content_type.contains("urlencoded")
}

fn has_known_charsets(content_type: &str) -> bool {
    let is_known = |charset: &str| is_one_of(unquote(charset), &CHARSETS);
    content_type.split("charset").skip(1).all(|it| it.strip_prefix('=').is_some_and(is_known))
}

/// The name in `form-data; name="email"`, if no parser finds another.
fn field_name(disposition: &str) -> Option<&str> {
    let (kind, parameters) = disposition.split_once(';')?;
    let (first, others) = parameters.split_at(parameters.find(';').unwrap_or(parameters.len()));
    let name = unquote(first.trim().strip_prefix("name=")?);
    // In place of an empty name, Rack takes the file's.
    let is_plain = !name.is_empty()
        && !name.contains(['"', '\'', '\\', '=', '\0'])
        && (first.contains('"') || name.bytes().all(is_safe_without_quotes));
    let is_only = !has_name(&others.to_ascii_lowercase());
    if kind.trim().eq_ignore_ascii_case("form-data") && is_plain && is_only {
        Some(name)
    } else {
        None
    }
}

/// Werkzeug and formidable end a name without quotes at any other byte. They also do so at a
/// bracket, but a name with brackets counts for the field before them anyway.
fn is_safe_without_quotes(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&*+-.^_`|~[]".contains(&byte)
}

/// Whether a parser that ignores quotes finds a parameter `name` or `name*`.
fn has_name(lower: &str) -> bool {
    lower.split(';').skip(1).any(|parameter| {
        let rest = parameter.trim_start().strip_prefix("name");
        rest.is_some_and(|rest| rest.trim_start().starts_with(['=', '*']))
    })
}
