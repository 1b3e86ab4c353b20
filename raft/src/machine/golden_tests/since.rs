//! The feature level from which a leader could write each kind of entry.

pub(super) const COLD_STARTS: u32 = 2;
pub(super) const RECORDS: u32 = 3;
pub(super) const NOTED_REQUESTS: u32 = 5;
pub(super) const LEASES: u32 = 6;
pub(super) const RESIZING: u32 = 7;
pub(super) const ROUND_TRIPS: u32 = 7;
pub(super) const WEIGHTS: u32 = 8;
pub(super) const BLOCKS: u32 = 9;
pub(super) const ADMISSIONS: u32 = 10;
pub(super) const CUSTOMERS: u32 = 11;
pub(super) const REPLICAS: u32 = 12;
pub(super) const CLOCK_REPAIRS: u32 = 13;
pub(super) const OLD_DAYS: u32 = 14;
pub(super) const DECISIONS: u32 = 15;
pub(super) const BOOKS: u32 = 16;
pub(super) const BILLS: u32 = 17;
pub(super) const UNDONE_DEBT: u32 = 18;
pub(super) const EXACT_DEBT: u32 = 19;
pub(super) const ONE_REFUND: u32 = 20;
pub(super) const PLANS: u32 = 21;
pub(super) const RESET_REFUNDS: u32 = 22;
pub(super) const EXACT_REFUNDS: u32 = 23;
pub(super) const SAFE_COUNTING: u32 = 24;
pub(super) const LATE_COMMITS: u32 = 24;
