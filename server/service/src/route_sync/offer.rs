//! The versions of the routes that a node has, and when an edge may change its own.

use std::collections::BTreeSet;
use std::mem;

use tollgate_config::{RouteDigests, RoutesVersion};
use tollgate_proto::edge::{self as wire, SyncRoutesResponse};

/// A node's latest response, with the digests of all its versions.
#[derive(Debug)]
pub(super) struct Offer(SyncRoutesResponse);

/// How much of a route a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Agreement {
    None,
    Basic,
    Whole,
}

/// The new and changed routes of a file, each with the agreement that it needs.
pub(super) struct Change(Vec<(RouteDigests, Agreement)>);

impl Offer {
    /// Completes a response with the digests of the one before it.
    pub(super) fn new(mut response: SyncRoutesResponse, earlier: Option<Self>) -> Self {
        for mut known in earlier.into_iter().flat_map(|it| it.0.versions) {
            if let Some(version) = response.versions.iter_mut().find(|it| it.id == known.id) {
                version.digests = mem::take(&mut known.digests);
            }
        }
        Self(response)
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.0.versions.iter().map(|it| it.id).collect()
    }

    /// The replaced versions by which the node judges an edge with these routes.
    pub(super) fn replaced_in_use(&self, own: &RoutesVersion) -> BTreeSet<u64> {
        let versions = &self.0.versions;
        let holder = |route: &RouteDigests| versions.iter().find(|it| has(it, route.basic));
        let mut ids = match self.ids().contains(&own.id) {
            true => BTreeSet::from([own.id]),
            false => own.routes.values().filter_map(holder).map(|it| it.id).collect(),
        };
        ids.retain(|id| versions.first().is_some_and(|newest| newest.id != *id));
        ids
    }

    /// Whether the node judges each of these routes.
    pub(super) fn serves(&self, own: &RoutesVersion) -> bool {
        self.0.uses_latest
            || self.ids().contains(&own.id)
            || own
                .routes
                .values()
                .all(|it| agreement(self.0.versions.iter(), *it) > Agreement::None)
    }

    /// Whether the node has the changed routes, and keeps them for a while.
    pub(super) fn accepts(&self, change: &Change) -> bool {
        let lasting = || self.0.versions.iter().filter(|it| !it.is_expiring);
        self.0.uses_latest
            || change.0.iter().all(|(route, needed)| agreement(lasting(), *route) >= *needed)
    }
}

impl Change {
    /// A changed route needs as much agreement as it has now, so that a difference which the files
    /// have always had holds nothing back.
    pub(super) fn new(active: &RoutesVersion, next: &RoutesVersion, offers: &[&Offer]) -> Self {
        let versions = || offers.iter().flat_map(|it| &it.0.versions);
        let mut changed = Vec::new();
        for (id, route) in &next.routes {
            match active.routes.get(id) {
                Some(old) if old == route => {}
                Some(old) => changed.push((*route, agreement(versions(), *old))),
                None => changed.push((*route, Agreement::Basic)),
            }
        }
        Self(changed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn agreement<'a>(
    versions: impl Iterator<Item = &'a wire::RoutesVersion>,
    route: RouteDigests,
) -> Agreement {
    let mut best = Agreement::None;
    for version in versions {
        if has(version, route.whole) {
            return Agreement::Whole;
        }
        if has(version, route.basic) {
            best = Agreement::Basic;
        }
    }
    best
}

fn has(version: &wire::RoutesVersion, digest: u64) -> bool {
    version.digests.binary_search(&digest).is_ok()
}
