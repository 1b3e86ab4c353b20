//! Keeps a configuration from cutting off balances and usage history by accident.

use tollgate_config::{Authorization, Issue, Report};
use tollgate_core::text::counted;
use tollgate_service::decide::Decider;

/// Refuses a reload that removes a credit or metered limit, or changes which counters it uses.
pub(super) fn refuse(decider: &Decider, next: &Authorization, file: &str) -> Result<(), Report> {
    let active = decider.snapshot();
    let billed =
        active.authorization.named.iter().filter(|it| it.quota.is_some_and(|it| it.is_billed()));
    let changed = billed.filter(|old| !next.named.iter().any(|new| new.has_counters_of(old)));
    // An entry that was left from an earlier change does not confirm another.
    let listed = &active.authorization.retired_limits;
    let is_left = |name: &str| listed.iter().any(|it| it == name) && is_defined(next, name);
    let changed: Vec<_> =
        changed.filter(|old| !is_retired(next, &old.name) || is_left(&old.name)).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let orphans = decider.orphans(&next.named, |name| changed.iter().any(|old| *old.name == *name));
    let Some((name, count)) = orphans.into_iter().next() else { return Ok(()) };
    let confirm = match is_left(&name) {
        true => "reload without it in `retired_limits`, and list it again with this change".into(),
        false => format!("confirm with `retired_limits: [{name}]`"),
    };
    let message = format!(
        "this change to limit `{name}` would orphan the balance or history of {}; restore its name, \
         `by` and `window`, or {confirm}",
        counted(count, "counter")
    );
    Err(Issue::with_file(file, message).into())
}

/// A warning for each limit that a starting node has orphaned. It starts anyway, because no
/// previous configuration could serve instead.
pub(super) fn warnings(decider: &Decider, config: &Authorization) -> Vec<String> {
    let warning = |(name, count)| {
        format!(
            "no limit uses the balance or history of {} of `{name}`; restore the limit's name, `by` \
             and `window`, or confirm with `retired_limits: [{name}]`",
            counted(count, "counter")
        )
    };
    decider
        .orphans(&config.named, |name| !is_retired(config, name))
        .into_iter()
        .map(warning)
        .collect()
}

fn is_retired(config: &Authorization, name: &str) -> bool {
    config.retired_limits.iter().any(|retired| retired == name)
}

fn is_defined(config: &Authorization, name: &str) -> bool {
    config.named.iter().any(|limit| *limit.name == *name)
}
