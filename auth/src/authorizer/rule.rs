//! Per-route authorization rules.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use tollgate_core::error_code::ErrorCode;

use super::guards::EdgeGuards;
use crate::introspection::SentPart;
use crate::jwt::JwtError;
use crate::{
    CustomResponse, Denial, DenialKind, HeaderPolicy, Identity, Policy, Requirement, RouteLimit,
    network_contains, reasons,
};

const BEARER: &str = "Bearer";

/// The authorization rule of one route.
#[derive(Debug)]
pub struct Rule {
    /// Identifies the route in logs, metrics and proxy requests.
    pub id: Arc<str>,
    /// The only networks that may use the route; all, if there are none.
    pub allow_from: Box<[IpNet]>,
    /// The required authentication.
    pub access: RouteAccess,
    /// The parts of a request by which the services of its providers judge it.
    pub sent: Box<[SentPart]>,
    /// The URL of the protected-resource metadata, which challenges name (RFC 9728 §5.1).
    pub metadata_url: Option<Box<str>>,
    /// Scopes that the credential must all have.
    pub scopes: Vec<Box<str>>,
    /// All must hold for a request to be allowed.
    pub allow: Box<[Arc<Policy>]>,
    /// Evaluated and reported, but not enforced.
    pub shadow: Option<Arc<Policy>>,
    /// Header mutations for the upstream.
    pub header_policy: HeaderPolicy,
    /// Limits charged atomically for an allowed request.
    pub limits: Box<[RouteLimit]>,
    /// Whether requests pass when the ledger is unavailable.
    pub fails_open: bool,
    /// Whether the response lists the caller's quotas.
    pub shows_quotas: bool,
    /// Early access to service versions; the first matching policy wins.
    pub first: Box<[(Arc<str>, Arc<Policy>)]>,
    /// The guards that the edge applies.
    pub edge_guards: EdgeGuards,
}

/// The authentication that a route requires.
#[derive(Clone, Debug, PartialEq)]
pub enum RouteAccess {
    /// Credentials are ignored and every request is anonymous.
    Public,
    /// Every request is denied.
    Deny,
    /// The requirement must be met.
    Required {
        /// The combination of providers.
        requirement: Requirement,
        /// Indexes of those providers.
        providers: Box<[usize]>,
        /// The challenges of `WWW-Authenticate`; that of `Bearer` has no parameters yet.
        schemes: Box<[Cow<'static, str>]>,
    },
}

impl Rule {
    /// The rule of a route that everybody may use without limits.
    pub fn public(id: Arc<str>, header_policy: HeaderPolicy) -> Self {
        Self {
            id,
            allow_from: Box::default(),
            access: RouteAccess::Public,
            sent: Box::default(),
            metadata_url: None,
            scopes: Vec::new(),
            allow: Box::default(),
            shadow: None,
            header_policy,
            limits: Box::default(),
            fails_open: false,
            shows_quotas: false,
            first: Box::default(),
            edge_guards: EdgeGuards::default(),
        }
    }

    /// The expressions that decide whether a request passes and counts, and how much.
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Policy> {
        let of_limits = self.limits.iter().flat_map(RouteLimit::expressions);
        self.allow.iter().map(|it| &**it).chain(of_limits)
    }

    /// The keys of the [entries](tollgate_core::request_body) that the route reads.
    pub fn body_keys(&self) -> impl Iterator<Item = &str> {
        let first = self.first.iter().map(|(_, policy)| policy);
        let policies = self.allow.iter().chain(&self.shadow).chain(first);
        let of_limits = self.limits.iter().flat_map(RouteLimit::body_keys);
        policies.flat_map(|policy| policy.body_keys()).chain(of_limits)
    }

    /// Whether a client at this address may use the route.
    #[inline]
    pub(super) fn allows_source(&self, source: Option<IpAddr>) -> bool {
        let is_listed = |source| self.allow_from.iter().any(|it| network_contains(it, source));
        self.allow_from.is_empty() || source.is_some_and(is_listed)
    }

    /// Adds the `WWW-Authenticate` values to a 401. A missing credential gets no error code (RFC
    /// 6750 §3.1).
    pub(super) fn challenge(&self, denial: Denial) -> Denial {
        let is_complete =
            |it: &CustomResponse| it.status != 401 || it.has_header("www-authenticate");
        if denial.kind != DenialKind::Unauthenticated
            || denial.response.as_deref().is_some_and(is_complete)
        {
            return denial;
        }
        let error = (denial.reason != reasons::NO_CREDENTIALS.name()).then_some("invalid_token");
        // Clients look for the words of RFC 6750 §3. The token's holder can read `exp` anyway.
        let is_expired = denial.token == Some(JwtError::Expired);
        let description = is_expired.then_some("The access token expired");
        let challenge = |scheme: &Cow<'static, str>| match &**scheme {
            BEARER => self.bearer(error, description, self.metadata_url.is_some()),
            _ => scheme.clone(),
        };
        Denial { challenges: self.schemes().iter().map(challenge).collect(), ..denial }
    }

    /// The denial by a scope or a policy. An anonymous caller is asked for a credential, if the
    /// route takes one (RFC 9110 §15.5.2); that is no failed authentication.
    #[cold]
    pub(super) fn forbid(&self, identity: &Identity, reason: ErrorCode) -> Denial {
        if identity.is_anonymous && !self.schemes().is_empty() {
            return self.challenge(Denial::new(reasons::NO_CREDENTIALS));
        }
        if reason != reasons::SCOPE {
            return Denial::new(reason);
        }
        let bearer = self.schemes().iter().filter(|scheme| *scheme == BEARER);
        let challenges = bearer.map(|_| self.bearer(Some("insufficient_scope"), None, true));
        Denial { challenges: challenges.collect(), ..Denial::with_kind(DenialKind::Scope, reason) }
    }

    fn schemes(&self) -> &[Cow<'static, str>] {
        if let RouteAccess::Required { schemes, .. } = &self.access { schemes } else { &[] }
    }

    fn bearer(
        &self,
        error: Option<&str>,
        description: Option<&str>,
        names_scopes: bool,
    ) -> Cow<'static, str> {
        let scopes = (names_scopes && !self.scopes.is_empty()).then(|| self.scopes.join(" "));
        let parameters = [
            ("error", error),
            ("error_description", description),
            ("scope", scopes.as_deref()),
            ("resource_metadata", self.metadata_url.as_deref()),
        ];
        let mut challenge = Cow::Borrowed(BEARER);
        for (name, value) in parameters.iter().filter_map(|(name, value)| Some((name, (*value)?))) {
            let separator = if challenge == BEARER { " " } else { ", " };
            challenge.to_mut().extend([separator, name, "=\"", value, "\""]);
        }
        challenge
    }
}
