//! The filter and order of a list of counters.

use std::collections::BTreeMap;

use tollgate_admin_api::op;
use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{Activity, CounterRow, NearCounter};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::plan::Label;

use crate::error::ApiResult;
use crate::request::parse_counter_key;

/// A filter for counters, and the page to return.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    /// Only counters of this domain.
    pub(crate) domain: Option<String>,
    /// Only counters whose label has this text.
    pub(crate) contains: Option<String>,
    /// Only counters with nothing left, and those in `denied`.
    pub(crate) over: bool,
    /// The counters that denied a request in the last seconds, with their labels if complete.
    pub(crate) denied: BTreeMap<Key, Option<Box<str>>>,
    /// Only counters after this key.
    pub(crate) after: Option<Key>,
    /// Rows of the page.
    pub(crate) limit: usize,
    /// As if everybody had this tier.
    pub(crate) tier: Option<String>,
    /// The API keys of the one owner whose counters are wanted.
    pub(crate) keys: Vec<tollgate_auth::ApiKey>,
}

/// The order of a top list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SortBy {
    /// Hits that count now.
    Hits,
    /// The part of the limit that was spent after the last charge.
    Fill,
}

impl Search {
    pub(crate) fn new(op: op::FindCounters) -> ApiResult<Self> {
        let op::FindCounters { domain, contains, over, after, limit } = op;
        let after = after.as_deref().map(parse_counter_key).transpose()?;
        Ok(Self { domain, contains, over, after, limit, ..Self::default() })
    }

    /// Includes the counters that members denied recently, and warns if some may be missing.
    pub(crate) fn add_denials(&mut self, recent: &Activity, warnings: &mut Vec<String>) {
        let denied = recent.counters.iter().filter(|row| row.denied_recently);
        self.denied = denied.filter_map(|row| Some((parse_key(&row.key)?, label(row)))).collect();
        let missing = "the list may omit recently denied counters that have quota again";
        warnings.extend(recent.nodes.iter().filter_map(|node| {
            let error = node.error.as_ref()?;
            Some(format!("node `{}` did not report its denials ({error}); {missing}", node.name))
        }));
        if !recent.cut.is_empty() {
            warnings.push(format!("too many counters had denials to track them all; {missing}"));
        }
    }

    /// The exact filter after the scan: truncated labels may share a domain prefix, and a full
    /// counter may have recovered. Leased hits are not left, but their holders allow requests.
    pub(super) fn matches(&self, row: &CounterRow) -> bool {
        let is_empty = row.remaining.map_or(row.fill_percent == 100, |remaining| remaining == 0);
        let is_over = row.denied_recently || (is_empty && row.leased <= row.stranded);
        let in_domain = self.domain.is_none() || row.domain.is_none() || row.domain == self.domain;
        in_domain && (is_over || !self.over)
    }
}

/// The label as the ledger has it; `None` if it is truncated.
fn label(row: &NearCounter) -> Option<Box<str>> {
    let entries = row.entries.iter().map(|entry| Entry { key: &entry.key, value: &entry.value });
    let entries: Vec<_> = entries.collect();
    Some(Label { domain: row.domain.as_deref()?, entries: &entries, named: None }.to_text())
}
