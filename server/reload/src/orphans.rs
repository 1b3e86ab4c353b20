//! Keeps a configuration from cutting off balances, usage history and revocations by accident.

use std::pin::pin;

use futures_util::FutureExt as _;
use tollgate_config::{Authorization, Issue, Report};
use tollgate_core::text::counted;
use tollgate_service::decide::{DecideError, Decider};

use crate::events::{self, log};

/// Refuses a reload that removes a credit limit, or changes the counters of a credit or metered one.
pub(super) fn refuse(decider: &Decider, next: &Authorization, file: &str) -> Result<(), Report> {
    let active = decider.snapshot();
    if active.authorization.issuers.iter().any(|it| !it.is_named())
        && let Some(message) = stranded_revocations(decider, next)
    {
        return Err(Issue::with_file(file, message).into());
    }
    let billed =
        active.authorization.named.iter().filter(|it| it.quota.is_some_and(|it| it.is_billed()));
    let changed = billed.filter(|old| !next.named.iter().any(|new| new.has_counters_of(old)));
    let changed = changed.filter(|old| {
        is_defined(next, &old.name) || old.quota.is_some_and(|it| it.window.is_endless())
    });
    // An entry that was left from an earlier change does not confirm another.
    let listed = &active.authorization.retired_limits;
    let is_left = |name: &str| listed.iter().any(|it| it == name) && is_defined(next, name);
    let changed: Vec<_> =
        changed.filter(|old| !is_retired(next, &old.name) || is_left(&old.name)).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let is_changed = |name: &str| changed.iter().any(|old| *old.name == *name);
    let orphans = block_on(decider.orphans(&next.named, is_changed, true)).map_err(|error| {
        let message = format!("cannot check whether this change orphans counters: {error}");
        Issue::with_file(file, message)
    })?;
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

/// Logs and returns a warning for each metered limit that `next` removes. A rollback cannot confirm
/// that, and loses nothing by it.
pub(super) fn warn_of_removed(decider: &Decider, next: &Authorization) -> Vec<String> {
    let mut warnings = Vec::new();
    for limit in &decider.snapshot().authorization.named {
        let name = &limit.name;
        if limit.quota.is_some_and(|it| it.is_metered)
            && !is_defined(next, name)
            && !is_retired(next, name)
        {
            let warning = format!(
                "metered limit `{name}` was removed; `tollgate usage` still exports its history"
            );
            log!(events::CONFIG_WARNING, "{warning}");
            warnings.push(warning);
        }
    }
    warnings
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
    // Each member looks at its own replicas, so nothing waits.
    let orphans = decider.orphans(&config.named, |name| !is_retired(config, name), false);
    block_on(orphans)
        .into_iter()
        .flatten()
        .map(warning)
        .chain(stranded_revocations(decider, config))
        .collect()
}

/// A message if the provider without `issuer` is gone, whose tokens another may now accept.
fn stranded_revocations(decider: &Decider, config: &Authorization) -> Option<String> {
    let providers = config.token_providers();
    let registry = decider.snapshot().authorization.clients.clone()?;
    let message = "a provider without `issuer` is gone, so its revocations or blocks for `none` apply to \
                   all issuers; delete them, and create those that are still needed again";
    let is_stranded = !registry
        .revocations(None, 1, |it| it.scope.lacks_provider(&providers))
        .is_empty()
        || !registry.blocks().list(None, 1, |it| it.scope.lacks_provider(&providers)).is_empty();
    (is_stranded && !providers.is_empty()).then(|| message.to_owned())
}

/// Runs a read that waits only for the cluster's runtime.
fn block_on<T>(read: impl Future<Output = Result<T, DecideError>>) -> Result<T, DecideError> {
    let mut read = pin!(read);
    (&mut read).now_or_never().unwrap_or_else(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.map_err(|_| DecideError::Internal)?.block_on(read)
    })
}

fn is_retired(config: &Authorization, name: &str) -> bool {
    config.retired_limits.iter().any(|retired| retired == name)
}

fn is_defined(config: &Authorization, name: &str) -> bool {
    config.named.iter().any(|limit| *limit.name == *name)
}
