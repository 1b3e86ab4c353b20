//! Configuration: `tollgate.yaml` and the rate-limit service's files, turned into valid types.
//!
//! A file is read into a tree with source positions (`document`), decoded into serde types (`raw`)
//! and validated into [`Config`]; all errors are reported at once, as
//! `FILE:LINE:COLUMN: KEY.PATH: what is wrong`. Nothing here applies a configuration or watches a
//! file for changes.

mod acme;
mod agent;
pub mod authorization;
mod bearer_token;
mod billing_grants;
mod calendar;
mod cardinality;
mod check;
pub mod cluster;
mod decode;
mod document;
mod empty_file;
pub mod environment;
mod exposure;
mod foreign_formats;
mod include;
mod listeners;
mod macros;
mod named_limits;
mod offline;
mod placeholder;
mod preflight;
mod quantity;
mod quota;
pub mod ratelimit;
mod raw;
mod report;
mod rollout;
mod route_defaults;
mod routes_version;
mod schema;
mod service;
mod snippet;
mod spelling;
pub mod state_dir;
pub mod stranded;
mod suggest;
pub mod telemetry;
mod unresolved;
mod validate;
mod webhook;
pub mod xds;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::limit::{NAMED_DOMAIN, Options, Rules};
use tollgate_raft::durable::{DataRequirement, Durability};

pub use self::acme::{Acme, ChallengeKind, ExternalAccount};
pub use self::agent::Agent;
pub use self::authorization::Authorization;
pub use self::bearer_token::BearerToken;
pub use self::billing_grants::{BillingGrants, NamePattern};
pub use self::calendar::ZonedCalendar;
pub use self::check::{FileKind, Summary, check};
pub use self::cluster::Cluster;
pub use self::document::{Document, KeyPath};
pub use self::empty_file::EmptyFile;
pub use self::exposure::{Remedy, SERVES_NOBODY};
pub use self::include::{Included, included_paths, matches_pattern};
pub use self::listeners::{EdgeConnectionConfig, EdgeListenerConfig, Listeners, LogTarget};
pub use self::named_limits::distinct_limits;
pub use self::offline::{decode_file, decode_text};
pub use self::preflight::{HostProblem, InspectHost};
pub use self::quantity::{HumanDuration, KeyQuotaText, Rate};
pub use self::raw::LEEWAY_MAX;
pub use self::report::{ISSUES_MAX, Issue, Issues, Report, excerpt, truncate};
pub use self::rollout::Rollout;
pub use self::routes_version::{RouteDigests, RoutesVersion};
pub use self::schema::SCHEMA;
pub use self::service::{
    CertificateRole, HealthPolicy, IssueSettings, OriginBounds, ResponseOptions, UnitMultiplier,
};
pub use self::snippet::{AnnotatedIssue, Severity, annotate};
pub use self::suggest::did_you_mean;
pub use self::telemetry::{LogFormat, LogLevel, RatelimitPrometheus, Statsd, Telemetry};
pub use self::unresolved::{Component, UnresolvedReference};
pub use self::validate::public_issuer_claim;
pub(crate) use self::validate::{is_header_name, overlap};
pub use self::webhook::{Webhook, WebhookEvent};

/// The demo's configuration, with its placeholders.
pub const EMBEDDED: &str = include_str!("embedded.yaml");

/// The name under which errors in the embedded configuration would appear.
const EMBEDDED_SOURCE: &str = "embedded.yaml";

/// Domains, each with its rules and how it answers.
pub type Domains = Vec<(Arc<str>, Rules, Options)>;

/// A valid configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// Process resources.
    pub node: Node,
    /// Where the node listens.
    pub listeners: Listeners,
    /// The cluster that the node belongs to.
    pub cluster: Option<Cluster>,
    /// Set if the configuration neither names a data directory nor turns it off: the durability of
    /// a cluster's counters in the [default one](state_dir), which a node finds when it starts.
    pub default_data: Option<Durability>,
    /// The settings of a sidecar.
    pub agent: Agent,
    /// The newest feature level in which a single node writes its records; all that it knows, if
    /// absent.
    pub feature_level_max: Option<u32>,
    /// Request size limits.
    pub bounds: SizeLimits,
    /// The ledger's capacity.
    pub ledger: Ledger,
    /// Logs and metrics.
    pub telemetry: Telemetry,
    /// Files and folders of the rate-limit service; each existed when the configuration was read,
    /// unless the environment names them, as [`ratelimit`]'s `runtime` spells them.
    pub ratelimit_files: Vec<PathBuf>,
    /// Files of one domain make one tree.
    pub merge_domains: bool,
    /// Whether the file asks for further domains from an xDS server.
    pub uses_xds: bool,
    /// Rate limit response settings.
    pub responses: ResponseOptions,
    /// Authentication providers, routes and policies.
    pub authorization: Arc<Authorization>,
    /// The named limits: the rules of domain [`NAMED_DOMAIN`].
    pub limits: Rules,
    /// Valid settings that are unsafe or have no effect.
    pub warnings: Vec<Issue>,
    /// Warnings about listeners, members and agents, which a process may also find for itself.
    pub deployment_warnings: Vec<Issue>,
    /// This file or those that it refers to, if they have no content. [`Config::require`] fails.
    pub empty_files: Vec<EmptyFile>,
    /// The files that this one includes.
    pub included: Included,
    /// References without a value. A process must call [`Config::require`] before it serves.
    pub unresolved: Vec<UnresolvedReference>,
    /// The files that `${file:…}` names and that a reload reads again. They may hold secrets.
    pub referenced_files: Vec<PathBuf>,
    /// The main file, as it was named.
    pub file: Option<PathBuf>,
    /// The first 48 bits of the main file's SHA-256; 0 without a file.
    pub file_hash: u64,
}

/// Process resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Threads that answer requests; `None` is one per core.
    pub workers: Option<NonZeroUsize>,
    /// How long a node keeps serving after a shutdown signal while health checks fail.
    pub drain_notice: Duration,
    /// How long the edge's requests may finish after that.
    pub drain_timeout: Duration,
    /// Where a single node stores its records and counters. See also [`Config::default_data`].
    pub data: Option<PathBuf>,
    /// Why a single node or a cluster refuses to start empty.
    pub requires_data: Option<DataRequirement>,
}

impl Node {
    /// The number of workers: as configured, else one per core of the machine.
    pub fn worker_count(&self) -> usize {
        self.workers
            .or_else(|| std::thread::available_parallelism().ok())
            .map_or(1, NonZeroUsize::get)
    }
}

/// Request size limits; none is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeLimits {
    /// Descriptors in a request.
    pub descriptors_max: usize,
    /// Entries in a descriptor.
    pub entries_max: usize,
    /// Bytes of an entry's key.
    pub key_bytes_max: usize,
    /// Bytes of an entry's value.
    pub value_bytes_max: usize,
    /// Bytes of a domain's name.
    pub domain_bytes_max: usize,
    /// Bytes of a request before it is decoded.
    pub message_bytes_max: usize,
    /// Bytes that calls in flight hold over the whole process; at least `message_bytes_max`.
    pub in_flight_bytes_max: usize,
}

/// How many buckets and reservations are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ledger {
    /// Buckets; not zero.
    pub keys_max: usize,
    /// Bytes that buckets and their printable names take; not zero.
    pub bytes_max: usize,
    /// Durable counters, which are bounded apart from the others.
    pub durable_max: usize,
    /// Open reservations; with zero none can be made.
    pub reservations_max: usize,
    /// The bounds for anonymous callers.
    pub anonymous: OriginBounds,
}

impl SizeLimits {
    /// The limits that apply to a decoded rate-limit request.
    pub fn request_bounds(&self) -> tollgate_proto::ratelimit::RequestBounds {
        tollgate_proto::ratelimit::RequestBounds {
            descriptors_max: self.descriptors_max,
            entries_max: self.entries_max,
            domain_bytes_max: self.domain_bytes_max,
            key_bytes_max: self.key_bytes_max,
            value_bytes_max: self.value_bytes_max,
        }
    }
}

impl Config {
    /// The configuration in the file at `path` and in those that it includes.
    ///
    /// # Errors
    /// The file is no regular one or cannot be read, or everything that is wrong in it.
    pub fn load(path: &Path) -> Result<Self, Report> {
        let (text, file_hash) = document::read_hashed(path)?;
        let base_dir = path.parent().unwrap_or(Path::new(""));
        let config = Self::parse(&path.display().to_string(), &text, base_dir)?;
        Ok(Self { file: Some(path.to_owned()), file_hash, ..config })
    }

    /// Parses an earlier configuration for its routes. It skips sections that they do not need,
    /// whose files may be gone. `included` has the texts that its included files had.
    ///
    /// # Errors
    /// As for [`Self::parse`], or a provider lacks a value.
    pub fn parse_routes(
        source: &str,
        text: &str,
        included: &[String],
        base_dir: &Path,
    ) -> Result<Self, Report> {
        const SKIPPED: [&str; 4] = [include::KEY, "ratelimit_files", "telemetry", "webhooks"];
        let mut document = foreign_formats::parse(source, text).map_err(snippet::redact_report)?;
        if let document::Kind::Mapping(sections) = &mut document.root.kind {
            sections.retain(|(key, _)| key.as_text().is_none_or(|key| !SKIPPED.contains(&key)));
        }
        include::expand_texts(&mut document, included).map_err(snippet::redact_report)?;
        let config = Self::from_document(&mut document, base_dir)?;
        config.require(&[Component::Authorizer])?;
        Ok(config)
    }

    /// Parses a configuration. Errors name `source`; relative paths in it start at `base_dir`.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn parse(source: &str, text: &str, base_dir: &Path) -> Result<Self, Report> {
        let mut document = foreign_formats::parse(source, text).map_err(snippet::redact_report)?;
        Self::from_document(&mut document, base_dir)
    }

    /// Serves `check` and all processes, so they have the same diagnostics, without secrets.
    fn from_document(document: &mut Document, base_dir: &Path) -> Result<Self, Report> {
        let (included, include_warnings) =
            include::expand(document, base_dir).map_err(snippet::redact_report)?;
        let mut config = validate::config(document, base_dir).map_err(snippet::redact_report)?;
        config.included = included;
        config.warnings.splice(..0, include_warnings);
        config.empty_files = empty_file::find(document, &config.referenced_files);
        config.warnings = snippet::redact(&config.warnings);
        let warnings = check::deployment_warnings(document, &config);
        config.deployment_warnings = snippet::redact(&warnings);
        let unresolved: Vec<_> = config.unresolved.iter().map(|one| one.issue.clone()).collect();
        for (reference, issue) in config.unresolved.iter_mut().zip(snippet::redact(&unresolved)) {
            reference.issue = issue;
        }
        Ok(config)
    }

    /// Every default and no limit: what the file `{}` says.
    #[expect(clippy::expect_used, reason = "constant text; a test proves that it is valid")]
    pub fn empty() -> Self {
        let config = Self::parse("empty.yaml", "{}", Path::new("")).expect("`{}` is valid");
        Self { deployment_warnings: Vec::new(), ..config }
    }

    /// The configuration of a node that was started without one; `fill` inserts the demo's values
    /// into the text.
    #[expect(clippy::expect_used, reason = "constant text; a test proves that it is valid")]
    pub fn embedded(fill: impl FnOnce(&str) -> String) -> Self {
        let config = Self::parse(EMBEDDED_SOURCE, &fill(EMBEDDED), Path::new(""));
        let config = config.expect("the embedded configuration is valid");
        Self { node: Node { data: None, ..config.node }, deployment_warnings: Vec::new(), ..config }
    }

    /// Every domain with its rules: that of the named limits, if there are any, and those of the
    /// rate-limit service's files, which are read now.
    ///
    /// # Errors
    /// Everything that is wrong in the files, at once.
    pub fn domains(&self) -> Result<Domains, Report> {
        self.read_files().map(|loaded| loaded.domains)
    }

    /// Like [`Self::domains`], with the warnings of this configuration and of its files.
    ///
    /// # Errors
    /// As for [`Self::domains`].
    pub fn read_files(&self) -> Result<ratelimit::LoadedFiles, Report> {
        let options = ratelimit::Options { merge_domains: self.merge_domains };
        let mut loaded = ratelimit::read(&self.ratelimit_files, options, Some(&self.limits))
            .map_err(snippet::redact_report)?;
        loaded.notes = snippet::redact(&loaded.notes);
        loaded.domains.extend(self.named_domain());
        let mut unreachable = Issues::default();
        ratelimit::warn_of_bounds(&loaded.domains, &self.bounds, &mut unreachable);
        loaded.notes.extend(unreachable.into_warnings());
        loaded.notes.extend(self.warnings.iter().cloned());
        Ok(loaded)
    }

    /// Files and directories read with this configuration; changing them changes it.
    pub fn watched_paths(&self) -> Vec<PathBuf> {
        let keys = self.authorization.files.iter();
        self.ratelimit_files.iter().chain(keys).cloned().collect()
    }

    /// The domain of the named limits, if there are any.
    fn named_domain(&self) -> Option<(Arc<str>, Rules, Options)> {
        let options = Options { atomic: true, headers: None };
        let rules = &self.limits;
        (!rules.nodes().is_empty()).then(|| (NAMED_DOMAIN.into(), rules.clone(), options))
    }
}

/// Parses any YAML or JSON file.
///
/// # Errors
/// The file cannot be read or parsed.
pub fn read_tree(path: &Path) -> Result<serde_json::Value, Report> {
    Ok(read_document(path)?.root.to_json())
}

/// Like [`read_tree`], with source positions.
pub fn read_document(path: &Path) -> Result<Document, Report> {
    let text = document::read(path)?;
    document::parse(&path.display().to_string(), &text).map_err(snippet::redact_report)
}
