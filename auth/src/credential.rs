//! Extracts credentials from headers, query parameters and cookies.

use std::borrow::Cow;

use crate::{AuthRequest, CredentialError, cookies};

/// Where in a request to look for a credential.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CredentialSource {
    /// A header, whose value is a scheme and the credential (RFC 9110 §11.4), or the credential
    /// alone.
    Header {
        /// In lower case.
        name: Box<str>,
        /// Case-insensitive; `None` if the value has no scheme.
        scheme: Option<Box<str>>,
    },
    /// A query parameter. These leak into logs and histories.
    Query(Box<str>),
    /// A cookie.
    Cookie(Box<str>),
}

/// Multiple credentials are ambiguous: an upstream could pick any of them.
// Error: The request has several credentials where only one is allowed.
const MULTIPLE: CredentialError = CredentialError::Malformed("several_credentials");

impl CredentialSource {
    /// `Authorization: Bearer` (RFC 6750 §2.1).
    pub fn bearer() -> Self {
        Self::Header { name: "authorization".into(), scheme: Some("Bearer".into()) }
    }

    /// Extracts the credential, if present.
    ///
    /// # Errors
    /// [`CredentialError::Malformed`] if there are several, or it cannot be read in one way.
    pub fn find<'a>(
        &self,
        request: &AuthRequest<'a>,
    ) -> Result<Option<Cow<'a, str>>, CredentialError> {
        match self {
            Self::Header { name, scheme } => {
                let value = at_most_one(request.headers.all(name))?;
                let Some(value) = value else { return Ok(None) };
                let value = value.trim_ascii();
                let Some(scheme) = scheme else { return parse_header(value).map(Some) };
                let found = strip_scheme(value, scheme);
                if found.is_none() && has_folded_scheme(value, scheme) {
                    return Err(MULTIPLE);
                }
                found.map(parse_header).transpose()
            }
            Self::Query(name) => at_most_one(parameters(request, name).map(|(_, value)| value))?
                .map(parse_query)
                .transpose(),
            Self::Cookie(name) => at_most_one(cookies::values_of(&request.headers, name))?
                .map(parse_header)
                .transpose(),
        }
    }

    /// The credential's carrier, so that it can be stripped before forwarding.
    pub fn carrier<'a>(&'a self, request: &AuthRequest<'a>) -> Option<Carrier<'a>> {
        match self {
            Self::Header { name, .. } => Some(Carrier::Header(name)),
            Self::Query(name) => {
                parameters(request, name).next().map(|(name, _)| Carrier::Query(name))
            }
            Self::Cookie(name) => Some(Carrier::Cookie(name)),
        }
    }

    /// The lower-case name of the header that carries the credential, if any.
    pub(crate) fn header(&self) -> Option<&str> {
        match self {
            Self::Header { name, .. } => Some(name),
            Self::Cookie(_) => Some("cookie"),
            Self::Query(_) => None,
        }
    }
}

/// What carries a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier<'a> {
    /// A header, in lower case.
    Header(&'a str),
    /// A query parameter, spelled as received.
    Query(&'a str),
    /// A cookie, beside which there may be others.
    Cookie(&'a str),
}

/// Parameters with this name in any percent-encoding, since upstreams decode names.
fn parameters<'a, 'n>(
    request: &AuthRequest<'a>,
    name: &'n str,
) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a, 'n> {
    let query = request.target.split_once('?').map_or("", |(_, query)| query);
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.filter(|(key, _)| percent_encoding::percent_decode_str(key).eq(name.bytes()))
}

fn at_most_one<T>(mut all: impl Iterator<Item = T>) -> Result<Option<T>, CredentialError> {
    match (all.next(), all.next()) {
        (_, Some(_)) => Err(MULTIPLE),
        (first, None) => Ok(first),
    }
}

/// The text after the scheme; `None` for a different scheme.
fn strip_scheme<'a>(value: &'a [u8], scheme: &str) -> Option<&'a [u8]> {
    let (first, rest) = value.split_at_checked(scheme.len())?;
    let is_match = first.eq_ignore_ascii_case(scheme.as_bytes());
    (is_match && matches!(rest.first(), None | Some(b' '))).then(|| rest.trim_ascii())
}

/// Whether a later line of a comma-joined header has this scheme; an upstream may use it.
fn has_folded_scheme(value: &[u8], scheme: &str) -> bool {
    let mut lines = value.split(|byte| *byte == b',').skip(1);
    lines.any(|line| strip_scheme(line.trim_ascii(), scheme).is_some())
}

/// Credentials contain no comma or space; one indicates joined header lines (RFC 9110 §5.3).
fn parse_header(value: &[u8]) -> Result<Cow<'_, str>, CredentialError> {
    // No short circuit, so that this vectorizes: tokens are long.
    let is_plain =
        value.iter().fold(true, |all, byte| all & byte.is_ascii_graphic() & (*byte != b','));
    match std::str::from_utf8(value) {
        Ok(text) if is_plain => Ok(text.into()),
        _ if value.contains(&b',') => Err(MULTIPLE),
        // Error: The credential has a space, a control character or a non-ASCII character.
        _ => Err(CredentialError::Malformed("unreadable_credential")),
    }
}

fn parse_query(value: &str) -> Result<Cow<'_, str>, CredentialError> {
    let decoded = percent_encoding::percent_decode_str(value).decode_utf8();
    let decoded = decoded.ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()));
    decoded.ok_or(CredentialError::Malformed("unreadable_credential"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Headers;

    fn request<'a>(
        lines: &[(&'a str, &'a str)],
        is_merged: bool,
        target: &'a str,
    ) -> AuthRequest<'a> {
        let lines = lines.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
        let headers = if is_merged { Headers::merged(lines) } else { Headers::by_line(lines) };
        let (method, scheme, host) = ("GET", "https", "api.shop");
        let context = Vec::new();
        AuthRequest {
            method,
            scheme,
            host,
            target,
            headers,
            source: None,
            principal: None,
            context,
            normalized: None,
        }
    }

    fn extract(
        source: &CredentialSource,
        lines: &[(&str, &str)],
    ) -> Result<Option<String>, CredentialError> {
        let found = source.find(&request(lines, true, "/"));
        found.map(|found| found.map(Cow::into_owned))
    }

    #[test]
    fn scheme_is_matched_case_insensitively() {
        for value in ["Bearer abc", "bearer abc", "BEARER   abc", " Bearer abc "] {
            let found = extract(&CredentialSource::bearer(), &[("authorization", value)]);
            assert_eq!(found, Ok(Some("abc".to_owned())), "{value}");
        }
        for value in ["Basic abc", "Bearerabc", "abc", ""] {
            assert_eq!(
                extract(&CredentialSource::bearer(), &[("authorization", value)]),
                Ok(None),
                "{value}"
            );
        }
        // A bare scheme still counts as presented.
        let empty = extract(&CredentialSource::bearer(), &[("authorization", "Bearer")]);
        assert_eq!(empty, Ok(Some(String::new())));
    }

    /// E4.
    #[test]
    fn duplicate_credentials_are_refused() {
        let key = CredentialSource::Header { name: "x-api-key".into(), scheme: None };
        for (source, lines) in [
            (
                CredentialSource::bearer(),
                &[("authorization", "Bearer a"), ("authorization", "Bearer b")][..],
            ),
            (CredentialSource::bearer(), &[("authorization", "Bearer a,Bearer b")]),
            (CredentialSource::bearer(), &[("authorization", "Bearer a, Basic b")]),
            (CredentialSource::bearer(), &[("authorization", "Basic a,Bearer b")]),
            (
                CredentialSource::bearer(),
                &[("authorization", "Basic a"), ("authorization", "Bearer b")],
            ),
            (key.clone(), &[("x-api-key", "a"), ("x-api-key", "b")]),
            (key, &[("x-api-key", "a,b")]),
        ] {
            assert_eq!(extract(&source, lines), Err(MULTIPLE), "{lines:?}");
        }
        // Other schemes have commas of their own (RFC 7616 §3.4).
        let digest = [("authorization", r#"Digest username="a", realm="Bearer b", nc=1"#)];
        assert_eq!(extract(&CredentialSource::bearer(), &digest), Ok(None));
    }

    /// E17.
    #[test]
    fn cookie_name_must_be_unique() {
        let source = CredentialSource::Cookie("sid".into());
        for (value, sid) in [
            ("sid=abc", Ok(Some("abc"))),
            ("a=1; sid=abc; b=2", Ok(Some("abc"))),
            ("a=1,sid=abc", Ok(Some("abc"))),
            ("sid=\"abc\"", Ok(Some("abc"))),
            ("xsid=abc; sids=1", Ok(None)),
            ("sid=abc; sid=def", Err(MULTIPLE)),
            ("sid=abc,sid=def", Err(MULTIPLE)),
            ("sid=a b", Err(CredentialError::Malformed("unreadable_credential"))),
        ] {
            let sid = sid.map(|sid| sid.map(str::to_owned));
            assert_eq!(extract(&source, &[("cookie", value)]), sid, "{value}");
        }
    }

    #[test]
    fn parameter_is_decoded_and_unique() {
        let source = CredentialSource::Query("key".into());
        for (target, key) in [
            ("/?key=a%2Bb", Ok(Some("a+b"))),
            ("/?x=1&key=ab&y", Ok(Some("ab"))),
            ("/?keys=ab", Ok(None)),
            ("/", Ok(None)),
            ("/?%6bey=ab", Ok(Some("ab"))),
            ("/?key=a&key=b", Err(MULTIPLE)),
            ("/?key=a&%6Bey=b", Err(MULTIPLE)),
            ("/?key=%ff", Err(CredentialError::Malformed("unreadable_credential"))),
        ] {
            let found = source.find(&request(&[], false, target));
            assert_eq!(found, key.map(|key| key.map(Into::into)), "{target}");
        }
    }

    /// E7.
    #[test]
    fn non_utf8_credential_is_malformed() {
        let headers = Headers::by_line(vec![("authorization", b"Bearer \xff\xfe")]);
        let request = AuthRequest { headers, ..request(&[], false, "/") };
        assert!(matches!(
            CredentialSource::bearer().find(&request),
            Err(CredentialError::Malformed(_))
        ));
    }
}
