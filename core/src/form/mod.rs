//! Reads the fields of an HTML form as any common server does.
//!
//! Parsers differ most in malformed multipart bodies, so a body must have the plain framing of
//! RFC 7578. A part with an unusual head spoils only the fields that a server may take it for.

mod odd_head;
mod part;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use self::part::Part;
use crate::query::values_read_as;

/// The charsets in which ASCII has its usual bytes. Django obeys any other, such as UTF-7.
/// Browsers send `windows-1252` for a page in ISO-8859-1.
const CHARSETS: [&str; 6] = ["utf-8", "utf8", "us-ascii", "iso-8859-1", "latin1", "windows-1252"];

/// RFC 2046 §5.1.1.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Parts of one form; PHP and Django read no more.
const PARTS_MAX: usize = 1_000;

/// The encoding of a form, from a `Content-Type` that has only one reading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormType {
    /// Like a query.
    UrlEncoded,
    /// Parts, with the text that begins each.
    Multipart(String),
}

/// A form that every server splits alike.
#[derive(Debug)]
pub enum Fields<'a> {
    /// The whole body.
    UrlEncoded(&'a str),
    /// The parts in order.
    Multipart(Vec<Part<'a>>),
}

impl FormType {
    /// `None` for another media type or charset, and for parameters that parsers read differently.
    pub fn parse(content_type: &str) -> Option<Self> {
        let mut pieces = content_type.split(';').map(str::trim);
        let essence = pieces.next()?.to_ascii_lowercase();
        let mut boundary = None;
        for parameter in pieces.filter(|it| !it.is_empty()) {
            let (name, value) = parameter.split_once('=')?;
            match (&*name.to_ascii_lowercase(), unquote(value)) {
                ("charset", charset) if is_one_of(charset, &CHARSETS) => {}
                ("boundary", text) if boundary.is_none() && is_boundary(value) => {
                    boundary = Some(format!("--{text}"));
                }
                _ => return None,
            }
        }
        match (&*essence, boundary) {
            ("application/x-www-form-urlencoded", None) => Some(Self::UrlEncoded),
            ("multipart/form-data", Some(delimiter)) => Some(Self::Multipart(delimiter)),
            _ => None,
        }
    }

    /// `None` if servers may split the body differently.
    pub fn fields<'a>(&self, body: &'a str) -> Option<Fields<'a>> {
        let Self::Multipart(delimiter) = self else {
            return if may_be_json(body) { None } else { Some(Fields::UrlEncoded(body)) };
        };
        let mut pieces = body.split(&**delimiter);
        let preamble = pieces.next()?;
        if !is_remark(preamble) || !(preamble.is_empty() || preamble.ends_with("\r\n")) {
            return None;
        }
        let mut texts = Vec::new();
        let end = loop {
            let piece = pieces.next()?;
            match piece.strip_prefix("\r\n") {
                Some(_) if texts.len() == PARTS_MAX => return None,
                Some(part) => texts.push(part.strip_suffix("\r\n")?),
                None => break piece,
            }
        };
        let epilogue = end.strip_prefix("--")?;
        let is_closed = epilogue.is_empty() || epilogue.starts_with("\r\n");
        if !is_closed || !is_remark(epilogue) || pieces.next().is_some() {
            return None;
        }
        // .NET writes a form without fields as one empty part.
        if texts == [""] {
            texts.clear();
        }
        let parts = texts.into_iter().map(Part::parse).collect::<Option<Vec<_>>>()?;
        for part in &parts {
            if part.is_charset() && !is_one_of(part.value().unwrap_or_default(), &CHARSETS) {
                return None;
            }
        }
        Some(Fields::Multipart(parts))
    }
}

impl<'a> Fields<'a> {
    /// The values that some server finds for a field; `None` stands for one that it would decode,
    /// or that other servers would not find.
    pub fn values(&self, name: &'a str) -> impl Iterator<Item = Option<Cow<'a, str>>> {
        let (query, parts) = match self {
            Self::UrlEncoded(query) => (*query, &[][..]),
            Self::Multipart(parts) => ("", &parts[..]),
        };
        let named = parts.iter().filter(move |part| part.may_be(name));
        let all = values_read_as(query, name).map(Some);
        let all = all.chain(named.map(|part| part.value().map(Cow::Borrowed)));
        all.map(|value| value.filter(|text| !text.contains(char::REPLACEMENT_CHARACTER)))
    }
}

/// Many servers parse JSON whatever its type, and some drop a byte order mark. A form's first name
/// can start with a bracket too, but JSON without an object has no fields.
fn may_be_json(body: &str) -> bool {
    let start = body.trim_start();
    start.starts_with(['{', '\u{feff}', '\u{fffd}', '\0'])
        || (start.starts_with('[') && body.contains(['{', '\0']))
}

/// Whether a text before or after the parts is only words. Django parses it as another part.
fn is_remark(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" .,-\r\n".contains(&byte))
}

fn unquote(text: &str) -> &str {
    text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text)
}

fn is_one_of(text: &str, all: &[&str]) -> bool {
    all.iter().any(|one| one.eq_ignore_ascii_case(text))
}

/// Whether all servers find the same boundary in a parameter's value. Rack ends one at a comma.
fn is_boundary(value: &str) -> bool {
    let text = unquote(value);
    let signs: &[u8] = if text == value { b"+_-.=/*" } else { b"+_-.=/*'():? " };
    let lower = text.to_ascii_lowercase();
    // Some servers search the whole header for these, or decode what follows `=?`.
    let misleading = ["boundary=", "charset=", "urlencoded", "=?"];
    (1..=BOUNDARY_BYTES_MAX).contains(&text.len())
        && text.trim() == text
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
        && !misleading.iter().any(|it| lower.contains(it))
}
