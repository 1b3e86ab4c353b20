//! Loads the configuration and the files it lists, and hashes their content.

use std::fmt;
use std::path::{Path, PathBuf};

use tollgate_config::cluster::MemberError;
use tollgate_config::ratelimit::LoadedFiles;
use tollgate_config::{
    Component, Config, Domains, EMBEDDED, HealthPolicy, Issue, Report, environment, xds,
};

use super::content_hash::ContentHash;

/// How often a starting process reads files that change meanwhile.
const STARTUP_READS_MAX: u32 = 5;

/// A configuration and its domains, as read from the files.
#[derive(Debug)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: Config,
    /// Every domain with its rules.
    pub domains: Domains,
    /// The source of the configuration and its domains.
    pub origin: Origin,
    /// When health checks report serving.
    pub health: HealthPolicy,
    /// The node's cluster member name, if given.
    pub member: Option<String>,
    /// The backup or the directories to restore.
    pub recover_from: Vec<PathBuf>,
    /// The process's role.
    pub role: Role,
}

/// The role of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// A node, which decides.
    #[default]
    Node,
    /// A standalone edge, which calls nodes.
    Edge {
        /// Whether to hot restart: take the running edge's sockets and shut it down.
        takes_over: bool,
    },
    /// A sidecar, which decides from leases and calls nodes for the rest.
    Agent,
}

impl Role {
    /// Whether it is a standalone edge.
    pub const fn is_edge(self) -> bool {
        matches!(self, Self::Edge { .. })
    }

    /// The components of a process in this role that is started with `config`, as `member`.
    pub fn components(self, config: &Config, member: Option<&str>) -> &'static [Component] {
        let own = config.cluster.as_ref().and_then(|cluster| cluster.local_member(member).ok());
        let edge = own.and_then(|(_, own)| own.listeners.edge).or(config.listeners.edge);
        match self {
            Self::Node if edge.is_some() => {
                &[Component::Authorizer, Component::Node, Component::Edge]
            }
            Self::Node => &[Component::Authorizer, Component::Node],
            Self::Edge { .. } => &[Component::Edge],
            Self::Agent => &[Component::Authorizer, Component::Agent],
        }
    }
}

/// Why a configuration cannot run an agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentConfigError {
    /// No node is configured.
    #[error("an agent requires `agent.nodes`: list the nodes' gRPC listeners as `HOST:PORT`")]
    NoNodes,
    /// The agent's token cannot be read.
    #[error("cannot load `agent.token`: {0}")]
    Token(String),
}

/// Why a configuration cannot run a standalone edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EdgeConfigError {
    /// The edge has no address.
    #[error("a standalone edge requires `listeners.edge.address`, such as `0.0.0.0:8000`")]
    NoAddress,
    /// No node is configured.
    #[error(
        "a standalone edge requires `listeners.edge.decision_service`: set it to an upstream \
         whose endpoints are the nodes' gRPC listeners"
    )]
    NoDecider,
}

/// The local source of a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The binary.
    Embedded,
    /// The process's environment, which does not change while it lives.
    Environment,
    /// A file, as it was named.
    File(PathBuf),
}

impl Source {
    /// The file, if it is one.
    pub(super) fn file(&self) -> Option<&Path> {
        match self {
            Self::File(file) => Some(file),
            Self::Embedded | Self::Environment => None,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Embedded => f.write_str("embedded defaults"),
            Self::Environment => f.write_str("environment"),
            Self::File(file) => file.display().fmt(f),
        }
    }
}

/// Where a configuration came from.
#[derive(Clone, Debug)]
pub struct Origin {
    pub(super) source: Source,
    /// The xDS server that supplies further domains.
    pub(super) xds: Option<xds::Settings>,
    /// Hash of the files.
    pub(super) content: ContentHash,
    /// Whether the hash was the same before and after reading.
    pub(super) is_stable: bool,
    /// Load errors; if set, there are no domains.
    pub(super) failure: Option<Report>,
    /// The warnings of the files.
    pub(super) warnings: Vec<Issue>,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.xds {
            None => self.source.fmt(f),
            Some(xds) if self.has_files() => write!(f, "{} and xds {}", self.source, xds.target),
            Some(xds) => write!(f, "xds {}", xds.target),
        }
    }
}

impl Origin {
    /// Stable content without errors or warnings.
    const fn new(source: Source, content: ContentHash) -> Self {
        Self { source, xds: None, content, is_stable: true, failure: None, warnings: Vec::new() }
    }

    /// Whether there may be routes, now or after a reload: the environment defines none.
    pub fn may_authorize(&self) -> bool {
        matches!(self.source, Source::Embedded | Source::File(_))
    }

    /// The directory at which the file's relative paths start, if there is a file.
    pub fn base_dir(&self) -> Option<&Path> {
        self.source.file()?.parent()
    }

    /// False if the environment selects xDS instead of rate-limit files.
    pub(super) fn has_files(&self) -> bool {
        self.source != Source::Environment || self.xds.is_none()
    }

    /// Whether valid files were loaded.
    pub(super) fn is_loaded(&self) -> bool {
        self.failure.is_none() && self.has_files()
    }
}

impl LoadedConfig {
    fn new(config: Config, domains: Domains, origin: Origin) -> Self {
        let health = HealthPolicy::default();
        Self {
            config,
            domains,
            origin,
            health,
            member: None,
            recover_from: Vec::new(),
            role: Role::Node,
        }
    }

    /// Whether it may combine old and new included files, because they changed while it was read.
    pub(super) fn may_be_mixed(&self) -> bool {
        !self.origin.is_stable && self.config.authorization.version.included_texts().len() > 0
    }

    /// Selects this node's member name: from the command line or environment if given, else from
    /// the file.
    ///
    /// # Errors
    /// [`MemberError`].
    pub fn as_member(self, requested: Option<String>) -> Result<Self, MemberError> {
        let member = match &self.config.cluster {
            Some(cluster) => Some(cluster.local_member(requested.as_deref())?.0.to_owned()),
            None => requested.map_or(Ok(None), |name| Err(MemberError::NoCluster(name)))?,
        };
        Ok(Self { member, ..self })
    }

    /// Selects the standalone edge role, whatever else the file configures.
    ///
    /// # Errors
    /// [`EdgeConfigError`].
    pub fn as_edge(mut self, takes_over: bool) -> Result<Self, EdgeConfigError> {
        self.config.listeners.edge.ok_or(EdgeConfigError::NoAddress)?;
        if self.config.authorization.table.decided_by.is_none() {
            return Err(EdgeConfigError::NoDecider);
        }
        self.role = Role::Edge { takes_over };
        Ok(self)
    }

    /// Selects the agent role, whatever else the file configures.
    ///
    /// # Errors
    /// [`AgentConfigError`].
    pub fn as_agent(self) -> Result<Self, AgentConfigError> {
        // Nodes whose references have no value are reported with their positions.
        let is_resolved = self.config.require(&[Component::Agent]).is_ok();
        if self.config.agent.nodes.endpoints.is_empty() && is_resolved {
            return Err(AgentConfigError::NoNodes);
        }
        self.config.agent.token.clone().map_err(AgentConfigError::Token)?;
        Ok(Self { role: Role::Agent, ..self })
    }

    /// Loads the embedded `config`, which the command line may have extended.
    ///
    /// # Errors
    /// Everything that is wrong in files that it lists; it lists none.
    pub fn embedded(config: Config) -> Result<Self, Report> {
        let domains = config.domains()?;
        let origin = Origin::new(Source::Embedded, ContentHash::from_text(EMBEDDED));
        Ok(Self::new(config, domains, origin))
    }

    /// Loads the limit files of a `config` built from the environment. If they are invalid, there
    /// are no domains yet and [`Origin`] holds the errors.
    pub fn environment(config: Config, health: HealthPolicy) -> Self {
        let loaded =
            read_listed(&config).unwrap_or_else(|LoadError { report, content, is_stable }| {
                let origin = Origin::new(Source::Environment, content);
                Self::new(config, Vec::new(), Origin { is_stable, failure: Some(report), ..origin })
            });
        Self { health, ..loaded }
    }

    /// Wraps a `config` built from the environment, before the first xDS response.
    pub fn xds(config: Config, settings: xds::Settings, health: HealthPolicy) -> Self {
        let origin = Origin::new(Source::Environment, ContentHash::default());
        Self { health, ..Self::new(config, Vec::new(), origin).with_xds(settings) }
    }

    /// Adds the domains of an xDS server. Health checks fail until they arrive.
    pub fn with_xds(mut self, settings: xds::Settings) -> Self {
        self.origin.xds = Some(settings);
        Self { health: HealthPolicy::OnceLoaded, ..self }
    }
}

/// A failed load.
#[derive(Debug)]
pub(super) struct LoadError {
    /// Everything that is wrong.
    pub(super) report: Report,
    /// Hash of the files.
    pub(super) content: ContentHash,
    /// Whether the hash was the same before and after reading.
    pub(super) is_stable: bool,
}

/// Reads the configuration in `file` and the files that it lists.
///
/// # Errors
/// A file is unreadable or invalid; all issues are reported.
pub fn load(file: &Path) -> Result<LoadedConfig, Report> {
    for _ in 1..STARTUP_READS_MAX {
        let loaded = read_file(file).map_err(|refused| refused.report)?;
        if !loaded.may_be_mixed() {
            return Ok(loaded);
        }
    }
    // The first reload follows at once, and corrects a mix.
    read_file(file).map_err(|refused| refused.report)
}

/// Reads `source` anew, for a node that was started with `config`.
pub(super) fn read(source: &Source, config: &Config) -> Result<LoadedConfig, LoadError> {
    match source {
        Source::File(file) => read_file(file),
        Source::Environment | Source::Embedded => read_listed(config),
    }
}

/// Like [`load`], with the full error.
fn read_file(file: &Path) -> Result<LoadedConfig, LoadError> {
    let path = Some(file);
    let config_only = ContentHash::from_files(path, &[]);
    let load = || {
        Config::load(file).map_err(|report| {
            let is_stable = ContentHash::from_files(path, &[]) == config_only;
            LoadError { report, content: config_only, is_stable }
        })
    };
    let mut config = load()?;
    let content = content_hash(path, &config);
    if !config.referenced_files.is_empty() {
        // They were read before they were hashed, so a change in between would never be applied.
        config = load()?;
    }
    let is_stable = content.is_same_config(config_only);
    read_files(config, Origin { is_stable, ..Origin::new(Source::File(file.to_owned()), content) })
}

/// Reads the files that `config`, which is in no file, lists.
fn read_listed(config: &Config) -> Result<LoadedConfig, LoadError> {
    let origin = Origin::new(Source::Environment, content_hash(None, config));
    let mut loaded = read_files(config.clone(), origin)?;
    if loaded.domains.is_empty() {
        loaded.origin.warnings.push(environment::no_files_warning(config));
    }
    Ok(loaded)
}

/// Reads the rate-limit files of `config`; `origin` has their hash from before.
fn read_files(config: Config, origin: Origin) -> Result<LoadedConfig, LoadError> {
    let (files, content) = (config.read_files(), origin.content);
    // A concurrent writer may have left us a mix of old and new files.
    let is_stable = origin.is_stable && content_hash(origin.source.file(), &config) == content;
    match files {
        Ok(LoadedFiles { domains, notes }) => {
            Ok(LoadedConfig::new(config, domains, Origin { is_stable, warnings: notes, ..origin }))
        }
        Err(report) => Err(LoadError { report, content, is_stable }),
    }
}

fn content_hash(file: Option<&Path>, config: &Config) -> ContentHash {
    ContentHash::from_files(file, &config.watched_paths()).with_referenced(&config.referenced_files)
}
