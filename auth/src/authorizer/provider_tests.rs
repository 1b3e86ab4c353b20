//! Tests providers that depend on others: a proxy that forwards certificates, or a slow issuer.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tollgate_core::route::Match;

use super::tests::{request, require, rule};
use super::*;
use crate::jwks::{KeySet, KeyStore};
use crate::jwt::test_issuer::{NOW, SigningKey, at, claims, key_set, test_settings};
use crate::jwt::{RevocationList, Settings};
use crate::reasons;
use crate::{
    Algorithm, CertificateSettings, Certificates, CredentialSource, DenialKind, Headers,
    Requirement,
};

/// E15: the header is ignored from untrusted peers.
#[test]
fn certificate_header_requires_trusted_proxy() {
    let names = vec!["spiffe://prod/".to_owned()];
    let settings = CertificateSettings {
        source: crate::CertificateSource::Xfcc,
        ..CertificateSettings::new("mesh".into(), names)
    };
    let trusted_proxies = ["spiffe://prod/gateway", "10.0.0.0/8"];
    let trusted_proxies =
        trusted_proxies.map(|text| crate::TrustedProxy::parse(text).unwrap()).into();
    let kind = ProviderKind::Certificate {
        certificates: Certificates::new(settings).unwrap(),
        trusted_proxies,
    };
    let providers = vec![Provider { name: "mesh".into(), kind }];
    let rule = rule("all", require(Requirement::Provider(0)));
    let routes = [(Match::default(), Arc::new(rule))];
    let authorizer = super::tests::authorizer(&routes, providers);
    let value = &b"Hash=1;URI=spiffe://prod/billing"[..];
    for (principal, source, is_allowed) in [
        (Some("spiffe://prod/gateway"), "192.0.2.1", true),
        (None, "10.0.0.7", true),
        (None, "192.0.2.1", false),
        (None, "", false),
        (Some("spiffe://prod/billing"), "192.0.2.1", false),
        (Some("spiffe://prod/gateway/x"), "192.0.2.1", false),
    ] {
        let headers = Headers::merged(vec![("x-forwarded-client-cert", value)]);
        let request =
            AuthRequest { headers, principal, source: source.parse().ok(), ..request("/") };
        let verdict = authorizer.authorize(&request, at(NOW)).now_or_never().unwrap();
        assert_eq!(verdict.outcome.is_ok(), is_allowed, "{principal:?} {source}");
    }
}

/// E8: Envoy waits 200 ms, and its `failure_mode_allow` decides then.
#[tokio::test(start_paused = true)]
async fn providers_await_keys_concurrently() {
    /// An issuer that does not answer in time.
    struct SlowKeys(Arc<KeySet>);
    impl KeyStore for SlowKeys {
        fn current(&self) -> Result<Arc<KeySet>, crate::Unavailable> {
            Ok(Arc::clone(&self.0))
        }

        fn refresh_for_kid<'a>(
            &'a self,
            _: &'a str,
        ) -> BoxFuture<'a, Result<Arc<KeySet>, crate::Unavailable>> {
            let wait = tokio::time::sleep(Duration::from_millis(80)); // tidy: virtual time
            wait.map(|()| Err(crate::Unavailable(reasons::KEYS_NOT_REFRESHED))).boxed()
        }
    }

    let (known, unknown) =
        (SigningKey::new("a", Algorithm::Es256), SigningKey::new("b", Algorithm::Es256));
    let provider = |name: &str| {
        let settings = Settings { name: name.into(), ..test_settings() };
        let keys = Arc::new(SlowKeys(key_set(&[known.jwk()])));
        let revoked = Arc::<RevocationList>::default();
        let verifier = crate::jwt::Verifier::new(settings, keys, revoked, Arc::default());
        let sources = vec![CredentialSource::bearer()];
        Provider {
            name: name.into(),
            kind: ProviderKind::Token { sources, is_forwarded: false, verifier },
        }
    };
    let providers = ["a", "b", "c"].map(provider).into();
    let any = Requirement::Any((0..3).map(Requirement::Provider).collect());
    let routes = [(Match::default(), Arc::new(rule("all", require(any))))];
    let authorizer = super::tests::authorizer(&routes, providers);
    let token = format!("Bearer {}", unknown.token(&claims()));
    let headers = Headers::merged(vec![("authorization", token.as_bytes())]);
    let request = AuthRequest { headers, ..request("/") };
    let verdict =
        tokio::time::timeout(Duration::from_millis(100), authorizer.authorize(&request, at(NOW)));
    let denied = verdict.await.unwrap().outcome.unwrap_err();
    assert_eq!((denied.kind, denied.reason), (DenialKind::Unavailable, "keys_not_refreshed"));
}
