//! The `WWW-Authenticate` challenges of a route (RFC 9110 §11.6.1).

use std::borrow::Cow;

use tollgate_auth::{CredentialSource, Requirement};

use super::limit_sources::credential_sources;
use crate::authorization::{Provider, ProviderSettings};

const BEARER: &str = "Bearer";
const BASIC: &str = r#"Basic realm="api", charset="UTF-8""#;

/// The challenges for a client without credentials; at least one, as a 401 needs. Credentials
/// without a registered scheme get a challenge only if there is no other.
pub(super) fn challenges(requirement: &Requirement, all: &[Provider]) -> Box<[Cow<'static, str>]> {
    let (mut registered, mut others) = (Vec::<Cow<'static, str>>::new(), Vec::new());
    for provider in requirement.providers().into_iter().filter_map(|index| all.get(index)) {
        match &provider.kind {
            ProviderSettings::Token { .. } | ProviderSettings::Introspection { .. } => {
                registered.push(BEARER.into());
            }
            ProviderSettings::Certificate { .. } => others.push("ClientCertificate".into()),
            ProviderSettings::ApiKey { .. } | ProviderSettings::Http { .. } => {
                let is_key = matches!(provider.kind, ProviderSettings::ApiKey { .. });
                let name = if is_key { "ApiKey" } else { "Session" };
                for location in credential_sources(provider) {
                    match location {
                        _ if location.has_scheme("Basic") => registered.push(BASIC.into()),
                        _ if location.has_scheme(BEARER) => registered.push(BEARER.into()),
                        other => others.push(unregistered(name, other).into()),
                    }
                }
            }
        }
    }
    // Older versions of nginx pass on only the first.
    registered.sort_by_key(|challenge| challenge != BEARER);
    registered.dedup();
    others.truncate(1);
    if registered.is_empty() { others.into() } else { registered.into() }
}

fn unregistered(kind: &str, location: &CredentialSource) -> String {
    match location {
        CredentialSource::Header { scheme: Some(scheme), .. } if crate::is_header_name(scheme) => {
            scheme.to_string()
        }
        CredentialSource::Header { name, .. } => format!(r#"{kind} header="{name}""#),
        CredentialSource::Query(name) => format!(r#"{kind} query="{name}""#),
        CredentialSource::Cookie(name) => format!(r#"{kind} cookie="{name}""#),
    }
}
