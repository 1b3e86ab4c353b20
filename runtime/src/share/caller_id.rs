//! Names the caller whose share a request uses.

use std::hash::{BuildHasher as _, Hash};
use std::net::IpAddr;
use std::sync::LazyLock;

use foldhash::quality::RandomState;

use crate::stream::{Peer, subscriber_prefix};

/// Its seed is random, so nobody can choose a name that is counted together with another.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);

/// The hashes of a client, and of one of its users. An address is a client with one user.
///
/// Both count. All users of an application may have one client, and must not depend on each other's
/// restraint; and a client must not multiply its share by its number of users.
///
/// The default stands for this process itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CallerId {
    pub(super) client: u32,
    pub(super) user: u32,
}

impl CallerId {
    /// A caller of whom only the address is known. One subscriber owns a whole IPv6 /64.
    #[inline]
    pub fn from_address(address: Option<IpAddr>) -> Self {
        Self::from_hash(match address.map(subscriber_prefix) {
            Some(IpAddr::V4(address)) => u64::from(address.to_bits()),
            Some(IpAddr::V6(network)) => !((network.to_bits() >> 64) as u64),
            None => u64::MAX - 1,
        })
    }

    /// An authenticated caller; `None` if its credential names neither a client nor a user.
    #[inline]
    pub fn from_names(client: Option<&str>, user: Option<&str>) -> Option<Self> {
        match (client, user) {
            (Some(client), Some(user)) => Some(Self {
                client: Self::from_hash(client).client,
                user: Self::from_hash((client, user)).user,
            }),
            (Some(client), None) => Some(Self::from_hash(client)),
            (None, Some(user)) => Some(Self::from_hash(("", user))),
            (None, None) => None,
        }
    }

    pub(crate) fn to_bits(self) -> u64 {
        u64::from(self.user) << 32 | u64::from(self.client)
    }

    #[inline]
    fn from_hash(name: impl Hash) -> Self {
        let hash = HASHER.hash_one(name);
        Self { client: hash as u32, user: (hash >> 32) as u32 }
    }
}

impl From<Peer> for CallerId {
    fn from(peer: Peer) -> Self {
        match peer {
            Peer::Address(address) => Self::from_address(Some(address.ip())),
            Peer::Local => Self::from_address(None),
        }
    }
}
