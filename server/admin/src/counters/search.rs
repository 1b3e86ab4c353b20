//! A search of counters as the admin API offers it: with the recent denials of all members.

use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{Counters, NearCounter};
use tollgate_core::descriptor::Entry;
use tollgate_core::plan::Label;

use crate::api::Api;
use crate::counters::{self, Search};
use crate::warnings;

impl Api {
    /// One page of matching counters. A search with `over` waits for the other members, because
    /// only the member that denied a request knows of it.
    pub(crate) async fn find_counters(&self, mut search: Search) -> Counters {
        let domain = search.domain.as_deref();
        let mut warnings =
            Vec::from_iter(domain.and_then(|name| warnings::domain(&self.decider.active(), name)));
        if search.over {
            let recent = self.watched_counters().await;
            let denied = recent.counters.iter().filter(|row| row.denied_recently);
            search.denied =
                denied.filter_map(|row| Some((parse_key(&row.key)?, label(row)))).collect();
            let missing = "counters that have hits left again may be missing";
            warnings.extend(recent.nodes.iter().filter_map(|node| {
                let error = node.error.as_ref()?;
                Some(format!("node {} did not report its denials ({error}); {missing}", node.name))
            }));
            if !recent.cut.is_empty() {
                warnings
                    .push(format!("too many counters were denied to track them all; {missing}"));
            }
        }
        Counters { warnings, ..counters::find(&self.decider, &self.registry, &search) }
    }
}

/// The label as the counter store has it; `None` if it is truncated.
fn label(row: &NearCounter) -> Option<Box<str>> {
    let entries = row.entries.iter().map(|entry| Entry { key: &entry.key, value: &entry.value });
    let entries: Vec<_> = entries.collect();
    Some(Label { domain: row.domain.as_deref()?, entries: &entries, named: None }.to_text())
}
