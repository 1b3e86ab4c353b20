//! The Rust client for Tollgate's rate limits and authorization.
//!
//! ```
//! # use std::time::Duration;
//! use tollgate_client::{Check, Decide as _};
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), tollgate_client::Error> {
//! # let client = tollgate_client::testing::Fake::new().limit("login", 5, Duration::from_secs(60));
//!
//! // let client = tollgate_client::Client::of("http://tollgate:8081")?;
//! let decision = client.check(&Check::limit("login").value("client", "alice")).await?;
//! assert!(decision.allowed());
//! assert_eq!(decision.remaining(), Some(4));
//! # Ok(())
//! # }
//! ```
//!
//! - [`Decide`] is the trait to write services against: check, batch, peek, reserve, extend,
//!   commit, cancel and refund.
//! - [`Authorize`] verifies a request's credentials and applies its route, in one call.
//! - [`Client`] calls nodes over gRPC, or decides from [leases](Builder::leases).
//! - [`Slots`] takes slots of concurrency limits, and renews them until they are dropped.
//! - [`layer::AuthorizeLayer`] protects any `tower` HTTP service; [`layer::RateLimitLayer`] only
//!   limits it.
//! - [`testing::Fake`] runs the node's algorithms in a test's process, with a manual clock.
//!
//! A denial is a [`Decision`], not an error. A call without a decision returns an [`Error`], which
//! reports whether the call may have been counted. An invalid response never counts as allowed.
//!
//! # Features
//!
//! - `axum` adds extractors, and lets the layer read the client's address and the full path.
//! - `tls` enables `https://` endpoints, `Builder::tls` and `Tls`.
//! - `metrics` reports the metrics below through the `metrics` facade.
//!
//! # Metrics
//!
//! | name | type | labels | meaning |
//! |---|---|---|---|
//! | `tollgate_client_calls_total` | counter | `operation`, `outcome` | completed calls |
//! | `tollgate_client_retries_total` | counter | `operation` | retries |
//! | `tollgate_client_call_seconds` | histogram | `operation` | call duration, with retries |
//! | `tollgate_client_in_flight` | gauge | | calls in flight |
//! | `tollgate_client_unavailable_answers_total` | counter | `answer` | fallback decisions |
//!
//! `outcome` is `ok` or the [error code](Error::word). An unknown code is reported as `other`, so a
//! peer cannot create label values. `answer` is `allow` or `deny`.

pub mod auth;
mod check;
mod clock;
mod decide;
mod decision;
mod error;
mod error_hook;
pub mod layer;
mod remote;
mod reservation;
mod slots;
pub mod testing;
pub mod wire;

pub use auth::Authorize;
pub use check::{Algorithm, Check, Descriptor, Inline, NamedLimit};
pub use decide::Decide;
pub use decision::{CountedLimit, Decision, Settled, Status};
pub use error::{Error, Executed, Reason};
#[cfg(feature = "tls")]
pub use remote::Tls;
pub use remote::{Builder, Client, OnUnavailable, Transport, TryCheck};
pub use reservation::{Reservation, Ticket};
pub use slots::{Slot, Slots};

// Compiles the examples of the README and of the manual as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/rust-client.md")]
struct Manual;
