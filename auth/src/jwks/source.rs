//! The verifier's interface to its keys.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};

use super::KeySet;
use crate::Unavailable;

/// The source of one provider's keys.
pub trait KeyStore: Send + Sync {
    /// The current key set. Takes no lock and never waits.
    fn current(&self) -> Result<Arc<KeySet>, Unavailable>;

    /// The set, refreshed if necessary because a token names a key that [`Self::current`] lacks.
    /// Waits for a short, configured time. If the key is still missing, the token is invalid.
    fn refresh_for_kid<'a>(
        &'a self,
        kid: &'a str,
    ) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>>;

    /// A set newer than the given one, if available. Used when verification fails with a known or
    /// absent `kid`, since some issuers reuse a `kid` for a new key. Waits like
    /// [`Self::refresh_for_kid`].
    fn newer_than<'a>(&'a self, _stale: &'a Arc<KeySet>) -> BoxFuture<'a, Option<Arc<KeySet>>> {
        ready(None).boxed()
    }

    /// Whether only a reload changes the keys.
    fn is_static(&self) -> bool {
        false
    }
}

/// Keys of the configuration or of a file that it names. A reload makes new ones.
#[derive(Clone, Debug)]
pub struct StaticKeys(Arc<KeySet>);

impl StaticKeys {
    /// Wraps a fixed key set.
    pub fn new(keys: KeySet) -> Self {
        Self(Arc::new(keys))
    }
}

impl KeyStore for StaticKeys {
    fn current(&self) -> Result<Arc<KeySet>, Unavailable> {
        Ok(Arc::clone(&self.0))
    }

    fn is_static(&self) -> bool {
        true
    }

    fn refresh_for_kid<'a>(
        &'a self,
        _kid: &'a str,
    ) -> BoxFuture<'a, Result<Arc<KeySet>, Unavailable>> {
        ready(self.current()).boxed()
    }
}
