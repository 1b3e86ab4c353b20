//! Checks the credentials and the client records that a test assumes.

use std::sync::Arc;

use tollgate_auth::{Identity, QuotaOverride};
use tollgate_config::{KeyPath, KeyQuotaText};

use super::format::{Credentials, RawCredential};
use super::load::Loader;
use crate::clients::Clients;

/// More than any route combines.
const CREDENTIALS_MAX: usize = 16;

impl Loader<'_> {
    pub(super) fn credentials(&mut self, at: &KeyPath<'_>, raw: Credentials) -> Vec<Identity> {
        let all = match raw {
            Credentials::One(one) => return vec![self.credential(at, *one)],
            Credentials::Several(all) => all,
        };
        if !(1..=CREDENTIALS_MAX).contains(&all.len()) {
            let found = all.len();
            self.error(at, format!("expected 1 to {CREDENTIALS_MAX} credentials, found {found}"));
        }
        all.into_iter()
            .enumerate()
            .map(|(index, it)| self.credential(&at.index(index), it))
            .collect()
    }

    /// A node accepts a name that its file lacks, but in a test that is a typing error.
    pub(super) fn check_clients(&mut self, at: &KeyPath<'_>, clients: &Clients) {
        for (name, client) in &clients.0 {
            let at = at.key(name);
            for tier in client.tier.iter().filter(|tier| !tier.is_empty()) {
                self.tier_name(&at.key("tier"), tier);
            }
            for (index, provider) in client.providers.iter().flatten().enumerate() {
                self.provider_name(&at.key("providers").index(index), provider);
            }
        }
    }

    fn credential(&mut self, at: &KeyPath<'_>, raw: RawCredential) -> Identity {
        if raw == RawCredential::default() {
            self.error(at, "the credential is empty; name a `user` or a `client`, or omit `as`");
        }
        let is_key = raw.key.is_some() || !raw.limits.is_empty() || !raw.labels.is_empty();
        if is_key && (raw.claims.is_some() || raw.email.is_some()) {
            self.error(at, "no credential is both an API key and a token; write a list of two");
        }
        raw.provider.iter().for_each(|name| self.provider_name(&at.key("provider"), name));
        raw.tier.iter().for_each(|name| self.tier_name(&at.key("tier"), name));
        let mut overrides = Vec::new();
        for (name, text) in &raw.limits {
            let section = at.key("limits");
            self.limit_name(&section.key(name), name);
            match text.parse() {
                Ok(KeyQuotaText(quota)) => {
                    let own = QuotaOverride { limit: name.as_str().into(), quota };
                    let mut limits = self.config.authorization.named.iter();
                    if limits.any(|it| *it.name == **name && !it.accepts(&own)) {
                        let message = "an own quota needs a limit by `client`, `user` or `key`, and \
                                       that limit's window";
                        self.error(&section.key(name), message);
                    }
                    overrides.push(own);
                }
                Err(message) => self.error(&section.key(name), message),
            }
        }
        let list = |all: Vec<String>| all.into_iter().map(Box::from).collect();
        Identity {
            provider: raw.provider.unwrap_or_default().into(),
            user: raw.user.map(Box::from),
            email: raw.email.map(Box::from),
            client: raw.client.map(Box::from),
            key: raw.key.map(Box::from),
            tier: raw.tier.map(Box::from),
            roles: list(raw.roles),
            scopes: list(raw.scopes),
            overrides,
            labels: (!raw.labels.is_empty()).then(|| Arc::new(raw.labels)),
            claims: raw.claims.map(Arc::new),
            ..Identity::default()
        }
    }

    fn provider_name(&mut self, at: &KeyPath<'_>, name: &str) {
        self.name(
            at,
            "provider",
            name,
            self.config.authorization.providers.iter().map(|it| &*it.name),
        );
    }

    /// Without `tiers`, only policies read the name.
    fn tier_name(&mut self, at: &KeyPath<'_>, name: &str) {
        let tiers = &self.config.authorization.tiers;
        if !tiers.is_empty() {
            self.name(at, "tier", name, tiers.iter().map(|it| &**it));
        }
    }
}
