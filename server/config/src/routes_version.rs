//! Identifies the routes of a configuration, so that edges and nodes can compare theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::report::SourceText;

/// The version of all routes together, and of each one.
#[derive(Debug, Default)]
pub struct RoutesVersion {
    /// Covers each route's [`RouteDigests::whole`], their order, and the keys of the named limits.
    pub id: u64,
    /// The digests, by route ID.
    pub routes: BTreeMap<Arc<str>, RouteDigests>,
    pub(crate) text: SourceText,
    pub(crate) included: Vec<SourceText>,
}

/// Two digests of a route, because the files of an edge and a node may differ on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteDigests {
    /// The route's ID, hash and requirements. A node that lacks it cannot judge the route.
    pub basic: u64,
    /// Also the other settings in which a decision and an action depend on each other.
    pub whole: u64,
}

impl RoutesVersion {
    /// All digests, in ascending order.
    pub fn digests(&self) -> Vec<u64> {
        let all = self.routes.values().flat_map(|route| [route.basic, route.whole]);
        BTreeSet::from_iter(all).into_iter().collect()
    }

    /// The file's text, in which no reference is expanded.
    pub fn text(&self) -> &str {
        self.text.as_str().unwrap_or_default()
    }

    /// The texts of the files that it includes, in order.
    pub fn included_texts(&self) -> impl ExactSizeIterator<Item = &str> {
        self.included.iter().map(|text| text.as_str().unwrap_or_default())
    }
}
