//! The protocol between agents and nodes, package `tollgate.agent.v1`, and its messages to core
//! types and back.

use std::sync::Arc;
use std::time::Duration;

pub use generated::*;
use tollgate_core::decision::{self, Code, CurrentLimit, Decision};
use tollgate_core::descriptor::{self as core, CallMode, Charge, Entry, Override};
use tollgate_core::limit::Quota;
use tollgate_core::time::{Now, saturating_nanos};

use self::descriptor::{Charge as WireCharge, LimitOverride};
pub use crate::log::v1::Decision as DecisionId;
use crate::{RequestBounds, large, v1};

#[expect(missing_docs, clippy::too_many_lines, reason = "the .proto file holds the words")]
mod generated {
    include!("generated/tollgate.agent.v1.rs");
}

/// Records in one call.
pub const RECORDS_MAX: usize = 2_048;

/// The newest feature level that brought records which an agent enforces.
pub const FEATURE_LEVEL: u32 = 21;

impl ReadRecordsRequest {
    /// An agent's request for these records.
    pub const fn new(records: Vec<KnownRecord>) -> Self {
        Self { records, feature_level: FEATURE_LEVEL, agent: 0 }
    }
}

/// An inline limit has no form here: agents relay such calls as they are.
impl From<&core::Descriptor<'_>> for Descriptor {
    fn from(descriptor: &core::Descriptor<'_>) -> Self {
        let entry =
            |entry: &Entry<'_>| v1::Entry { key: entry.key.into(), value: entry.value.into() };
        let limit_override = match descriptor.limit_override {
            Some(Override::PerUnit { requests_per_unit, window }) => Some(LimitOverride::PerUnit(
                (&Quota::per_window(requests_per_unit.into(), window)).into(),
            )),
            Some(Override::Tier(quota)) => Some(LimitOverride::Tier((&quota).into())),
            Some(Override::Inline(_)) | None => None,
        };
        let charge = descriptor.charge.map(|charge| match charge {
            Charge::Hits(hits) => WireCharge::Hits(hits),
            Charge::Refund(hits) => WireCharge::Refund(hits),
        });
        Self { entries: descriptor.entries.iter().map(entry).collect(), limit_override, charge }
    }
}

impl Descriptor {
    /// The descriptor's entries; `None` if they exceed the bounds.
    pub fn read_entries(&self, bounds: &RequestBounds) -> Option<Vec<Entry<'_>>> {
        let fits = |entry: &v1::Entry| {
            entry.key.len() <= bounds.key_bytes_max && entry.value.len() <= bounds.value_bytes_max
        };
        let is_valid = self.entries.len() <= bounds.entries_max && self.entries.iter().all(fits);
        is_valid.then(|| self.core_entries())
    }

    /// The descriptor's entries, if their bounds were checked before.
    pub fn core_entries(&self) -> Vec<Entry<'_>> {
        self.entries.iter().map(|entry| Entry { key: &entry.key, value: &entry.value }).collect()
    }

    /// The core's descriptors, with the entries of each; `None` if one is invalid.
    pub fn read_all<'a>(
        all: &[Self],
        entries: &'a [Vec<Entry<'a>>],
    ) -> Option<Vec<core::Descriptor<'a>>> {
        all.iter().zip(entries).map(|(one, entries)| one.read(entries)).collect()
    }

    /// The core's descriptor, with the result of [`Self::read_entries`]; `None` if it is invalid.
    pub fn read<'a>(&self, entries: &'a [Entry<'a>]) -> Option<core::Descriptor<'a>> {
        let limit_override = match self.limit_override {
            Some(LimitOverride::PerUnit(quota)) => {
                let Quota { limit, window, .. } = quota.try_into().ok()?;
                Some(Override::PerUnit { requests_per_unit: large::saturate(limit), window })
            }
            Some(LimitOverride::Tier(quota)) => Some(Override::Tier(quota.try_into().ok()?)),
            None => None,
        };
        let charge = self.charge.map(|charge| match charge {
            WireCharge::Hits(hits) => Charge::Hits(hits),
            WireCharge::Refund(hits) => Charge::Refund(hits),
        });
        Some(core::Descriptor { entries, limit_override, charge })
    }
}

impl DecideRequest {
    /// The request of a call in `domain` with this mode. All other fields have their defaults.
    pub fn in_mode(domain: &str, mode: CallMode) -> Self {
        let domain = domain.to_owned();
        match mode {
            CallMode::CheckAndConsume => Self { domain, ..Self::default() },
            CallMode::Check => Self { checked_domain: domain, ..Self::default() },
            CallMode::Consume => Self { domain, consumes: true, ..Self::default() },
        }
    }

    /// The arguments of [`Self::in_mode`].
    pub fn domain_and_mode(&self) -> (&str, CallMode) {
        if !self.checked_domain.is_empty() {
            return (&self.checked_domain, CallMode::Check);
        }
        (&self.domain, if self.consumes { CallMode::Consume } else { CallMode::CheckAndConsume })
    }
}

impl DecideResponse {
    /// The response for a decision taken at `at`.
    pub fn new(decision: &Decision<'_>, at: Now) -> Self {
        let status = |status: &decision::Status<'_>| Status {
            allowed: status.code == Code::Ok,
            quota: status.current.map(|current| (&current.quota).into()),
            name: status
                .current
                .and_then(|it| it.name)
                .map(ToString::to_string)
                .unwrap_or_default(),
            reset_after: status.current.map_or(0, |current| saturating_nanos(current.reset_after)),
            remaining: large::saturate(status.remaining),
            remaining_64: large::split(status.remaining).1,
            available: large::saturate(status.available),
            available_64: large::split(status.available).1,
            quota_mode: status.quota_mode,
            shadow: status.shadow,
            is_over_in_shadow: status.is_over_in_shadow,
            is_held: status.is_held,
            hidden: status.current.is_some_and(|current| current.is_hidden),
        };
        Self {
            id: 0,
            leader: 0,
            error: String::new(),
            permission: String::new(),
            allowed: decision.overall == Code::Ok,
            shadowed: decision.shadowed,
            exceeds_limit: decision.exceeds_limit,
            retry_after: decision.retry_after.map(saturating_nanos),
            statuses: decision.statuses.iter().map(status).collect(),
            at: Some(at.into()),
            hold: None,
            receipt: None,
            lacks_slots: false,
            is_replay: false,
        }
    }

    /// The decision and its time; `None` if it is invalid. Statuses borrow their names from the
    /// reader's configuration, through `find_name`.
    pub fn read<'a>(
        &self,
        find_name: impl Fn(&str) -> Option<&'a Arc<str>>,
    ) -> Option<(Decision<'a>, Now)> {
        let code = |allowed| if allowed { Code::Ok } else { Code::OverLimit };
        let status = |status: &Status| {
            let remaining = large::join(status.remaining, status.remaining_64);
            let available = large::join(status.available, status.available_64);
            let Status { quota_mode, shadow, is_held, hidden: is_hidden, .. } = *status;
            let (name, reset_after) =
                (find_name(&status.name), Duration::from_nanos(status.reset_after));
            let quota = status.quota.map(Quota::try_from).transpose().ok()?;
            let current = quota.map(|quota| CurrentLimit { quota, name, reset_after, is_hidden });
            let code = code(status.allowed);
            Some(decision::Status {
                code,
                current,
                remaining,
                available,
                quota_mode,
                shadow,
                is_over_in_shadow: status.is_over_in_shadow,
                is_held,
            })
        };
        let decision = Decision {
            overall: code(self.allowed),
            shadowed: self.shadowed,
            statuses: self.statuses.iter().map(status).collect::<Option<_>>()?,
            retry_after: self.retry_after.map(Duration::from_nanos),
            exceeds_limit: self.exceeds_limit,
        };
        Some((decision, self.at?.into()))
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::limit::Window;

    use super::*;

    #[test]
    fn multiplied_override_reaches_the_node() {
        let window = Window::from_duration(Duration::from_secs(300)).unwrap();
        let limit_override = Some(Override::PerUnit { requests_per_unit: 2, window });
        let sent = core::Descriptor { entries: &[], limit_override, charge: None };
        assert_eq!(Descriptor::from(&sent).read(&[]), Some(sent));
    }
}
