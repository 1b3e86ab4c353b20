//! Batch size limits. Encoders must respect them; decoders enforce them.

/// Bytes of a batch as stored in the log. One call of the greatest size fits.
pub const BATCH_BYTES_MAX: usize = 1_024 * 1_024;

/// Calls of a batch.
pub const CALLS_MAX: usize = 1_024;

/// Charges, holds or parts of one call: a request's hundred descriptors with ten limits each.
pub const CHARGES_MAX: usize = 1_024;

/// Descriptor matches in one call.
pub const ITEMS_MAX: usize = 1_024;

/// Keys reset by one call. Each returns its bucket, which may be 2 KiB.
pub const RESET_MAX: usize = 128;

/// Updates of holds in one call. Each may return `COSTS_MAX` budgets with their labels.
pub const UPDATES_MAX: usize = 64;

/// Costs of one admission: the limits of a route.
pub(super) const COSTS_MAX: usize = 16;

/// Bytes of a key's label or a limit's name. Encoding truncates longer ones, as the store does.
pub const TEXT_BYTES_MAX: usize = 1_024;

/// Bytes of a batch's replies: the core's budget, the one reply that exceeds it, and wire overhead.
pub(super) const REPLIES_BYTES_MAX: usize = 8 * 1_024 * 1_024;
