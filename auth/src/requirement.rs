//! A route's authentication requirement: a combination of providers.
//!
//! Providers run first and their results are combined here, so the rules are pure functions:
//!
//! | | |
//! |---|---|
//! | `any` | the one thing that was shown; two are refused, because nobody knows which of them an upstream takes |
//! | `all` | everything; the worst answer of any counts |
//! | allowed to be missing | only nothing at all becomes the anonymous identity; what was shown and does not count never does (CVE-2021-21378) |
//!
//! A client certificate belongs to the connection: in `any` it counts only if the request carries
//! no credential.

use std::sync::Arc;

use crate::reasons;
use crate::{AuthnResult, CredentialError, Identity, IdentityField};

/// The authentication that a route requires. Providers are referenced by index.
#[derive(Clone, Debug, PartialEq)]
pub enum Requirement {
    /// A credential that this provider accepts.
    Provider(usize),
    /// At least one requirement must be met.
    Any(Vec<Requirement>),
    /// Every requirement must be met. The first supplies the identity; the others fill in a missing
    /// user, email, client and claims.
    All(Vec<Requirement>),
    /// Like `All`, but each of these fields comes from the requirement at its index.
    AllFrom(Vec<Requirement>, Box<[(IdentityField, usize)]>),
    /// The inner requirement, whose identity must have all these scopes.
    Scoped(Box<Requirement>, Arc<[Box<str>]>),
    /// The inner requirement, or this identity if no credential is presented.
    Optional(Box<Requirement>, Arc<Identity>),
}

/// A provider's result, and whether its credential belongs to the connection.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthnOutcome {
    /// The provider's result.
    pub result: AuthnResult,
    /// The credential comes from the connection, not the request.
    pub is_ambient: bool,
    /// A certificate matched only by a wildcard, or by another name than its principal.
    pub is_indirect: bool,
}

impl AuthnOutcome {
    /// The outcome for a credential in the request.
    pub const fn new(result: AuthnResult) -> Self {
        Self { result, is_ambient: false, is_indirect: false }
    }
}

impl Requirement {
    /// The providers that must have been tried, each once.
    pub fn providers(&self) -> Vec<usize> {
        let mut all = Vec::new();
        self.add_providers(&mut all);
        all.sort_unstable();
        all.dedup();
        all
    }

    fn add_providers(&self, all: &mut Vec<usize>) {
        match self {
            Self::Provider(provider) => all.push(*provider),
            Self::Any(each) | Self::All(each) | Self::AllFrom(each, _) => {
                each.iter().for_each(|one| one.add_providers(all));
            }
            Self::Scoped(one, _) | Self::Optional(one, _) => one.add_providers(all),
        }
    }

    /// Combines the providers' results.
    pub fn evaluate(&self, outcome_of: &dyn Fn(usize) -> AuthnOutcome) -> AuthnOutcome {
        match self {
            Self::Provider(provider) => outcome_of(*provider),
            Self::Any(each) => any(each, outcome_of),
            Self::All(each) => all(each.iter().map(|one| one.evaluate(outcome_of)), &[]),
            Self::AllFrom(each, from) => all(each.iter().map(|it| it.evaluate(outcome_of)), from),
            Self::Scoped(one, scopes) => require_scopes(one.evaluate(outcome_of), scopes),
            Self::Optional(one, anonymous) => match one.evaluate(outcome_of) {
                missing @ AuthnOutcome { result: AuthnResult::Missing, .. } => {
                    AuthnOutcome { result: AuthnResult::Verified(Arc::clone(anonymous)), ..missing }
                }
                other => other,
            },
        }
    }
}

fn require_scopes(outcome: AuthnOutcome, scopes: &[Box<str>]) -> AuthnOutcome {
    match &outcome.result {
        AuthnResult::Verified(it) if !scopes.iter().all(|scope| it.scopes.contains(scope)) => {
            let error = CredentialError::Suspended(reasons::REQUIREMENT_SCOPE);
            AuthnOutcome { result: AuthnResult::Invalid(error), ..outcome }
        }
        _ => outcome,
    }
}

fn any(branches: &[Requirement], outcome_of: &dyn Fn(usize) -> AuthnOutcome) -> AuthnOutcome {
    let each = branches.iter().map(|one| one.evaluate(outcome_of));
    let is_present = |one: &AuthnOutcome| one.result != AuthnResult::Missing;
    let (ambient, presented): (Vec<_>, Vec<_>) =
        each.filter(is_present).partition(|one| one.is_ambient);
    if presented.len() > 1 {
        return covering_branch(branches, outcome_of);
    }
    let best = presented.into_iter().next().or_else(|| ambient.into_iter().min_by_key(preference));
    best.unwrap_or(AuthnOutcome::new(AuthnResult::Missing))
}

/// Branches may share providers. One that examines every credential leaves nothing ambiguous.
#[cold]
fn covering_branch(
    branches: &[Requirement],
    outcome_of: &dyn Fn(usize) -> AuthnOutcome,
) -> AuthnOutcome {
    let is_presented = |one: &AuthnOutcome| !one.is_ambient && one.result != AuthnResult::Missing;
    let mut presented: Vec<_> = branches.iter().flat_map(Requirement::providers).collect();
    presented.retain(|provider| is_presented(&outcome_of(*provider)));
    let covering = branches.iter().filter(|branch| {
        let own = branch.providers();
        presented.iter().all(|provider| own.contains(provider))
    });
    let outcomes = covering.map(|branch| branch.evaluate(outcome_of)).filter(is_presented);
    let several = CredentialError::Malformed(reasons::SEVERAL_CREDENTIALS);
    let best = outcomes.min_by_key(|one| !matches!(one.result, AuthnResult::Verified(_)));
    best.unwrap_or(AuthnOutcome::new(AuthnResult::Invalid(several)))
}

/// The first valid outcome wins, but a certificate's listed principal comes before its other names.
const fn preference(outcome: &AuthnOutcome) -> u8 {
    match outcome.result {
        AuthnResult::Verified(_) if !outcome.is_indirect => 0,
        AuthnResult::Verified(_) => 1,
        _ => 2,
    }
}

fn all(
    each: impl Iterator<Item = AuthnOutcome>,
    sources: &[(IdentityField, usize)],
) -> AuthnOutcome {
    let each: Vec<_> = each.collect();
    let is_ambient = each.iter().all(|one| one.is_ambient);
    let worst = each.iter().max_by_key(|one| severity(&one.result));
    let result = match worst.map(|worst| &worst.result) {
        None => AuthnResult::Missing,
        Some(AuthnResult::Verified(_)) => AuthnResult::Verified(merge_identities(&each, sources)),
        Some(worst) => worst.clone(),
    };
    AuthnOutcome { result, is_ambient, is_indirect: each.iter().any(|one| one.is_indirect) }
}

const fn severity(result: &AuthnResult) -> u8 {
    match result {
        AuthnResult::Verified(_) => 0,
        AuthnResult::Missing => 1,
        AuthnResult::Unavailable(_) => 2,
        AuthnResult::Invalid(_) => 3,
    }
}

fn merge_identities(each: &[AuthnOutcome], sources: &[(IdentityField, usize)]) -> Arc<Identity> {
    let verified = each.iter().filter_map(|one| match &one.result {
        AuthnResult::Verified(identity) => Some(identity),
        _ => None,
    });
    let verified: Vec<_> = verified.collect();
    let mut merged = Identity::merge(&verified);
    for (field, source) in sources {
        verified.get(*source).into_iter().for_each(|source| merged.take(*field, source));
    }
    Arc::new(merged)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Unavailable;

    fn verified(user: &str) -> AuthnResult {
        AuthnResult::Verified(Arc::new(Identity { user: Some(user.into()), ..Identity::default() }))
    }

    const INVALID: AuthnResult =
        AuthnResult::Invalid(CredentialError::Refused(reasons::EXPIRED_KEY));
    const UNAVAILABLE: AuthnResult =
        AuthnResult::Unavailable(Unavailable(reasons::KEYS_NOT_FETCHED));

    fn resolve(requirement: &Requirement, results: &[AuthnResult]) -> AuthnResult {
        requirement
            .evaluate(&|at| AuthnOutcome {
                is_indirect: false,
                result: results[at].clone(),
                is_ambient: false,
            })
            .result
    }

    fn providers(count: usize) -> Vec<Requirement> {
        (0..count).map(Requirement::Provider).collect()
    }

    fn optional(requirement: Requirement) -> Requirement {
        Requirement::Optional(Box::new(requirement), Arc::new(Identity::anonymous(None)))
    }

    fn scoped(requirement: Requirement) -> Requirement {
        Requirement::Scoped(Box::new(requirement), ["a".into(), "b".into()].into())
    }

    #[test]
    fn any_uses_the_presented_credential() {
        let either = Requirement::Any(providers(2));
        assert_eq!(resolve(&either, &[AuthnResult::Missing, verified("a")]), verified("a"));
        assert_eq!(resolve(&either, &[INVALID, AuthnResult::Missing]), INVALID);
        assert_eq!(resolve(&either, &[AuthnResult::Missing, UNAVAILABLE]), UNAVAILABLE);
        assert_eq!(
            resolve(&either, &[AuthnResult::Missing, AuthnResult::Missing]),
            AuthnResult::Missing
        );
    }

    /// A5.
    #[test]
    fn mixed_credential_kinds_are_refused() {
        let either = Requirement::Any(providers(2));
        for results in
            [[verified("a"), verified("b")], [verified("a"), INVALID], [INVALID, UNAVAILABLE]]
        {
            let several =
                AuthnResult::Invalid(CredentialError::Malformed(reasons::SEVERAL_CREDENTIALS));
            assert_eq!(resolve(&either, &results), several);
        }
    }

    #[test]
    fn all_requires_and_merges_every_identity() {
        let all = Requirement::All(providers(2));
        assert_eq!(resolve(&all, &[verified("a"), AuthnResult::Missing]), AuthnResult::Missing);
        assert_eq!(resolve(&all, &[UNAVAILABLE, AuthnResult::Missing]), UNAVAILABLE);
        assert_eq!(resolve(&all, &[UNAVAILABLE, INVALID]), INVALID);
        let service = Identity {
            user: Some("other".into()),
            client: Some("billing".into()),
            tier: Some("gold".into()),
            ..Identity::default()
        };
        let AuthnResult::Verified(merged) =
            resolve(&all, &[verified("a"), AuthnResult::Verified(Arc::new(service))])
        else {
            panic!("both are known");
        };
        assert_eq!(merged.user.as_deref(), Some("a"));
        assert_eq!(
            (merged.client.as_deref(), merged.tier.as_deref()),
            (Some("billing"), Some("gold"))
        );
    }

    #[test]
    fn all_keeps_a_later_tokens_claims() {
        let unusable = |field| crate::UnusableClaim {
            field,
            path: "c".into(),
            error: crate::ValueError::Object,
        };
        let token = Identity {
            claims: Some(Arc::default()),
            unusable: vec![unusable(IdentityField::User), unusable(IdentityField::Client)],
            ..Identity::default()
        };
        let results = [verified("a"), AuthnResult::Verified(Arc::new(token))];
        let AuthnResult::Verified(merged) = resolve(&Requirement::All(providers(2)), &results)
        else {
            panic!("both are valid");
        };
        assert!(merged.claims.is_some());
        assert_eq!(merged.unusable, [unusable(IdentityField::Client)]);
    }

    #[test]
    fn each_credential_needs_its_own_scopes() {
        let with = |scopes: &[&str]| {
            let scopes = scopes.iter().map(|it| (*it).into()).collect();
            AuthnResult::Verified(Arc::new(Identity { scopes, ..Identity::default() }))
        };
        let second = scoped(Requirement::Provider(1));
        let both = optional(Requirement::All(vec![Requirement::Provider(0), second]));
        let refused = AuthnResult::Invalid(CredentialError::Suspended(reasons::REQUIREMENT_SCOPE));
        assert_eq!(resolve(&both, &[with(&["a", "b"]), with(&["a"])]), refused);
        assert_eq!(resolve(&both, &[AuthnResult::Missing, with(&[])]), refused);
        assert!(matches!(
            resolve(&both, &[with(&[]), with(&["b", "a"])]),
            AuthnResult::Verified(_)
        ));
    }

    #[test]
    fn request_credential_overrides_client_certificate() {
        let either = Requirement::Any(providers(2));
        let evaluate = |token: AuthnResult| {
            let results = [verified("service"), token];
            either
                .evaluate(&|at| AuthnOutcome {
                    is_indirect: false,
                    result: results[at].clone(),
                    is_ambient: at == 0,
                })
                .result
        };
        assert_eq!(evaluate(AuthnResult::Missing), verified("service"));
        assert_eq!(evaluate(verified("a")), verified("a"));
        assert_eq!(evaluate(INVALID), INVALID);
    }

    fn any_result() -> impl Strategy<Value = AuthnResult> {
        prop_oneof![
            Just(AuthnResult::Missing),
            Just(INVALID),
            Just(UNAVAILABLE),
            Just(verified("a"))
        ]
    }

    fn any_requirement() -> impl Strategy<Value = Requirement> {
        let leaf = (0..4_usize).prop_map(Requirement::Provider);
        leaf.prop_recursive(3, 12, 3, |inner| {
            let each = || proptest::collection::vec(inner.clone(), 1..4);
            prop_oneof![
                each().prop_map(Requirement::Any),
                each().prop_map(Requirement::All),
                inner.clone().prop_map(optional),
                inner.clone().prop_map(scoped),
            ]
        })
    }

    proptest! {
        /// P3: an invalid credential never becomes anonymous.
        #[test]
        fn presented_credential_is_never_anonymous(
            requirement in any_requirement(),
            results in proptest::collection::vec(any_result(), 4),
        ) {
            let providers = requirement.providers();
            let is_present = providers.iter().all(|at| results[*at] != AuthnResult::Missing);
            if let AuthnResult::Verified(identity) = resolve(&requirement, &results) {
                prop_assert!(!(is_present && identity.is_anonymous));
            }
        }

        #[test]
        fn failed_providers_never_authenticate(
            requirement in any_requirement(),
            results in proptest::collection::vec(prop_oneof![Just(INVALID), Just(UNAVAILABLE)], 4),
        ) {
            prop_assert!(!matches!(resolve(&requirement, &results), AuthnResult::Verified(_)));
        }
    }
}
