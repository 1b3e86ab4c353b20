//! The authenticated caller, and access errors.

use std::fmt;
use std::sync::Arc;

use tollgate_admin_api::role::{Permission, PermissionSet, Role};

use super::token_store::TokenRecord;

/// A caller and its privileges.
///
/// A gRPC service behind the admin listener finds it in its request's extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The caller's identity.
    pub actor: Actor,
    /// The role on the admin API; none for callers of the decision API.
    pub role: Option<Role>,
    /// The permissions on the decision API, including those of the role.
    pub permissions: PermissionSet,
}

/// How a caller is identified. Its text appears in audit events and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Actor {
    /// Not at all.
    Anonymous,
    /// By the user of the process at the other end of the admin socket.
    Socket {
        /// The user.
        uid: u32,
    },
    /// By a token.
    Token {
        /// The token's public part.
        id: Arc<str>,
        /// The token's name.
        name: Arc<str>,
    },
    /// By a client's certificate.
    Certificate {
        /// The subject alternative name that a role is given to.
        san: Arc<str>,
    },
    /// By a session of the dashboard, from a link that the admin socket has made.
    Dashboard {
        /// The socket's user.
        uid: u32,
    },
    /// As a cluster member acting on its own.
    Node {
        /// The member's name.
        name: Arc<str>,
    },
}

impl Caller {
    /// The caller over the admin socket: its owner, or root.
    pub fn owner(uid: u32) -> Self {
        let role = Role::Admin;
        Self { actor: Actor::Socket { uid }, role: Some(role), permissions: role.permissions() }
    }

    /// Requires a permission.
    ///
    /// # Errors
    /// [`ForbiddenError`], to be answered with 403 or PERMISSION_DENIED.
    pub fn require(&self, permission: Permission) -> Result<(), ForbiddenError> {
        let is_allowed = self.permissions.contains(permission);
        if is_allowed { Ok(()) } else { Err(ForbiddenError::Permission(permission)) }
    }

    /// Requires at least this role.
    ///
    /// # Errors
    /// As of [`Caller::require`].
    pub fn require_role(&self, role: Role) -> Result<(), ForbiddenError> {
        let is_allowed = self.role.is_some_and(|own| own >= role);
        if is_allowed { Ok(()) } else { Err(ForbiddenError::Role(role)) }
    }
}

impl From<TokenRecord> for Caller {
    fn from(TokenRecord { id, name, role, permissions, .. }: TokenRecord) -> Self {
        let permissions = role.map_or(permissions, |role| permissions.union(role.permissions()));
        Self { actor: Actor::Token { id, name }, role, permissions }
    }
}

impl Actor {
    /// The caller as named in a sentence. `Display` has the stable form, for the field `who`.
    pub fn describe(&self) -> String {
        match self {
            Self::Anonymous => "an anonymous caller".to_owned(),
            Self::Socket { uid } => format!("uid {uid}"),
            Self::Token { id, name } => format!("admin token {name} ({id})"),
            Self::Certificate { san } => format!("certificate {san}"),
            Self::Dashboard { uid } => format!("uid {uid} (dashboard)"),
            Self::Node { name } => format!("node {name}"),
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("anybody"),
            Self::Socket { uid } => write!(f, "socket:{uid}"),
            Self::Token { id, name } => write!(f, "token:{id}:{name}"),
            Self::Certificate { san } => write!(f, "certificate:{san}"),
            Self::Dashboard { uid } => write!(f, "dashboard:{uid}"),
            Self::Node { name } => write!(f, "node:{name}"),
        }
    }
}

tollgate_core::declare_errors! {
    /// An authentication failure: 401 or UNAUTHENTICATED. Never reveals which token nearly matched.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
    pub enum AuthnError {
        /// The call has no credential.
        #[error(
            "authentication required: send `Authorization: Bearer TOKEN` (run `tollgate admin \
             token create` on the node's machine), present a client certificate with a role, or \
             use the admin socket"
        )]
        Missing = 401 "missing",
        /// The call has no credential and needs a permission that the listener does not grant to
        /// all callers.
        #[error(
            "a bearer token with the permission `{0}` is required"
        )]
        MissingFor(Permission) = 401 "missing",
        /// The call has no credential, and its listener has `anonymous: false`.
        #[error(
            "this listener has `anonymous: false`: send a token from `tollgate admin token create \
             --role caller` as `Authorization: Bearer TOKEN` (in forward auth, as \
             `X-Tollgate-Token: TOKEN`), or present a client certificate"
        )]
        Anonymous = 401 "missing",
        /// `Authorization` is not `Bearer` with a well-formed admin token.
        #[error("malformed admin token: expected one complete token, sent as `Authorization: \
            Bearer TOKEN`")]
        Malformed = 401 "malformed",
        /// The admin token is invalid or revoked.
        #[error("the admin token is invalid or has been revoked")]
        Unknown = 401 "unknown",
        /// The admin token has expired.
        #[error("the admin token has expired; create a new one with `tollgate admin token create`")]
        Expired = 401 "expired",
        /// The node is out of contact with its cluster and cannot check whether the admin token was
        /// revoked. The status is 503.
        #[error(
            "cannot check whether the admin token was revoked: this node was removed from its \
             cluster, is fenced, or has been disconnected for longer than \
             `authorization.max_staleness`; use another member or this node's admin socket"
        )]
        Stale = 503 "stale",
        /// The connection's certificate has expired, or its CA is no longer trusted.
        #[error(
            "the client certificate has expired, or its CA is no longer trusted; reconnect with a \
             valid certificate"
        )]
        CertificateExpired = 401 "certificate",
        /// The dashboard link was already used or has expired.
        #[error(
            "this sign-in link was already used or has expired; run `tollgate dashboard` for a \
             new one"
        )]
        LinkUsed = 401 "unknown",
        /// The dashboard session has ended.
        #[error("the dashboard session is no longer valid; sign in again")]
        SessionEnded = 401 "unknown",
    }
}

impl AuthnError {
    /// The reason code for the log.
    pub(super) const fn reason(self) -> &'static str {
        self.error_code().name()
    }
}

/// An authenticated caller lacks a privilege: 403 or PERMISSION_DENIED.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForbiddenError {
    /// This permission is required.
    #[error("this operation requires the permission `{0}`")]
    Permission(Permission),
    /// This role is required.
    #[error("this operation requires the role `{0}`")]
    Role(Role),
    /// A token of this role has called a listener with `anonymous: false`.
    #[error("the role `{0}` cannot request decisions; use a token with the role `caller`")]
    NoDecisions(Role),
}

/// Why access is denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// Authentication failed.
    #[error(transparent)]
    Unauthenticated(#[from] AuthnError),
    /// Authorization failed.
    #[error(transparent)]
    Forbidden(#[from] ForbiddenError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_includes_only_lesser_roles() {
        let caller =
            |role| Caller { actor: Actor::Anonymous, role, permissions: PermissionSet::NONE };
        for (own, is_allowed) in [
            (None, [false, false, false]),
            (Some(Role::Billing), [false, false, false]),
            (Some(Role::Viewer), [true, false, false]),
            (Some(Role::Operator), [true, true, false]),
            (Some(Role::Admin), [true, true, true]),
        ] {
            let found = [Role::Viewer, Role::Operator, Role::Admin]
                .map(|role| caller(own).require_role(role).is_ok());
            assert_eq!(found, is_allowed, "{own:?}");
        }
        assert!(caller(Some(Role::Viewer)).require(Permission::Reset).is_err());
        assert!(Caller::owner(0).require(Permission::Reset).is_ok());
    }

    #[test]
    fn every_actor_formats_on_one_line() {
        let token = Actor::Token { id: "0123456789".into(), name: "ci".into() };
        assert_eq!(token.to_string(), "token:0123456789:ci");
        assert_eq!(Actor::Socket { uid: 7 }.to_string(), "socket:7");
        assert_eq!(Actor::Certificate { san: "a.b".into() }.to_string(), "certificate:a.b");
        assert_eq!(Actor::Anonymous.to_string(), "anybody");
    }
}
