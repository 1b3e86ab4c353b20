//! The admin API's endpoint table: methods, paths and required roles.
//!
//! All routing and authorization read this table; a test calls every endpoint as every kind of
//! caller.

use tollgate_admin_api::role::Role;
use tollgate_registry::access::{Caller, ForbiddenError};

/// The operation of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdminOp {
    ListLimits,
    FindCounters,
    TopCounters,
    ShowCounter,
    ResetCounter,
    ListReservations,
    Release,
    Explain,
    ExplainRequest,
    Status,
    Dependencies,
    Cluster,
    ChangeCluster,
    Backup,
    Whoami,
    ListTokens,
    CreateToken,
    RevokeToken,
    ListKeys,
    CreateKey,
    ImportKeys,
    ShowKey,
    ChangeKey,
    RotateKey,
    DeleteKey,
    ListRevocations,
    Revoke,
    Unrevoke,
    ListBlocks,
    CreateBlock,
    ImportBlocks,
    DeleteBlock,
    DeleteBlocks,
    ListClients,
    CreateClient,
    ShowClient,
    ChangeClient,
    UpsertClient,
    DeleteClient,
    ChangeCredits,
    Usage,
    UsageHistory,
    Balances,
    DeleteUsage,
    SetClock,
    ListRollouts,
    ChangeRollout,
    RetryAcme,
    Activity,
    CreateDashboardLink,
}

impl AdminOp {
    /// Whether its response shows records, which must then be current. A change of a client writes
    /// nothing if the record already looks right.
    pub(crate) const fn reports_records(self) -> bool {
        matches!(self, Self::ListKeys | Self::ShowKey | Self::ListClients | Self::ShowClient)
            || matches!(self, Self::ChangeClient | Self::UpsertClient | Self::DeleteClient)
            || matches!(self, Self::ListRevocations | Self::ListBlocks | Self::ListTokens)
            || matches!(self, Self::RetryAcme)
            || matches!(
                self,
                Self::Usage | Self::UsageHistory | Self::Balances | Self::Dependencies
            )
    }
}

/// A method on a path.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) method: &'static str,
    /// A segment in capitals is a path parameter.
    pub(crate) path: &'static str,
    /// The minimum role, apart from `billing`.
    pub(crate) role: Role,
    pub(crate) op: AdminOp,
    /// The method of `tollgate.v1.Admin` that does the same.
    pub(crate) rpc: Option<&'static str>,
    /// The call blocks on the disk, so it runs where it delays no other call.
    pub(crate) is_blocking: bool,
}

const fn endpoint(method: &'static str, path: &'static str, role: Role, op: AdminOp) -> Endpoint {
    Endpoint { method, path, role, op, rpc: None, is_blocking: false }
}

/// Every endpoint.
pub(crate) const ENDPOINTS: &[Endpoint] = &[
    endpoint("GET", "/v1/limits", Role::Viewer, AdminOp::ListLimits),
    endpoint("GET", "/v1/counters", Role::Viewer, AdminOp::FindCounters).rpc("ListCounters"),
    endpoint("GET", "/v1/counters/top", Role::Viewer, AdminOp::TopCounters).rpc("TopCounters"),
    endpoint("GET", "/v1/counters/KEY", Role::Viewer, AdminOp::ShowCounter).rpc("GetCounter"),
    endpoint("DELETE", "/v1/counters/KEY", Role::Operator, AdminOp::ResetCounter)
        .rpc("ResetCounter"),
    endpoint("GET", "/v1/reservations", Role::Viewer, AdminOp::ListReservations)
        .rpc("ListReservations"),
    endpoint("POST", "/v1/reservations/release", Role::Operator, AdminOp::Release)
        .rpc("ReleaseReservations"),
    endpoint("POST", "/v1/explain", Role::Viewer, AdminOp::Explain),
    endpoint("POST", "/v1/explain/request", Role::Viewer, AdminOp::ExplainRequest),
    endpoint("GET", "/v1/status", Role::Viewer, AdminOp::Status),
    endpoint("GET", "/v1/dependencies", Role::Viewer, AdminOp::Dependencies),
    endpoint("GET", "/v1/cluster", Role::Viewer, AdminOp::Cluster),
    endpoint("POST", "/v1/cluster", Role::Admin, AdminOp::ChangeCluster),
    endpoint("POST", "/v1/backup", Role::Admin, AdminOp::Backup),
    endpoint("GET", "/v1/whoami", Role::Viewer, AdminOp::Whoami),
    endpoint("GET", "/v1/tokens", Role::Viewer, AdminOp::ListTokens),
    endpoint("POST", "/v1/tokens", Role::Admin, AdminOp::CreateToken).blocking(),
    endpoint("DELETE", "/v1/tokens/ID", Role::Admin, AdminOp::RevokeToken).blocking(),
    endpoint("GET", "/v1/keys", Role::Viewer, AdminOp::ListKeys).rpc("ListApiKeys"),
    endpoint("POST", "/v1/keys", Role::Operator, AdminOp::CreateKey).rpc("CreateApiKey"),
    endpoint("POST", "/v1/keys/import", Role::Operator, AdminOp::ImportKeys),
    endpoint("GET", "/v1/keys/ID", Role::Viewer, AdminOp::ShowKey).rpc("GetApiKey"),
    endpoint("PATCH", "/v1/keys/ID", Role::Operator, AdminOp::ChangeKey).rpc("UpdateApiKey"),
    endpoint("DELETE", "/v1/keys/ID", Role::Operator, AdminOp::DeleteKey).rpc("ForgetApiKey"),
    endpoint("POST", "/v1/keys/ID/rotate", Role::Operator, AdminOp::RotateKey).rpc("RotateApiKey"),
    endpoint("GET", "/v1/revocations", Role::Viewer, AdminOp::ListRevocations),
    endpoint("POST", "/v1/revocations", Role::Operator, AdminOp::Revoke).rpc("RevokeTokens"),
    endpoint("DELETE", "/v1/revocations/ID", Role::Operator, AdminOp::Unrevoke),
    endpoint("GET", "/v1/blocks", Role::Viewer, AdminOp::ListBlocks),
    endpoint("POST", "/v1/blocks", Role::Operator, AdminOp::CreateBlock),
    endpoint("POST", "/v1/blocks/import", Role::Operator, AdminOp::ImportBlocks),
    endpoint("POST", "/v1/blocks/delete", Role::Operator, AdminOp::DeleteBlocks),
    endpoint("DELETE", "/v1/blocks/ID", Role::Operator, AdminOp::DeleteBlock),
    endpoint("GET", "/v1/clients", Role::Viewer, AdminOp::ListClients),
    endpoint("POST", "/v1/clients", Role::Operator, AdminOp::CreateClient),
    endpoint("GET", "/v1/clients/NAME", Role::Viewer, AdminOp::ShowClient),
    endpoint("PATCH", "/v1/clients/NAME", Role::Operator, AdminOp::ChangeClient),
    endpoint("PUT", "/v1/clients/NAME", Role::Operator, AdminOp::UpsertClient),
    endpoint("DELETE", "/v1/clients/NAME", Role::Operator, AdminOp::DeleteClient),
    endpoint("POST", "/v1/credits", Role::Operator, AdminOp::ChangeCredits),
    endpoint("GET", "/v1/usage", Role::Viewer, AdminOp::Usage),
    endpoint("GET", "/v1/usage/history", Role::Viewer, AdminOp::UsageHistory),
    endpoint("GET", "/v1/usage/balances", Role::Viewer, AdminOp::Balances),
    endpoint("POST", "/v1/usage/delete", Role::Admin, AdminOp::DeleteUsage),
    endpoint("POST", "/v1/usage/set-clock", Role::Admin, AdminOp::SetClock),
    endpoint("GET", "/v1/rollouts", Role::Viewer, AdminOp::ListRollouts),
    endpoint("POST", "/v1/rollouts/NAME", Role::Operator, AdminOp::ChangeRollout),
    endpoint("POST", "/v1/acme/retry", Role::Operator, AdminOp::RetryAcme),
    endpoint("GET", "/v1/activity", Role::Viewer, AdminOp::Activity),
    endpoint("POST", "/v1/dashboard/links", Role::Admin, AdminOp::CreateDashboardLink),
];

/// The resources that the role `billing` may use as an operator does.
const BILLING_RESOURCES: [&str; 5] = ["clients", "credits", "keys", "usage", "whoami"];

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
    let exact =
        ENDPOINTS.iter().filter(|endpoint| endpoint.path == path).map(|endpoint| (endpoint, ""));
    let mut matching: Vec<_> = exact.collect();
    if matching.is_empty() {
        matching = ENDPOINTS
            .iter()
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
    ENDPOINTS.iter().find(|endpoint| endpoint.rpc == Some(method))
}

impl Endpoint {
    const fn rpc(self, method: &'static str) -> Self {
        Self { rpc: Some(method), ..self }
    }

    const fn blocking(self) -> Self {
        Self { is_blocking: true, ..self }
    }

    /// Whether the role `billing` may call the endpoint. An import would tell it whether a guessed
    /// key exists.
    pub(crate) fn admits_billing(&self) -> bool {
        let resource = self.path.split('/').nth(2).unwrap_or_default();
        BILLING_RESOURCES.contains(&resource)
            && self.role < Role::Admin
            && self.op != AdminOp::ImportKeys
    }

    /// Checks the caller's role.
    pub(crate) fn authorize(&self, caller: &Caller) -> Result<(), ForbiddenError> {
        if caller.role == Some(Role::Billing) && self.admits_billing() {
            return Ok(());
        }
        caller.require_role(self.role)
    }

    /// The text before and after the path parameter, if there is one.
    pub(crate) fn split_at_param(&self) -> Option<(&'static str, &'static str)> {
        let start = self.path.find(|c: char| c.is_ascii_uppercase())?;
        let (before, rest) = self.path.split_at(start);
        Some((before, rest.trim_start_matches(|c: char| c.is_ascii_uppercase())))
    }

    /// Extracts the path parameter.
    fn match_param<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (before, after) = self.split_at_param()?;
        path.strip_prefix(before)?.strip_suffix(after).filter(|param| !param.contains('/'))
    }
}

fn paths() -> String {
    let mut paths: Vec<_> = ENDPOINTS.iter().map(|endpoint| endpoint.path).collect();
    paths.dedup();
    paths.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_path_wins_over_parameter() {
        let found = |method, path| find(method, path).map(|found| (found.endpoint.op, found.param));
        let no_method = |methods: &str| Err(MatchError::Method(methods.to_owned()));
        assert_eq!(found("GET", "/v1/counters/top"), Ok((AdminOp::TopCounters, String::new())));
        assert_eq!(found("DELETE", "/v1/counters/top"), no_method("GET"));
        assert_eq!(found("DELETE", "/v1/counters/0"), Ok((AdminOp::ResetCounter, "0".to_owned())));
        assert_eq!(found("POST", "/v1/counters/0"), no_method("GET, DELETE"));
        assert_eq!(found("PATCH", "/v1/tokens"), no_method("GET, POST"));
        assert_eq!(found("GET", "/v1/tokens/x"), no_method("DELETE"));
        assert_eq!(found("POST", "/v1/keys/x/rotate"), Ok((AdminOp::RotateKey, "x".to_owned())));
        assert_eq!(found("POST", "/v1/keys/import"), Ok((AdminOp::ImportKeys, String::new())));
        for path in ["/v1", "/v1/", "/v1/counter", "/v1/limits/", "/v2/limits", "/v1/keys/x/y"] {
            assert!(matches!(found("GET", path), Err(MatchError::Path(_))), "{path}");
        }
    }

    #[test]
    fn endpoints_unique_and_viewers_read_only() {
        for (index, endpoint) in ENDPOINTS.iter().enumerate() {
            let same =
                |other: &Endpoint| (other.method, other.path) == (endpoint.method, endpoint.path);
            assert!(!ENDPOINTS[..index].iter().any(same), "{endpoint:?}");
            let is_read = endpoint.method == "GET"
                || matches!(endpoint.op, AdminOp::Explain | AdminOp::ExplainRequest);
            assert_eq!(endpoint.role == Role::Viewer, is_read, "{endpoint:?}");
        }
    }
}
