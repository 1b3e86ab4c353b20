//! A node's responses to edges and agents whose files may differ from its own.

use std::sync::Arc;

use tollgate_config::RoutesVersion;
use tollgate_core::descriptor::Request;
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_proto::edge::{self as wire, SyncRoutesRequest, SyncRoutesResponse};

use crate::decide::{DecideError, Decider};
use crate::snapshot::{ActiveConfig, Lag, PreviousConfig};

/// Answers `Checks.SyncRoutes`.
pub(crate) fn list_versions(decider: &Decider, request: &SyncRoutesRequest) -> SyncRoutesResponse {
    let store = decider.config();
    store.set_followed();
    let newest = &store.snapshot().authorization;
    let now = decider.clock().monotonic();
    let describe = |version: &RoutesVersion, is_expiring| wire::RoutesVersion {
        id: version.id,
        digests: if request.known.contains(&version.id) { Vec::new() } else { version.digests() },
        is_expiring,
    };
    let mut versions = vec![describe(&newest.version, false)];
    for (replaced, is_expiring) in store.history.list(now) {
        let version = &replaced.routes.version;
        if version.id == newest.version.id {
            continue;
        }
        if request.in_use.contains(&version.id) {
            store.history.claim(now, |it| it.id() == version.id);
            store.lag.report(Lag::EdgeBehind, &request.edge, now);
        }
        versions.push(describe(version, is_expiring));
    }
    if request.is_ahead {
        store.lag.report(Lag::EdgeAhead, &request.edge, now);
    }
    SyncRoutesResponse { versions, uses_latest: newest.uses_latest() }
}

/// The ID of the newest routes, and then those of the replaced ones.
pub(crate) fn version_ids(decider: &Decider) -> Vec<u64> {
    let store = decider.config();
    let mut ids = vec![store.snapshot().authorization.version.id];
    for (replaced, _) in store.history.list(decider.clock().monotonic()) {
        ids.push(replaced.routes.version.id);
    }
    ids
}

/// The replaced configuration that has the limits of an agent's route, if `active` lacks one.
///
/// # Errors
/// No configuration has them all, so the request would pass uncounted.
pub(crate) fn limits_for_agent(
    decider: &Decider,
    active: &ActiveConfig,
    request: &Request<'_>,
) -> Result<Option<Arc<PreviousConfig>>, DecideError> {
    let store = decider.config();
    store.set_followed();
    store.history.note_unversioned_caller();
    let Some(limit) = unknown_limit(active, request) else { return Ok(None) };
    let now = decider.clock().monotonic();
    let previous = store.history.claim(now, |it| unknown_limit(&it.config, request).is_none());
    store.lag.report(
        if previous.is_some() { Lag::AgentBehind } else { Lag::AgentAhead },
        limit,
        now,
    );
    if previous.is_none() && !active.authorization.uses_latest() {
        return Err(DecideError::RouteMismatch);
    }
    Ok(previous)
}

/// The name of a limit that `config` lacks, or counts by other keys.
fn unknown_limit<'a>(config: &ActiveConfig, request: &Request<'a>) -> Option<&'a str> {
    if request.domain != NAMED_DOMAIN {
        return None;
    }
    let rules = config.named_rules();
    let unknown = request.descriptors.iter().find(|descriptor| {
        let found = rules.and_then(|rules| rules.find(descriptor.entries, |_| ()));
        found.is_none_or(|found| found.node.limits.is_empty())
    })?;
    Some(unknown.entries.first()?.value)
}
