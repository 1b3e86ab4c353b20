//! Problems that keep a valid file from running as a certain member, an edge or an agent.
//!
//! A file can serve other processes despite these, so they are warnings.

use std::net::SocketAddr;

use crate::cluster::Member;
use crate::document::{Document, KeyPath};
use crate::{Cluster, Config, Issue, Listeners, overlap};

/// Examines this machine for what would stop a process with this configuration.
pub type InspectHost = fn(&Config) -> Vec<HostProblem>;

/// Something on this machine that a process could not use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostProblem {
    /// The setting, such as `node.data_dir`; `None` for a variable, which the message names.
    pub key: Option<&'static str>,
    /// The problem and its effect.
    pub message: String,
}

impl HostProblem {
    /// The warning for a configuration in `document`.
    pub(crate) fn locate(self, document: &Document) -> Issue {
        fn below(document: &Document, parent: &KeyPath<'_>, key: &str, message: String) -> Issue {
            match key.split_once('.') {
                Some((first, rest)) => below(document, &parent.key(first), rest, message),
                None => document.issue(&parent.key(key), message),
            }
        }
        match self.key {
            Some(key) => below(document, &KeyPath::Root, key, self.message),
            None => Issue::with_file("environment", self.message),
        }
    }
}

/// A listener's name and address.
type Binding = (&'static str, SocketAddr);

/// The warnings for the configuration in `document`.
pub(crate) fn warnings(document: &Document, config: &Config) -> Vec<Issue> {
    let mut warnings = agent_warnings(document, config);
    warnings.extend(config.cluster.iter().flat_map(|it| member_warnings(document, config, it)));
    if names_decider(document) && config.listeners.edge.is_none() {
        let section = KeyPath::Root.key("listeners");
        let message = "`tollgate edge` cannot start: `listeners.edge.address` is not set";
        warnings.push(document.issue(&section.key("edge").key("decision_service"), message));
    }
    warnings
}

/// Whether the file is written for a standalone edge.
pub(crate) fn names_decider(document: &Document) -> bool {
    let edge = document.root.entry("listeners").and_then(|(_, it)| it.entry("edge"));
    let decided_by = edge.and_then(|(_, it)| it.non_null_entry("decision_service")?.1.as_text());
    decided_by.is_some_and(|name| !name.is_empty())
}

fn agent_warnings(document: &Document, config: &Config) -> Vec<Issue> {
    let (section, agent) = (KeyPath::Root.key("agent"), &config.agent);
    let written = document.root.entry("agent").and_then(|(_, it)| it.entry("nodes"));
    let has_nodes = written.is_some_and(|(_, nodes)| {
        nodes.element(0).is_some() || (nodes.as_text().is_some() && !nodes.is_null())
    });
    let mut problems = Vec::new();
    if let Err(reason) = &agent.token {
        problems.push(("token", reason.clone()));
    }
    if has_nodes {
        let own = bindings(config, &config.for_agent().listeners);
        problems.extend(first_overlap(&own).map(|reason| ("address", reason)));
    } else if agent.token != Ok(None) || agent.socket.is_some() {
        problems.push(("nodes", "`agent.nodes` is not set".to_owned()));
    }
    let issue = |(key, reason)| {
        document.issue(&section.key(key), format!("`tollgate agent` cannot start: {reason}"))
    };
    problems.into_iter().map(issue).collect()
}

fn member_warnings(document: &Document, config: &Config, cluster: &Cluster) -> Vec<Issue> {
    let section = KeyPath::Root.key("cluster");
    let section = section.key("members");
    let of_member = |member: &Member| {
        let mut all = bindings(config, &member.listeners(&config.listeners));
        all.push(("peer", cluster.peer_address(member)));
        all
    };
    let mut warnings = Vec::new();
    for (index, (name, member)) in cluster.members.iter().enumerate() {
        // With `cluster.node`, each member has a file of its own.
        if cluster.node.as_ref().is_some_and(|node| node != name) {
            continue;
        }
        let own = of_member(member);
        let earlier = cluster.members.iter().take(if cluster.node.is_some() { 0 } else { index });
        let mut neighbours = earlier.filter(|(_, other)| other.host() == member.host());
        let reason = first_overlap(&own).or_else(|| {
            neighbours.find_map(|(neighbour, other)| {
                let taken = of_member(other);
                let is_taken = |address| taken.iter().any(|(_, other)| overlap(address, *other));
                let (listener, address) = own.iter().find(|(_, address)| is_taken(*address))?;
                Some(format!(
                    "the `{listener}` listener ({address}) uses the same port as member \
                     `{neighbour}` on the same host"
                ))
            })
        });
        warnings.extend(reason.map(|reason| {
            let message = format!("member `{name}` cannot start: {reason}");
            document.issue(&section.key(name), message).with_help("give each listener its own port")
        }));
    }
    warnings
}

/// The TCP addresses that a process with these listeners binds.
fn bindings(config: &Config, listeners: &Listeners) -> Vec<Binding> {
    let decide = listeners.decide.filter(|_| listeners.decide_socket.is_none());
    let prometheus = config.telemetry.ratelimit_prometheus.as_ref().map(|page| page.address);
    let named = [
        ("grpc", decide),
        ("http", listeners.http),
        ("admin", Some(listeners.admin)),
        ("ratelimit_prometheus", prometheus),
    ];
    let named = named.into_iter().filter_map(|(name, address)| Some((name, address?)));
    named.chain(listeners.edges().map(|(address, _)| ("edge", address))).collect()
}

fn first_overlap(bindings: &[Binding]) -> Option<String> {
    bindings.iter().enumerate().find_map(|(index, (name, address))| {
        let (other, taken) = bindings[..index].iter().find(|(_, it)| overlap(*address, *it))?;
        Some(format!(
            "the listeners `{name}` ({address}) and `{other}` ({taken}) use the same port"
        ))
    })
}
