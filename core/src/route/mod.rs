//! Route matching, shared by ext_authz, forward-auth and the edge.
//!
//! Of the matching routes with the highest priority, the most specific one wins: the order of
//! Gateway API's HTTPRoute (host, exact path, longest path, method, headers, query), and between
//! equals the first one. Hosts and paths are canonical: see [`crate::path`] and [`normalize_host`].

mod anchored_regex;
mod condition;
mod host;
mod lookalikes;
mod overlaps;
mod path_forms;
mod path_set;
mod pattern;
mod rivals;
mod segment;
mod sent;
mod spellings;
mod table;
mod template;

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

pub use self::anchored_regex::AnchoredRegex;
pub use self::condition::{Condition, HeaderLookup, ValueMatch, cookie};
pub use self::host::{HostPattern, normalize_host};
pub use self::lookalikes::{Lookalike, Lookalikes};
pub use self::overlaps::Overlap;
pub use self::pattern::{PathPattern, PatternError};
pub use self::rivals::{Reach, Relation, Rivals, SampleRequest, Shared};
use self::sent::Sent;
pub use self::spellings::{Spellings, lower_case};
pub use self::table::{Routes, UnreachableRoute};
use crate::path::PathOptions;
use crate::query::Syntax;

/// The conditions under which a route matches a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Match {
    /// Any of these hosts; every host, if there is none.
    pub hosts: Vec<HostPattern>,
    /// The path.
    pub path: PathPattern,
    /// Any of these methods, case-sensitive; every method, if there is none.
    pub methods: Vec<Arc<str>>,
    /// Conditions on headers, all of which must hold.
    pub headers: Vec<Condition>,
    /// Conditions on cookies, all of which must hold.
    pub cookies: Vec<Condition>,
    /// All of these parameters of the query, each by the first of its name.
    pub query: Vec<Condition>,
    /// Any of these source networks; all if empty.
    pub sources: Vec<IpNet>,
    /// A higher one wins, however specific the others are.
    pub priority: i64,
    /// The path forms that this route tolerates, beside those that all routes do.
    pub path_forms: PathOptions,
}

/// The parts of a request that routes match.
#[derive(Clone, Copy, Debug)]
pub struct RouteRequest<'a> {
    /// Canonical: see [`normalize_host`].
    pub host: &'a str,
    /// The path, from [`NormalizedPath::matched`](crate::path::NormalizedPath::matched).
    pub path: &'a str,
    /// Case-sensitive.
    pub method: &'a str,
    /// The text after `?`, or empty.
    pub query: &'a str,
    /// The request's headers.
    pub headers: &'a dyn HeaderLookup,
    /// The client address, if known.
    pub source: Option<IpAddr>,
}

/// A condition of a route that a request does not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch<'a> {
    /// On the header of this name.
    Header(&'a str),
    /// On a cookie or a parameter.
    Other,
}

impl<'a> RouteRequest<'a> {
    /// A request without query, headers or source.
    pub fn new(host: &'a str, path: &'a str, method: &'a str) -> Self {
        Self { host, path, method, query: "", headers: &(), source: None }
    }
}

impl Match {
    /// Whether a request matches, ignoring host and method.
    fn matches_except_method(&self, sent: &Sent<'_>) -> bool {
        let request = sent.request;
        self.path.matches(request.path)
            && self.headers.iter().all(|one| one.matches_header(request.headers))
            && (self.cookies.is_empty() && self.query.is_empty() || self.matches_pairs(sent))
            && (self.sources.is_empty() || self.matches_source(request))
    }

    /// The conditions on headers, cookies and the query that a request does not meet.
    pub fn mismatches<'a>(&'a self, request: &RouteRequest<'_>) -> Vec<Mismatch<'a>> {
        let headers = self.headers.iter().filter(|one| !one.matches_header(request.headers));
        let mut mismatches: Vec<_> = headers.map(|one| Mismatch::Header(&one.name)).collect();
        if !self.matches_pairs(&Sent::new(request)) {
            mismatches.push(Mismatch::Other);
        }
        mismatches
    }

    /// Whether the route takes this method.
    #[inline]
    pub fn matches_method(&self, method: &str) -> bool {
        self.methods.is_empty() || self.methods.iter().any(|allowed| **allowed == *method)
    }

    /// Whether the cookies and the query meet their conditions.
    fn matches_pairs(&self, sent: &Sent<'_>) -> bool {
        self.cookies.iter().all(|one| one.matches(sent.cookie(&one.name, Syntax::Lenient)))
            && self.query.iter().all(|one| one.matches(sent.parameter(&one.name)))
    }

    fn matches_source(&self, request: &RouteRequest<'_>) -> bool {
        let source = request.source.map(|source| source.to_canonical());
        source.is_some_and(|source| self.sources.iter().any(|network| network.contains(&source)))
    }
}

#[cfg(test)]
mod condition_tests;
#[cfg(test)]
mod encoding_tests;
#[cfg(test)]
mod lookalike_tests;
#[cfg(test)]
mod route_tests;
