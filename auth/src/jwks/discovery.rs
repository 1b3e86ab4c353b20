//! Finds an issuer's endpoints in its metadata, for every kind of provider.

use http::Uri;
use serde_json::Value;

use super::{Fetch, FetchError, FetchRequest};
use crate::Issuer;

/// Follows the issuer's path (OpenID Connect Discovery 1.0 §4), or precedes it (RFC 8414 §5).
const OPENID: &str = "/.well-known/openid-configuration";

/// Precedes the issuer's path (RFC 8414 §3.1).
const OAUTH: &str = "/.well-known/oauth-authorization-server";

/// The pseudo-tenant under which Microsoft Entra ID serves discovery for all tenants.
const ALL_TENANTS: &str = "common";

/// Characters of an issuer's name that are logged.
const ISSUER_CHARS_MAX: usize = 200;

/// The places of an issuer's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    issuer: Issuer,
    pub(super) first: Uri,
    fallbacks: Vec<Uri>,
}

/// Why an endpoint was not found.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiscoveryError {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("the issuer's metadata has no valid `{0}`")]
    Member(&'static str),
    #[error("the metadata names the issuer {found:?}, but the provider's `issuer` is {expected:?}")]
    OtherIssuer { found: String, expected: String },
}

impl Discovery {
    /// The standard places.
    pub(crate) fn new(issuer: &Issuer) -> Result<Self, FetchError> {
        let text = issuer.for_tenant(ALL_TENANTS);
        if text.contains(['?', '#']) {
            return Err(FetchError::Url("the issuer URL must not have a query or a fragment"));
        }
        let base = text.strip_suffix('/').unwrap_or(&text);
        let path_start = base.match_indices('/').nth(2).map_or(base.len(), |(at, _)| at);
        let (origin, path) = base.split_at(path_start);
        let parse = |url: String| {
            url.parse::<Uri>().map_err(|_| FetchError::Url("the issuer is not a valid URL"))
        };
        let mut fallbacks = vec![parse(format!("{origin}{OAUTH}{path}"))?];
        if !path.is_empty() {
            fallbacks.push(parse(format!("{origin}{OPENID}{path}"))?);
        }
        Ok(Self { issuer: issuer.clone(), first: parse(format!("{base}{OPENID}"))?, fallbacks })
    }

    /// One place; `None` if the URL is not that of metadata.
    pub(super) fn at(url: &Uri, issuer: &Issuer) -> Option<Self> {
        let is_metadata = [OPENID, OAUTH].iter().any(|end| url.path().ends_with(end))
            || Self::new(issuer)
                .is_ok_and(|it| it.fallbacks.iter().any(|one| one.path() == url.path()));
        is_metadata.then(|| Self {
            issuer: issuer.clone(),
            first: url.clone(),
            fallbacks: Vec::new(),
        })
    }

    /// The URL in `member` of the first document that has one.
    pub(crate) async fn find(
        &self,
        fetch: &dyn Fetch,
        member: &'static str,
        bytes_max: usize,
    ) -> Result<Uri, DiscoveryError> {
        let read = |url| self.read(fetch, FetchRequest { url, etag: None, bytes_max }, member);
        let mut result = read(&self.first).await;
        for url in &self.fallbacks {
            match &result {
                Err(DiscoveryError::Member(_)) => {}
                Err(error) if error.is_absent() => {}
                _ => break,
            }
            match read(url).await {
                Err(error) if error.is_absent() => {}
                other => result = other,
            }
        }
        result
    }

    /// The document must name the configured issuer or cover all tenants, or one issuer could
    /// supply another's keys (OpenID Connect Discovery 1.0 §4.3).
    async fn read(
        &self,
        fetch: &dyn Fetch,
        request: FetchRequest<'_>,
        member: &'static str,
    ) -> Result<Uri, DiscoveryError> {
        let body = fetch.get(request).await?.body.unwrap_or_default();
        let metadata: Value = serde_json::from_slice(&body).unwrap_or_default();
        let named = metadata["issuer"].as_str().ok_or(DiscoveryError::Member("issuer"))?;
        if !self.issuer.is_covered_by(&Issuer::new(named)) {
            let found = named.chars().take(ISSUER_CHARS_MAX).collect();
            return Err(DiscoveryError::OtherIssuer { found, expected: self.issuer.to_string() });
        }
        let url = metadata[member].as_str().and_then(|url| url.parse().ok());
        url.ok_or(DiscoveryError::Member(member))
    }
}

impl DiscoveryError {
    /// Servers also answer an unknown path by asking for a login.
    const fn is_absent(&self) -> bool {
        matches!(self, Self::Fetch(FetchError::Status(300..=410)))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::BoxFuture;

    use super::super::{FetchResponse, Freshness};
    use super::*;

    /// Serves the metadata of `https://idp.test/a` at one path.
    struct Server(String);

    impl Fetch for Server {
        fn get<'a>(
            &'a self,
            request: FetchRequest<'a>,
        ) -> BoxFuture<'a, Result<FetchResponse, FetchError>> {
            let body = r#"{"issuer": "https://idp.test/a", "jwks_uri": "https://idp.test/k"}"#;
            let freshness = Freshness::from_headers(&http::HeaderMap::new());
            let response = FetchResponse { body: Some(body.into()), etag: None, freshness };
            let found = (request.url.path() == self.0).then_some(response);
            Box::pin(async { found.ok_or(FetchError::Status(404)) })
        }
    }

    #[test]
    fn every_standard_place_is_read() {
        for path in [format!("/a{OPENID}"), format!("{OAUTH}/a"), format!("{OPENID}/a")] {
            let server = Server(path);
            let find = |issuer: &str, member| {
                let discovery = Discovery::new(&issuer.into()).unwrap();
                discovery.find(&server, member, 1_024).now_or_never().unwrap()
            };
            assert_eq!(find("https://idp.test/a", "jwks_uri").unwrap(), "https://idp.test/k");
            assert!(matches!(find("https://idp.test/a", "x"), Err(DiscoveryError::Member("x"))));
            let other = find("https://other.test/a", "jwks_uri");
            assert!(matches!(other, Err(DiscoveryError::OtherIssuer { .. })));
        }
    }
}
