//! Reads the fields of an HTML form as any common server does.
//!
//! Parsers differ most in malformed multipart bodies, so only the plain form of RFC 7578 is read.

use std::borrow::Cow;

use crate::lenient_name::is_read_as;
use crate::query::{decode, values_read_as};

/// The charsets in which ASCII has its usual bytes. Django obeys any other, such as UTF-7.
const CHARSETS: [&str; 4] = ["utf-8", "utf8", "us-ascii", "iso-8859-1"];

/// The transfer encodings that change nothing. Go and Django decode others.
const TRANSFER_ENCODINGS: [&str; 3] = ["7bit", "8bit", "binary"];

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

/// One part of a multipart form.
#[derive(Debug)]
pub struct Part<'a> {
    name: &'a str,
    /// `None` if a header makes servers decode it.
    content: Option<&'a str>,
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
                ("boundary", text) if boundary.is_none() && is_boundary(text) => {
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
            // Many servers parse JSON whatever its type, and some drop a byte order mark.
            let is_other = body.trim_start().starts_with(['{', '[', '\u{feff}', '\u{fffd}', '\0']);
            return (!is_other).then_some(Fields::UrlEncoded(body));
        };
        let mut pieces = body.strip_prefix(&**delimiter)?.split(&**delimiter);
        let mut parts = Vec::new();
        let end = loop {
            let piece = pieces.next().filter(|_| parts.len() <= PARTS_MAX)?;
            match piece.strip_prefix("\r\n") {
                Some(part) => parts.push(Part::parse(part.strip_suffix("\r\n")?)?),
                None => break piece,
            }
        };
        let is_recoded = |part: &Part<'_>| {
            part.name == "_charset_" && !is_one_of(part.content.unwrap_or_default(), &CHARSETS)
        };
        let is_whole = matches!(end, "--" | "--\r\n") && pieces.next().is_none();
        (is_whole && !parts.iter().any(is_recoded)).then_some(Fields::Multipart(parts))
    }
}

impl<'a> Fields<'a> {
    /// The values that some server finds for a field; `None` stands for one that it would decode.
    pub fn values(&self, name: &'a str) -> impl Iterator<Item = Option<Cow<'a, str>>> {
        let (query, parts) = match self {
            Self::UrlEncoded(query) => (*query, &[][..]),
            Self::Multipart(parts) => ("", &parts[..]),
        };
        let named = parts.iter().filter(move |part| is_read_as(&decode(part.name), name));
        let all = values_read_as(query, name).map(Some);
        let all = all.chain(named.map(|part| part.content.map(Cow::Borrowed)));
        all.map(|value| value.filter(|text| !text.contains(char::REPLACEMENT_CHARACTER)))
    }
}

impl<'a> Part<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (head, content) = text.split_once("\r\n\r\n")?;
        let (mut name, mut is_plain) = (None, true);
        for line in head.split("\r\n") {
            let (header, value) = line.split_once(':').filter(|_| !line.contains(['\r', '\n']))?;
            let lower = value.trim().to_ascii_lowercase();
            match &*header.to_ascii_lowercase() {
                "content-disposition" if name.is_none() => name = Some(field_name(value)?),
                // Rack searches the whole head for the name.
                _ if lower.contains("content-disposition") || has_name(&lower) => return None,
                "content-type" => {
                    let mut charsets = lower.split("charset").skip(1);
                    let is_known = |it: &str| is_one_of(unquote(it), &CHARSETS);
                    is_plain &= charsets.all(|it| it.strip_prefix('=').is_some_and(is_known));
                    // Older servers parse a nested form.
                    if lower.contains("multipart/") || lower.contains("urlencoded") {
                        return None;
                    }
                }
                "content-transfer-encoding" => is_plain &= is_one_of(&lower, &TRANSFER_ENCODINGS),
                "content-length" => is_plain &= lower.parse() == Ok(content.len()),
                _ => return None,
            }
        }
        Some(Self { name: name?, content: is_plain.then_some(content) })
    }
}

/// The name in `form-data; name="email"`, if no parser finds another.
fn field_name(disposition: &str) -> Option<&str> {
    let (kind, parameters) = disposition.split_once(';')?;
    let (first, others) = parameters.split_at(parameters.find(';').unwrap_or(parameters.len()));
    let name = unquote(first.trim().strip_prefix("name=")?);
    let is_plain = !name.contains(['"', '\'', '\\', '=', '\0'])
        && (first.contains('"') || !name.contains([' ', '\t', ',', '(', '/', ':']));
    let is_only = !has_name(&others.to_ascii_lowercase());
    (kind.trim().eq_ignore_ascii_case("form-data") && is_plain && is_only).then_some(name)
}

/// Whether a parser that ignores quotes finds a parameter `name` or `name*`.
fn has_name(lower: &str) -> bool {
    lower.split(';').skip(1).any(|parameter| {
        let rest = parameter.trim_start().strip_prefix("name");
        rest.is_some_and(|rest| rest.trim_start().starts_with(['=', '*']))
    })
}

fn unquote(text: &str) -> &str {
    text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text)
}

fn is_one_of(text: &str, all: &[&str]) -> bool {
    all.iter().any(|one| one.eq_ignore_ascii_case(text))
}

/// Some servers search the whole header for `boundary=` or `charset=`.
fn is_boundary(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    (1..=BOUNDARY_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+_-.=/*".contains(&byte))
        && !["boundary=", "charset=", "json", "urlencoded"].iter().any(|it| lower.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MULTIPART: &str = "multipart/form-data; boundary=b";

    fn emails(content_type: &str, body: &str) -> Option<String> {
        let fields = FormType::parse(content_type)?.fields(body)?;
        Some(fields.values("email").collect::<Option<Vec<_>>>()?.join(" "))
    }

    #[test]
    fn urlencoded_fields_have_every_reading() {
        let form = "application/x-www-form-urlencoded";
        for (parameters, body, expected) in [
            ("; charset=UTF-8", "email=a%40b&x=1", Some("a@b")),
            ("", "email=a&%45mail[]=b&x=1;email=c", Some("a b c")),
            ("", "x=1", Some("")),
            ("; charset=iso-8859-1", "email=%E9", None),
            ("; charset=utf-7", "email=a", None),
            (",application/json", "email=a", None),
            ("", r#" {"email":"a","x":"&email=b&"}"#, None),
        ] {
            let found = emails(&format!("{form}{parameters}"), body);
            assert_eq!(found.as_deref(), expected, "{parameters} {body}");
        }
    }

    #[test]
    fn only_plain_parts_are_read() {
        for (head, expected) in [
            ("name=\"email\"", Some("a")),
            ("name=email\r\nContent-Type: text/plain; charset=utf-8", Some("a")),
            ("name=\"file\"; filename=\"email\"; filename*=utf-8''email", Some("")),
            ("name=\"x\"; name=\"email\"", None),
            ("name=\"x\"; filename=\"; name=email\"", None),
            ("name=\"x\"; name*=utf-8''email", None),
            ("name='email'", None),
            ("name=\"e\\mail\"", None),
            ("name=\"x\"\r\n ; name=email", None),
            ("name=\"x\"\nContent-Disposition: form-data; name=email", None),
            ("name=email\r\nContent-Transfer-Encoding: quoted-printable", None),
            ("name=email\r\nContent-Type: text/plain; charset=utf-16", None),
        ] {
            let body = format!("--b\r\nContent-Disposition: form-data; {head}\r\n\r\na\r\n--b--");
            assert_eq!(emails(MULTIPART, &body).as_deref(), expected, "{head}");
        }
    }

    #[test]
    fn unusual_delimiters_are_refused() {
        let part = "Content-Disposition: form-data; name=email\r\n\r\na";
        let twice = format!("--b\r\n{part}\r\n--b\r\n{part}\r\n--b--\r\n");
        assert_eq!(emails(MULTIPART, &twice).unwrap(), "a a");
        for body in [
            format!("--b\r\n{part}"),
            format!("x\r\n--b\r\n{part}\r\n--b--"),
            format!("--b\r\n{part}\n--b\r\n{part}\r\n--b--"),
            format!("--b\r\n{part}\r\n--b--\r\n--b\r\n{part}\r\n--b--"),
        ] {
            assert_eq!(emails(MULTIPART, &body), None, "{body}");
        }
        assert_eq!(emails(&format!("{MULTIPART}; boundary=c"), &twice), None);
    }
}
