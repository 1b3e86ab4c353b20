//! A customer's record, which overrides what its keys and tokens say.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::limit::{Calendar, Period};
use tollgate_core::time::Wall;

use super::{Identity, IdentityField, Labels, QuotaOverride};

/// After this time, every window that began before a change of the billing day has ended.
const EARLIER_DAY_KEPT: Duration = Duration::from_secs(33 * 86_400);

/// A client that has a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The `client` of its keys and tokens.
    pub name: Box<str>,
    /// Replaces the tier of its keys and tokens.
    pub tier: Option<Box<str>>,
    /// The client's own quotas for limits by `client`.
    pub quotas: Vec<QuotaOverride>,
    /// The day on which its months start, from 1 to 31.
    pub billing_day: Option<u8>,
    /// The billing days that it had until recently, each with the time of its end.
    pub earlier_billing_days: BTreeMap<u8, Wall>,
    /// Notes for operators, expressions and the usage export.
    pub labels: Labels,
    /// The providers whose credentials may name it.
    pub providers: Vec<Box<str>>,
    /// Whether all its requests are denied.
    pub is_suspended: bool,
    /// Whether it was deleted. The record then only keeps the client suspended, because its tokens
    /// would pass without one.
    pub is_deleted: bool,
    /// When the record was created.
    pub created: Wall,
    /// When the record last changed.
    pub changed: Wall,
}

/// Finds the records of clients.
pub trait ClientStore: Send + Sync {
    /// The record of this name.
    fn client(&self, name: &str) -> Option<Arc<Client>>;
}

impl Client {
    /// Whether this provider's credentials may name the client.
    pub fn accepts(&self, provider: &str) -> bool {
        self.providers.iter().any(|listed| **listed == *provider)
    }

    /// Remembers the billing day of the record that this one replaces. A client without a record has
    /// calendar months.
    pub fn succeed(&mut self, earlier: Option<Self>) {
        let earlier = earlier.unwrap_or_default();
        let day = earlier.billing_day.unwrap_or(1);
        self.earlier_billing_days = earlier.earlier_billing_days;
        self.earlier_billing_days.retain(|_, end| self.changed.since(*end) < EARLIER_DAY_KEPT);
        if day != self.billing_day.unwrap_or(1) {
            self.earlier_billing_days.insert(day, self.changed);
        }
    }

    /// The client's months for a command that is sent at `now`.
    ///
    /// On a bill, no month reaches back beyond the one that ran when the billing day changed. A limit's first
    /// use would otherwise be dated in a period that is already invoiced.
    pub fn months(&self, calendar: &(dyn Calendar + 'static), now: Wall) -> Period {
        let mut period = calendar.period_for_command(now, self.billing_day.unwrap_or(1));
        for (day, end) in &self.earlier_billing_days {
            if Period::boundary(*end) > period.boundaries[0] {
                let [earlier_start, ..] = calendar.period(*end, *day).boundaries;
                period.delay_until(earlier_start);
            }
        }
        period
    }

    /// `identity` with the tier and the quotas of this record. It gets the labels only if they are
    /// read, because a change copies the identity.
    pub fn apply_to(
        self: Arc<Self>,
        mut identity: Arc<Identity>,
        reads_labels: bool,
    ) -> Arc<Identity> {
        if self.tier.is_some() && self.tier != identity.tier {
            let identity = Arc::make_mut(&mut identity);
            identity.tier.clone_from(&self.tier);
            identity.unusable.retain(|claim| claim.field != IdentityField::Tier);
        }
        if !self.quotas.is_empty() || reads_labels && !self.labels.is_empty() {
            Arc::make_mut(&mut identity).record = Some(self);
        }
        identity
    }
}
