//! Which processes are behind others in their routes or their version, for the status.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_nodes::Node;

/// How long a report is shown. An edge repeats its own about once a second.
const SHOWN: Duration = Duration::from_secs(5);

/// The most reports kept; callers choose their own names.
const REPORTS_MAX: usize = 32;

/// Characters of a name that are kept.
const NAME_CHARS_MAX: usize = 64;

/// The latest report of each kind about each process.
#[derive(Debug, Default)]
pub(crate) struct LagReports(Mutex<BTreeMap<(Lag, String), Monotonic>>);

/// How another process differs from this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lag {
    /// On a node: the named edge uses replaced routes.
    EdgeBehind,
    /// On a node: the named edge has routes that this node lacks.
    EdgeAhead,
    /// On a node: an agent uses the named limit, which was replaced.
    AgentBehind,
    /// On a node: an agent uses the named limit, which this node lacks.
    AgentAhead,
    /// On an edge: the named node lacks routes of the newest file.
    NodeBehind,
    /// On an edge: the named node has replaced the active routes.
    NodeAhead,
    /// On an edge: no node of the named upstream confirms the newest file.
    NoNode,
    /// On a node: the named edge is too old to say which routes it has.
    EdgeTooOld,
    /// On a node: an agent at the named address is too old to number its decisions.
    AgentTooOld,
    /// On an edge: the named node is too old to say which routes it has.
    NodeTooOld,
}

impl LagReports {
    pub(crate) fn report(&self, lag: Lag, name: &str, now: Monotonic) {
        let key = (lag, name.chars().take(NAME_CHARS_MAX).collect());
        let mut all = self.0.lock();
        all.retain(|_, at| now.since(*at) < SHOWN);
        if all.len() < REPORTS_MAX || all.contains_key(&key) {
            all.insert(key, now);
        }
    }

    pub(super) fn messages(&self, now: Monotonic) -> Vec<String> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, at)| now.since(**at) < SHOWN);
        recent.map(|((lag, name), _)| lag.describe(name)).collect()
    }
}

impl Lag {
    fn describe(self, name: &str) -> String {
        match self {
            Self::EdgeBehind => {
                format!("edge {name} is behind: it uses routes that this node has replaced")
            }
            Self::EdgeAhead => {
                format!("this node is behind: it lacks routes in the file of edge {name}")
            }
            Self::AgentBehind => {
                format!("an agent is behind: it uses limit `{name}`, which this node has replaced")
            }
            Self::AgentAhead => {
                format!("this node is behind: it lacks limit `{name}`, which an agent uses")
            }
            Self::NodeBehind => {
                format!("node {name} is behind: it lacks routes in this edge's file")
            }
            Self::NodeAhead => format!("this edge is behind: node {name} has replaced its routes"),
            Self::NoNode => format!("this edge's file waits, because no node of `{name}` responds"),
            Self::EdgeTooOld => {
                format!(
                    "edge {name} is too old, and gets 503; upgrade it to Tollgate 0.1.4 or later"
                )
            }
            Self::AgentTooOld => format!(
                "an agent at {name} is too old, and its routes with limits fail; upgrade it to \
                 Tollgate 0.1.4 or later"
            ),
            Self::NodeTooOld => format!("node {name} gets no requests: {}", Node::TOO_OLD),
        }
    }
}
