//! Validates a route's `cors`, and brings its values into the form that browsers compare with.

use http::HeaderName;
use tollgate_edge::{Cors, Origin};

use super::Validator;
use crate::document::KeyPath;
use crate::raw::{CORS_AGE_MAX, RawCors};
use crate::report::excerpt;

/// The methods that browsers send in upper case, however a script spells them (Fetch, "Methods").
const NORMALIZED_METHODS: [&str; 6] = ["DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT"];

impl Validator<'_> {
    pub(super) fn cors(&mut self, key_path: &KeyPath<'_>, raw: &RawCors) -> Cors {
        let section = key_path.key("origins");
        let origins = raw.origins.iter().enumerate();
        let origins = origins.filter_map(|(at, text)| self.cors_origin(&section.index(at), text));
        let origins = origins.collect();
        if raw.origins.is_empty() {
            self.report_section(&section, "expected one at least, as `https://shop.example`");
        }
        if raw.credentials {
            self.warn_about_credentials(key_path, raw);
        }
        let methods = self.cors_names(key_path, "methods", &raw.methods);
        Cors {
            origins,
            methods: methods.into_iter().flat_map(method_spellings).collect(),
            headers: self.cors_names(key_path, "headers", &raw.headers),
            expose: self.cors_names(key_path, "expose", &raw.expose),
            credentials: raw.credentials,
            max_age: self.duration(&key_path.key("max_age"), raw.max_age, CORS_AGE_MAX),
        }
    }

    fn cors_origin(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<Origin> {
        let Some(origin) = Origin::parse(text) else {
            let message = format!("expected `https://HOST` or `*`, found \"{}\"", excerpt(text));
            let issue = self.document.issue(key_path, message);
            self.issues.push(match origin_help(text) {
                Some(help) => issue.with_help(help),
                None => issue,
            });
            return None;
        };
        if !origin.can_match() {
            let message = format!("never matches: `{}` has an invalid host or port", excerpt(text));
            self.warn(key_path, message, "write the origin as `https://shop.example:8443`");
        }
        Some(origin)
    }

    /// Validates the list of methods or header names under `key`.
    fn cors_names(&mut self, key_path: &KeyPath<'_>, key: &str, all: &[String]) -> Vec<Box<str>> {
        let section = key_path.key(key);
        for (index, text) in all.iter().enumerate() {
            let (at, name) = (section.index(index), excerpt(text));
            if HeaderName::try_from(text).is_err() {
                let message = format!("expected a name, or `*`, found \"{name}\"");
                self.issues.push(self.document.issue(&at, message));
            } else if text != "*" && text.contains('*') {
                let message = format!("`{name}` is not a pattern: browsers compare whole names");
                self.warn(&at, message, "list each name, or write `*` alone");
            } else if key == "expose" && text.eq_ignore_ascii_case("set-cookie") {
                let message = "has no effect: browsers never let scripts read `Set-Cookie`";
                self.warn(&at, message, "remove it");
            }
        }
        all.iter().map(|text| text.as_str().into()).collect()
    }

    /// Browsers refuse `*` with credentials (Fetch, "CORS protocol and credentials"). The edge
    /// echoes the origin, which removes that protection.
    fn warn_about_credentials(&mut self, key_path: &KeyPath<'_>, cors: &RawCors) {
        for (index, text) in cors.origins.iter().enumerate() {
            if Origin::parse(text).is_some_and(|origin| origin.is_unrestricted()) {
                let message = format!(
                    "origin `{}` with `credentials: true` lets other people's sites act as a \
                     signed-in user and read the responses",
                    excerpt(text)
                );
                let help = "list your own origins, such as `https://*.shop.example`, or remove \
                            `credentials`";
                self.warn(&key_path.key("origins").index(index), message, help);
            }
        }
    }
}

fn origin_help(text: &str) -> Option<&'static str> {
    if text == "null" {
        Some("any site can send the origin `null`, so only `*` without `credentials` allows it")
    } else if !text.is_ascii() {
        Some("write the host in Punycode, as browsers send it: `xn--bcher-kva.example`")
    } else {
        let has_path = text.split_once("://").is_some_and(|(_, rest)| rest.contains('/'));
        has_path.then_some("an origin has no path: remove the `/` and what follows it")
    }
}

/// The spellings in which browsers may send a configured method. They compare methods exactly, and
/// send `patch` as the script wrote it.
fn method_spellings(method: Box<str>) -> impl Iterator<Item = Box<str>> {
    let upper: Box<str> = method.to_ascii_uppercase().into();
    let is_sent = method != upper && !NORMALIZED_METHODS.contains(&&*upper);
    std::iter::once(upper).chain(is_sent.then_some(method))
}
