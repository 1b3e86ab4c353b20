//! JWT verification keys: parsing key sets, refusing weak keys, and fetching.
//!
//! A key is bound to algorithms when it is read, once: whatever a token's header says later, a
//! public key never serves as a secret, nor a secret as a public key.

mod discovery;
mod fetch;
mod freshness;
mod jwk;
mod key;
mod material;
mod mismatch;
mod pem;
mod remote;
mod rsa;
mod set;
#[cfg(test)]
mod set_tests;
mod source;
#[cfg(test)]
pub(crate) mod testing;

pub use tollgate_http::{FetchError, FetchPolicy, HttpFetcher, Proxies};

pub use self::discovery::Discovery;
pub(crate) use self::discovery::DiscoveryError;
pub use self::fetch::{Fetch, FetchRequest, FetchResponse};
pub use self::freshness::Freshness;
pub use self::key::{Key, Thumbprint};
pub use self::material::KeyError;
pub use self::mismatch::AlgorithmMismatch;
pub(crate) use self::remote::clock;
pub use self::remote::{JwksLocation, RefreshTask, RemoteKeys, Settings, log_skipped_key};
pub use self::set::{Candidates, KeyOrigin, KeySet, KeySetBounds, KeySetError, SkippedKey};
pub use self::source::{KeyStore, StaticKeys};
