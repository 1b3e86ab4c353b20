//! Parses the keys that routes supply to limits, such as `ip` and `header:x-tenant`.

use std::sync::Arc;

use tollgate_auth::{
    CredentialSource, HeaderSource, LimitAttribute, Location, ResultType, ValueSource,
};
use tollgate_core::request_body::{BODY_KEY, FORM_KEY};
use tollgate_core::route::PathPattern;
use tollgate_json::Pointer;

use super::expressions::Expressions;
use crate::authorization::{Provider, ProviderSettings};
use crate::is_header_name;
use crate::report::excerpt;
use crate::suggest::nearest;
use crate::validate::diagnostics::quoted_list;
use crate::validate::hints;

/// The keys that take a name after a colon.
const KINDS: [&str; 8] = ["header", "query", "cookie", "path", "claim", "body", "form", "cel"];

/// A source whose text has one of these words is probably a credential.
const SECRET_WORDS: [&str; 10] = [
    "authorization",
    "cookie",
    "credential",
    "jwt",
    "key",
    "passw",
    "secret",
    "session",
    "signature",
    "token",
];

/// Why a text is no source.
pub(super) struct SourceError {
    pub(super) message: String,
    pub(super) help: Option<String>,
}

/// Parses the sources of one limit.
#[derive(Clone, Copy)]
pub(super) struct SourceParser<'a> {
    pub(super) expressions: &'a Expressions,
    pub(super) providers: &'a [Provider],
    /// The route's patterns, by precedence; empty outside a route.
    pub(super) patterns: &'a Arc<[PathPattern]>,
    pub(super) is_exact: bool,
}

impl SourceParser<'_> {
    /// The attribute that `text` names.
    pub(super) fn parse(&self, text: &str) -> Result<LimitAttribute, SourceError> {
        if let Some(attribute) = LimitAttribute::from_key(text) {
            return Ok(attribute);
        }
        let location = match text.split_once(':') {
            None if text == "path" => Location::Path,
            Some((kind, name)) if KINDS.contains(&kind) => self.location(kind, name.trim())?,
            _ => return Err(unknown(text)),
        };
        let is_secret = self.is_secret(text);
        let source = ValueSource { location, is_exact: self.is_exact, is_secret };
        Ok(LimitAttribute::Value(Arc::new(source)))
    }

    /// Whether the source `text` may be a credential.
    pub(super) fn is_secret(&self, text: &str) -> bool {
        let lower = text.to_ascii_lowercase();
        let has_word = SECRET_WORDS.iter().any(|word| lower.contains(word));
        has_word && !lower.starts_with("claim:")
            || self.credential_names().any(|name| lower.contains(&name.to_ascii_lowercase()))
    }

    fn location(&self, kind: &str, name: &str) -> Result<Location, SourceError> {
        let invalid = |what: &str, help: &str| SourceError {
            message: format!("invalid {what} `{}` after `{kind}:`", excerpt(name)),
            help: Some(help.to_owned()),
        };
        let plain = |error: &dyn ToString| SourceError { message: error.to_string(), help: None };
        Ok(match kind {
            _ if name.is_empty() => return Err(plain(&format!("expected a name after `{kind}:`"))),
            "header" if name.eq_ignore_ascii_case("host") => {
                return Err(invalid("header", "write `host`, which works with HTTP/2 too"));
            }
            "header" if is_header_name(name) => Location::Header(name.to_ascii_lowercase().into()),
            "header" => return Err(invalid("header name", "write it as `header:x-tenant`")),
            "query" => Location::Query(name.into()),
            "cookie" => Location::Cookie(name.into()),
            "path" => self.capture(name.trim_start_matches(':'))?,
            "claim" => {
                let dot = if name.starts_with('[') { "" } else { "." };
                let help = r#"write `claim:org_id`, `claim:org.id` or `claim:["a.b"]`"#;
                let claim = HeaderSource::parse(&format!("claims{dot}{name}"));
                Location::Claim(claim.map_err(|_| invalid("claim path", help))?)
            }
            "body" => {
                let pointer = Pointer::parse(name).map_err(|error| plain(&error))?;
                if !pointer.is_single() || pointer.is_root() {
                    return Err(invalid("pointer", "name one member, as in `body:/user/name`"));
                }
                Location::Body(format!("{BODY_KEY}{name}").into())
            }
            "form" => match Pointer::from_field(name) {
                Ok(it) if it.is_single() && !it.is_root() && !name.starts_with('/') => {
                    Location::Body(format!("{FORM_KEY}{name}").into())
                }
                _ => return Err(invalid("field name", "write `form:email` or `form:user[email]`")),
            },
            _ => {
                let expression = self.expressions.expression(name, ResultType::Text);
                Location::Expression(expression.map_err(|error| plain(&error))?)
            }
        })
    }

    fn capture(&self, name: &str) -> Result<Location, SourceError> {
        if self.patterns.iter().any(|pattern| pattern.has_name(name)) || self.patterns.is_empty() {
            return Ok(Location::Capture {
                name: name.into(),
                patterns: Arc::clone(self.patterns),
            });
        }
        let name = excerpt(name);
        Err(SourceError {
            message: format!("the route's path has no parameter `{name}`"),
            help: Some(format!("write the path as `/projects/:{name}/*`, for example")),
        })
    }

    /// The headers, parameters and cookies in which providers look for credentials.
    fn credential_names(&self) -> impl Iterator<Item = &str> {
        self.providers.iter().flat_map(credential_sources).map(|source| match source {
            CredentialSource::Header { name, .. }
            | CredentialSource::Query(name)
            | CredentialSource::Cookie(name) => &**name,
        })
    }
}

/// Where a provider looks for credentials. A certificate has no such place: proxies write it, and
/// not clients.
pub(super) fn credential_sources(provider: &Provider) -> &[CredentialSource] {
    match &provider.kind {
        ProviderSettings::Token { locations, .. }
        | ProviderSettings::Introspection { locations, .. }
        | ProviderSettings::ApiKey { locations, .. } => locations,
        ProviderSettings::Http { service, .. } => &service.sources,
        ProviderSettings::Certificate { .. } => &[],
    }
}

fn unknown(text: &str) -> SourceError {
    let mut plain: Vec<_> = LimitAttribute::ALL.iter().map(|(key, _)| *key).collect();
    plain.push("path");
    let kind = text
        .split_once(':')
        .and_then(|(kind, name)| Some(format!("{}:{name}", nearest(kind, KINDS.into_iter())?)));
    let meant = hints::limit_attribute(text).or(kind);
    let meant = meant.or_else(|| nearest(text, plain.iter().copied()).map(str::to_owned));
    let help = meant.map_or_else(
        || {
            if text.contains(')') || text.starts_with(|first: char| first.is_ascii_digit()) {
                return "put a `cel:` key with commas into quotes".to_owned();
            }
            format!(
                "supply it in the route's `limits`, as in `{{name: LIMIT, values: {{{}: \
                 \"header:NAME\"}}}}`; routes have {}, and `header:`, `query:`, `cookie:`, \
                 `path:`, `claim:`, `body:`, `form:` and `cel:`",
                excerpt(text),
                quoted_list(&plain)
            )
        },
        |meant| format!("write `{}`", excerpt(&meant)),
    );
    let message =
        format!("routes use this limit, but requests have no attribute `{}`", excerpt(text));
    SourceError { message, help: Some(help) }
}
