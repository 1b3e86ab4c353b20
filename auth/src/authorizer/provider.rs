//! Authentication providers and their per-request results.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::time::Wall;
use tollgate_runtime::boxed::out_of_line;

use super::{HttpProvider, opaque_token};
use crate::api_key::KeyLookup;
use crate::introspection::Introspector;
use crate::jwt::{self, Token};
use crate::reasons;
use crate::{
    ApiKeys, AuthRequest, AuthnOutcome, AuthnResult, Carrier, Certificates, CredentialError,
    CredentialSource, Fingerprint, SetCookies, TrustedProxy,
};

/// An authentication provider.
pub struct Provider {
    /// The provider's name in the configuration.
    pub name: Arc<str>,
    /// The provider's kind and settings.
    pub kind: ProviderKind,
}

/// How a provider authenticates clients.
#[expect(clippy::large_enum_variant, reason = "there are a few of them, and none moves")]
pub enum ProviderKind {
    /// By JWT.
    Token {
        /// The credential's possible locations in a request.
        sources: Vec<CredentialSource>,
        /// Whether the upstream gets it, too.
        is_forwarded: bool,
        /// Verifies the token.
        verifier: jwt::Verifier,
    },
    /// By a token that its issuer is asked about.
    Introspection {
        /// The credential's possible locations in a request.
        sources: Vec<CredentialSource>,
        /// Whether the upstream gets it, too.
        is_forwarded: bool,
        /// Asks the issuer.
        introspector: Arc<Introspector>,
        /// The tokens that operators have revoked.
        revocations: Arc<dyn jwt::Revocations>,
    },
    /// By asking the operator's own service.
    Http(HttpProvider),
    /// By API key.
    ApiKey {
        /// The credential's possible locations in a request.
        sources: Vec<CredentialSource>,
        /// Whether the upstream gets it, too.
        is_forwarded: bool,
        /// Verifies the key.
        keys: ApiKeys,
    },
    /// By their certificates.
    Certificate {
        /// Maps certificates to identities.
        certificates: Certificates,
        /// Proxies trusted to forward certificates in headers.
        trusted_proxies: Vec<TrustedProxy>,
    },
}

/// The providers beside the one that authenticates.
#[derive(Clone, Copy)]
pub(super) struct Peers<'a> {
    /// Its certificate providers declare the proxies that may report a bound token's certificate.
    pub(super) all: &'a [Provider],
    /// The providers of the request's route.
    pub(super) of_route: &'a [&'a Provider],
}

/// One provider's attempt to authenticate a request.
pub(super) struct AuthnAttempt<'a> {
    pub(super) outcome: AuthnOutcome,
    /// The credential that the provider examined.
    credential: Option<Cow<'a, str>>,
    /// The credential is not meant for this provider.
    is_foreign: bool,
    /// The credential is invalid as an API key, even if another provider's result prevails.
    pub(super) is_wrong_key: bool,
    carrier: Option<Carrier<'a>>,
    /// Further carriers of the same credential.
    copies: Box<[Carrier<'a>]>,
    /// Whether the upstream gets them, too.
    is_forwarded: bool,
    /// What the provider's service has set for this request.
    pub(super) cookies: SetCookies,
}

impl<'a> AuthnAttempt<'a> {
    pub(super) fn new(result: AuthnResult) -> Self {
        let is_wrong_key = matches!(result, AuthnResult::Invalid(CredentialError::Key(_)));
        let outcome = AuthnOutcome::new(result);
        Self {
            outcome,
            credential: None,
            is_foreign: false,
            is_wrong_key,
            carrier: None,
            copies: Box::default(),
            is_forwarded: false,
            cookies: SetCookies::default(),
        }
    }

    pub(super) fn with_credential(
        found: Credential<'a>,
        result: AuthnResult,
        is_foreign: bool,
    ) -> Self {
        let Credential { text, carrier, copies, .. } = found;
        Self { credential: Some(text), is_foreign, carrier, copies, ..Self::new(result) }
    }

    #[inline]
    pub(super) fn forwarded_if(self, is_forwarded: bool) -> Self {
        Self { is_forwarded, ..self }
    }

    pub(super) fn with_cookies(self, cookies: SetCookies) -> Self {
        Self { cookies, ..self }
    }

    fn carriers(&self) -> impl Iterator<Item = &Carrier<'a>> {
        self.carrier.iter().chain(&self.copies)
    }
}

impl Provider {
    /// Authenticates a request.
    pub(super) async fn authenticate<'a>(
        &'a self,
        request: &AuthRequest<'a>,
        peers: Peers<'_>,
        now: Wall,
    ) -> AuthnAttempt<'a> {
        match &self.kind {
            ProviderKind::Certificate { certificates, trusted_proxies } => {
                identify_certificate(certificates, trusted_proxies, request)
            }
            ProviderKind::Introspection { sources, is_forwarded, introspector, revocations } => {
                let found = match find(sources, request) {
                    Ok(found) => found,
                    Err(result) => return AuthnAttempt::new(result),
                };
                let (revocations, text) = (&**revocations, &*found.text);
                let verify =
                    || opaque_token::verify(introspector, revocations, text, request, peers, now);
                let result = out_of_line(verify).await;
                let foreign =
                    AuthnResult::Invalid(CredentialError::Refused(reasons::FOREIGN_TOKEN));
                let (is_foreign, result) = (result.is_none(), result.unwrap_or(foreign));
                AuthnAttempt::with_credential(found, result, is_foreign).forwarded_if(*is_forwarded)
            }
            ProviderKind::Http(http) => {
                out_of_line(|| http.authenticate(request, peers, now)).await
            }
            ProviderKind::Token { sources, is_forwarded, verifier } => match find(sources, request)
            {
                Ok(found) => {
                    let (result, is_foreign) =
                        verify(verifier, &found.text, request, peers.all, now).await;
                    AuthnAttempt::with_credential(found, result, is_foreign)
                        .forwarded_if(*is_forwarded)
                }
                Err(result) => AuthnAttempt::new(result),
            },
            ProviderKind::ApiKey { sources, is_forwarded, keys } => match find(sources, request) {
                Ok(found) => {
                    let KeyLookup { result, is_foreign } = match found.source.has_scheme("Basic") {
                        true => keys.identify_basic(&found.text, request, now),
                        false => keys.identify(&found.text, request, now),
                    };
                    AuthnAttempt::with_credential(found, result, is_foreign)
                        .forwarded_if(*is_forwarded)
                }
                Err(result) => AuthnAttempt::new(result),
            },
        }
    }

    pub(super) fn sources(&self) -> &[CredentialSource] {
        match &self.kind {
            ProviderKind::Certificate { .. } => &[],
            ProviderKind::Http(http) => &http.service.sources,
            ProviderKind::Token { sources, .. }
            | ProviderKind::Introspection { sources, .. }
            | ProviderKind::ApiKey { sources, .. } => sources,
        }
    }

    /// Headers in which it finds credentials, in lower case.
    pub(super) fn headers(&self) -> Vec<&str> {
        match &self.kind {
            ProviderKind::Certificate { certificates, .. } => {
                certificates.header().into_iter().collect()
            }
            _ => self.sources().iter().filter_map(CredentialSource::header).collect(),
        }
    }
}

fn identify_certificate<'a>(
    certificates: &'a Certificates,
    trusted_proxies: &[TrustedProxy],
    request: &AuthRequest<'a>,
) -> AuthnAttempt<'a> {
    let is_trusted = !certificates.is_in_header()
        || trusted_proxies.iter().any(|proxy| proxy.is_sender(request));
    // A header from an untrusted peer is ignored and stripped.
    let outcome = if is_trusted {
        certificates.authenticate(request)
    } else {
        AuthnOutcome::new(AuthnResult::Missing)
    };
    AuthnAttempt {
        outcome: AuthnOutcome { is_ambient: true, ..outcome },
        carrier: certificates.header().map(Carrier::Header),
        is_forwarded: is_trusted && certificates.is_forwarded(),
        ..AuthnAttempt::new(AuthnResult::Missing)
    }
}

/// The carriers of credentials that the upstream must not see. If several providers examined one,
/// the provider that verified it decides.
pub(super) fn carriers_to_strip<'a>(attempts: &[AuthnAttempt<'a>]) -> Vec<Carrier<'a>> {
    let is_retained = |carrier: Carrier<'_>| {
        let decides =
            |one: &AuthnAttempt<'_>| matches!(one.outcome.result, AuthnResult::Verified(_));
        attempts.iter().any(|one| {
            one.is_forwarded && one.carriers().any(|own| *own == carrier) && decides(one)
        })
    };
    let mut stripped = Vec::new();
    for attempt in attempts.iter().filter(|one| !one.is_forwarded) {
        for carrier in attempt.carriers() {
            if !is_retained(*carrier) {
                stripped.push(*carrier);
            }
        }
    }
    stripped
}

/// A credential, and what carries it.
pub(super) struct Credential<'a> {
    pub(super) text: Cow<'a, str>,
    carrier: Option<Carrier<'a>>,
    copies: Box<[Carrier<'a>]>,
    pub(super) source: &'a CredentialSource,
}

/// The single credential in these sources, or the result to report instead.
pub(super) fn find<'a>(
    sources: &'a [CredentialSource],
    request: &AuthRequest<'a>,
) -> Result<Credential<'a>, AuthnResult> {
    let mut found: Option<Credential<'a>> = None;
    for source in sources {
        let Some(text) = source.find(request).map_err(AuthnResult::Invalid)? else { continue };
        let carrier = source.carrier(request);
        match &mut found {
            None => found = Some(Credential { text, carrier, copies: Box::default(), source }),
            Some(first) if first.text == text => {
                first.copies = first.copies.iter().copied().chain(carrier).collect();
            }
            Some(_) => {
                let several = CredentialError::Malformed(reasons::SEVERAL_CREDENTIALS);
                return Err(AuthnResult::Invalid(several));
            }
        }
    }
    found.ok_or(AuthnResult::Missing)
}

/// Verifies a token; also returns whether it belongs to another issuer.
async fn verify(
    verifier: &jwt::Verifier,
    text: &str,
    request: &AuthRequest<'_>,
    providers: &[Provider],
    now: Wall,
) -> (AuthnResult, bool) {
    let token = match Token::new(text.as_bytes()) {
        Ok(token) => token,
        Err(error) => return (AuthnResult::Invalid(error.into()), false),
    };
    let result = match verifier.verify(&token, now).await {
        jwt::Verification::Verified(verified) => {
            match verified.bound_to().map(|bound| check_binding(bound, request, providers)) {
                None | Some(Ok(())) => AuthnResult::Verified(Arc::clone(verified.identity())),
                Some(Err(error)) => AuthnResult::Invalid(error.into()),
            }
        }
        jwt::Verification::Refused(error) => AuthnResult::Invalid(error.into()),
        jwt::Verification::Unavailable(unavailable) => AuthnResult::Unavailable(unavailable),
        jwt::Verification::Foreign => return (AuthnResult::Missing, true),
    };
    (result, false)
}

/// Checks that the client has the certificate to which its token is bound (RFC 8705 §3). A trusted
/// proxy's header takes precedence, because the connection's certificate is then the proxy's own.
pub(super) fn check_binding(
    bound_to: &[u8],
    request: &AuthRequest<'_>,
    providers: &[Provider],
) -> Result<(), jwt::JwtError> {
    let mut presented = Vec::new();
    for provider in providers {
        if let ProviderKind::Certificate { certificates, trusted_proxies } = &provider.kind
            && trusted_proxies.iter().any(|proxy| proxy.is_sender(request))
        {
            presented.extend(certificates.forwarded_fingerprint(&request.headers));
        }
    }
    if presented.is_empty() {
        presented.extend(request.certificate.and_then(Fingerprint::parse));
    }
    if presented.is_empty() {
        Err(jwt::JwtError::NoCertificate)
    } else if presented.iter().all(|fingerprint| fingerprint.as_bytes() == bound_to) {
        Ok(())
    } else {
        Err(jwt::JwtError::OtherCertificate)
    }
}

/// Assigns a credential that several providers examined to the one with the most favourable result;
/// the others report it missing. Providers that consider it foreign abstain, and if all do, it is
/// invalid.
pub(super) fn deduplicate(attempts: &mut [AuthnAttempt<'_>]) {
    for at in 0..attempts.len() {
        let Some(own) = attempts.get(at).filter(|own| own.credential.is_some()) else { continue };
        let mut others = attempts
            .iter()
            .enumerate()
            .filter(|(other, one)| *other != at && one.credential == own.credential);
        let (rank, is_foreign) = (rank(own), own.is_foreign);
        let is_outranked = others.any(|(other, one)| {
            let theirs = self::rank(one);
            theirs > rank || theirs == rank && other < at && !is_foreign
        });
        let Some(own) = attempts.get_mut(at) else { continue };
        match (is_outranked, is_foreign) {
            (true, _) => own.outcome.result = AuthnResult::Missing,
            (false, true) => {
                if matches!(own.outcome.result, AuthnResult::Missing) {
                    own.outcome.result = AuthnResult::Invalid(jwt::JwtError::UnknownIssuer.into());
                }
                // This provider now owns the credential.
                own.is_foreign = false;
            }
            (false, false) => {}
        }
    }
}

/// The highest result counts, which is mostly the most favourable to the credential.
const fn rank(attempt: &AuthnAttempt<'_>) -> u8 {
    match &attempt.outcome.result {
        _ if attempt.is_foreign => 0,
        AuthnResult::Missing => 0,
        // Only a provider that the token is meant for gets this far.
        AuthnResult::Invalid(CredentialError::Token(jwt::JwtError::Expired)) => 2,
        // No other provider overrules a revocation.
        AuthnResult::Invalid(CredentialError::Token(jwt::JwtError::Revoked)) => 5,
        AuthnResult::Invalid(_) => 1,
        AuthnResult::Unavailable(_) => 3,
        AuthnResult::Verified(_) => 4,
    }
}
