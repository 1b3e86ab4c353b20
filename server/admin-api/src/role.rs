//! Operator roles and caller permissions.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

tollgate_core::named_enum! {
    /// An admin role. From `viewer` on, each role includes the one before it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
    #[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
    #[serde(rename_all = "snake_case")]
    pub enum Role {
        /// Manages clients, API keys and credits, and reads their usage. Has no other access.
        Billing = "billing",
        /// Has read-only access.
        Viewer = "viewer",
        /// Also manages counters, reservations, clients, credits, API keys, revocations and
        /// rollouts, and has all permissions.
        Operator = "operator",
        /// Also manages admin tokens, the cluster and dashboard links, and deletes usage history.
        Admin = "admin",
    }
}

impl Role {
    /// The permissions that the role includes.
    pub const fn permissions(self) -> PermissionSet {
        match self {
            Self::Billing | Self::Viewer => PermissionSet::NONE,
            Self::Operator | Self::Admin => PermissionSet::ALL,
        }
    }
}

tollgate_core::named_enum! {
    /// A permission for a privileged operation of the decision API.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
    #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
    #[serde(rename_all = "snake_case")]
    #[value(rename_all = "snake_case")]
    #[cfg_attr(feature = "schema", schemars(inline))]
    pub enum Permission {
        /// Send inline limits with a request, or override a named limit with Envoy's `limit`.
        InlineLimits = "inline_limits",
        /// Return spent hits to a named limit, by a refund or by negative hits.
        Refund = "refund",
        /// Reset a counter.
        Reset = "reset",
        /// Attach as a standalone edge: receive rollout state and report statistics.
        Edge = "edge",
        /// Hold leases.
        Lease = "lease",
        /// Attach as an agent: hold leases, choose any tier, and read API key digests and
        /// revocations.
        Agent = "agent",
        /// Name the tier whose quota applies to a named limit.
        Tiers = "tiers",
        /// Call `Authorize`: describe a request, and get its verdict and identity.
        Authorize = "authorize",
    }
}

impl Permission {
    const fn bit(self) -> u16 {
        1 << self as u8
    }
}

/// A set of permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PermissionSet(u16);

impl PermissionSet {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Every permission.
    pub const ALL: Self = Self((1 << Permission::ALL.len()) - 1);

    /// Whether the set contains `permission`.
    pub const fn contains(self, permission: Permission) -> bool {
        self.0 & permission.bit() != 0
    }

    /// The union of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The permissions, in a fixed order.
    pub fn iter(self) -> impl Iterator<Item = Permission> {
        Permission::ALL.into_iter().filter(move |one| self.contains(*one))
    }
}

impl FromIterator<Permission> for PermissionSet {
    fn from_iter<I: IntoIterator<Item = Permission>>(all: I) -> Self {
        all.into_iter().fold(Self::NONE, |set, one| Self(set.0 | one.bit()))
    }
}

/// A listener of the decision API, and its public permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerPermissions {
    /// The listener's name.
    pub listener: &'static str,
    /// Granted to everyone who can reach the listener.
    pub public: PermissionSet,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_ordered_with_permissions() {
        assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
        assert_eq!(Role::Viewer.permissions(), PermissionSet::NONE);
        assert_eq!(Role::Operator.permissions(), PermissionSet::ALL);
        assert_eq!(Role::Admin.permissions(), PermissionSet::ALL);
    }

    #[test]
    fn set_holds_exactly_its_members() {
        for bits in 0_u16..16 {
            let chosen = Permission::ALL.into_iter().filter(|one| bits & one.bit() != 0);
            let set: PermissionSet = chosen.clone().collect();
            assert!(set.iter().eq(chosen), "{set:?}");
        }
        assert!(Permission::ALL.into_iter().all(|one| PermissionSet::ALL.contains(one)));
        let refund: PermissionSet = [Permission::Refund].into_iter().collect();
        assert_eq!(refund.union(PermissionSet::ALL), PermissionSet::ALL);
    }

    #[test]
    fn serde_and_clap_names_agree() {
        for role in [Role::Billing, Role::Viewer, Role::Operator, Role::Admin] {
            let written = serde_json::to_value(role).unwrap();
            assert_eq!(written, role.name());
            assert_eq!(role.to_possible_value().unwrap().get_name(), role.name());
        }
        for permission in Permission::ALL {
            let written = serde_json::to_value(permission).unwrap();
            assert_eq!(written, permission.name());
            assert_eq!(permission.to_possible_value().unwrap().get_name(), permission.name());
        }
    }
}
