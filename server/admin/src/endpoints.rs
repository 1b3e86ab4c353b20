//! Finds a request's operation among the declared ones, and checks the caller's role.
//!
//! A test calls every endpoint as every kind of caller.

use tollgate_admin_api::endpoint::{Endpoint, EndpointOption};
use tollgate_admin_api::op::endpoints;
use tollgate_admin_api::role::Role;
use tollgate_registry::access::{Caller, ForbiddenError};

/// A matched endpoint and its path parameter.
#[derive(Clone, Debug)]
pub(crate) struct EndpointMatch {
    pub(crate) endpoint: &'static Endpoint,
    pub(crate) param: String,
}

/// Why no endpoint matched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MatchError {
    /// No such path; lists the valid ones.
    Path(String),
    /// The path takes other methods.
    Method(String),
}

/// The endpoint for a call.
///
/// # Errors
/// [`MatchError`] if there is none.
pub(crate) fn find(method: &str, path: &str) -> Result<EndpointMatch, MatchError> {
    let exact = endpoints().filter(|endpoint| endpoint.path == path).map(|endpoint| (endpoint, ""));
    let mut matching: Vec<_> = exact.collect();
    if matching.is_empty() {
        matching = endpoints()
            .filter_map(|endpoint| Some((endpoint, endpoint.match_param(path)?)))
            .collect();
    }
    if let Some((endpoint, param)) = matching.iter().find(|(endpoint, _)| endpoint.method == method)
    {
        return Ok(EndpointMatch { endpoint, param: (*param).to_owned() });
    }
    if matching.is_empty() {
        return Err(MatchError::Path(paths()));
    }
    let methods: Vec<_> = matching.iter().map(|(endpoint, _)| endpoint.method).collect();
    Err(MatchError::Method(methods.join(", ")))
}

/// The endpoint for a gRPC path, if any.
pub(crate) fn find_rpc(path: &str) -> Option<&'static Endpoint> {
    let method = path.strip_prefix("/tollgate.v1.Admin/")?;
    endpoints().find(|endpoint| endpoint.rpcs().any(|it| it == method))
}

/// Checks the caller's role.
pub(crate) fn authorize(endpoint: &Endpoint, caller: &Caller) -> Result<(), ForbiddenError> {
    if caller.role == Some(Role::Billing) && endpoint.has(EndpointOption::Billing) {
        return Ok(());
    }
    caller.require_role(endpoint.role)
}

fn paths() -> String {
    let mut paths: Vec<_> = endpoints().map(|endpoint| endpoint.path).collect();
    paths.dedup();
    paths.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_path_wins_over_parameter() {
        let found =
            |method, path| find(method, path).map(|found| (found.endpoint.name, found.param));
        let no_method = |methods: &str| Err(MatchError::Method(methods.to_owned()));
        assert_eq!(found("GET", "/v1/counters/top"), Ok(("TopCounters", String::new())));
        assert_eq!(found("DELETE", "/v1/counters/top"), no_method("GET"));
        assert_eq!(found("DELETE", "/v1/counters/0"), Ok(("ResetCounter", "0".to_owned())));
        assert_eq!(found("POST", "/v1/counters/0"), no_method("GET, DELETE"));
        assert_eq!(found("PATCH", "/v1/tokens"), no_method("GET, POST"));
        assert_eq!(found("GET", "/v1/tokens/x"), no_method("DELETE"));
        assert_eq!(found("POST", "/v1/keys/x/rotate"), Ok(("RotateKey", "x".to_owned())));
        assert_eq!(found("POST", "/v1/keys/import"), Ok(("ImportKeys", String::new())));
        for path in ["/v1", "/v1/", "/v1/counter", "/v1/limits/", "/v2/limits", "/v1/keys/x/y"] {
            assert!(matches!(found("GET", path), Err(MatchError::Path(_))), "{path}");
        }
    }
}
