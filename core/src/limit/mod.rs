//! Configured limits, and the descriptor tree that matches requests to them.
//!
//! Every value here is valid by construction; reading files and explaining what is wrong with them
//! belongs to the server's configuration.

mod algorithm;
mod calendar;
mod excess;
pub mod headers;
mod legacy;
mod mode;
mod overflow;
mod pace;
mod pattern;
mod penalty;
mod portion;
mod quota;
mod set;
mod source;
mod tree;
mod unit;
mod window;

use std::sync::Arc;
use std::time::Duration;

pub use algorithm::Algorithm;
pub use calendar::{Calendar, Day, Period};
pub use excess::{Excess, Overdraft};
pub use legacy::LegacyRules;
pub use mode::Mode;
pub use overflow::Overflow;
pub(crate) use pace::Pace;
pub use pattern::Pattern;
pub use penalty::{Ban, Penalty};
pub use portion::{Portion, Thresholds};
pub use quota::{ColdStartMode, Quota, SMALL_MAX, Storage};
pub use set::{Domain, HeaderStyle, LimitSet, Options};
pub use source::{AppliedQuota, QuotaNumbers, QuotaSource};
pub use tree::{DuplicateKeyError, Node, RuleMatch, Rules, level};
pub use unit::Unit;
pub use window::{Alignment, Window};

use crate::entry::Entry;
use crate::metadata::Map;

/// One configured limit.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    /// How much is allowed.
    pub bound: Bound,
    /// The name that responses carry and that other limits may replace.
    pub name: Option<Arc<str>>,
    /// The limit's position: `domain.key_value.key`. Also its name in statistics.
    pub path: Arc<str>,
    /// Counted and reported, never enforced.
    pub shadow: bool,
    /// Denies only together with every other quota descriptor of the request.
    pub quota_mode: bool,
    /// Names of limits that do not count when this one matches.
    pub replaces: Box<[Arc<str>]>,
    /// Metadata that responses carry when this limit lets a request pass.
    pub metadata: Option<Arc<Map>>,
    /// The behaviour when a replicated ledger is unavailable.
    pub on_unavailable: OnUnavailable,
    /// Whether the limit's hits may be decided from leases.
    pub mode: Mode,
    /// The longest delay that a caller may get instead of a denial.
    pub wait: Duration,
    /// The hits beyond the limit that rate-limit calls and commits record as debt.
    pub overdraft: Overdraft,
    /// Whether response headers omit the limit.
    pub is_hidden: bool,
    /// The boundaries of its windows, unless they have a fixed length.
    pub calendar: Option<Arc<dyn Calendar>>,
    /// The thresholds that its durable counters report, unless they are the default.
    pub thresholds: Option<Thresholds>,
    /// Counts in the buckets of a named limit instead of its own.
    pub named: Option<NamedLimitRef>,
    /// The stored name and the keys of a named limit. [`Self::named`] has them only if they differ
    /// from the rule's path, because a descriptor in the order of that path is quicker to hash.
    pub signature: Option<NamedLimitRef>,
    /// Whether the limit's name in statistics depends on the request: see
    /// [`Rules::statistics_levels`]. Given by the set.
    pub has_dynamic_stats: bool,
    /// A unique zero-based index, assigned by its [`LimitSet`].
    pub id: u32,
}

/// The domain of named limits.
pub const NAMED_DOMAIN: &str = "tollgate";

/// The key of the entry that holds a named limit's name.
pub const NAMED_KEY: &str = "limit";

/// The value under which a limit counts those beyond its [`Quota::values_max`].
pub const OTHER_VALUE: &str = "(other)";

/// The named limit in whose buckets a rule counts: those of the descriptor `limit=NAME` followed by
/// the entries of these keys, wherever the rule's own descriptor has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedLimitRef {
    /// The limit's name.
    pub name: Arc<str>,
    /// The keys that the limit counts by. Every descriptor that matches the rule has them.
    pub by: Box<[Arc<str>]>,
}

impl NamedLimitRef {
    /// The entries of the named limit's own descriptor. A key that the descriptor lacks counts as
    /// empty; the configuration refuses such rules.
    pub fn entries<'a>(
        &'a self,
        entries: &'a [Entry<'a>],
    ) -> impl Iterator<Item = Entry<'a>> + Clone + 'a {
        let value = |key: &str| entries.iter().find(|entry| entry.key == key);
        let by = self
            .by
            .iter()
            .map(move |key| Entry { key, value: value(key).map_or("", |entry| entry.value) });
        std::iter::once(Entry { key: NAMED_KEY, value: &self.name }).chain(by)
    }
}

impl Limit {
    /// A limit that is enforced, without a name.
    pub fn new(bound: Bound, path: Arc<str>) -> Self {
        Self {
            bound,
            name: None,
            path,
            shadow: false,
            quota_mode: false,
            replaces: Box::default(),
            metadata: None,
            on_unavailable: OnUnavailable::default(),
            mode: Mode::default(),
            wait: Duration::ZERO,
            overdraft: Overdraft::Off,
            is_hidden: false,
            calendar: None,
            thresholds: None,
            named: None,
            signature: None,
            has_dynamic_stats: false,
            id: 0,
        }
    }
}

crate::named_enum! {
    /// A limit's behaviour when a replicated ledger is unavailable. The names appear in
    /// configuration, metrics and tables.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub enum OnUnavailable {
        /// An error, so that the caller's own failure mode decides.
        #[default]
        Error = "error",
        /// Every hit is over.
        Deny = "deny",
        /// Every hit passes, uncounted.
        Allow = "allow",
        /// Each node decides alone, by its share: [`Quota::shared_by`].
        Local = "local",
    }
}

/// How much a limit allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// Everything, uncounted.
    Unlimited,
    /// A number of hits in a window.
    Limited(Quota),
}

/// The domain of requests with inline limits. No configured domain has this name, and every
/// protocol refuses requests that use it.
pub const INLINE_DOMAIN: &str = "";
