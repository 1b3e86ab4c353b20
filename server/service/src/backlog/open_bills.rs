//! Numbers this process's [bills](tollgate_core::bill), and voids those whose requests get no decision.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_core::bill::{BillId, BillKind, BillTag};

use super::Backlog;

/// The bills that the ledger must keep for this process.
pub(super) struct OpenBills {
    pub(super) sender: u64,
    /// The latest sequence, and those that wait for a decision or a void.
    sequences: Mutex<(u64, BTreeSet<u64>)>,
}

/// The bill of a request that waits for its decision. Dropping it voids the bill.
pub struct BillGuard {
    backlog: Option<Arc<Backlog>>,
    tag: BillTag,
}

impl Default for OpenBills {
    fn default() -> Self {
        // The keys of this hash are from the operating system.
        Self { sender: RandomState::new().hash_one(()), sequences: Mutex::default() }
    }
}

impl OpenBills {
    pub(super) fn open(&self) -> BillTag {
        let (sequence, open) = &mut *self.sequences.lock();
        *sequence += 1;
        open.insert(*sequence);
        let id = BillId { sender: self.sender, sequence: *sequence };
        BillTag { id, kind: BillKind::Numbered, oldest: *open.first().unwrap_or(sequence) }
    }

    pub(super) fn close(&self, id: BillId) {
        if id.sender == self.sender {
            self.sequences.lock().1.remove(&id.sequence);
        }
    }
}

impl Backlog {
    /// Opens a bill, under the ID that Envoy has chosen or else under the next number.
    pub fn open_bill(self: &Arc<Self>, id: Option<BillId>) -> BillGuard {
        let tag = id.map_or_else(|| self.bills.open(), |id| BillTag::new(BillKind::Random, id));
        BillGuard { backlog: Some(Arc::clone(self)), tag }
    }
}

impl BillGuard {
    /// The tag for the request's calls.
    pub const fn tag(&self) -> BillTag {
        self.tag
    }

    /// Lets the bill stand, because the request's outcome is known.
    pub fn close(mut self) {
        if let Some(backlog) = self.backlog.take() {
            backlog.bills.close(self.tag.id);
        }
    }
}

impl Drop for BillGuard {
    fn drop(&mut self) {
        if let Some(backlog) = &self.backlog {
            backlog.push_void(self.tag.id);
        }
    }
}
