//! Tollgate's pure core: which buckets a request is charged against, and whether it may pass.
//!
//! Nothing here does IO, reads a clock, draws a random number, awaits, locks or logs: time, the
//! hash secret and the configuration are arguments. So the same code runs behind one node's ledger
//! and in a replicated state machine, and every rule can be tested against a model.
//!
//! Read in this order: [`descriptor`] (the request), [`limit`] (the configuration), [`plan`] (what
//! will be charged), [`store`] (the charge), [`decision`] (the response).

pub mod address;
pub mod bill;
pub mod bucket;
mod charge;
pub mod command;
pub mod cookie;
pub mod decision;
pub mod descriptor;
mod entry;
pub mod error_code;
pub mod escape;
pub mod form;
mod group_bounds;
pub mod hex;
pub mod hit_stats;
pub mod idempotency;
pub mod key;
pub mod lease;
pub mod ledger;
pub mod lenient_name;
pub mod limit;
mod macros;
pub mod mcp;
pub mod metadata;
pub mod method_override;
pub mod name_set;
mod operands;
pub mod pairs;
pub mod path;
pub mod plan;
pub mod query;
pub mod re2;
pub mod replica;
pub mod request_body;
pub mod reservation;
pub mod response;
pub mod route;
pub mod share;
pub mod store;
pub mod text;
pub mod time;
pub mod time_range;
pub mod trace;
pub mod traffic;
