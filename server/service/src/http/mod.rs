//! The `http` listener for callers (`/json`, `/healthcheck`, `/v1/`), and the HTTP/1.1 serving that
//! the admin listener shares.
//!
//! Both run on a core of their own, so that a scrape or a slow client never delays a decision.

pub mod connection;
mod decide;
pub mod detect_timeout;
mod http1_only;
mod v1;
pub mod web_page;

pub use crate::respond::FullResponse;
pub use connection::{Body, Handler, Http1Bounds, HttpServer};
pub use decide::DecideHttp;
pub use v1::DecisionApiHttp;
