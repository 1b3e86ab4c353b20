//! The HTTP client for requests that Tollgate itself makes. It forwards no caller's request.
//!
//! [`Connection`] speaks HTTP over any stream. [`HttpFetcher`] adds a pool, the environment's
//! proxies and an address policy, for servers whose URLs and responses are not trusted.
//!
//! Streams, bodies and futures are boxed, so that hyper's client is compiled only here.

mod connection;
mod error;
mod fetcher;
#[cfg(test)]
mod fetcher_tests;
mod origin;
mod policy;
mod proxy;
#[cfg(test)]
mod proxy_tests;
mod public_address;
mod tunnel;

pub use self::connection::{Body, Connection, read_body};
pub use self::error::FetchError;
pub use self::fetcher::{HttpFetcher, USER_AGENT};
pub use self::origin::Origin;
pub use self::policy::FetchPolicy;
pub use self::proxy::Proxies;
