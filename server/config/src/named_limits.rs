//! Named limits as descriptor rules of one domain, so that every protocol uses the same buckets.
//!
//! Limit `login` by `[ip, route]` becomes `limit=login` → `ip` → `route`, with the limit at the
//! end: a request matches it with the descriptor `limit=login, ip=…, route=…`.
//! A renamed limit has one such rule for each of its names. All count under the oldest name.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::limit::{
    Bound, Calendar, Domain, DuplicateKeyError, Limit, LimitSet, Mode, NAMED_DOMAIN, NAMED_KEY,
    NamedLimitRef, Node, OnUnavailable, Overdraft, Quota, Rules, Thresholds,
};

/// A named limit's options beside its quota.
#[derive(Clone, Debug)]
pub(super) struct LimitOptions {
    pub(super) calendar: Option<Arc<dyn Calendar>>,
    pub(super) shadow: bool,
    pub(super) on_unavailable: OnUnavailable,
    pub(super) mode: Mode,
    pub(super) wait: Duration,
    pub(super) overdraft: Overdraft,
    pub(super) is_hidden: bool,
    pub(super) thresholds: Option<Thresholds>,
}

/// Adds the limit `name`, which counts by the keys `by`, to the domain's rules. `aliases` has all
/// names of a renamed limit.
///
/// # Errors
/// Another limit matches the same descriptors.
pub(super) fn add(
    rules: &mut Rules,
    name: &str,
    aliases: &[Arc<str>],
    by: &[String],
    quota: Quota,
    options: LimitOptions,
) -> Result<(), DuplicateKeyError> {
    let LimitOptions {
        calendar,
        shadow,
        on_unavailable,
        mode,
        wait,
        overdraft,
        is_hidden,
        thresholds,
    } = options;
    let mut path = format!("{NAMED_DOMAIN}.{NAMED_KEY}_{name}");
    for key in by {
        path.push('.');
        path.push_str(key);
    }
    let signature = NamedLimitRef {
        name: aliases.first().map_or_else(|| name.into(), Arc::clone),
        by: by.iter().map(|key| key.as_str().into()).collect(),
    };
    let limit = Limit {
        name: Some(name.into()),
        shadow,
        on_unavailable,
        mode,
        wait,
        overdraft,
        is_hidden,
        calendar,
        thresholds,
        named: if aliases.is_empty() { None } else { Some(signature.clone()) },
        signature: Some(signature),
        ..Limit::new(Bound::Limited(quota), Arc::from(path))
    };
    for former in aliases.iter().filter(|it| ***it != *name) {
        add_rule(rules, former, by, limit.clone())?;
    }
    add_rule(rules, name, by, limit)
}

fn add_rule(
    rules: &mut Rules,
    name: &str,
    by: &[String],
    limit: Limit,
) -> Result<(), DuplicateKeyError> {
    let keys = by.iter().map(|key| (key.as_str(), ""));
    let steps: Vec<_> = std::iter::once((NAMED_KEY, name)).chain(keys).collect();
    let mut limits: Box<[Limit]> = Box::new([limit]);
    let mut inner: Option<Node> = None;
    for (key, value) in steps.into_iter().rev() {
        let mut node = Node {
            key: key.into(),
            value: value.into(),
            limits: std::mem::take(&mut limits),
            ..Node::default()
        };
        if let Some(inner) = inner.take() {
            node.rules.add(inner)?;
        }
        inner = Some(node);
    }
    inner.map_or(Ok(()), |node| rules.add(node))
}

/// The limit `name` of these rules, with its stored name and the keys that it counts by.
pub(super) fn find<'a>(rules: &'a Rules, name: &str) -> Option<(&'a Limit, NamedLimitRef)> {
    let limit = rules.named(name)?.limits.first()?;
    Some((limit, limit.signature.clone()?))
}

/// The names of all limits of these rules.
pub(super) fn names(rules: &Rules) -> impl Iterator<Item = &str> {
    rules.nodes().iter().map(|node| &*node.value)
}

/// All limits with their domains, and a renamed limit only once.
pub fn distinct_limits(set: &LimitSet) -> Vec<(&Domain, &Limit)> {
    let mut all: Vec<_> = set.limits().collect();
    all.dedup_by(|next, one| **one.0.name() == *NAMED_DOMAIN && one.1.path == next.1.path);
    all
}
