//! Says what a file would change in the running windows of durable counters.

use tollgate_admin_api::view::{RunningTerms, RunningWindows};
use tollgate_core::limit::Window;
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
        let window = match own.window.name() {
            Some(name) => name.to_owned(),
            None => format!("{}s", own.length().unwrap_or_default().as_secs()),
        };
        let pairs = self.pairs.iter().filter(|[first, _]| first == named.stored_name());
        Some(RunningTerms {
            quota: (!quota.is_unlimited()).then_some(quota.limit),
            rollover: own.rollover.map(|cap| cap.to_string()),
            metered: own.is_metered,
            window,
            time_zone: named.time_zone.as_deref().map(str::to_owned),
            overflow: pairs.map(|[_, second]| second.to_string()).collect(),
        })
    }

    /// A sentence for each change that this file makes to running windows.
    pub fn changes_to(&self, running: &RunningWindows) -> Vec<String> {
        let tier = running.tier.as_deref();
        let Some(new) = self.terms(&running.limit, running.route.as_deref(), tier) else {
            return Vec::new();
        };
        let old = &running.terms;
        let is_credits = Some(&*old.window) == Window::ENDLESS.name();
        let windows = counted(running.count, if is_credits { "balance" } else { "running window" });
        let mut changes = Vec::new();
        if new.quota != old.quota && !running.has_own_quota {
            changes.push(match is_credits {
                true => format!(
                    "the starting credits change from {} to {} at once, also in {windows}",
                    quota_text(old.quota),
                    quota_text(new.quota)
                ),
                false => quota_change(running, new.quota, &windows),
            });
        }
        if new.window != old.window {
            changes.push(format!(
                "the window changes from `{}` to `{}`; if the counters stay, a shorter window \
                 follows {windows}, and carries a part of their hits",
                old.window, new.window
            ));
        }
        if let (Some(old), Some(new), false) = (&old.time_zone, &new.time_zone, is_credits)
            && old != new
        {
            changes.push(format!(
                "the time zone changes from `{old}` to `{new}`, so a shorter window follows \
                 {windows}, and carries a part of their hits"
            ));
        }
        for second in old.overflow.iter().filter(|it| !new.overflow.contains(it)) {
            let second = self.renames.limits.current(second);
            changes.push(format!("`{second}` no longer pays for the hits beyond {windows}"));
        }
        for second in new.overflow.iter().filter(|it| !old.overflow.contains(it)) {
            let second = self.renames.limits.current(second);
            changes.push(format!("`{second}` pays for the hits beyond {windows} from now on"));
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

fn quota_text(quota: Option<u64>) -> String {
    quota.map_or("unlimited".to_owned(), |it| it.to_string())
}

fn quota_change(running: &RunningWindows, new: Option<u64>, windows: &str) -> String {
    let mut change = format!(
        "the quota changes from {} to {} at once, also in {windows}",
        quota_text(running.terms.quota),
        quota_text(new)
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
