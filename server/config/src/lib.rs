//! Configuration: `tollgate.yaml` and the rate-limit service's files, turned into valid types.
//!
//! A file is read into a tree that knows its places (`document`), decoded into serde twins
//! (`raw`) and validated into [`Config`]; everything wrong is told at once, as
//! `FILE:LINE:COLUMN: KEY.PATH: what is wrong`. Nothing here applies a configuration or watches a
//! file for changes.

pub mod authorization;
mod check;
mod chosen;
pub mod cluster;
mod decode;
mod document;
pub mod environment;
mod foreign;
mod named;
mod numbers;
mod open;
mod quantity;
pub mod ratelimit;
mod raw;
mod report;
mod rollout;
mod route_hash;
mod schema;
mod service;
mod suggest;
pub mod telemetry;
mod validate;
pub mod xds;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use ipnet::IpNet;
use tollgate_api::role::{ListenerPermissions, PermissionSet};
use tollgate_core::limit::{NAMED_DOMAIN, Options, Rules};
use tollgate_edge::{Proxies, ToHttps};
use tollgate_listen::drained::Age;
use tollgate_listen::tls::Tls;

pub use self::authorization::Authorization;
pub use self::check::{FileKind, Summary, check};
pub use self::cluster::Cluster;
pub use self::document::{Document, Trail};
pub use self::open::{Remedy, SERVES_NOBODY, nodes_without_tls};
pub use self::quantity::{Length, Rate};
pub use self::raw::LEEWAY_MAX;
pub use self::report::{ISSUES_MAX, Issue, Issues, Report, excerpt, shortened};
pub use self::rollout::Rollout;
pub use self::schema::schema;
pub use self::service::{Answers, CertificateRole, HealthRule, Issuing, OriginBounds};
pub use self::suggest::did_you_mean;
pub use self::telemetry::{LogFormat, LogLevel, RatelimitPrometheus, Statsd, Telemetry};
pub(crate) use self::validate::{is_header_name, overlap};

/// The demo's configuration, with its placeholders.
pub const EMBEDDED: &str = include_str!("embedded.yaml");

/// The name under which errors in the embedded configuration would appear.
const EMBEDDED_SOURCE: &str = "embedded.yaml";

/// Domains, each with its rules and how it answers.
pub type Domains = Vec<(Arc<str>, Rules, Options)>;

/// A valid configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// What the process takes of the machine.
    pub node: Node,
    /// Where the node listens.
    pub listeners: Listeners,
    /// The cluster that the node belongs to.
    pub cluster: Option<Cluster>,
    /// The newest feature level in which a node alone writes its records; all that it knows, if absent.
    pub feature_level_max: Option<u32>,
    /// What one request may bring.
    pub bounds: Bounds,
    /// How many buckets are kept.
    pub ledger: Ledger,
    /// What the node says about itself.
    pub telemetry: Telemetry,
    /// Files and folders of the rate-limit service; each existed when the configuration was read,
    /// unless the environment names them, as [`ratelimit`]'s `runtime` spells them.
    pub ratelimit_files: Vec<PathBuf>,
    /// Files of one domain make one tree.
    pub merge_domains: bool,
    /// How rate-limit requests are answered.
    pub answers: Answers,
    /// Who may do what, where a proxy asks.
    pub authorization: Arc<Authorization>,
    /// The named limits: the rules of domain [`NAMED_DOMAIN`].
    pub limits: Rules,
}

/// What the process takes of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Threads that answer requests; `None` is one per core.
    pub workers: Option<NonZeroUsize>,
    /// How long a node that is told to end serves on while health checks are told.
    pub drain_notice: Duration,
    /// Where a node that counts alone keeps API keys and revocations; without it they end with the node.
    pub data: Option<PathBuf>,
}

/// Where the node listens. No two addresses overlap; a port of zero is chosen by the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// gRPC; nothing, if it is off.
    pub decide: Option<SocketAddr>,
    /// A Unix socket that is served instead of `decide`.
    pub decide_socket: Option<PathBuf>,
    /// TLS of the gRPC listener.
    pub decide_tls: Option<Tls>,
    /// How old connections of the gRPC listener may become.
    pub decide_age: Age,
    /// What everybody may do on the gRPC listener beside asking for decisions.
    pub decide_permissions: PermissionSet,
    /// Whose connections the gRPC listener takes; none: everybody's.
    pub decide_allow_from: Vec<IpNet>,
    /// HTTP; nothing, if it is off.
    pub http: Option<SocketAddr>,
    /// TLS of the HTTP listener.
    pub http_tls: Option<Tls>,
    /// What everybody may do on the HTTP listener beside asking for decisions.
    pub http_permissions: PermissionSet,
    /// Whose connections the HTTP listener takes, likewise.
    pub http_allow_from: Vec<IpNet>,
    /// Proxies that may ask there whether a request may go on.
    pub authorizing_proxies: Vec<IpNet>,
    /// Whether those take away reserved headers themselves.
    pub passes_reserved_headers: bool,
    /// The edge proxy's first address, if there is an edge.
    pub edge: Option<SocketAddr>,
    /// How connections come in there.
    pub edge_entrance: Entrance,
    /// Its further addresses; none, if it has no first one.
    pub edge_others: Vec<(SocketAddr, Entrance)>,
    /// What the edge does with the connections of all of them.
    pub edge_manners: Manners,
    /// What an edge apart shows the nodes that decide for it.
    pub edge_token: Option<EdgeToken>,
    /// For operators.
    pub admin: SocketAddr,
    /// Whose connections the operators' listener takes, likewise.
    pub admin_allow_from: Vec<IpNet>,
    /// TLS of the operators' listener.
    pub admin_tls: Option<Tls>,
    /// Roles that certificates give there.
    pub admin_roles: Vec<CertificateRole>,
    /// Where tokens are kept; without it they end with the node.
    pub tokens_file: Option<PathBuf>,
}

/// How connections come in at one address of the edge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entrance {
    /// TLS of the address.
    pub tls: Option<Tls>,
    /// Whose connections it takes; none: everybody's.
    pub allow_from: Vec<IpNet>,
    /// Who says at the beginning of a connection whom it comes from; nothing: nobody does.
    pub proxied: Option<Vec<IpNet>>,
    /// Whose requests say whom they come from; nothing: the proxies of the table of routes.
    pub trusted_proxies: Option<Proxies>,
    /// Where clients are sent that have to speak TLS; nothing: they need not.
    pub to_https: Option<ToHttps>,
}

/// A value of `authorization`. Nothing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeToken(HeaderValue);

impl EdgeToken {
    fn new(bearer: &[u8]) -> Option<Self> {
        let mut value = HeaderValue::from_bytes(bearer).ok()?;
        value.set_sensitive(true);
        Some(Self(value))
    }

    /// The value of the `Authorization` header.
    pub fn header(&self) -> HeaderValue {
        self.0.clone()
    }
}

/// What the edge does with connections, whatever their address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manners {
    /// Bytes of a request's head, at most.
    pub head_bytes_max: usize,
    /// Where each request has its line; nothing: nowhere.
    pub log: Option<LogTo>,
}

/// Where the access log goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogTo {
    /// Standard output.
    Stdout,
    /// A file, which grows.
    File {
        /// Where it lies.
        path: PathBuf,
        /// The most that its mode may give; nothing: what the umask leaves.
        mode: Option<u32>,
    },
}

impl Listeners {
    /// What everybody may do on the decide listener, as [`tollgate_registry::access::Access::caller`] takes it.
    pub const fn decide_access(&self) -> ListenerPermissions {
        ListenerPermissions { listener: "decide", everybody: self.decide_permissions }
    }

    /// What everybody may do on the http listener, likewise.
    pub const fn http_access(&self) -> ListenerPermissions {
        ListenerPermissions { listener: "http", everybody: self.http_permissions }
    }

    /// Every address of the edge, the first one first.
    pub fn edges(&self) -> impl Iterator<Item = (SocketAddr, &Entrance)> {
        let first = self.edge.map(|address| (address, &self.edge_entrance));
        first
            .into_iter()
            .chain(self.edge_others.iter().map(|(address, entrance)| (*address, entrance)))
    }

    /// What is no error, but lets others see or take what is an operator's.
    pub fn warning(&self) -> Option<String> {
        let is_open = !open::is_loopback(self.admin) && self.admin_tls.is_none();
        is_open.then(|| {
            format!(
                "the admin listener ({}) is reachable from other machines without TLS: tokens \
                 travel in the clear; set listeners.admin.tls, or keep it on 127.0.0.1",
                self.admin
            )
        })
    }
}

/// What one request may bring; none of these is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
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
    /// Open reservations; with zero none can be made.
    pub reservations_max: usize,
    /// What callers without credentials may have of them.
    pub anonymous: OriginBounds,
}

impl Bounds {
    /// The part of them that holds for a decoded rate-limit request.
    pub fn of_request(&self) -> tollgate_proto::ratelimit::Bounds {
        tollgate_proto::ratelimit::Bounds {
            descriptors_max: self.descriptors_max,
            entries_max: self.entries_max,
            domain_bytes_max: self.domain_bytes_max,
            key_bytes_max: self.key_bytes_max,
            value_bytes_max: self.value_bytes_max,
        }
    }
}

impl Config {
    /// The configuration in the file at `path`.
    ///
    /// # Errors
    /// The file is no regular one or cannot be read, or everything that is wrong in it.
    pub fn load(path: &Path) -> Result<Self, Report> {
        let text = document::read_regular(path)?;
        let base_dir = path.parent().unwrap_or(Path::new(""));
        Self::parse(&path.display().to_string(), &text, base_dir)
    }

    /// The configuration that `text` spells. Errors name `source`; relative paths in it start at
    /// `base_dir`.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn parse(source: &str, text: &str, base_dir: &Path) -> Result<Self, Report> {
        let document = foreign::parse(source, text)?;
        validate::config(&document, base_dir)
    }

    /// Every default and no limit: what an empty file says.
    #[expect(clippy::expect_used, reason = "constant text; a test proves that it is valid")]
    pub fn bare() -> Self {
        Self::parse("empty.yaml", "", Path::new("")).expect("an empty file is valid")
    }

    /// The configuration of a node that was started without one; `fill` puts what is known of its demo into the
    /// text.
    #[expect(clippy::expect_used, reason = "constant text; a test proves that it is valid")]
    pub fn embedded(fill: impl FnOnce(&str) -> String) -> Self {
        Self::parse(EMBEDDED_SOURCE, &fill(EMBEDDED), Path::new(""))
            .expect("the embedded configuration is valid")
    }

    /// Every domain with its rules: that of the named limits, if there are any, and those of the
    /// rate-limit service's files, which are read now.
    ///
    /// # Errors
    /// Everything that is wrong in the files, at once.
    pub fn domains(&self) -> Result<Domains, Report> {
        let options = self.file_options();
        let mut domains = ratelimit::load(&self.ratelimit_files, options, &self.limits)?;
        domains.extend(self.named_domain());
        Ok(domains)
    }

    /// Files and folders that are read with this one: a change of them is one of it.
    pub fn listed(&self) -> Vec<PathBuf> {
        let keys = self.authorization.files.iter();
        self.ratelimit_files.iter().chain(keys).cloned().collect()
    }

    fn file_options(&self) -> ratelimit::Options {
        ratelimit::Options { merge_domains: self.merge_domains }
    }

    /// The domain of the named limits, if there are any.
    fn named_domain(&self) -> Option<(Arc<str>, Rules, Options)> {
        let options = Options { atomic: true, headers: None };
        let rules = &self.limits;
        (!rules.nodes().is_empty()).then(|| (NAMED_DOMAIN.into(), rules.clone(), options))
    }
}

/// What stands in a file of YAML or JSON, whatever it means.
///
/// # Errors
/// The file cannot be read, or is none of them.
pub fn read_tree(path: &Path) -> Result<serde_json::Value, Report> {
    Ok(read_document(path)?.root.to_json())
}

/// The same with the place of everything in it.
pub fn read_document(path: &Path) -> Result<Document, Report> {
    let text = document::read(path)?;
    document::parse(&path.display().to_string(), &text)
}

#[cfg(test)]
mod anonymous_tests;
#[cfg(test)]
mod authorization_tests;
#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod compose_tests;
#[cfg(test)]
mod consequences_tests;
#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod listeners_tests;
#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
#[cfg(test)]
mod traffic_tests;
