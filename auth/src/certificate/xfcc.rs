//! `x-forwarded-client-cert` as Envoy writes it.
//!
//! Elements with commas between them, one a proxy; in each, `Key=value` with semicolons between. A
//! value may stand in double quotes, in which a backslash takes the next character as it is. Envoy
//! quotes subjects and certificates, but writes URIs and DNS names as they are: a CA that signs
//! names with `,` or `;` in them lets their owners write elements. The principal in the check
//! request has no such ambiguity.

use std::borrow::Cow;
use std::fmt;

use crate::CredentialError;
use crate::reasons;

/// Maximum pairs in one element; more is malformed.
const PAIRS_MAX: usize = 128;

const MALFORMED: CredentialError = CredentialError::Malformed(reasons::CERTIFICATE_XFCC);

/// One proxy's description of its client's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct XfccElement<'a> {
    pairs: Vec<(XfccKey, Cow<'a, str>)>,
}

tollgate_core::named_enum! {
    /// A key in an element of `x-forwarded-client-cert`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum XfccKey {
        /// The URI of the proxy's own certificate.
        By = "By",
        /// SHA-256 of the client's certificate, in hexadecimal.
        Hash = "Hash",
        /// The client's certificate: PEM, percent-encoded.
        Cert = "Cert",
        /// The client's certificate with its chain.
        Chain = "Chain",
        /// The certificate's subject (RFC 2253).
        Subject = "Subject",
        /// A URI SAN.
        Uri = "URI",
        /// A DNS SAN.
        Dns = "DNS",
    }
}

impl<'a> XfccElement<'a> {
    /// An element with these pairs, in order.
    pub fn new(pairs: Vec<(XfccKey, Cow<'a, str>)>) -> Self {
        Self { pairs }
    }

    /// The last element of a header's value; none if the value is empty.
    ///
    /// # Errors
    /// If any element is malformed: where one ends is where the next begins, so a client could hide
    /// the last one in a quote that it opens and does not close.
    pub fn parse_last(value: &'a str) -> Result<Option<Self>, CredentialError> {
        let mut rest = value.trim_matches(' ');
        if rest.is_empty() {
            return Ok(None);
        }
        let mut last = Self::default();
        loop {
            let (key, tail) = rest.split_once('=').ok_or(MALFORMED)?;
            let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
            let (value, tail) = if is_key { parse_value(tail)? } else { return Err(MALFORMED) };
            let entry = XfccKey::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(key));
            // Ignore keys that later versions may add.
            if let Some(key) = entry {
                last.pairs.push((key, value));
            }
            if last.pairs.len() > PAIRS_MAX {
                return Err(MALFORMED);
            }
            rest = match tail.as_bytes().first() {
                None => return Ok(Some(last)),
                Some(b';') => &tail[1..],
                _ => {
                    last.pairs.clear();
                    // Joined header lines may be separated by a space.
                    tail[1..].trim_start_matches(' ')
                }
            };
        }
    }

    /// The values of a key.
    pub fn all(&self, key: XfccKey) -> impl Iterator<Item = &str> {
        self.pairs.iter().filter(move |(entry, _)| *entry == key).map(|(_, value)| &**value)
    }

    /// The certificate's principal, by Envoy's rule: its first URI, else its first DNS name, else
    /// its subject.
    pub fn principal(&self) -> Option<&str> {
        let first = |key| self.all(key).find(|value| !value.is_empty());
        first(XfccKey::Uri).or_else(|| first(XfccKey::Dns)).or_else(|| first(XfccKey::Subject))
    }
}

/// Parses a value; the remainder is empty or starts with `,` or `;`.
fn parse_value(text: &str) -> Result<(Cow<'_, str>, &str), CredentialError> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find([',', ';']).unwrap_or(text.len());
        let value = &text[..end];
        return if value.contains('"') { Err(MALFORMED) } else { Ok((value.into(), &text[end..])) };
    };
    let mut is_escaped = false;
    let end = quoted.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    let (value, tail) = quoted.split_at(end.ok_or(MALFORMED)?);
    let tail = &tail[1..];
    if !(tail.is_empty() || tail.starts_with([',', ';'])) {
        return Err(MALFORMED);
    }
    Ok((unescape(value), tail))
}

/// Takes the backslashes away that stand before `"` and `\`. Others are a subject's own: `\,`.
fn unescape(value: &str) -> Cow<'_, str> {
    if !value.contains('\\') {
        return value.into();
    }
    let mut text = String::with_capacity(value.len());
    let mut letters = value.chars().peekable();
    while let Some(letter) = letters.next() {
        let next = letters.next_if(|next| letter == '\\' && matches!(next, '"' | '\\'));
        text.push(next.unwrap_or(letter));
    }
    text.into()
}

impl fmt::Display for XfccElement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (key, value)) in self.pairs.iter().enumerate() {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            write!(f, "{}{key}=\"{value}\"", if index > 0 { ";" } else { "" })?;
        }
        Ok(())
    }
}
