//! The `http` listener for callers (`/json`, `/healthcheck`, `/v1/`), and the HTTP/1.1 serving that
//! the admin listener shares.
//!
//! Both run on a core of their own, so that a scrape or a slow client never delays a decision.

pub mod answer;
pub mod beginning;
pub mod connection;
mod decide;
mod http1_only;
pub mod v1;

pub use answer::Answer;
pub use connection::{Body, Handle, Http1Bounds, ServeHttp};
pub use decide::DecideHttp;
pub use v1::{Json, NativeHttp};
