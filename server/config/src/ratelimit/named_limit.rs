//! `limit: NAME` on a descriptor: it counts in a named limit of `tollgate.yaml`.

use std::sync::Arc;

use tollgate_core::limit::{Bound, Limit, Rules};

use super::rules::{Ancestry, FileParser};
use crate::document::{KeyPath, Node};
use crate::named_limits;
use crate::report::excerpt;
use crate::suggest::did_you_mean;

/// Maximum names compared with a typo, which bounds the time for many typos among many names.
const COMPARED_MAX: usize = 1_000;

impl FileParser<'_> {
    /// The limit that refers to a named one, before descriptor-level settings are applied.
    pub(super) fn named_limit(
        &mut self,
        descriptor: &Node,
        key_path: &KeyPath<'_>,
        ancestry: &Ancestry<'_>,
    ) -> Option<Limit> {
        let (position, _) = descriptor.non_null_entry("limit")?;
        let name = self.text(descriptor, key_path, "limit");
        let key_path = key_path.key("limit");
        let Some(rules) = self.named else {
            self.diagnostics.notes.push_with(|| {
                let message = format!(
                    "cannot verify the named limit `{}` from this file alone",
                    excerpt(name)
                );
                let help = "check the tollgate.yaml that lists this file in `ratelimit_files`";
                self.document.issue_at(position, &key_path, message).with_help(help)
            });
            return None;
        };
        let Some((limit, named)) = named_limits::find(rules, name) else {
            let message = format!("unknown limit `{}`", excerpt(name));
            let issue = self.document.issue_at(position, &key_path, message);
            self.diagnostics.issues.push_once(issue.with_help(unknown_limit_help(name, rules)));
            return None;
        };
        let missing = named.by.iter().filter(|key| !ancestry.has(key));
        let missing: Vec<_> = missing.map(|key| format!("`{}`", excerpt(key))).collect();
        if !missing.is_empty() {
            let message = format!(
                "limit `{name}` is keyed by {}, but neither this descriptor nor its parents have \
                 such a `key`",
                missing.join(" and ")
            );
            self.report(position, &key_path, message);
        }
        if matches!(limit.bound, Bound::Limited(quota) if quota.is_concurrent()) {
            let message = format!(
                "a descriptor cannot use the concurrency limit `{name}`; list it on a route instead"
            );
            self.report(position, &key_path, message);
        }
        Some(Limit {
            name: limit.name.clone(),
            shadow: limit.shadow,
            on_unavailable: limit.on_unavailable,
            mode: limit.mode,
            overdraft: limit.overdraft,
            calendar: limit.calendar.clone(),
            named: Some(named),
            ..Limit::new(limit.bound, Arc::from(""))
        })
    }
}

fn unknown_limit_help(name: &str, rules: &Rules) -> String {
    const LISTED_MAX: usize = 10;
    let names = named_limits::names(rules);
    match did_you_mean(name, names.take(COMPARED_MAX)) {
        Some(help) => help,
        None if rules.nodes().is_empty() => {
            "define the limit under `limits` in tollgate.yaml".to_owned()
        }
        None => {
            let listed: Vec<_> = named_limits::names(rules).take(LISTED_MAX).collect();
            let more = if rules.nodes().len() > LISTED_MAX { ", …" } else { "" };
            format!("known limits: {}{more}", listed.join(", "))
        }
    }
}
