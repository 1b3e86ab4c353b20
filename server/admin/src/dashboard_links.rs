//! Makes the one-time links that open the dashboard.

use std::net::SocketAddr;

use tollgate_admin_api::op::LinkRequest;
use tollgate_admin_api::role::Role;
use tollgate_admin_api::view::DashboardLink;
use tollgate_registry::access::{AccessControl, Actor, LINK_TTL};
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};

use crate::error::{ApiError, ApiResult};
use crate::request::Write;
use crate::status::ListenerRegistry;

/// Makes a link for the admin socket's user `uid`, and returns its URL.
pub(crate) fn url(
    access: &AccessControl,
    listeners: &ListenerRegistry,
    uid: u32,
    role: Role,
) -> Result<String, getrandom::Error> {
    let secret = access.create_link(uid, role)?;
    let (address, is_tls) = listeners.address_of("admin").unwrap_or_default();
    // A wildcard is listened on, not called.
    let wildcard = address.parse().ok().filter(|at: &SocketAddr| at.ip().is_unspecified());
    let host = wildcard.map_or(address, |at| format!("localhost:{}", at.port()));
    // Browsers send no fragment, so the secret is in no log of a proxy.
    Ok(format!("{}://{host}/dashboard/#link={secret}", if is_tls { "https" } else { "http" }))
}

pub(crate) fn create(
    access: &AccessControl,
    listeners: &ListenerRegistry,
    Write { actor, dry_run }: Write<'_>,
    request: LinkRequest,
) -> ApiResult<DashboardLink> {
    // A session cannot be listed or revoked, so it must not outlive a token that made it.
    let &Actor::Socket { uid } = actor else {
        let message = "creating a dashboard link requires the admin socket; to sign in with an \
            admin token, open `/dashboard/` on the admin listener";
        return Err(ApiError::forbidden(message));
    };
    let role = request.role.unwrap_or(Role::Viewer);
    if role == Role::Billing {
        let message =
            "the role `billing` cannot use the dashboard; choose `viewer`, `operator` or `admin`";
        return Err(ApiError::bad_request(message));
    }
    let url = (!dry_run).then(|| url(access, listeners, uid, role)).transpose();
    let url = url.map_err(|error| {
        ApiError::internal(format!("cannot generate a random dashboard link: {error}"))
    })?;
    if !dry_run {
        let (action, target) = (Action::DashboardLinkCreated, "dashboard");
        let (label, before) = (target, &NOTHING);
        audit::write(&AuditEvent { who: actor, action, target, label, before, after: &role });
    }
    let (role, expires_seconds) = (role.name().to_owned(), LINK_TTL.as_secs());
    Ok(DashboardLink { url, role, expires_seconds, dry_run })
}
