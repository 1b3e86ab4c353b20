//! The operations on limits and their live counters.

use crate::endpoint::{
    AFTER, DRY_RUN, ErrorDoc, KEY, Kind, OPTIONAL_KEY, Param, SCAN_SIZE, operations,
};
use crate::query::{ROWS_MAX, TOP_ROWS_DEFAULT};
use crate::view;

const NO_COUNTER: ErrorDoc =
    (404, "`no_counter`: the counter does not exist. It may have expired or been reset.");
const COUNTER: Param = Param::new(KEY).about("The counter's key.");

operations! { CounterOperations:
    /// Lists the active limits.
    [GET "/v1/limits", Viewer, Local]
    ListLimits {
        /// Filters by domain.
        domain: Option<String>,
        /// Filters by the limit's exact path.
        path: Option<String>,
    } -> view::Limits;

    /// Searches active counters.
    [GET "/v1/counters", Viewer, Rpc("ListCounters"), Paged("counters")]
    FindCounters {
        /// Filters by domain.
        domain: Option<String>,
        /// Filters by text in the counter's label.
        contains: Option<String>,
        /// Returns only counters that are exhausted or had a denial in the last 10 seconds.
        over: bool,
        after: Option<String> = AFTER.of(OPTIONAL_KEY),
        limit: usize = SCAN_SIZE,
    } -> view::Counters;

    /// Lists the busiest or fullest counters.
    [GET "/v1/counters/top", Viewer, Rpc("TopCounters")]
    TopCounters {
        /// The sort order. Default: `hits`.
        by: Option<String> = Param::new(Kind::OneOf(&["hits", "fill"])),
        /// Maximum rows. Default: 20.
        n: usize = Param::count(TOP_ROWS_DEFAULT, ROWS_MAX),
    } -> view::Counters;

    /// Returns one counter.
    [GET "/v1/counters/KEY", Viewer, Rpc("GetCounter"), Fails(NO_COUNTER)]
    ShowCounter { key: String = COUNTER } -> view::CounterRow;

    /// Resets a counter.
    ///
    /// Reserved hits stay reserved unless `release` is true.
    [DELETE "/v1/counters/KEY", Operator, Rpc("ResetCounter"), Fails(NO_COUNTER)]
    ResetCounter {
        key: String = COUNTER,
        /// Also releases the counter's reservations.
        release: bool,
        dry_run: bool = DRY_RUN,
    } -> view::Reset;

    /// Returns the used and remaining quota of a client or user.
    [GET "/v1/usage", Viewer, Billing, Records, CatchUp, Paged("limits")]
    Usage {
        /// The client. Default: all clients and users.
        client: Option<String>,
        /// The user. Cannot be combined with `client`.
        user: Option<String>,
        /// Applies this tier's quotas. Default: the newest API key's tier.
        tier: Option<String>,
        /// The `next` value of the previous page of 20,000 rows.
        after: Option<String> = AFTER.of(OPTIONAL_KEY),
    } -> view::Usage;
}
