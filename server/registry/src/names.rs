//! Translates the names of limits, tiers and providers in API keys and clients.
//!
//! Records are written with stored names, and operators read current ones. Requests read records
//! as they are stored, because an earlier configuration may judge them.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_auth::{Aliases, ApiKey, Client, QuotaOverride, Renames};

use crate::tables::{API_KEYS, CLIENTS, REVOCATIONS};
use crate::{Registry, RevocationRecord};

/// [`Aliases::stored`] or [`Aliases::current`].
type Spelling = for<'a> fn(&'a Aliases, &'a str) -> &'a str;

impl Registry {
    /// Sets the active configuration's renames.
    pub fn set_renames(&self, renames: Arc<Renames>) {
        self.blocks().renames.store(renames);
    }

    /// Visits every API key, with its stored names.
    pub fn visit_stored_keys(&self, visit: impl FnMut(ApiKey)) {
        API_KEYS.rows(&self.records(), None).map(|row| row.value).for_each(visit);
    }

    /// Visits every client, also the deleted ones, with its stored names.
    pub fn visit_stored_clients(&self, visit: impl FnMut(Client)) {
        CLIENTS.rows(&self.records(), None).map(|row| row.value).for_each(visit);
    }

    /// Visits every revocation.
    pub fn visit_revocations(&self, visit: impl FnMut(RevocationRecord)) {
        let records = self.records();
        REVOCATIONS.rows(&records, None).filter_map(RevocationRecord::from_row).for_each(visit);
    }

    pub(crate) fn respell_key(&self, mut key: ApiKey, spell: Spelling) -> ApiKey {
        let renames = self.blocks().renames.load();
        if !renames.is_empty() {
            key.tier = key.tier.map(|tier| spell(&renames.tiers, &tier).into());
            respell_quotas(&mut key.overrides, &renames.limits, spell);
        }
        key
    }

    pub(crate) fn respell_client(&self, mut client: Client, spell: Spelling) -> Client {
        let renames = self.blocks().renames.load();
        if !renames.is_empty() {
            client.tier = client.tier.map(|tier| spell(&renames.tiers, &tier).into());
            respell_quotas(&mut client.quotas, &renames.limits, spell);
            let mut seen = BTreeSet::new();
            client.providers.retain_mut(|provider| {
                *provider = spell(&renames.providers, provider).into();
                seen.insert(provider.clone())
            });
        }
        client
    }
}

/// Of several quotas for one limit, only the first applies.
fn respell_quotas(quotas: &mut Vec<QuotaOverride>, limits: &Aliases, spell: Spelling) {
    for own in &mut *quotas {
        own.limit = spell(limits, &own.limit).into();
    }
    quotas.sort_by(|one, other| one.limit.cmp(&other.limit));
    quotas.dedup_by(|next, one| one.limit == next.limit);
}
