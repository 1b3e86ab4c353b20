//! The names that a provider gives its users or its clients.
//!
//! Blocks, revocations, records and counters have a caller's name, but not its provider. So they
//! count as a provider's if it can produce their name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_admin_api::view::{Dependency, DependencyKind as Kind};
use tollgate_auth::{Issuer, NamePart, NamePrefix};

use crate::Authorization;
use crate::authorization::{NameKind, Provider, ProviderSettings};

/// The keys in [`Dependency::values`].
const PREFIX: &str = "prefix";
const ISSUER: &str = "issuer";

/// The users, or the clients, of one provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerNames {
    /// Which of the two.
    pub kind: NameKind,
    /// The provider's stored name.
    pub provider: String,
    /// `None` if its credentials name no issuer.
    issuer: Option<String>,
    prefix: String,
    /// The starts of the names that belong to other providers.
    foreign: Vec<Box<str>>,
    /// Whether each name is a token's plain `sub`, by which revocations match under any prefix.
    pub is_subject: bool,
}

impl CallerNames {
    /// The names of the users and clients of every provider that can have a prefix.
    pub(super) fn all(config: &Authorization) -> Vec<Self> {
        let mut all = Vec::new();
        for provider in &config.providers {
            let name = config.renames.providers.stored(&provider.name);
            for kind in [NameKind::User, NameKind::Client] {
                all.extend(Self::new(provider, name, kind));
            }
        }
        all
    }

    /// Whether the provider can produce this name.
    pub fn includes(&self, name: &str) -> bool {
        let start = self.prefix.split(NamePrefix::TENANT).next().unwrap_or_default();
        name.starts_with(start) && !self.foreign.iter().any(|other| name.starts_with(&**other))
    }

    /// Whether a block or revocation for this issuer can apply to the provider. An empty one is for
    /// all providers.
    pub fn has_issuer(&self, issuer: &str) -> bool {
        if issuer.is_empty() || issuer == Issuer::UNNAMED {
            return true;
        }
        self.issuer.as_deref().is_some_and(|own| own == issuer || Issuer::new(own).matches(issuer))
    }

    /// What the data with these names needs from a configuration.
    pub fn dependency(&self) -> Dependency {
        let mut values = BTreeMap::from([(PREFIX.to_owned(), self.prefix.clone())]);
        if let Some(issuer) = &self.issuer {
            values.insert(ISSUER.to_owned(), issuer.clone());
        }
        let kind = match self.kind {
            NameKind::User => Kind::UserNames,
            NameKind::Client => Kind::ClientNames,
        };
        let name = self.provider.clone();
        Dependency { kind, name, window_ms: None, by: None, max_values: false, values }
    }

    /// The prefix of a [`Self::dependency`], if `all` has another for its callers. A provider of the
    /// same issuer succeeds one that is gone.
    pub(super) fn lost_prefix<'a>(all: &[Self], on: &'a Dependency) -> Option<&'a str> {
        let prefix = on.values.get(PREFIX)?;
        let of_kind = || all.iter().filter(|it| it.kind == Self::kind_of(on));
        let mut successors: Vec<_> = of_kind().filter(|it| it.provider == on.name).collect();
        if successors.is_empty()
            && let Some(issuer) = on.values.get(ISSUER)
        {
            successors.extend(of_kind().filter(|it| it.issuer.as_ref() == Some(issuer)));
        }
        if successors.is_empty() || successors.iter().any(|it| it.prefix == *prefix) {
            return None;
        }
        Some(prefix)
    }

    /// The kind of names in a [`Self::dependency`].
    pub(super) fn kind_of(on: &Dependency) -> NameKind {
        if on.kind == Kind::UserNames { NameKind::User } else { NameKind::Client }
    }

    fn new(provider: &Provider, stored_name: &str, kind: NameKind) -> Option<Self> {
        let prefix = prefix_of(provider, kind)?;
        let claims = provider.claims();
        let issuer = claims.map(|it| &it.issuer).filter(|issuer| issuer.is_named());
        let reads_subject =
            claims.is_some_and(|it| it.mapping.user.iter().all(|it| &**it == "sub"));
        Some(Self {
            kind,
            provider: stored_name.to_owned(),
            issuer: issuer.map(|it| it.as_str().to_owned()),
            prefix: prefix.text().to_owned(),
            foreign: prefix.foreign().to_vec(),
            is_subject: reads_subject && prefix.text().is_empty(),
        })
    }
}

/// `None` if the provider gives no such names, or the operator chooses them for each API key.
fn prefix_of(provider: &Provider, kind: NameKind) -> Option<&NamePrefix> {
    let mapping = match &provider.kind {
        ProviderSettings::ApiKey { .. } => return None,
        ProviderSettings::Certificate { certificates, .. } => {
            let settings = certificates.settings();
            return match kind {
                NameKind::User if settings.user != NamePart::Nothing => Some(&settings.user_prefix),
                NameKind::Client if settings.client != NamePart::Nothing => {
                    Some(&settings.client_prefix)
                }
                _ => None,
            };
        }
        ProviderSettings::Token { settings, .. } => &settings.mapping,
        ProviderSettings::Introspection { issuer: calls, .. }
        | ProviderSettings::Http { calls, .. } => &calls.settings.claims.mapping,
    };
    match kind {
        NameKind::User if !mapping.user.is_empty() => Some(&mapping.user_prefix),
        NameKind::Client if !mapping.client.is_empty() => Some(&mapping.client_prefix),
        _ => None,
    }
}
