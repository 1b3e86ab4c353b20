//! Denies a request that asks for a named limit which cannot count it.
//!
//! A rate-limit file lets unmatched descriptors pass, as envoyproxy/ratelimit does. In the domain of
//! named limits, every descriptor asks for a limit, so an unmatched one is a mistake.

use tollgate_core::descriptor::{CallMode, Entry, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::plan::{Item, Plan};

use super::late_costs::has_overdraft;
use super::{CallOptions, Decider};
use crate::codes;
use crate::snapshot::ActiveConfig;

/// Characters of a name that are logged. No limit has a longer one.
const NAME_CHARS_MAX: usize = 64;

/// Whether a descriptor in the domain of named limits matches none.
#[inline]
pub(super) fn has_unknown_limit(request: &Request<'_>, plan: &Plan<'_>) -> bool {
    request.domain == NAMED_DOMAIN && plan.items.iter().any(|item| matches!(item, Item::Unmatched))
}

impl Decider {
    /// Makes the plan of a request that [has an unknown limit](has_unknown_limit) deny, and spend only
    /// late costs. An agent leaves that to its node, which may have limits that the agent's file lacks.
    #[cold]
    pub(super) fn deny_unknown_limit(
        &self,
        active: &ActiveConfig,
        request: &Request<'_>,
        options: &CallOptions,
        plan: &mut Plan<'_>,
    ) {
        if self.nodes().is_some() || !active.can_decide(request.domain) {
            return;
        }
        let mut all = request.descriptors.iter().zip(&plan.items);
        let mistake = all.find_map(|(descriptor, item)| match item {
            Item::Unmatched => find_mistake(active, descriptor.entries),
            _ => None,
        });
        let Some(mistake) = mistake else { return };
        if let Some(source) = &options.source {
            self.log_refusal(source.api, codes::UNKNOWN_LIMIT, &mistake);
        }
        let keeps_all =
            options.mode == CallMode::Consume || plan.operations.iter().all(has_overdraft);
        if options.may_have_late_cost(request) && keeps_all {
            // The other costs may be for work that is done.
            for item in plan.items.iter_mut().filter(|it| matches!(it, Item::Unmatched)) {
                *item = Item::Counted(0..0);
            }
        } else {
            plan.deny_all();
        }
    }
}

/// Why no limit matches these entries; `None` if they name one that never denies.
fn find_mistake(active: &ActiveConfig, entries: &[Entry<'_>]) -> Option<String> {
    let Some(Entry { value: name, .. }) = entries.iter().find(|it| it.key == NAMED_KEY) else {
        return Some(format!(
            "a descriptor in the domain `{NAMED_DOMAIN}` has no entry `{NAMED_KEY}`; add one with \
             the limit's name"
        ));
    };
    let node = active.named_rules().and_then(|rules| rules.named(name));
    let Some(limit) = node.and_then(|node| node.limits.first()) else {
        let name: String = name.chars().take(NAME_CHARS_MAX).collect();
        return Some(format!(
            "unknown limit `{}`; add it to `limits`, or correct the descriptor",
            name.escape_debug()
        ));
    };
    if limit.shadow {
        return None;
    }
    let mut keys = limit.signature.iter().flat_map(|signature| &signature.by);
    let missing = keys.find(|key| entries.iter().all(|entry| entry.key != &***key));
    Some(format!(
        "limit `{name}` counts by `{}`, which the descriptor lacks; add that entry",
        missing.map_or("", |key| key)
    ))
}
