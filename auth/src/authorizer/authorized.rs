//! An allowed request: its identity and upstream header mutations.

use std::borrow::Cow;
use std::sync::Arc;

use smallvec::SmallVec;
use tollgate_core::name_set::NameSet;

use super::rule::Rule;
use super::table::Route;
use crate::{AuthRequest, Carrier, HeaderMutations, HeaderSource, Identity, RouteLimit, cookies};

/// An allowed request.
#[derive(Debug)]
pub struct Authorized<'a> {
    pub(super) rule: &'a Rule,
    pub(super) route: &'a Route,
    pub(super) fails_open: bool,
    pub(super) identity: Arc<Identity>,
    pub(super) stripped: Vec<Carrier<'a>>,
    pub(super) carriers: &'a NameSet,
    pub(super) preferred_version: Option<&'a Arc<str>>,
}

impl<'a> Authorized<'a> {
    /// The route's own limits, which include all that the request holds.
    pub fn limits(&self) -> &'a [RouteLimit] {
        &self.rule.limits
    }

    /// Whether the request passes when the ledger is unavailable.
    pub fn fails_open(&self) -> bool {
        self.fails_open
    }

    /// Whether the route answers with an error status, in place of an upstream.
    pub fn is_rejected(&self) -> bool {
        self.rule.edge_guards.rejects
    }

    /// Whether the response lists the caller's quotas.
    pub fn shows_quotas(&self) -> bool {
        self.rule.shows_quotas
    }

    /// The service version to which this request gets early access, if the route has several.
    pub fn preferred_version(&self) -> Option<&'a Arc<str>> {
        self.preferred_version
    }

    /// The caller's identity.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// The headers to set and remove for the upstream.
    pub fn mutations<'b>(&'b self, request: &AuthRequest<'b>) -> HeaderMutations<'b> {
        let (mut headers, mut named) = (SmallVec::<_, 2>::new(), Vec::new());
        for carrier in &self.stripped {
            match carrier {
                Carrier::Header(name) => headers.push(*name),
                Carrier::Cookie(name) => named.push(*name),
                Carrier::Query(_) => {}
            }
        }
        let cookies = (!named.is_empty()).then(|| cookies::without(&request.headers, &named));
        let cookies = cookies.filter(|left| !left.is_empty());
        if !named.is_empty() && cookies.is_none() {
            headers.push("cookie");
        }
        let mut mutations =
            self.rule.header_policy.mutations(&self.identity, &request.headers, &headers);
        mutations.cookies = cookies;
        mutations
    }

    /// One sentence for each header, and each of these template variables, that gets no value.
    pub fn omissions(&self, variables: &[Arc<str>]) -> Vec<String> {
        let sources = variables.iter().filter_map(|name| HeaderSource::parse(name).ok());
        let causes = sources.filter_map(|source| source.explain_absence(&self.identity));
        let of_templates =
            causes.map(|cause| format!("a placeholder has no value because {cause}"));
        self.rule.header_policy.omissions(&self.identity).chain(of_templates).collect()
    }

    /// Credential headers as the upstream should see them, for proxies that drop a header they are
    /// configured to copy when the auth response lacks it.
    pub fn carriers<'b>(
        &'b self,
        request: &AuthRequest<'b>,
        mutations: &HeaderMutations<'b>,
    ) -> Vec<(&'b str, Cow<'b, [u8]>)> {
        let is_left = |name: &str| {
            !mutations.removed().any(|removed| removed == name)
                && !mutations.set.iter().any(|(set, _)| *set == name)
        };
        let lines = request.headers.iter();
        let lines = lines
            .filter(|(name, _)| *name != "cookie" && self.carriers.contains(name) && is_left(name));
        let mut carriers: Vec<_> =
            lines.map(|(name, value)| (name, Cow::Borrowed(value))).collect();
        let all = || is_left("cookie").then(|| cookies::without(&request.headers, &[]));
        let cookies = mutations.cookies.clone().or_else(all).filter(|cookies| !cookies.is_empty());
        carriers.extend(cookies.map(|cookies| ("cookie", Cow::Owned(cookies))));
        carriers
    }

    /// Reserved request headers whose values differ from [`Authorized::mutations`].
    pub fn forged<'b>(&'b self, request: &AuthRequest<'b>) -> impl Iterator<Item = &'b str> {
        self.rule.header_policy.forged(&self.identity, &request.headers)
    }

    /// Names of headers, in every spelling, that an upstream is to see only as
    /// [`HeaderMutations::set`] has them.
    pub fn reserved(&self) -> &'a Arc<NameSet> {
        self.rule.header_policy.reserved()
    }

    /// Credential query parameters to strip, spelled as received. A proxy that cannot strip them
    /// must not forward the request.
    pub fn stripped_parameters(&self) -> impl Iterator<Item = &'a str> {
        self.stripped.iter().filter_map(|carrier| match carrier {
            Carrier::Query(name) => Some(*name),
            Carrier::Header(_) | Carrier::Cookie(_) => None,
        })
    }

    /// Identity headers that have no value for this identity.
    pub fn unset_headers<'b>(
        &'b self,
        mutations: &'b HeaderMutations<'_>,
    ) -> impl Iterator<Item = &'b str> {
        let is_set = |name: &&str| mutations.set.iter().any(|(set, _)| set == name);
        self.rule.header_policy.names().filter(move |name| !is_set(name))
    }
}
