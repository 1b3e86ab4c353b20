//! Raw tiers: other quotas for named limits.

use std::collections::BTreeMap;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{self, MapAccess};
use serde::{Deserialize, Serialize};
use tollgate_core::descriptor::HITS_MAX;

use crate::macros::visit_forms;
use crate::quantity::Rate;

/// Quotas by tier and limit name: `{pro: {plan: 10000/m}}`.
pub(crate) type RawTiers = BTreeMap<String, BTreeMap<String, RawTierQuota>>;

const RENAMED_FROM: &str = "renamed_from";

/// A tier at the top of the file.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct RawTier {
    /// Former names, oldest first. Clients, API keys and tokens that have one of them are in this
    /// tier. Default: none. Range: at most {FORMER_NAMES_MAX} entries.
    ///
    /// See `docs/guides/change-plans.md`.
    #[serde(default)]
    pub(crate) renamed_from: Vec<String>,
    #[serde(flatten)]
    pub(crate) quotas: BTreeMap<String, RawTierQuota>,
}

/// The value of a tier's `renamed_from`, which is also a valid name for a limit.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a tier's former name, or a list of them")]
enum NamesOrQuota {
    Name(String),
    Names(Option<Vec<String>>),
    Quota(RawTierQuota),
}

impl RawTier {
    /// Reads `renamed_from: 10/m` as a quota if one of the `limits` has that name.
    pub(crate) fn resolve_renamed_from<T>(&mut self, limits: &BTreeMap<String, T>) {
        if limits.contains_key(RENAMED_FROM)
            && let [text] = &self.renamed_from[..]
            && let Ok(quota) =
                RawTierQuota::deserialize(StrDeserializer::<de::value::Error>::new(text))
        {
            self.renamed_from.clear();
            self.quotas.insert(RENAMED_FROM.to_owned(), quota);
        }
    }
}

/// A rate such as `10000/m`, the hits in the limit's window or the requests in flight, a rate with
/// a burst, or `unlimited`.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum RawTierQuota {
    Rate(Rate),
    Hits(#[cfg_attr(test, schemars(range(min = 0, max = HITS_MAX)))] u64),
    Bucket(RawTierBucket),
    Unlimited(RawUnlimited),
}

/// The word `unlimited`.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawUnlimited {
    /// Hits are counted, but never denied.
    Unlimited,
}

/// A tier's rate and burst.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawTierBucket {
    /// Hits per period, in the window of the limit. Default: the limit's rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Rate"))]
    pub(crate) rate: Option<Rate>,
    /// Capacity of the token bucket. Default: the limit's `burst` if that differs from the hits in
    /// its rate, else the hits in this `rate`. Range: 1 to {HITS_MAX}.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64", range(min = 1, max = HITS_MAX)))]
    pub(crate) burst: Option<u64>,
}

visit_forms! {
    RawTierQuota, deserialize_any,
    "a rate such as `600/m`, a number, `{rate: 600/m, burst: 20}` or `unlimited`";

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        if text == "unlimited" {
            return Ok(RawTierQuota::Unlimited(RawUnlimited::Unlimited));
        }
        Rate::deserialize(StrDeserializer::new(text)).map(RawTierQuota::Rate)
    }

    fn visit_u64<E: de::Error>(self, hits: u64) -> Result<Self::Value, E> {
        let too_large = || E::custom(format!("a quota must be at most {HITS_MAX}"));
        (hits <= HITS_MAX).then_some(RawTierQuota::Hits(hits)).ok_or_else(too_large)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        RawTierBucket::deserialize(MapAccessDeserializer::new(map)).map(RawTierQuota::Bucket)
    }
}

// By hand, because `flatten` loses the position of an error.
visit_forms! {
    RawTier, deserialize_map, "a map";

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut tier = RawTier::default();
        while let Some(key) = map.next_key::<String>()? {
            if key == RENAMED_FROM {
                match map.next_value()? {
                    NamesOrQuota::Name(name) => tier.renamed_from = vec![name],
                    NamesOrQuota::Names(names) => tier.renamed_from = names.unwrap_or_default(),
                    NamesOrQuota::Quota(quota) => tier.quotas.extend([(key, quota)]),
                }
            } else {
                tier.quotas.insert(key, map.next_value()?);
            }
        }
        Ok(tier)
    }
}
