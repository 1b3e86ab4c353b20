//! The cluster's configuration.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tollgate_listen::tls::{SecretTls, Tls, TlsError};
use tollgate_raft::meta::is_valid_name;
use tollgate_raft::node::{DataOptions, Timers};

use super::Listeners;

/// The counter groups of a new cluster without `replicas`.
pub(crate) const GROUPS_DEFAULT: u32 = 3;

/// The cluster that a node belongs to, as its configuration says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The node's member name, if the file sets one.
    pub node: Option<String>,
    /// By name.
    pub members: BTreeMap<String, Member>,
    /// How other nodes join; `None` if only an operator changes the members.
    pub auto_join: Option<AutoJoin>,
    /// The secret that members prove to each other.
    pub secret: PeerSecret,
    /// Another secret that is accepted, during a rotation.
    pub second_secret: Option<PeerSecret>,
    /// The certificates that members need besides the secret.
    pub tls: Option<Tls>,
    /// The use of connections without certificates, in spite of `tls`.
    pub plaintext: Plaintext,
    /// Where the node listens for its peers; otherwise where its member's address says.
    pub listen: Option<SocketAddr>,
    /// The number of counter groups, if the file sets it; not zero.
    pub groups: Option<u32>,
    /// How the replicas are spread.
    pub layout: Layout,
    /// Durable storage, one directory per member; `None` keeps everything in memory.
    pub data: Option<DataOptions>,
    /// The newest feature level that the node agrees to; all that it knows, if absent.
    pub feature_level_max: Option<u32>,
    /// The heartbeat interval and the election timeout.
    pub timers: Timers,
    /// The members that lead while they can, sorted; all members if empty.
    pub preferred_leaders: Vec<String>,
}

/// The steps by which a running cluster turns `tls` on. Each works with its neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// The member connects without its certificate, and accepts both kinds.
    Send,
    /// The member connects with its certificate, and accepts both kinds.
    Accept,
    /// The member requires certificates.
    Refuse,
}

/// The settings for spreading replicas, which a reload may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The members that store each counter; `None` leaves the cluster as it is.
    pub replicas: Option<u32>,
    /// The zone of this node, unless `zones` has one; may be empty.
    pub zone: String,
    /// The zones of the listed members that have one.
    pub zones: BTreeMap<String, String>,
    /// How long a member may be unreachable before its replicas are rebuilt.
    pub replace_after: Duration,
}

/// The settings for members that the file does not list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoJoin {
    /// Their peer address, with `{name}` for the member's name.
    pub address: String,
    /// How long one may be unreachable before it is removed.
    pub remove_after: Duration,
}

impl AutoJoin {
    /// The peer address of the member `name`.
    pub(crate) fn address_of(&self, name: &str) -> String {
        self.address.replace("{name}", name)
    }
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's peer address, as `host:port`.
    pub address: String,
    /// Addresses of its listeners where they are not those of the file.
    pub listeners: MemberListeners,
}

/// Addresses of a member's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberListeners {
    /// gRPC.
    pub decide: Option<SocketAddr>,
    /// HTTP.
    pub http: Option<SocketAddr>,
    /// For operators.
    pub admin: Option<SocketAddr>,
    /// The edge proxy.
    pub edge: Option<SocketAddr>,
}

/// The cluster's shared secret.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerSecret(Arc<[u8]>);

impl PeerSecret {
    /// A secret of these bytes.
    pub fn new(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    /// The bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

// Without the bytes.
tollgate_core::partial_debug!(PeerSecret, "PeerSecret(..)");

/// An unknown or missing member name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// Nothing says which member the node is.
    #[error("this node's member name is not set: pass `--node` with one of: {0}")]
    Unnamed(String),
    /// There is no cluster to be a member of.
    #[error("cannot run as member `{0}`: the configuration has no `cluster.members`")]
    NoCluster(String),
    /// The name is unlisted, and yields no address.
    #[error(
        "invalid member name `{0}`: expected lower-case letters, digits, `.` and `-` that make \
         `cluster.auto_join.address` a valid address"
    )]
    Invalid(String),
    /// There is no member of that name.
    #[error("unknown cluster member `{name}`; known members: {members}")]
    Unknown {
        /// The given name.
        name: String,
        /// The valid names.
        members: String,
    },
}

impl Cluster {
    /// The member that the node is: `given` on its command line or by its environment, else the one
    /// that the file names.
    ///
    /// # Errors
    /// [`MemberError`].
    pub fn local_member<'a>(
        &'a self,
        given: Option<&'a str>,
    ) -> Result<(&'a str, Member), MemberError> {
        let names = || self.members.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        let name = given.or(self.node.as_deref()).ok_or_else(|| MemberError::Unnamed(names()))?;
        if let Some(member) = self.members.get(name) {
            return Ok((name, member.clone()));
        }
        let unknown = || MemberError::Unknown { name: name.to_owned(), members: names() };
        let address = self.auto_join.as_ref().ok_or_else(unknown)?.address_of(name);
        if !is_member_name(name) || !is_host_port(&address) {
            return Err(MemberError::Invalid(name.escape_debug().to_string()));
        }
        Ok((name, Member { address, listeners: MemberListeners::default() }))
    }

    /// The counter groups of a new cluster. Three groups have a replica for each of nine members. Six
    /// also spread evenly over six members, but their smaller batches cost more.
    pub fn group_count(&self) -> u32 {
        self.groups.unwrap_or(if self.layout.replicas.is_some() {
            2 * GROUPS_DEFAULT
        } else {
            GROUPS_DEFAULT
        })
    }

    /// The secrets that are accepted, beginning with the one that this process calls with.
    pub fn secrets(&self) -> Vec<PeerSecret> {
        std::iter::once(&self.secret).chain(&self.second_secret).cloned().collect()
    }

    /// The TLS settings by which this process proves its secrets.
    ///
    /// # Errors
    /// The cryptographic library has failed.
    pub fn secret_tls(&self) -> Result<SecretTls, TlsError> {
        SecretTls::new(
            self.secret.as_bytes(),
            self.second_secret.as_ref().map(PeerSecret::as_bytes),
        )
    }

    /// The zone of this node, as the member `name`; empty if it has none.
    pub fn zone_of(&self, name: &str) -> &str {
        self.layout.zones.get(name).unwrap_or(&self.layout.zone)
    }

    /// Where `member` listens for its peers.
    pub fn peer_address(&self, member: &Member) -> SocketAddr {
        let any = || SocketAddr::from((Ipv6Addr::UNSPECIFIED, member.port()));
        self.listen.or(member.ip_address()).unwrap_or_else(any)
    }
}

impl Member {
    /// The listeners of a node that is this member.
    pub fn listeners(&self, defaults: &Listeners) -> Listeners {
        let MemberListeners { decide, http, admin, edge } = self.listeners;
        let defaults = defaults.clone();
        Listeners {
            decide: decide.or(defaults.decide),
            http: http.or(defaults.http),
            admin: admin.unwrap_or(defaults.admin),
            edge: edge.or(defaults.edge),
            ..defaults
        }
    }

    /// The member's peer address, unless it is a DNS name.
    pub fn ip_address(&self) -> Option<SocketAddr> {
        self.address.parse().ok()
    }

    /// The host of its address.
    pub(crate) fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or("", |(host, _)| host)
    }

    /// The port of its address.
    pub fn port(&self) -> u16 {
        let port = self.address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        port.unwrap_or_default()
    }
}

/// Whether it is a host and a port that is not zero.
pub(crate) fn is_host_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_ip = text.parse::<SocketAddr>().is_ok();
    let is_name = !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'));
    port.parse::<u16>().is_ok_and(|port| port > 0) && (is_ip || is_name)
}

/// Whether a member may have this name.
pub(crate) fn is_member_name(name: &str) -> bool {
    is_valid_name(name) && !name.bytes().any(|byte| byte.is_ascii_uppercase())
}
