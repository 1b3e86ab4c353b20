//! Tests which credentials are stripped before forwarding.

use std::sync::Arc;

use futures_util::FutureExt as _;
use tollgate_core::route::Match;

use super::*;
use crate::jwt::test_issuer::{Idp, NOW, SigningKey, at, claims, test_settings};
use crate::jwt::{Settings, TokenCache};
use crate::{
    Algorithm, CertificateSettings, CertificateSource, Certificates, CredentialSource,
    HeaderPolicy, Headers, Requirement, ReservedHeaders, TrustedProxy,
};

/// A single route that accepts any of these providers.
fn authorizer(providers: Vec<ProviderKind>, is_optional: bool) -> Authorizer {
    let indexes: Box<[usize]> = (0..providers.len()).collect();
    let any = Requirement::Any(indexes.iter().copied().map(Requirement::Provider).collect());
    let anonymous = Arc::new(Identity::anonymous(None));
    let requirement =
        if is_optional { Requirement::Optional(Box::new(any), anonymous) } else { any };
    let rule = Rule {
        edge_guards: crate::EdgeGuards::default(),
        metadata_url: None,
        id: "all".into(),
        access: RouteAccess::Required { requirement, providers: indexes, schemes: Box::default() },
        sent: Box::default(),
        scopes: Vec::new(),
        allow: Box::default(),
        shadow: None,
        header_policy: HeaderPolicy::new(&ReservedHeaders::default(), Vec::new()).unwrap(),
        limits: Box::default(),
        fails_open: false,
        shows_quotas: false,
        first: Box::default(),
        allow_from: Box::default(),
    };
    let named = |(at, kind): (usize, ProviderKind)| Provider { name: at.to_string().into(), kind };
    let providers = providers.into_iter().enumerate().map(named).collect();
    super::tests::authorizer(&[(Match::default(), Arc::new(rule))], providers)
}

fn jwt_provider(
    pair: &SigningKey,
    sources: &[CredentialSource],
    is_forwarded: bool,
) -> ProviderKind {
    let settings = Settings { name: "corp".into(), ..test_settings() };
    let verifier = Idp::with(&[pair], settings, &Arc::<TokenCache>::default()).provider;
    ProviderKind::Token { sources: sources.into(), is_forwarded, verifier }
}

/// The stripped headers and parameters, and the remaining cookies.
fn stripped(authorizer: &Authorizer, request: &AuthRequest<'_>) -> (Vec<String>, Option<String>) {
    let verdict = authorizer.authorize(request, at(NOW)).now_or_never().unwrap();
    let allowed = verdict.outcome.unwrap();
    let mutations = allowed.mutations(request);
    let stripped =
        mutations.remove.iter().copied().chain(allowed.stripped_parameters()).map(str::to_owned);
    (stripped.collect(), mutations.cookies.clone().map(|left| String::from_utf8(left).unwrap()))
}

#[test]
fn credential_is_stripped_from_its_carrier() {
    let pair = SigningKey::new("a", Algorithm::Es256);
    let token = pair.token(&claims());
    let key = CredentialSource::Header { name: "x-api-key".into(), scheme: None };
    let sources = [
        CredentialSource::bearer(),
        key,
        CredentialSource::Query("key".into()),
        CredentialSource::Cookie("sid".into()),
    ];
    let (bearer, query) = (format!("Bearer {token}"), format!("/?a=1&%6Bey={token}"));
    let (alone, among) = (format!("sid={token}"), format!("a=1; sid={token}; b=2"));
    for (line, target, name, left) in [
        (("authorization", &bearer), "/", "authorization", None),
        (("x-api-key", &token), "/", "x-api-key", None),
        (("accept", &token), &*query, "%6Bey", None),
        (("cookie", &alone), "/", "cookie", None),
        (("cookie", &among), "/", "", Some("a=1; b=2")),
    ] {
        let headers = Headers::by_line(vec![(line.0, line.1.as_bytes())]);
        let request =
            AuthRequest { method: "GET", host: "a", target, headers, ..AuthRequest::default() };
        let stripped_with = |is_forwarded| {
            stripped(
                &authorizer(vec![jwt_provider(&pair, &sources, is_forwarded)], false),
                &request,
            )
        };
        let names: Vec<_> = [name].into_iter().filter(|name| !name.is_empty()).collect();
        assert_eq!(
            stripped_with(false),
            (names.iter().map(ToString::to_string).collect(), left.map(Into::into))
        );
        assert_eq!(stripped_with(true), (Vec::new(), None), "{name}");
    }
}

/// Another provider reading the same header has no effect; one that finds the same text elsewhere
/// does.
#[test]
fn verifying_provider_decides_on_forwarding() {
    let (pair, other) =
        (SigningKey::new("a", Algorithm::Es256), SigningKey::new("b", Algorithm::Es256));
    let bearer = format!("Bearer {}", pair.token(&claims()));
    let headers = Headers::by_line(vec![("authorization", bearer.as_bytes())]);
    let request = AuthRequest { host: "a", target: "/", headers, ..AuthRequest::default() };
    let source = [CredentialSource::bearer()];
    for is_forwarded in [false, true] {
        for is_first in [false, true] {
            let mut providers = vec![
                jwt_provider(&pair, &source, is_forwarded),
                jwt_provider(&other, &source, !is_forwarded),
            ];
            if is_first {
                providers.reverse();
            }
            let (stripped, _) = stripped(&authorizer(providers, false), &request);
            assert_eq!(stripped.is_empty(), is_forwarded, "{stripped:?}");
        }
    }
}

#[test]
fn untrusted_xfcc_header_is_stripped() {
    let value = &b"Hash=1;URI=spiffe://prod/billing"[..];
    for (source, name) in [
        (CertificateSource::Xfcc, Some("x-forwarded-client-cert")),
        (CertificateSource::Principal, None),
    ] {
        for (address, is_forwarded, stays) in
            [("10.0.0.7", false, false), ("10.0.0.7", true, true), ("192.0.2.1", true, false)]
        {
            let settings = CertificateSettings::new("mesh".into(), vec!["spiffe://prod/".into()]);
            let settings = CertificateSettings { source, is_forwarded, ..settings };
            let kind = ProviderKind::Certificate {
                certificates: Certificates::new(settings).unwrap(),
                trusted_proxies: vec![TrustedProxy::parse("10.0.0.0/8").unwrap()],
            };
            let headers = Headers::by_line(vec![("x-forwarded-client-cert", value)]);
            let source = address.parse().ok();
            let request =
                AuthRequest { host: "a", target: "/", headers, source, ..AuthRequest::default() };
            let (stripped, _) = stripped(&authorizer(vec![kind], true), &request);
            let expected = name.filter(|_| !stays);
            assert_eq!(stripped, expected.into_iter().collect::<Vec<_>>(), "{address}");
        }
    }
}
