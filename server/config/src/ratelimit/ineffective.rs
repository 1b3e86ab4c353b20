//! Finds rules that no request can match, and `replaces` entries that name no limit.
//!
//! Both show only in a whole domain, which may span files, so the warnings name a limit's path
//! instead of a position.

use std::collections::BTreeSet;

use tollgate_core::limit::{Limit, Rules};

use crate::report::{Issue, Issues, excerpt};
use crate::{Domains, SizeLimits};

/// Warns of each `replaces` entry that no limit of its domain is named by.
pub(super) fn warn_of_replaces(domains: &Domains, warnings: &mut Issues) {
    for (_, rules, _) in domains {
        let mut limits = Vec::new();
        collect_limits(rules, &mut limits);
        let names: BTreeSet<_> = limits.iter().filter_map(|limit| limit.name.as_ref()).collect();
        for limit in &limits {
            for name in limit.replaces.iter().filter(|name| !names.contains(name)) {
                warnings.push_with(|| {
                    let message = format!(
                        "`replaces` has no effect because no limit is named `{}`",
                        excerpt(name)
                    );
                    Issue::with_file(&excerpt(&limit.path), message)
                        .with_help("set `name` in the `rate_limit` that this limit should replace")
                });
            }
        }
    }
}

/// Warns of each rule that only a request beyond `bounds` could match.
pub(crate) fn warn_of_bounds(domains: &Domains, bounds: &SizeLimits, warnings: &mut Issues) {
    for (domain, rules, _) in domains {
        let exceeded = (domain.len() > bounds.domain_bytes_max).then_some("max_domain_size");
        walk(rules, 1, exceeded, bounds, warnings);
    }
}

/// `exceeded` is the bound that a rule above these exceeds.
fn walk(
    rules: &Rules,
    depth: usize,
    exceeded: Option<&'static str>,
    bounds: &SizeLimits,
    warnings: &mut Issues,
) {
    for node in rules.nodes() {
        let fixed_bytes = |text: &str| text.bytes().filter(|byte| *byte != b'*').count();
        let exceeded = exceeded
            .or((depth > bounds.entries_max).then_some("max_entries"))
            .or((fixed_bytes(&node.key) > bounds.key_bytes_max).then_some("max_key_size"))
            .or((fixed_bytes(&node.value) > bounds.value_bytes_max).then_some("max_value_size"));
        if let Some((limit, bound)) = node.limits.first().zip(exceeded) {
            warnings.push_with(|| {
                let message = format!(
                    "every request that matches this limit exceeds `bounds.{bound}` and is rejected"
                );
                Issue::with_file(&excerpt(&limit.path), message)
                    .with_help(format!("raise `bounds.{bound}`"))
            });
        }
        walk(&node.rules, depth + 1, exceeded, bounds, warnings);
    }
}

fn collect_limits<'a>(rules: &'a Rules, limits: &mut Vec<&'a Limit>) {
    for node in rules.nodes() {
        limits.extend(&node.limits);
        collect_limits(&node.rules, limits);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::Config;

    #[test]
    fn ineffective_rules_get_warnings() {
        let dir = tempfile::tempdir().unwrap();
        let limit = "unit: day, requests_per_unit: 1";
        let rules = format!(
            "domain: d\ndescriptors:\n\
             - {{key: a, rate_limit: {{{limit}, name: base}}}}\n\
             - {{key: b, rate_limit: {{{limit}, replaces: [{{name: base}}, {{name: bsae}}]}}}}\n\
             - {{key: c, descriptors: [{{key: e, rate_limit: {{{limit}}}}}]}}"
        );
        fs::write(dir.path().join("a.yaml"), rules).unwrap();
        let text = "ratelimit_files: [a.yaml]\nbounds: {max_entries: 1}";
        let notes = Config::parse("t.yaml", text, dir.path()).unwrap().read_files().unwrap().notes;
        let notes =
            notes.iter().map(|note| (&*note.source, note.message.rsplit('`').nth(1).unwrap()));
        let expected = [("d.b", "bsae"), ("d.c.e", "bounds.max_entries")];
        assert_eq!(notes.collect::<Vec<_>>(), expected);
    }
}
