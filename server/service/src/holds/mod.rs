//! The life of a request's slots and estimates after their admission.
//!
//! The decision gives the proxy a [`Ticket`]. For the edge and ext_proc, a [`Holder`] renews it until
//! the request ends. After ext_authz, Envoy sends it back in rate-limit calls (`envoy.rs`), and a
//! caller of `Authorize` in `Settle`. All settle it by the same code.

pub(crate) mod envoy;
mod holder;
mod packed_prices;
mod pending;
mod prices;
mod remote;
mod reporter;
mod service;
mod ticket;

pub use self::holder::{Hold, Holder};
pub(crate) use self::pending::{ONLY_BILL, PENDING_KEY, PendingCosts, hold_of};
pub(crate) use self::remote::{Refund, RemoteHolds};
pub(crate) use self::service::HoldService;
pub use self::ticket::{SettledCost, Ticket};
