//! Combines the identities of a request that has several credentials.

use std::sync::Arc;

use super::{Identity, IdentityField, Proof};

impl Identity {
    /// The first identity, with what it lacks of a user, email, client, claims and labels from the
    /// others. A service that has only allowed the request is never the first.
    pub(crate) fn merge(all: &[&Arc<Self>]) -> Self {
        let start = all.iter().position(|it| !it.is_anonymous || !it.is_from_service());
        let Some((first, others)) = all[start.unwrap_or(0)..].split_first() else {
            return Self::default();
        };
        let mut merged = Self::clone(first);
        merged.proof = Proof::of_all(all);
        for other in others {
            let fill = |own: &mut Option<Box<str>>, others: &Option<Box<str>>| {
                if own.is_none() {
                    own.clone_from(others);
                }
            };
            fill(&mut merged.user, &other.user);
            fill(&mut merged.email, &other.email);
            // The tier and overrides follow the client.
            if merged.client.is_none() && other.client.is_some() {
                fill(&mut merged.tier, &other.tier);
                merged.overrides.clone_from(&other.overrides);
            }
            fill(&mut merged.client, &other.client);
            if merged.claims.is_none() {
                merged.claims.clone_from(&other.claims);
            }
            if merged.labels.is_none() {
                merged.labels.clone_from(&other.labels);
            }
            merged.claimed.extend_from_slice(&other.claimed);
            let is_needed = |field| match field {
                IdentityField::User => merged.user.is_none(),
                IdentityField::Email => merged.email.is_none(),
                IdentityField::Client => merged.client.is_none(),
                IdentityField::Tier => {
                    first.client.is_none() && other.client.is_some() && merged.tier.is_none()
                }
                IdentityField::Roles | IdentityField::Scopes | IdentityField::Quota => false,
            };
            let unusable = other.unusable.iter().filter(|unusable| is_needed(unusable.field));
            merged.unusable.extend(unusable.cloned());
        }
        merged
    }

    /// Replaces a field with that of `source`, even if that is empty.
    pub(crate) fn take(&mut self, field: IdentityField, source: &Self) {
        match field {
            IdentityField::User => {
                self.user.clone_from(&source.user);
                self.claims = source.claims.clone().or(self.claims.take());
                self.take(IdentityField::Email, source);
            }
            IdentityField::Client => {
                self.client.clone_from(&source.client);
                self.overrides.clone_from(&source.overrides);
                self.labels = source.labels.clone().or(self.labels.take());
                self.key = source.key.clone().or(self.key.take());
                // A client's record lists the providers that may name it.
                self.provider = Arc::clone(&source.provider);
                self.take(IdentityField::Tier, source);
            }
            IdentityField::Email => self.email.clone_from(&source.email),
            IdentityField::Tier => self.tier.clone_from(&source.tier),
            IdentityField::Roles => self.roles.clone_from(&source.roles),
            IdentityField::Scopes => self.scopes.clone_from(&source.scopes),
            IdentityField::Quota => self.claimed.clone_from(&source.claimed),
        }
        self.unusable.retain(|claim| claim.field != field);
        self.unusable.extend(source.unusable.iter().filter(|claim| claim.field == field).cloned());
    }
}
