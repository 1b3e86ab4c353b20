//! Chooses a caller's quota for a limit: its API key's, its client's, its token's, its tier's, or
//! the limit's.

use std::time::Duration;

use tollgate_core::descriptor::{HITS_MAX, Override};
use tollgate_core::limit::{Quota, QuotaSource};

use super::{LimitAttribute, RouteLimit};
use crate::{ClaimedQuota, Client, Identity, KeyQuota, QuotaOverride, UnusableClaim};

impl RouteLimit {
    /// The identity's quota override, if any: from its API key, its client, its claims, or else its
    /// tier.
    pub fn override_for(&self, identity: &Identity) -> Option<Override> {
        if !identity.claimed.is_empty()
            && let Some(quota) = self.claimed_quota(identity)
        {
            return Some(Override::Tier(quota));
        }
        let mut quota = self.quota_for(
            &identity.overrides,
            identity.record.as_deref(),
            identity.tier.as_deref(),
        )?;
        quota.source = quota.source.through_key(identity.key.is_some());
        Some(Override::Tier(quota))
    }

    /// The quota that applies, with its source: the API key's, the client's, the tier's on this
    /// route, or the tier's. `None` means the limit's own.
    #[inline]
    pub fn quota_for(
        &self,
        of_key: &[QuotaOverride],
        client: Option<&Client>,
        tier: Option<&str>,
    ) -> Option<Quota> {
        let own = |all: &[QuotaOverride], source| {
            let custom = all.iter().find(|custom| self.has_name(&custom.limit))?;
            Some(Quota {
                source,
                ..self.quota_of(custom).or_else(|| self.converted_quota(custom))?
            })
        };
        if let Some(quota) = own(of_key, QuotaSource::KEY) {
            return Some(quota);
        }
        if let Some(quota) = client.and_then(|client| own(&client.quotas, QuotaSource::CLIENT))
            && self.is_keyed_by(&LimitAttribute::Client)
        {
            return Some(quota);
        }
        let tier = tier?;
        let tier = self.renames.as_ref().map_or(tier, |it| it.tiers.current(tier));
        self.tiers.find(tier).map(|tier| tier.quota)
    }

    /// Whether the limit is keyed by client, user or API key, and so allows individual overrides.
    /// Other limits are shared.
    pub fn is_per_identity(&self) -> bool {
        use LimitAttribute::{Client, Key, User};
        self.by.iter().any(|(_, by)| matches!(by, Client | User | Key))
    }

    /// Whether both count in the same counters.
    pub fn has_counters_of(&self, other: &Self) -> bool {
        let shape = |limit: &Self| limit.quota.map(|it| (it.shape(0), it.values_max > 0));
        self.stored_name() == other.stored_name()
            && self.by.iter().map(|by| &by.0).eq(other.by.iter().map(|by| &by.0))
            && shape(self) == shape(other)
    }

    /// Whether `attribute` is among the limit's keys.
    pub fn is_keyed_by(&self, attribute: &LimitAttribute) -> bool {
        self.by.iter().any(|(_, by)| by == attribute)
    }

    /// Whether this override is valid for the limit.
    pub fn accepts(&self, custom: &QuotaOverride) -> bool {
        self.quota_of(custom).is_some()
    }

    /// The unusable claim without which it cannot be enforced, because that claim selects its
    /// counter or its quota.
    pub(crate) fn blocking_claim<'i>(&self, identity: &'i Identity) -> Option<&'i UnusableClaim> {
        let is_plain = identity.unusable.is_empty() && identity.claimed.is_empty();
        if is_plain || self.is_shadow || self.quota.is_none() {
            return None;
        }
        if let Some(ClaimedQuota { hits: Err(unusable), .. }) = self.claim_of(identity) {
            return Some(unusable);
        }
        let for_quota = (!self.tiers.is_empty()).then_some(&LimitAttribute::Tier);
        let mut needed = self.by.iter().map(|(_, attribute)| attribute).chain(for_quota);
        needed.find_map(|attribute| attribute.unusable(identity))
    }

    /// The rate of an override that was set for another window, in the limit's present one. It is
    /// rounded up, so that no caller is locked out.
    #[cold]
    pub fn converted_quota(&self, custom: &QuotaOverride) -> Option<Quota> {
        let KeyQuota::Rate { hits, per, burst } = custom.quota else { return None };
        let window = self.quota?.length().filter(|_| !per.is_zero())?;
        let hits = (u128::from(hits) * window.as_nanos()).div_ceil(per.as_nanos());
        let quota = KeyQuota::Rate { hits: hits.min(HITS_MAX.into()) as u64, per: window, burst };
        self.quota_of(&QuotaOverride { limit: Box::default(), quota })
    }

    fn claim_of<'i>(&self, identity: &'i Identity) -> Option<&'i ClaimedQuota> {
        identity.claimed.iter().find(|it| self.has_name(&it.limit) && self.is_per_identity())
    }

    /// The quota of a claim, unless an operator has given the key or the client its own.
    #[inline(never)]
    fn claimed_quota(&self, identity: &Identity) -> Option<Quota> {
        let hits = *self.claim_of(identity)?.hits.as_ref().ok()?;
        if self.quota_for(&identity.overrides, identity.record.as_deref(), None).is_some() {
            return None;
        }
        let own = self.quota?;
        // A token bucket refills at most one hit in a nanosecond.
        let quota = own.with_limit(hits).or_else(|| own.with_limit(own.window.nanos()))?;
        // Counters store the numbers of this source, which no report could look up either.
        Some(Quota { source: QuotaSource::KEY, ..quota })
    }

    fn quota_of(&self, custom: &QuotaOverride) -> Option<Quota> {
        let own = self.quota.filter(|_| self.is_per_identity())?;
        let KeyQuota::Rate { hits, per, burst } = custom.quota else {
            return Some(own.unlimited());
        };
        let window = Duration::from_nanos(if own.is_concurrent() { 0 } else { own.window.nanos() });
        let is_same = window == per || per.is_zero() && own.window.name().is_some();
        let quota = own.with_limit(hits).filter(|_| is_same);
        // The limit may have become a window since, which has no burst.
        quota.map(|quota| burst.and_then(|burst| quota.with_burst(burst)).unwrap_or(quota))
    }
}
