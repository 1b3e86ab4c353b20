//! References to variables and files that could not be read, and the processes that need them.
//!
//! Nodes, standalone edges and agents can share one file but not their secrets, so such a reference
//! stops only a process that would use its value.

use crate::{Config, Issue, Issues, Report};

/// A part of a process, which uses some of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// The edge proxy: upstreams and header edits.
    Edge,
    /// Authentication: providers.
    Authorizer,
    /// An agent's connection to its nodes.
    Agent,
    /// The counters and their webhooks.
    Node,
}

/// A reference without a value. The configuration lacks its setting, or holds a stand-in.
#[derive(Clone, Debug)]
pub struct UnresolvedReference {
    pub(crate) needed_by: Component,
    pub(crate) issue: Issue,
}

impl Config {
    /// Checks that a process with these components has every value that it uses.
    ///
    /// # Errors
    /// The references that it needs and that could not be read, and the files that are empty.
    pub fn require(&self, components: &[Component]) -> Result<(), Report> {
        let mut issues = Issues::default();
        for file in &self.empty_files {
            issues.push(file.issue());
        }
        for one in self.unresolved.iter().filter(|one| components.contains(&one.needed_by)) {
            issues.push_once(one.issue.clone());
        }
        issues.into_result(())
    }
}

impl Component {
    /// The processes that have this component.
    pub(crate) const fn processes(self) -> &'static str {
        match self {
            Self::Edge => "a process that runs the edge",
            Self::Authorizer => "a node or an agent",
            Self::Agent => "an agent",
            Self::Node => "a node",
        }
    }
}
