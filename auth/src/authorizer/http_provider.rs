//! Decides when the service of an `http` provider is asked, and about what.
//!
//! | the provider | is asked |
//! |---|---|
//! | with `from` | about a credential that is no other provider's; without one, only for the denial |
//! | without `from` | last, about the caller that the route's other providers have verified |

use std::sync::Arc;

use futures_util::future::join_all;
use quick_cache::sync::Cache;
use tollgate_core::path::{PathOptions, normalize};
use tollgate_core::time::Wall;
use tollgate_runtime::share::CallerId;

use super::opaque_token::{is_imported_key, verifies_locally, with_proof};
use super::provider::{AuthnAttempt, Peers, deduplicate, find};
use super::{AuthVerdict, Authorizer, Provider, ProviderKind, RouteAccess};
use crate::api_key::basic;
use crate::introspection::{Digest, Introspector, Protocol, Question, SentPart, ServiceSettings};
use crate::jwt::Revocations;
use crate::minted::MintedToken;
use crate::{
    AuthRequest, AuthnOutcome, AuthnResult, CredentialError, Denial, Identity, Requirement,
    SetCookies, Unavailable, reasons,
};

/// Credentials that are remembered as accepted; about 100 bytes each.
const ACCEPTED_MAX: usize = 65_536;

/// A provider that asks the operator's own session or policy service.
pub struct HttpProvider {
    pub(super) service: ServiceSettings,
    is_forwarded: bool,
    /// The forms of paths that all upstreams read as Tollgate does.
    literal: PathOptions,
    pub(super) introspector: Arc<Introspector>,
    revocations: Arc<dyn Revocations>,
    /// A question about one of these is not part of a flood, even if its path is new.
    accepted: Cache<Digest, Option<CallerId>>,
}

/// On whose behalf a service is asked.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Nobody,
    /// A credential, and the index of its location.
    Credential(&'a str, usize),
    Caller(&'a Identity),
}

impl HttpProvider {
    /// `introspector` calls `service`.
    pub fn new(
        service: ServiceSettings,
        is_forwarded: bool,
        literal: PathOptions,
        introspector: Arc<Introspector>,
        revocations: Arc<dyn Revocations>,
    ) -> Self {
        Self {
            service,
            is_forwarded,
            literal,
            introspector,
            revocations,
            accepted: Cache::new(ACCEPTED_MAX),
        }
    }

    pub(super) async fn authenticate<'a>(
        &'a self,
        request: &AuthRequest<'a>,
        peers: Peers<'_>,
        now: Wall,
    ) -> AuthnAttempt<'a> {
        let sources = &self.service.sources;
        let mut cookies = SetCookies::default();
        if sources.is_empty() && peers.of_route.is_empty() {
            let result = self.ask(Subject::Nobody, request, peers.all, now, &mut cookies).await;
            return AuthnAttempt::new(result).with_cookies(cookies);
        }
        let found = match find(sources, request) {
            Ok(found) => found,
            Err(result) => return AuthnAttempt::new(result),
        };
        let password = found.source.has_scheme("Basic").then(|| basic::key(&found.text)).flatten();
        let is_foreign = match (is_foreign(&found.text, peers), password) {
            (Ok(false), Some(password)) => is_foreign(&password, peers),
            (is_foreign, _) => is_foreign,
        };
        let result = match is_foreign {
            Ok(true) => AuthnResult::Invalid(CredentialError::Refused(reasons::FOREIGN_TOKEN)),
            Ok(false) => {
                let from = sources.iter().position(|it| it == found.source).unwrap_or_default();
                let subject = Subject::Credential(&found.text, from);
                self.ask(subject, request, peers.all, now, &mut cookies).await
            }
            Err(unavailable) => AuthnResult::Unavailable(unavailable),
        };
        AuthnAttempt::with_credential(found, result, is_foreign == Ok(true))
            .forwarded_if(self.is_forwarded)
            .with_cookies(cookies)
    }

    /// Adds to `cookies` what the service sets when it allows.
    async fn ask(
        &self,
        subject: Subject<'_>,
        request: &AuthRequest<'_>,
        providers: &[Provider],
        now: Wall,
        cookies: &mut SetCookies,
    ) -> AuthnResult {
        if self.revocations.is_cut_off() {
            return AuthnResult::Unavailable(Unavailable(reasons::STALE_REVOCATIONS));
        }
        let texts = match self.questions(subject, request, providers) {
            Ok(texts) => texts,
            Err(error) => return AuthnResult::Invalid(error),
        };
        let mut first: Option<Arc<Identity>> = None;
        for text in &texts {
            match (self.lookup(text, subject, request, now, cookies).await, &first) {
                (AuthnResult::Verified(identity), None) => first = Some(identity),
                (AuthnResult::Verified(other), Some(first)) if other.is_same_caller(first) => {}
                (AuthnResult::Verified(_), Some(_)) => return AuthnResult::Invalid(AMBIGUOUS),
                (refused, _) => return refused,
            }
        }
        first.map_or(AuthnResult::Invalid(AMBIGUOUS), AuthnResult::Verified)
    }

    /// One question for each way in which an upstream may read the path, if that is sent.
    fn questions(
        &self,
        subject: Subject<'_>,
        request: &AuthRequest<'_>,
        providers: &[Provider],
    ) -> Result<Vec<String>, CredentialError> {
        let sent = &self.service.sent;
        let hidden = match sent.contains(&SentPart::Query) {
            true => providers.iter().flat_map(Provider::sources).collect(),
            false => Vec::new(),
        };
        let caller = if let Subject::Caller(caller) = subject { Some(caller) } else { None };
        let mut question = Question::new(sent, request, caller, &hidden)?;
        if let Subject::Credential(text, from) = subject {
            question.credential = Some(text.to_owned());
            question.from = from;
        }
        if !sent.contains(&SentPart::Path) {
            return Ok(vec![question.to_text()?]);
        }
        let parsed;
        let path = match request.normalized {
            Some(target) => target.path,
            None => {
                parsed = normalize(request.target, PathOptions::ALL).map_err(|_| AMBIGUOUS)?;
                &parsed
            }
        };
        let mut others = path.alternatives().map_err(|_| AMBIGUOUS)?;
        if path.matched().contains(['%', ';']) {
            others.extend(path.other_splits(self.literal));
        }
        let mut texts = Vec::new();
        for path in [path.matched().to_owned()].into_iter().chain(others) {
            question.path = Some(path);
            texts.push(question.to_text()?);
        }
        Ok(texts)
    }

    /// The answer to one question, from the cache or from the service.
    async fn lookup(
        &self,
        text: &str,
        subject: Subject<'_>,
        request: &AuthRequest<'_>,
        now: Wall,
        cookies: &mut SetCookies,
    ) -> AuthnResult {
        let introspector = &self.introspector;
        let outcome = match (introspector.cached(text, now), subject) {
            (Ok(outcome), _) => outcome,
            (Err(miss), Subject::Credential(credential, _)) => {
                let digest = introspector.digest(credential);
                let miss = self.accepted.get(&digest).map_or(miss, |caller| miss.trusted(caller));
                let outcome = introspector.introspect(text, miss, request.source, now).await;
                match &outcome {
                    Ok(Ok(token)) => self.accepted.insert(digest, token.identity.caller_id()),
                    Ok(Err(error)) if Denial::from(error.clone()).status() != 403 => {
                        self.accepted.remove(&digest);
                    }
                    _ => {}
                }
                outcome
            }
            (Err(miss), Subject::Caller(identity)) => {
                let miss = miss.trusted(identity.caller_id());
                introspector.introspect(text, miss, request.source, now).await
            }
            (Err(miss), Subject::Nobody) => {
                introspector.introspect(text, miss, request.source, now).await
            }
        };
        match outcome {
            Ok(Ok(token)) => {
                cookies.merge(token.cookies.clone());
                with_proof(&token.identity, text, introspector, request)
            }
            Ok(Err(refused)) => AuthnResult::Invalid(refused),
            Err(unavailable) => AuthnResult::Unavailable(unavailable),
        }
    }
}

const AMBIGUOUS: CredentialError = CredentialError::Malformed(reasons::AMBIGUOUS_ROUTE);

/// Whether a text is an API key, or a JWT that the route verifies itself.
fn is_foreign(text: &str, peers: Peers<'_>) -> Result<bool, Unavailable> {
    Ok(MintedToken::parse(text).is_some()
        || peers.of_route.iter().any(|provider| verifies_locally(provider, text))
        || is_imported_key(text, peers.all)?)
}

impl Provider {
    const fn http(&self) -> Option<&HttpProvider> {
        if let ProviderKind::Http(http) = &self.kind { Some(http) } else { None }
    }

    /// The provider, if it reads no credential and only judges the request.
    fn judge(&self) -> Option<&HttpProvider> {
        self.http().filter(|http| http.service.sources.is_empty())
    }
}

impl Authorizer {
    /// The name of a provider whose credentials only its own service can revoke.
    pub fn session_provider(&self) -> Option<&str> {
        let has_sessions = |it: &&Provider| it.http().is_some() && it.judge().is_none();
        self.providers.iter().find(has_sessions).map(|it| &*it.name)
    }

    /// Runs a route's providers concurrently, so that waits do not add up; then those that judge
    /// the caller. `indexes` has the index of each in `requirement`.
    pub(super) async fn run_several<'a>(
        &self,
        requirement: &Requirement,
        indexes: &[usize],
        of_route: &[&'a Provider],
        all: &[Provider],
        request: &AuthRequest<'a>,
        now: Wall,
    ) -> Vec<AuthnAttempt<'a>> {
        let run = |at: usize| of_route[at].authenticate(request, Peers { all, of_route }, now);
        let mut attempts = join_all((0..of_route.len()).map(run)).await;
        deduplicate(&mut attempts);
        if of_route.iter().all(|provider| provider.judge().is_none()) {
            return attempts;
        }
        // The caller is who the request would be if every judge allowed it.
        let presumed = requirement.evaluate(&|index| match indexes.binary_search(&index) {
            Ok(at) if of_route[at].judge().is_none() => attempts[at].outcome.clone(),
            _ => ambient(AuthnResult::Verified(Arc::new(Identity::approved()))),
        });
        // Judges that are not asked must not make several credentials look like none.
        if let AuthnResult::Invalid(CredentialError::Malformed(_)) = presumed.result {
            for (attempt, provider) in attempts.iter_mut().zip(of_route) {
                if provider.judge().is_some() {
                    attempt.outcome = ambient(presumed.result.clone());
                }
            }
        }
        let AuthnResult::Verified(caller) = presumed.result else { return attempts };
        let recorded =
            self.apply_record(self, Arc::clone(&caller), false, &mut AuthVerdict::undecided());
        let caller = recorded.unwrap_or(caller);
        let subject = if caller.is_anonymous { Subject::Nobody } else { Subject::Caller(&caller) };
        for (attempt, provider) in attempts.iter_mut().zip(of_route) {
            if let Some(judge) = provider.judge() {
                let asked = judge.ask(subject, request, all, now, &mut attempt.cookies);
                attempt.outcome = ambient(Box::pin(asked).await);
            }
        }
        attempts
    }

    /// Gives a request without a credential the response of its route's session service, such as
    /// a redirect to the login page. It stays denied, whatever the service says.
    pub(super) async fn ask_for_login(
        &self,
        newer: &Self,
        request: &AuthRequest<'_>,
        now: Wall,
        verdict: &mut AuthVerdict<'_>,
    ) {
        let Some(rule) = verdict.route.and_then(|id| self.rule(id)) else { return };
        let RouteAccess::Required { providers, .. } = &rule.access else { return };
        let own = providers.iter().filter_map(|index| self.providers.get(*index));
        let mut services = own.filter_map(|own| newer.provider(&own.name).unwrap_or(own).http());
        let lacking = services.find(|HttpProvider { service, .. }| {
            service.protocol == Protocol::ForwardAuth
                && !service.sources.is_empty()
                && matches!(find(&service.sources, request), Err(AuthnResult::Missing))
        });
        let Some(provider) = lacking else { return };
        let cookies = &mut verdict.cookies;
        let result = provider.ask(Subject::Nobody, request, &newer.providers, now, cookies).await;
        if let AuthnResult::Invalid(relayed @ CredentialError::Relayed(..)) = result {
            let reason = reasons::NO_CREDENTIALS.name();
            verdict.deny(rule.challenge(Denial { reason, ..Denial::from(relayed) }));
        }
    }
}

/// Like a certificate, a judge counts in `any` only if the request has no credential.
fn ambient(result: AuthnResult) -> AuthnOutcome {
    AuthnOutcome { is_ambient: true, ..AuthnOutcome::new(result) }
}
