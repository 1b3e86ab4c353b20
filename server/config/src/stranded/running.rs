//! Says what a file would change in the running windows of durable counters.

use tollgate_admin_api::view::{RunningTerms, RunningWindows};
use tollgate_core::text::counted;

use super::Definitions;

impl Definitions {
    /// The terms of a limit for callers of this tier. `route` has tiers of its own.
    pub fn terms(
        &self,
        limit: &str,
        route: Option<&str>,
        tier: Option<&str>,
    ) -> Option<RunningTerms> {
        let named = self.limit(limit)?;
        let of_route = route.and_then(|route| self.route_tiers.get(route)?.get(&named.name));
        let own = named.quota?;
        let quota = of_route.unwrap_or(named).quota_for(&[], None, tier).unwrap_or(own);
        Some(RunningTerms {
            quota: (!quota.is_unlimited()).then_some(quota.limit),
            rollover: own.rollover.map(|cap| cap.to_string()),
            metered: own.is_metered,
        })
    }

    /// A sentence for each change that this file makes to running windows.
    pub fn changes_to(&self, running: &RunningWindows) -> Vec<String> {
        let tier = running.tier.as_deref();
        let Some(new) = self.terms(&running.limit, running.route.as_deref(), tier) else {
            return Vec::new();
        };
        let old = &running.terms;
        let windows = counted(running.count, "running window");
        let mut changes = Vec::new();
        if new.quota != old.quota && !running.has_own_quota {
            changes.push(quota_change(running, new.quota, &windows));
        }
        match (&old.rollover, &new.rollover) {
            (Some(_), None) => changes.push(format!(
                "removing `rollover` takes the hits that have rolled over out of {windows} at once"
            )),
            (old, Some(cap)) if old.as_ref() != Some(cap) => changes.push(format!(
                "`rollover: {cap}` applies at the end of {windows}, and changes no quota before that"
            )),
            _ => {}
        }
        if new.metered && !old.metered {
            changes.push(format!(
                "`metered` records only later hits, so the export lacks those already in {windows}"
            ));
        } else if old.metered && !new.metered {
            changes.push(format!("without `metered`, the totals of {windows} are the last ones"));
        }
        let mut subject = format!("limit `{}`", self.renames.limits.current(&running.limit));
        if running.has_own_quota {
            subject.push_str(", for callers with their own quota");
        } else if let Some(tier) = tier {
            subject.push_str(&format!(", tier `{}`", self.renames.tiers.current(tier)));
        }
        changes.iter().map(|change| format!("{subject}: {change}")).collect()
    }
}

fn quota_change(running: &RunningWindows, new: Option<u64>, windows: &str) -> String {
    let text = |quota: Option<u64>| quota.map_or("unlimited".to_owned(), |it| it.to_string());
    let mut change = format!(
        "the quota changes from {} to {} at once, also in {windows}",
        text(running.terms.quota),
        text(new)
    );
    if new.is_some_and(|quota| running.used_max >= quota) {
        let who = match &*running.client {
            "" => "a counter".to_owned(),
            client => format!("client `{}`", crate::excerpt(client)),
        };
        change.push_str(&format!(
            "; {who} has already used {}, so its next hits are denied, or charged to an `else` \
             limit; to keep its quota, give it its own with `tollgate clients set --limit`",
            running.used_max
        ));
    }
    change
}
