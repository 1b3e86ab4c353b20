//! What stands in for a request's credentials, and for the parts of it that a log lacks.
//!
//! Only `explain`, `test`, `replay` and the recheck of an allowed request make assumptions. No
//! request can carry one.

use std::sync::Arc;

use tollgate_core::error_code::ErrorCode;

use crate::{Identity, LimitAttribute, Location, Policy, RouteLimit};

/// Facts that are given instead of checked.
#[derive(Clone, Debug, Default)]
pub struct Assumptions {
    /// The identity that all credentials of the request prove.
    pub identity: Option<Arc<Identity>>,
    /// Single credentials, each for the provider that it names. A route combines them as usual.
    pub credentials: Vec<Identity>,
    /// Present if the request comes from an access log.
    pub logged: Option<LoggedRequest>,
    /// Present if the request was allowed before: the credentials that it had.
    pub confirmed: Option<Vec<ConfirmedCredential>>,
}

/// A credential of an allowed request, as the present providers see it.
#[derive(Clone, Debug)]
pub struct ConfirmedCredential {
    /// The index of each provider that accepts it, and the identity that it has there. The provider
    /// that first accepted it comes first.
    pub(crate) by_provider: Vec<(usize, Arc<Identity>)>,
}

/// The parts of a request that its line in an access log has, and what the line says of the others.
#[derive(Clone, Debug, Default)]
pub struct LoggedRequest {
    /// Whether the line names the host.
    pub has_host: bool,
    /// Whether its path includes the query.
    pub has_query: bool,
    /// Whether it has the client's address.
    pub has_address: bool,
    /// Whether it would name an authenticated caller.
    pub has_caller: bool,
    /// Whether the request was denied before anybody looked at its credentials.
    pub is_unidentified: bool,
    /// Whether it shows that the credential was no API key.
    pub is_no_key: bool,
    /// Whether it has the response's status.
    pub has_status: bool,
    /// Whether it says how long the request ran.
    pub has_duration: bool,
    /// The headers that it would show, in lower case.
    pub headers: Arc<[Box<str>]>,
    /// The reason for which the credential or its record was rejected.
    pub rejection: Option<ErrorCode>,
    /// The reason for which a scope or a policy denied the request.
    pub refusal: Option<ErrorCode>,
}

impl LoggedRequest {
    /// What the line lacks to evaluate an expression for this caller, as a plural noun.
    pub fn missing_for_policy(&self, policy: &Policy, caller: &Identity) -> Option<&'static str> {
        policy.variables().find_map(|variable| match variable {
            "request.headers" => {
                let is_known = |names: &[Box<str>]| names.iter().all(|it| self.has_header(it));
                (!policy.header_names().is_some_and(is_known)).then_some("request headers")
            }
            "request" => Some("request headers"),
            "request.cookies" => Some("cookies"),
            "request.body" => Some("request bodies"),
            "request.query" => (!self.has_query).then_some("queries"),
            "request.host" => (!self.has_host).then_some("hosts"),
            "request.source_ip" => (!self.has_address).then_some("addresses"),
            "response.status" => (!self.has_status).then_some("statuses"),
            _ if variable.starts_with("response") => Some("response headers or bodies"),
            _ if variable.starts_with("usage") => Some("usage"),
            _ if caller.is_anonymous => None,
            "identity.roles" | "identity.scopes" | "identity" => Some("roles or scopes"),
            "identity.labels" => Some("labels"),
            "identity.email" => Some("claims"),
            _ if variable.starts_with("claims") => Some("claims"),
            _ if variable.starts_with("identity") => (!self.has_caller).then_some("callers"),
            _ => None,
        })
    }

    /// The same for a limit.
    pub fn missing_for_limit(&self, limit: &RouteLimit, caller: &Identity) -> Option<&'static str> {
        let is_concurrent = limit.quota.is_some_and(|quota| quota.is_concurrent());
        if is_concurrent && !self.has_duration {
            return Some("durations");
        }
        if limit.response_cost().is_some_and(|cost| cost.estimate == crate::EstimateSource::Body) {
            return Some("request bodies");
        }
        let of_keys = limit.by.iter().find_map(|(_, by)| self.missing_for_key(by, caller));
        of_keys
            .or_else(|| limit.all_expressions().find_map(|it| self.missing_for_policy(it, caller)))
    }

    fn missing_for_key(&self, key: &LimitAttribute, caller: &Identity) -> Option<&'static str> {
        use LimitAttribute::{Client, Host, Ip, Key, Tier, User, Value};
        let is_unknown = !self.has_caller && !caller.is_anonymous;
        let is_named = caller.user.is_some() || *key == Client && caller.client.is_some();
        match key {
            Client | User | Key | Tier if is_unknown => Some("callers"),
            Client | User if is_named => None,
            Ip | Client | User => (!self.has_address).then_some("addresses"),
            Host => (!self.has_host).then_some("hosts"),
            Value(source) => match &source.location {
                Location::Header(name) => (!self.has_header(name)).then_some("request headers"),
                Location::Query(_) => (!self.has_query).then_some("queries"),
                Location::Cookie(_) => (!self.has_header("cookie")).then_some("cookies"),
                Location::Claim(_) => (!caller.is_anonymous).then_some("claims"),
                Location::Body(_) => Some("request bodies"),
                Location::Path | Location::Capture { .. } | Location::Expression(_) => None,
            },
            _ => None,
        }
    }

    /// Whether the line would show this header.
    pub fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}
