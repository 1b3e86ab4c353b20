//! Per-route authorization rules.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use crate::{HeaderPolicy, Policy, Requirement, RouteLimit, network_contains};

/// The authorization rule of one route.
#[derive(Debug)]
pub struct Rule {
    /// Identifies the route in logs, metrics and proxy requests.
    pub id: Arc<str>,
    /// The only networks that may use the route; all, if there are none.
    pub allow_from: Box<[IpNet]>,
    /// The required authentication.
    pub access: RouteAccess,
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
        /// `WWW-Authenticate` schemes for challenges.
        schemes: Box<[Cow<'static, str>]>,
    },
}

impl Rule {
    /// Whether a client at this address may use the route.
    #[inline]
    pub(super) fn allows_source(&self, source: Option<IpAddr>) -> bool {
        let is_listed = |source| self.allow_from.iter().any(|it| network_contains(it, source));
        self.allow_from.is_empty() || source.is_some_and(is_listed)
    }

    /// The `WWW-Authenticate` values for a missing or invalid credential.
    pub(super) fn challenges(&self, error: Option<&str>) -> Vec<Cow<'static, str>> {
        let RouteAccess::Required { schemes, .. } = &self.access else { return Vec::new() };
        let challenge = |scheme: &Cow<'static, str>| match error {
            // RFC 6750 §3.1: a missing credential gets no error code.
            None => scheme.clone(),
            Some(error) => format!("{scheme} {error}").into(),
        };
        schemes.iter().map(challenge).collect()
    }

    /// The challenges for insufficient scope (RFC 6750 §3.1).
    pub(super) fn scope_challenges(&self) -> Vec<Cow<'static, str>> {
        let scopes = self.scopes.join(" ");
        self.challenges(Some(&format!(r#"error="insufficient_scope", scope="{scopes}""#)))
    }
}
