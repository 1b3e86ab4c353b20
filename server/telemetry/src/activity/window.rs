//! A count over the last minute.

/// The seconds of a slot. The newest slot is incomplete, so a window covers 50 to 60 seconds.
pub(super) const SLOT_SECONDS: u64 = 10;

/// The slots of a window.
pub(super) const SLOTS: usize = 6;

/// Counts by slot, the newest first.
#[derive(Clone, Copy, Debug, Default)]
pub struct Window([u64; SLOTS]);

impl Window {
    /// The count over the whole window.
    pub fn total(&self) -> u64 {
        self.0.iter().fold(0, |total, count| total.saturating_add(*count))
    }

    pub(super) const fn add(&mut self, count: u64) {
        self.0[0] = self.0[0].saturating_add(count);
    }

    /// Starts a new slot, and forgets the oldest.
    pub(super) fn rotate(&mut self) {
        self.0.rotate_right(1);
        self.0[0] = 0;
    }
}
