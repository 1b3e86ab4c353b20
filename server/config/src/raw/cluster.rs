//! The raw `cluster` section.

use std::collections::BTreeMap;

use serde::Deserialize;
use tollgate_raft::meta::{GROUPS_MAX, LEVEL_MAX};

use super::bounded::{DAY, Integer, MINUTE, Millis, SECOND};

/// Odd for a clear majority, and no more than a decision needs.
pub(crate) const REPLICAS: [usize; 2] = [3, 5];

/// Nodes that share counters, API keys and revocations.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCluster {
    /// This node's member name. `--node` and `TOLLGATE_NODE` override it. Default: none.
    pub(crate) node: String,
    /// Cluster members, by name. Default: none. Range: 3 or 5 entries; with `replicas`, 3 to 15.
    ///
    /// A name has 1 to 64 characters from `a`-`z`, `0`-`9`, `_`, `-` and `.`.
    pub(crate) members: BTreeMap<String, RawMember>,
    /// Lets nodes join and leave without `tollgate cluster add` and `remove`, also those that
    /// `members` does not list. Set it on all members.
    ///
    /// See `docs/operations/cluster.md#join-automatically`.
    pub(crate) auto_join: RawAutoJoin,
    /// Shared secret that authenticates members, as `${file:PATH}` or `${env:NAME}`. Needed with
    /// `members`. Default: none. Range: {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes.
    ///
    /// The path is relative to this file, and trailing newlines are ignored. A literal secret is
    /// rejected.
    ///
    /// Members prove the secret by TLS 1.3 without sending it, and all their traffic is encrypted.
    /// Whoever records a handshake can test guesses, so generate it with `openssl rand -hex 32`.
    ///
    /// With a list of two, a process calls with the first and accepts both. See
    /// `docs/operations/cluster.md#change-the-secret-tls-or-the-ca`.
    pub(crate) secret: RawSecrets,
    /// Certificates that members need besides the secret. Their traffic is encrypted without them
    /// too.
    ///
    /// Set all three files on every member. A running cluster also needs `plaintext` to turn them
    /// on.
    ///
    /// Paths are relative to this file. Changed files are reloaded within seconds and apply to new
    /// connections.
    pub(crate) tls: RawClusterTls,
    /// IP address and port on which this node listens for peers. Default: the member's `address`.
    ///
    /// If the member's `address` has a host name, the default is `[::]` with that port.
    pub(crate) listen: String,
    /// Number of Raft groups that share the counters, each with its own leader. Default: 3, or 6
    /// with `replicas`.
    ///
    /// It takes effect when the cluster bootstraps, or restores a backup. See
    /// `docs/operations/cluster.md#scale`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) groups: Option<Integer<1, { GROUPS_MAX as u64 }>>,
    /// Number of members that store each counter: 3 or 5. Default: all members.
    ///
    /// A reload applies it once all members have the same value. Removing the key keeps the last
    /// value. See `docs/operations/cluster.md#scale`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64", extend("enum" = REPLICAS)))]
    pub(crate) replicas: Option<u64>,
    /// This node's failure domain, unless its entry in `members` has one. Needs `replicas`. Default:
    /// none.
    ///
    /// The replicas of a counter are spread over as many zones as possible. A zone has 1 to 64
    /// letters, digits, `-`, `_` and `.`. Without this key, `TOLLGATE_ZONE` applies.
    pub(crate) zone: String,
    /// How long a member may be unreachable before its replicas are rebuilt on other members. Needs
    /// `replicas`. Default: 1m.
    ///
    /// It also applies to a member that cannot write to its disk, and to a move without progress.
    ///
    /// The cluster reverts such a move after at least 15s, tries other members, and retries that
    /// member after three times as long. A member has two more minutes to install a complete
    /// snapshot. A listed member gets replicas again when it returns.
    pub(crate) replace_after: Millis<SECOND, DAY, MINUTE>,
    /// Where counters are stored: `memory`, `os` or `disk`. Default: `os`.
    ///
    /// With `data_dir: "off"`, they are in memory. See `docs/operations/cluster.md#durability`.
    pub(crate) durability: RawDurability,
    /// Directory for persistent state, relative to this file, or `off` to keep nothing. Each member
    /// uses a subdirectory with its own name. Default: a directory for this file in the platform's
    /// state directory.
    ///
    /// See `docs/operations/data.md`.
    pub(crate) data_dir: String,
    /// Highest feature level that this node accepts. 0 accepts all levels that it supports.
    /// Default: 0.
    ///
    /// Any other value must be at least 21. See `docs/operations/upgrade.md`.
    pub(crate) max_feature_level: Integer<0, { LEVEL_MAX as u64 }>,
    /// Interval between a leader's heartbeats. Default: 30ms.
    ///
    /// An idle member sends only every third heartbeat.
    pub(crate) heartbeat_interval: Millis<10, { 5 * SECOND }, 30>,
    /// Election timeout. Followers elect a new leader after three to four times this long without a
    /// heartbeat. Default: 100ms plus two round trips to the farthest member.
    ///
    /// It must be at least three times `heartbeat_interval`, and the default grows to fit.
    /// `tollgate status` warns of a value that is too short for the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout: Option<Millis<50, MINUTE>>,
    /// Names of the members that lead the Raft groups while they are healthy. Default: all members,
    /// in the order of their names.
    ///
    /// The first one leads all groups until it runs out of CPU. Set the same list on all members.
    /// See `docs/operations/cluster.md#place-the-leaders`.
    ///
    /// Any member can win an election, and hands the group to a preferred member that has been
    /// healthy for 5s. Above 60% load for 2s, clients and edges stop preferring the leader, until
    /// its load stays below 20% for 30s. Above 90% for 5s, the groups spread over the preferred
    /// members, until it stays below 30% for 30s. The load is the CPU time of each worker, or the
    /// busy time of the Raft threads if that is more.
    ///
    /// The groups also spread if no preferred member stores them all. Without this key, they spread
    /// if the first member is more than 10ms from a majority.
    pub(crate) preferred_leaders: Vec<String>,
}

/// One secret, or two during a rotation.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(untagged, expecting = "expected `${file:PATH}` or `${env:NAME}`, or a list of two")]
pub(crate) enum RawSecrets {
    One(String),
    Several(Vec<String>),
}

impl Default for RawSecrets {
    fn default() -> Self {
        Self::One(String::new())
    }
}

impl RawSecrets {
    pub(crate) fn as_slice(&self) -> &[String] {
        match self {
            Self::One(text) => std::slice::from_ref(text),
            Self::Several(list) => list,
        }
    }
}

/// Members that join and leave by themselves.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawAutoJoin {
    /// Address of a node that `members` does not list, as `HOST:PORT` with `{name}` for its name.
    /// Setting it turns automatic joining on. Default: none.
    pub(crate) address: String,
    /// How long an unlisted member may be unreachable before the cluster removes it. Default: 1m.
    ///
    /// It also applies to a member that cannot write to its disk.
    ///
    /// Without `replicas`, a member leaves sooner if that lets the cluster survive more failures:
    /// after its last call if it stops, or after 3s if it fails. A listed member delays its own
    /// shutdown by up to 15s if the majority depends on such a removal.
    ///
    /// With `replicas`, an unlisted member hands its replicas over whenever it stops, and gives up
    /// after 15s in which no move advances. If it is killed earlier, the move goes on; if it starts
    /// again in time, it stays.
    ///
    /// A member that finds itself removed finishes its requests and exits with 1. It joins again at
    /// its next start, also if the listed members have bootstrapped a new cluster with `durability:
    /// memory`.
    pub(crate) remove_after: Millis<SECOND, DAY, MINUTE>,
}

/// Where counters are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum RawDurability {
    Memory,
    #[default]
    Os,
    Disk,
}

/// The members' certificates.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawClusterTls {
    /// PEM file with this member's certificate chain, leaf first. Default: none.
    ///
    /// The certificate needs the host of the member's `address` as a subject alternative name; a
    /// wildcard works. If it lists extended key usages, it needs both server and client
    /// authentication.
    pub(crate) cert: String,
    /// PEM file with the private key (PKCS#8, PKCS#1 or SEC1). Default: none.
    pub(crate) key: String,
    /// PEM file with the CA that issues member certificates. Use this CA for nothing else. Default:
    /// none.
    ///
    /// See `docs/operations/cluster.md#tls-between-nodes`.
    pub(crate) ca: String,
    /// Use of connections without certificates, while a running cluster turns `cluster.tls` on:
    /// `send`, `accept` or `refuse`. Default: `refuse`.
    ///
    /// With `send`, a member connects without its certificate, and with `accept` with it. With either,
    /// it accepts both. The secret encrypts these connections too, in spite of the key's name. See `docs/operations/cluster.md#change-the-secret-tls-or-the-ca`.
    pub(crate) plaintext: RawPlaintext,
}

/// What a member with a certificate still does without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum RawPlaintext {
    Send,
    Accept,
    #[default]
    Refuse,
}

/// A cluster member.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawMember {
    /// Address at which peers reach this member, as `HOST:PORT`. Required.
    ///
    /// A change takes effect at a member's next start. If a peer does not respond at this address,
    /// a member tries the addresses that the peer has announced or connected from, and `tollgate
    /// status` warns. If all members start at new addresses at once, they wait until DNS has one of
    /// them.
    pub(crate) address: String,
    /// This member's failure domain. Default: `cluster.zone`.
    #[serde(default)]
    pub(crate) zone: String,
    /// Listener addresses of this member, for members that share a machine.
    #[serde(default)]
    pub(crate) listeners: RawMemberListeners,
}

/// Listener addresses of one member.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawMemberListeners {
    /// IP address and port of this member's gRPC listener. Default: `listeners.grpc.address`.
    pub(crate) grpc: String,
    /// IP address and port of this member's HTTP listener. Default: `listeners.http.address`.
    pub(crate) http: String,
    /// IP address and port of this member's admin listener. Default: `listeners.admin.address`.
    pub(crate) admin: String,
    /// IP address and port of this member's edge. Default: `listeners.edge.address`.
    pub(crate) edge: String,
}
