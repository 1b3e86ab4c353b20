//! The parts of URLs in spans: bounded, and without values that may be secret.

use percent_encoding::percent_decode_str;
use tollgate_core::query::{Syntax, parameters};

/// Bytes of each part. A full batch of spans thus stays below gRPC's usual 4 MiB.
const PART_BYTES_MAX: usize = 256;

/// The placeholder of the semantic conventions.
const REDACTED: &str = "REDACTED";

/// Shortens a text that a client chose.
pub(super) fn bounded(text: &str) -> String {
    text[..text.floor_char_boundary(PART_BYTES_MAX)].to_owned()
}

/// A path without the segments that contain one of `identities`. It ends at a semicolon, after
/// which there may be a session ID.
pub(super) fn path(path: &str, identities: &[String]) -> String {
    let redact = |segment| {
        let decoded = percent_decode_str(segment).decode_utf8_lossy();
        let contains = |identity: &String| !identity.is_empty() && decoded.contains(identity);
        if identities.iter().any(contains) { REDACTED } else { segment }
    };
    let segments = path.split(';').next().unwrap_or_default().split('/');
    bounded(&segments.take(PART_BYTES_MAX).map(redact).collect::<Vec<_>>().join("/"))
}

/// A query with its keys only: any parameter may be configured as a credential.
pub(super) fn query(query: &str) -> String {
    let redact = |parameter: &str| match parameter.trim_end_matches('=').split_once('=') {
        Some((key, _)) => format!("{key}={REDACTED}"),
        // Without a value it may be a bare token, with or without Base64's padding.
        None => REDACTED.to_owned(),
    };
    let parameters = parameters(query, Syntax::Strict).map(|parameter| parameter.text);
    bounded(&parameters.take(PART_BYTES_MAX).map(redact).collect::<Vec<_>>().join("&"))
}

/// The host of an authority, without brackets and credentials, and its port if it has one.
pub(super) fn host_and_port(authority: &str) -> (String, Option<u16>) {
    let authority = authority.rsplit('@').next().unwrap_or_default();
    let split = authority.rsplit_once(':').filter(|_| !authority.ends_with(']'));
    let (host, port) = split.unwrap_or((authority, ""));
    (bounded(host.trim_matches(['[', ']'])), port.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted() {
        assert_eq!(
            query("a=1&&sig=x==&dG9rZW4=&token"),
            "a=REDACTED&sig=REDACTED&REDACTED&REDACTED"
        );
        let identities = ["a@b".to_owned(), String::new()];
        assert_eq!(path("/users/a%40b.json/x;session=1", &identities), "/users/REDACTED/x");
        assert_eq!(host_and_port("user:password@[::1]:80"), ("::1".to_owned(), Some(80)));
        assert_eq!(host_and_port("[::1]"), ("::1".to_owned(), None));
    }

    #[test]
    fn long_parts_are_cut() {
        let long = "/\u{e9}&".repeat(1_000);
        assert!([path(&long, &[]), query(&long)].iter().all(|part| part.len() <= PART_BYTES_MAX));
    }
}
