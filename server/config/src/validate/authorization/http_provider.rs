//! Validates providers that ask the operator's own service.

use http::Uri;
use tollgate_auth::introspection::{Protocol, SentPart, ServiceSettings, Settings, Target};
use tollgate_auth::jwks::FetchPolicy;
use tollgate_auth::{CredentialSource, RouteAccess, jwt};

use super::introspection::{inactive_interval, load_roots};
use super::jwt::{claim_mapping, credential_sources, is_token};
use super::{Field, Inputs, limit_sources};
use crate::authorization::{Introspection, Provider, ProviderSettings};
use crate::raw::lengths::PROVIDER_LIST_MAX;
use crate::raw::{RawClaims, RawHttpProvider, RawServiceProtocol};
use crate::validate::is_header_name;

/// The operator names the one URL, so any network will do, as for an upstream.
const REACH: FetchPolicy = FetchPolicy { insecure_http: true, private_networks: true };

/// Headers that belong to the call itself. A client's would change its framing or its answer.
const CALL_HEADERS: [&str; 12] = [
    "accept-encoding",
    "connection",
    "content-length",
    "cookie",
    "expect",
    "host",
    "keep-alive",
    "proxy-authorization",
    "te",
    "transfer-encoding",
    "upgrade",
    "user-agent",
];

/// The starts of the headers in which a call describes the request and its caller.
const DESCRIBING_PREFIXES: [&str; 3] = ["x-forwarded-", "x-user-", "x-client-"];

pub(super) fn validate(
    field: &Field<'_>,
    name: &str,
    raw: &RawHttpProvider,
    inputs: &mut Inputs,
) -> Option<ProviderSettings> {
    let protocol = match raw.protocol {
        RawServiceProtocol::ForwardAuth => Protocol::ForwardAuth,
        RawServiceProtocol::Opa => Protocol::Opa,
    };
    let sources = match raw.from.as_deref() {
        None if protocol == Protocol::ForwardAuth => vec![CredentialSource::bearer()],
        None | Some([]) => Vec::new(),
        Some(listed) => credential_sources(&field.key("from"), listed),
    };
    if sources.iter().any(
        |it| matches!(it, CredentialSource::Header { name, .. } if CALL_HEADERS.contains(&&**name)),
    ) {
        let help = "name the header that has the credential, or write `{cookie: NAME}`";
        field.key("from").reject("`from` names a header that belongs to the call itself", help);
    }
    if raw.forward && sources.is_empty() {
        field.key("forward").warn("`forward` has no effect without `from`", "remove it");
    }
    let sent = sent(&field.key("send"), raw.send.as_deref(), protocol, &sources);
    let calls_max = field.key("max_requests").integer(raw.max_requests);
    let mut mapping = claim_mapping(&field.key("claims"), &raw.claims, false);
    // Beside a user's own claim, a stray `client_id` must not make a session of an answer without it.
    let default = RawClaims::default();
    let has_own_user = !raw.claims.user.is_empty() && raw.claims.user != default.user;
    if has_own_user && raw.claims.client == default.client {
        mapping.client.clear();
    }
    let settings = Settings {
        claims: jwt::Settings { name: name.into(), mapping, ..jwt::Settings::default() },
        prefixes: Vec::new(),
        cache: field.key("cache").duration(raw.cache),
        timeout: field.key("timeout").duration(raw.timeout),
        calls_max,
        inactive_interval: inactive_interval(field, raw.invalid_token_rate),
    };
    let url = url(&field.key("url"), &raw.url, protocol);
    let (tls, tls_fingerprint) = load_roots(field, &raw.ca, inputs)?;
    let service = ServiceSettings { url: url?, protocol, sources, sent, pooled_max: calls_max };
    let calls = Introspection {
        settings,
        endpoint: Target::Service(service.clone()),
        reach: REACH,
        is_internal: service.url.scheme_str() == Some("http") && !raw.insecure_http,
        tls,
        tls_fingerprint,
    };
    Some(ProviderSettings::Http { service, is_forwarded: raw.forward, calls })
}

/// No message quotes the URL, which may hold a secret.
fn url(field: &Field<'_>, text: &str, protocol: Protocol) -> Option<Uri> {
    let Some(url) = text.parse::<Uri>().ok().filter(|url| REACH.permits(url).is_ok()) else {
        let help = "write it as `http://accounts:8080/whoami`, without a user name or password";
        field.reject_if_decoded("invalid URL of a service", help);
        return None;
    };
    if protocol != Protocol::Opa && url.path().starts_with("/v1/data/") {
        field.warn("this looks like OPA, whose answers would all deny", "set `protocol: opa`");
    }
    Some(url)
}

fn sent(
    field: &Field<'_>,
    raw: Option<&[String]>,
    protocol: Protocol,
    sources: &[CredentialSource],
) -> Vec<SentPart> {
    let Some(raw) = raw else {
        let request = vec![SentPart::Method, SentPart::Host, SentPart::Path];
        return match (sources, protocol) {
            ([], _) => [request, vec![SentPart::Identity]].concat(),
            (_, Protocol::Opa) => request,
            (_, Protocol::ForwardAuth) => Vec::new(),
        };
    };
    field.check_len(raw.len(), PROVIDER_LIST_MAX);
    let expected = "`method`, `scheme`, `host`, `path`, `query`, `ip`, `identity`, `header:NAME` \
                    or `cookie:NAME`";
    let parts: Vec<SentPart> = field.parse_items(raw, expected, parse_part);
    for (index, part) in parts.iter().enumerate() {
        let (message, help) = match part {
            _ if parts[..index].contains(part) => ("`send` has an entry twice", "remove one"),
            SentPart::Query if !parts.contains(&SentPart::Path) => {
                ("`query` is sent only with the path", "add `path`")
            }
            SentPart::Identity if !sources.is_empty() => (
                "a provider that reads a credential cannot send `identity`",
                "set `from: []`, and combine it with another provider in `all`",
            ),
            SentPart::Header(name)
                if protocol != Protocol::Opa && is_call_header(name) || **name == *"cookie" =>
            {
                (
                    "`send` names a header that Tollgate writes itself",
                    "use `method`, `scheme`, `host`, `path`, `ip`, `identity` or `cookie:NAME`",
                )
            }
            _ => continue,
        };
        field.reject(message, help);
    }
    parts
}

fn is_call_header(name: &str) -> bool {
    CALL_HEADERS.contains(&name) || DESCRIBING_PREFIXES.iter().any(|it| name.starts_with(it))
}

fn parse_part(text: &str) -> Option<SentPart> {
    Some(match (text, text.split_once(':')) {
        ("method", _) => SentPart::Method,
        ("scheme", _) => SentPart::Scheme,
        ("host", _) => SentPart::Host,
        ("path", _) => SentPart::Path,
        ("query", _) => SentPart::Query,
        ("ip", _) => SentPart::Ip,
        ("identity", _) => SentPart::Identity,
        (_, Some(("header", name))) if is_header_name(name) => {
            SentPart::Header(name.to_ascii_lowercase().into())
        }
        (_, Some(("cookie", name))) if is_token(name) => SentPart::Cookie(name.into()),
        _ => return None,
    })
}

/// Refuses a `send` that names the place of any provider's credential.
pub(super) fn refuse_sent_credentials(section: &Field<'_>, providers: &[Provider]) {
    for provider in providers {
        let ProviderSettings::Http { service, .. } = &provider.kind else { continue };
        let is_sent = |source: &CredentialSource| match source {
            CredentialSource::Header { name, .. } => {
                service.sent.contains(&SentPart::Header(name.clone()))
            }
            CredentialSource::Cookie(name) => {
                service.sent.contains(&SentPart::Cookie(name.clone()))
            }
            CredentialSource::Query(_) => false,
        };
        let owns_sent = |it: &&Provider| limit_sources::credential_sources(it).iter().any(is_sent);
        if let Some(owner) = providers.iter().find(owns_sent) {
            section.key(&provider.name).key("http").key("send").reject(
                format!("`send` names the credential of provider `{}`", owner.name),
                "list the service's own credential in `from`, or send `identity`",
            );
        }
    }
}

/// All that the services of a route's providers are sent.
pub(super) fn sent_parts(access: &RouteAccess, all: &[Provider]) -> Box<[SentPart]> {
    let RouteAccess::Required { providers, .. } = access else { return Box::default() };
    let mut parts = Vec::new();
    for provider in providers.iter().filter_map(|index| all.get(*index)) {
        if let ProviderSettings::Http { service, .. } = &provider.kind {
            parts.extend_from_slice(&service.sent);
        }
    }
    parts.into()
}
