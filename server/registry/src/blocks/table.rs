//! HOT PATH: all blocks of this process, indexed for the lookups of every request.
//!
//! An address costs one hash lookup for each prefix length in use, however many blocks there are.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use arc_swap::ArcSwap;
use aws_lc_rs::digest::{SHA256, digest};
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard};
use foldhash::HashMap;
use ipnet::IpNet;
use tollgate_auth::{Identity, Issuer, Renames};
use tollgate_core::time::Wall;

use super::{Block, BlockId, BlockTarget};
use crate::{ProviderScope, TokenProvider};

/// Blocks are divided by the first byte of their IDs, so that agents can fetch only what changed.
pub(super) const PARTITIONS: usize = 256;

/// The blocks, expired ones included.
#[derive(Default)]
pub struct BlockTable {
    /// Saves the lock where nobody is blocked.
    has_blocks: AtomicBool,
    /// Whether an agent has had a whole list.
    pub(super) is_loaded: AtomicBool,
    /// The active configuration's providers, which records for the issuer `none` depend on.
    pub(crate) token_providers: ArcSwap<Vec<TokenProvider>>,
    /// The same configuration's former names.
    pub(crate) renames: ArcSwap<Renames>,
    /// Sharded, so that the cores that read it write no common cache line.
    blocks: ShardedLock<Blocks>,
}

/// For each netmask in use, the blocks by their first address.
type ByNetmask = Vec<(u128, HashMap<u128, Arc<Block>>)>;

/// The contents of a [`BlockTable`].
pub(crate) struct Blocks {
    by_id: BTreeMap<BlockId, Arc<Block>>,
    /// IPv4 and IPv6 networks.
    networks: [ByNetmask; 2],
    /// The blocks of users and clients, by that name.
    named: HashMap<Box<str>, Vec<Arc<Block>>>,
    pub(super) digests: [u64; PARTITIONS],
}

impl BlockTable {
    /// Whether a record covers a token that this provider has accepted, under any of its names.
    pub(crate) fn covers(&self, scope: &ProviderScope, provider: &str, issuer: &str) -> bool {
        let configured = self.token_providers.load();
        let renames = self.renames.load();
        let mut names = renames.providers.all(provider).iter().map(|it| &**it).chain([provider]);
        names.any(|name| scope.covers(name, issuer, &configured))
    }

    /// The active block that covers a client's address.
    #[inline]
    pub fn for_address(&self, address: Option<IpAddr>, now: Wall) -> Option<Arc<Block>> {
        let address = address.filter(|_| !self.is_empty())?;
        self.for_network(address.to_canonical().into(), now)
    }

    /// The active block that covers all of a network.
    pub fn for_network(&self, network: IpNet, now: Wall) -> Option<Arc<Block>> {
        let (family, address) = bits(network.addr());
        let netmask = bits(network.netmask()).1;
        let blocks = self.read();
        let wider = blocks.networks[family].iter().filter(|(mask, _)| *mask <= netmask);
        let mut found = wider.filter_map(|(mask, all)| all.get(&(address & mask)));
        found.find(|block| block.is_active(now)).cloned()
    }

    /// The active block of the user or client of any of an identity's credentials.
    #[inline]
    pub fn for_identity(&self, identity: Option<&Identity>, now: Wall) -> Option<Arc<Block>> {
        identity.filter(|_| !self.is_empty())?.parts().find_map(|part| {
            let of_user = part.user.as_ref().and_then(|it| self.for_user(it, Some(part), now));
            of_user.or_else(|| self.for_client(part.client.as_deref()?, now))
        })
    }

    /// The active block of a user. One that names an issuer spares the identities of other issuers.
    /// A call that has only a name may be that user's, so it is denied.
    pub fn for_user(
        &self,
        name: &str,
        identity: Option<&Identity>,
        now: Wall,
    ) -> Option<Arc<Block>> {
        self.for_name(name, now, |block| match &block.target {
            BlockTarget::User { issuer, .. } => {
                let is_covered = |identity: &Identity| {
                    identity.issuers().any(|own| {
                        own == &**issuer
                            || &**issuer == Issuer::UNNAMED
                                && self.covers(&block.scope, &identity.provider, own)
                    })
                };
                issuer.is_empty() || identity.is_none_or(is_covered)
            }
            BlockTarget::Client(_) | BlockTarget::Network(_) => false,
        })
    }

    /// The active block of a client.
    pub fn for_client(&self, name: &str, now: Wall) -> Option<Arc<Block>> {
        self.for_name(name, now, |block| matches!(block.target, BlockTarget::Client(_)))
    }

    fn for_name(
        &self,
        name: &str,
        now: Wall,
        applies: impl Fn(&Block) -> bool,
    ) -> Option<Arc<Block>> {
        let blocks = self.read();
        blocks.named.get(name)?.iter().find(|it| it.is_active(now) && applies(it)).cloned()
    }

    /// Whether no block is stored.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_blocks.load(Ordering::Relaxed)
    }

    /// The block with this ID, even if it has ended.
    pub fn find(&self, id: BlockId) -> Option<Arc<Block>> {
        self.read().by_id.get(&id).cloned()
    }

    /// Up to `count` matching blocks in ID order, after the ID `after` if there is one.
    pub fn list(
        &self,
        after: Option<BlockId>,
        count: usize,
        filter: impl Fn(&Block) -> bool,
    ) -> Vec<Arc<Block>> {
        let blocks = self.read();
        let rest =
            blocks.by_id.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        rest.map(|(_, block)| block).filter(|block| filter(block)).take(count).cloned().collect()
    }

    /// The number of stored blocks.
    pub(crate) fn len(&self) -> usize {
        self.read().by_id.len()
    }

    /// Makes a change that requests see whole or not at all.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Blocks)) {
        let mut blocks = self.blocks.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut blocks);
        self.has_blocks.store(!blocks.by_id.is_empty(), Ordering::Relaxed);
    }

    /// Replaces all blocks. They are indexed and freed outside the lock.
    pub(crate) fn replace(&self, all: impl Iterator<Item = Block>) {
        let mut other = Blocks::default();
        all.for_each(|block| other.insert(block));
        self.update(|blocks| std::mem::swap(blocks, &mut other));
    }

    pub(super) fn read(&self) -> ShardedLockReadGuard<'_, Blocks> {
        self.blocks.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Blocks {
    fn default() -> Self {
        let (by_id, networks, named) = Default::default();
        Self { by_id, networks, named, digests: [0; PARTITIONS] }
    }
}

impl Blocks {
    /// Adds a block, in place of an earlier one of its target.
    pub(crate) fn insert(&mut self, block: Block) {
        let (id, block) = (block.target.id(), Arc::new(block));
        self.remove(id);
        self.toggle_digest(id, &block);
        self.by_id.insert(id, Arc::clone(&block));
        match &block.target {
            BlockTarget::Network(network) => {
                let first = bits(network.addr()).1;
                self.with_mask(network).insert(first, Arc::clone(&block));
            }
            BlockTarget::User { name, .. } | BlockTarget::Client(name) => {
                self.named.entry(name.clone()).or_default().push(Arc::clone(&block));
            }
        }
    }

    /// Removes a block, if it exists.
    pub(crate) fn remove(&mut self, id: BlockId) {
        let Some(block) = self.by_id.remove(&id) else { return };
        self.toggle_digest(id, &block);
        match &block.target {
            BlockTarget::Network(network) => {
                let (family, first) = bits(network.addr());
                self.with_mask(network).remove(&first);
                self.networks[family].retain(|(_, all)| !all.is_empty());
            }
            BlockTarget::User { name, .. } | BlockTarget::Client(name) => {
                let all = self.named.entry(name.clone()).or_default();
                all.retain(|other| other.target != block.target);
                if all.is_empty() {
                    self.named.remove(name);
                }
            }
        }
    }

    /// The blocks whose IDs start with this byte.
    pub(super) fn partition(&self, index: u8) -> impl Iterator<Item = (BlockId, &Block)> {
        let mut first = BlockId::default();
        first.0[0] = index;
        let rest = self.by_id.range(first..).map(|(id, block)| (*id, &**block));
        rest.take_while(move |(id, _)| id.0[0] == index)
    }

    fn with_mask(&mut self, network: &IpNet) -> &mut HashMap<u128, Arc<Block>> {
        let (family, mask) = bits(network.netmask());
        let masks = &mut self.networks[family];
        let index = masks.iter().position(|(other, _)| *other == mask).unwrap_or_else(|| {
            masks.push((mask, HashMap::default()));
            masks.len() - 1
        });
        &mut masks[index].1
    }

    /// Adds a block to its partition's digest, or takes it out; `agent.proto` has the format.
    fn toggle_digest(&mut self, id: BlockId, block: &Block) {
        let until = block.until.map_or(u64::MAX, Wall::as_nanos).to_be_bytes();
        let hash = digest(&SHA256, &[&id.0[..], &until].concat());
        let first = hash.as_ref().first_chunk().copied().unwrap_or_default();
        self.digests[usize::from(id.0[0])] ^= u64::from_be_bytes(first);
    }
}

/// The index of an address's family, and its bits.
fn bits(address: IpAddr) -> (usize, u128) {
    match address {
        IpAddr::V4(address) => (0, address.to_bits().into()),
        IpAddr::V6(address) => (1, address.to_bits()),
    }
}
