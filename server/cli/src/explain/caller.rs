//! The flags with which `tollgate explain --url` assumes an identity.

use clap::Args;
use tollgate_admin_api::view::CallerView;

use crate::clients::parse_pair;
use crate::keys::parse_quota;

/// An identity that stands in for the request's credentials.
#[derive(Clone, Debug, Args)]
pub(super) struct CallerArgs {
    /// Assume this user instead of checking credentials; policies see no claims
    #[arg(long, value_name = "USER", requires = "url")]
    as_user: Option<String>,
    /// Assume this client
    #[arg(long, value_name = "CLIENT", requires = "url")]
    as_client: Option<String>,
    /// Assume this tier
    #[arg(long, value_name = "TIER", requires = "url")]
    as_tier: Option<String>,
    /// Assume that this provider authenticated the caller
    #[arg(long, value_name = "NAME", requires = "url")]
    as_provider: Option<String>,
    /// Assume this role; repeatable
    #[arg(long, value_name = "ROLE", requires = "url")]
    as_role: Vec<String>,
    /// Assume this scope; repeatable
    #[arg(long, value_name = "SCOPE", requires = "url")]
    as_scope: Vec<String>,
    /// Assume an API key with this rate or number of slots; repeatable
    #[arg(long, value_name = "LIMIT=RATE", value_parser = parse_quota, requires = "url")]
    as_limit: Vec<(String, String)>,
    /// Assume an API key with this label; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair, requires = "url")]
    as_label: Vec<(String, String)>,
}

impl CallerArgs {
    /// `None` without any of the flags.
    pub(super) fn view(&self) -> Option<CallerView> {
        let Self {
            as_user,
            as_client,
            as_tier,
            as_provider,
            as_role,
            as_scope,
            as_limit,
            as_label,
        } = self.clone();
        let caller = CallerView {
            provider: as_provider,
            user: as_user,
            client: as_client,
            tier: as_tier,
            roles: as_role,
            scopes: as_scope,
            limits: as_limit.into_iter().collect(),
            labels: as_label.into_iter().collect(),
        };
        (caller != CallerView::default()).then_some(caller)
    }
}
