//! Feature levels gate what nodes may write to the logs, so that a cluster can mix versions.
//!
//! An older version ignores unknown fields, and its state would diverge. So a level's features are
//! written only once all members support it; group 0's leader detects that and raises the cluster's
//! level. It never goes down.

/// The newest level that this version knows.
///
/// | level | brought |
/// |---|---|
/// | 1 | everything that is not below |
/// | 2 | limits that begin spent (`initial_state: exhausted`) |
/// | 3 | records of group 0 |
/// | 4 | some more records, for what must be written even when they are full |
/// | 5 | noted requests; shares of limits in a full ledger; changes that name their sender |
/// | 6 | leases |
/// | 7 | groups that share the store's capacity; renewals that name their round trip |
/// | 8 | weights, by which a full group finds the largest limits of the whole store |
/// | 9 | queued and unlimited quotas; blocks; API keys with a burst or an unlimited quota |
/// | 10 | admissions; concurrency limits; debt; numbers beyond 32 bits; extended reservations |
/// | 11 | calendar windows; credits; durable counters; clients; events for webhooks |
/// | 12 | layouts; bounds that change; up to 15 members; shared heartbeats |
/// | 13 | repairs of the clock |
/// | 14 | daily totals that expire by their number |
/// | 15 | sources of quotas; IDs of decisions; undoing by counter; idempotency keys across groups |
/// | 16 | bought credits apart; itemized totals; late costs |
/// | 17 | bills that a proxy can void; receipts that last for days |
/// | 18 | undoing the debt of a small sliding window |
/// | 19 | exact times for that debt |
/// | 20 | receipts that have their bill's ID |
/// | 21 | overflow; expiring credits; rollover; thresholds; bans; keys' labels and networks |
/// | 22 | refunds of top-ups after a reset |
/// | 23 | rollbacks that are exact beside refunds and expiring credits |
pub const LEVEL_MAX: u32 = 23;

/// The first level.
pub const LEVEL_MIN: u32 = 1;

/// The first level at which limits may begin spent.
pub const LEVEL_OF_COLD_STARTS: u32 = 2;

/// The first level at which group 0 keeps records.
pub const LEVEL_OF_RECORDS: u32 = 3;

/// The first level at which there is room for more records than
/// [`RECORDS_MAX`](super::RECORDS_MAX).
pub const LEVEL_OF_SPARE_RECORDS: u32 = 4;

/// The first level at which buckets note their last request, so that a raised limit acts at once,
/// and limits have shares of their own in a full ledger, instead of domains.
pub const LEVEL_OF_NOTED_REQUESTS: u32 = 5;

/// The first level at which a cluster change request names the sender's incarnation.
pub(crate) const LEVEL_OF_CHANGE_SENDERS: u32 = 5;
/// The first level at which counter groups grant leases.
pub const LEVEL_OF_LEASES: u32 = 6;

/// The first level at which a group may use the capacity that the others leave free.
pub const LEVEL_OF_RESIZING: u32 = 7;

/// The first level at which a renewal names its holder's round trip, which extends the lease's
/// term.
pub const LEVEL_OF_ROUND_TRIPS: u32 = 7;

/// The first level at which a resize names the weights of the group's limits.
pub(crate) const LEVEL_OF_WEIGHTS: u32 = 8;

/// The first level at which a quota may queue or allow its excess, and at which all members enforce
/// blocks and every form of an API key's quota.
pub const LEVEL_OF_BLOCKS: u32 = 9;

/// The first level at which routes hold slots and estimates, limits record debt, and a quota may
/// exceed 32 bits.
pub const LEVEL_OF_ADMISSIONS: u32 = 10;

/// The first level with calendar windows, credits, durable counters and the records of clients.
pub const LEVEL_OF_CUSTOMERS: u32 = 11;
/// The first level at which a group may live on some of the members, the store's bounds may change,
/// and the groups share their heartbeats.
pub const LEVEL_OF_REPLICAS: u32 = 12;

/// The first level at which a group's clock can be set, and its durable counters redated.
pub const LEVEL_OF_CLOCK_REPAIRS: u32 = 13;

/// The first level at which a counter keeps its last days that had hits, however old they are.
pub const LEVEL_OF_OLD_DAYS: u32 = 14;

/// The first level at which counters know their quotas, a retried decision counts once, a charge is
/// undone whatever happened to other counters, and an idempotency key can be freed.
pub const LEVEL_OF_DECISIONS: u32 = 15;

/// The first level at which counters keep bought credits apart and itemize their totals, and at
/// which a request can be settled after its holds have expired.
pub const LEVEL_OF_BOOKS: u32 = 16;

/// The first level at which groups keep the bills of recent requests.
pub const LEVEL_OF_BILLS: u32 = 17;

/// The first level at which a small sliding window gives back hits that it has recorded as debt.
pub const LEVEL_OF_UNDONE_DEBT: u32 = 18;

/// The first level at which a small sliding window records debt at its own time.
pub const LEVEL_OF_EXACT_DEBT: u32 = 19;

/// The first level at which a receipt can have its bill's ID, so that only one of them refunds.
pub const LEVEL_OF_ONE_REFUND: u32 = 20;

/// The first level at which limits overflow, roll over, ban and have their own thresholds, credits
/// expire, and API keys have labels, networks and a last use.
pub const LEVEL_OF_PLANS: u32 = 21;

/// The first level at which a refund after a reset returns the top-ups that have paid its charge.
pub const LEVEL_OF_RESET_REFUNDS: u32 = 22;

/// The first level at which a rollback leaves a durable counter as if its charge had never been made.
pub const LEVEL_OF_EXACT_REFUNDS: u32 = 23;
