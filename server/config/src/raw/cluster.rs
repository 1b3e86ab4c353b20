//! The raw `cluster` section.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_raft::meta::{GROUPS_MAX, LEVEL_MAX};
use tollgate_raft::network::{SECRET_BYTES_MAX, SECRET_BYTES_MIN};

use super::{Range, range};
use crate::quantity::HumanDuration;

pub(crate) const GROUPS: Range = range(1, GROUPS_MAX as u64);
pub(crate) const FEATURE_LEVEL: Range = range(0, LEVEL_MAX as u64);
/// Bytes of the peers' secret.
pub(crate) const SECRET_BYTES: Range = range(SECRET_BYTES_MIN as u64, SECRET_BYTES_MAX as u64);
pub(crate) const HEARTBEAT: RangeInclusive<Duration> =
    Duration::from_millis(10)..=Duration::from_secs(5);
pub(crate) const ELECTION: RangeInclusive<Duration> =
    Duration::from_millis(50)..=Duration::from_secs(60);

/// The nodes that count as one. All of them read the same file; each is told its own name by
/// `--node`. Default: none, the node counts alone.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCluster {
    /// This node's name among `members`, where `--node` and TOLLGATE_NODE do not say it. Default:
    /// empty.
    pub(crate) node: String,
    /// The members by name: three, or five. Names are 1 to 64 of `a`-`z`, `0`-`9`, `.`, `_` and
    /// `-`. Default: none, no cluster.
    pub(crate) members: BTreeMap<String, RawMember>,
    /// What members show each other, 16 to 1024 bytes: `${file:PATH}`, relative to the folder of
    /// this file and without the line's end, or `${env:NAME}`. A secret itself does not belong here.
    /// It is needed where there are members.
    pub(crate) secret: String,
    /// TLS between members. Default: none, they speak in the clear.
    pub(crate) tls: RawClusterTls,
    /// Where this node listens for its peers: an IP address and a port. Default: empty, the port of
    /// its own member on its address, or on `[::]` where that is a name.
    pub(crate) listen: String,
    /// Groups that the counters are divided into, each with a leader of its own. The first start of
    /// the cluster decides. Default: 3. Range: 1 to 8.
    #[cfg_attr(test, schemars(range(min = GROUPS.min, max = GROUPS.max)))]
    pub(crate) groups: u64,
    /// What the counters outlast. `memory`: a minority of the members; a member that starts again gets
    /// them from the others. `os`: also the end of all processes, but not a loss of power at a
    /// majority. `disk`: that too; a decision waits until a majority has it on the disk. Default:
    /// memory.
    pub(crate) durability: RawDurability,
    /// The folder for what outlasts a member's process, relative to the folder of this file. Each member
    /// has a folder of its own name there. `os` and `disk` need it. With `memory` it has who belongs to
    /// the cluster and what that keeps beside counters, and no counters. Default: empty, nothing is on
    /// the disk.
    pub(crate) data_dir: String,
    /// The newest feature level that this node agrees to: what all members agree to is used, and never
    /// taken back. Hold it at the old one while a new version is tried that may have to go; for a node
    /// alone with node.data_dir, too. Default: 0, all that it knows. Range: 0 to 6.
    #[cfg_attr(test, schemars(range(min = FEATURE_LEVEL.min, max = FEATURE_LEVEL.max)))]
    pub(crate) feature_level_max: u64,
    /// How often a leader tells its followers that it is there. Default: 30ms. Range: 10ms to 5s.
    pub(crate) heartbeat: HumanDuration,
    /// How long followers wait for a leader before they elect another: so long at least, and at most
    /// twice as long. At least three heartbeats, and ten times the time of a message between
    /// members. Default: 100ms. Range: 50ms to 60s.
    pub(crate) election: HumanDuration,
}

impl Default for RawCluster {
    fn default() -> Self {
        Self {
            node: String::new(),
            members: BTreeMap::new(),
            secret: String::new(),
            tls: RawClusterTls::default(),
            listen: String::new(),
            groups: 3,
            feature_level_max: 0,
            durability: RawDurability::Memory,
            data_dir: String::new(),
            heartbeat: HumanDuration(Duration::from_millis(30)),
            election: HumanDuration(Duration::from_millis(100)),
        }
    }
}

/// What counters outlast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum RawDurability {
    Memory,
    Os,
    Disk,
}

/// TLS between members: all three files on every member, or none on any. Paths are relative to the
/// folder of this file; what stands in the files may change while the node serves, and is taken over
/// within seconds.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawClusterTls {
    /// A file with this member's certificate, and behind it those that vouch for it, in PEM. It names
    /// the host of the member's `address` as a subject alternative name. Default: empty, no TLS.
    pub(crate) cert: String,
    /// A file with the certificate's key in PEM: PKCS#8, PKCS#1 or SEC1. Default: empty.
    pub(crate) key: String,
    /// A file with the certificate of the authority that vouches for members, and for nobody else, in
    /// PEM; both certificates while one authority takes another's place. Default: empty.
    pub(crate) ca: String,
}

/// A member.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawMember {
    /// Where its peers reach it: a name or an IP address, and a port.
    pub(crate) address: String,
    /// Addresses of its listeners, instead of those in `listeners`: for members that share a
    /// machine.
    #[serde(default)]
    pub(crate) listeners: RawMemberListeners,
}

/// Addresses of a member's listeners; empty ones are those of `listeners`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawMemberListeners {
    /// gRPC.
    pub(crate) decide: String,
    /// HTTP.
    pub(crate) http: String,
    /// For operators.
    pub(crate) admin: String,
    /// The edge proxy.
    pub(crate) edge: String,
}
