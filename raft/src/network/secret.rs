//! The shared secret that authenticates a cluster's nodes.

use std::collections::BTreeSet;
use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use parking_lot::Mutex;
use tonic::metadata::{AsciiMetadataValue, BinaryMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::events::{self, log};
use crate::meta::{MEMBERS_MAX, is_valid_name};

/// Bytes of a secret, at least: 128 bits are beyond guessing.
pub const SECRET_BYTES_MIN: usize = 16;

/// Bytes of a secret, at most: it travels with every call.
pub const SECRET_BYTES_MAX: usize = 1_024;

const METADATA: &str = "tollgate-peer-secret-bin";

/// The caller's name, used only to report a rejected secret.
const NAME_METADATA: &str = "tollgate-peer-name";

/// The cluster's secret. It is never printed.
#[derive(Clone)]
pub struct ClusterSecret {
    presented: Vec<u8>,
    /// Also accepted, during a rotation. It is never sent.
    second: Option<Vec<u8>>,
}

impl ClusterSecret {
    /// A secret of [`SECRET_BYTES_MIN`] to [`SECRET_BYTES_MAX`] bytes; nothing if there are fewer
    /// or more.
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        (SECRET_BYTES_MIN..=SECRET_BYTES_MAX)
            .contains(&bytes.len())
            .then_some(Self { presented: bytes, second: None })
    }

    /// The same secret, for a node that accepts `second` from its peers too.
    #[must_use]
    pub fn also_accepting(self, second: Option<Self>) -> Self {
        Self { second: second.map(|second| second.presented), ..self }
    }

    fn attach(&self, metadata: &mut MetadataMap) {
        let mut value = BinaryMetadataValue::from_bytes(&self.presented);
        value.set_sensitive(true);
        metadata.insert_bin(METADATA, value);
    }

    /// The secret that this node sends.
    pub(super) fn presented(&self) -> bytes::Bytes {
        self.presented.clone().into()
    }

    pub(super) fn verify(&self, metadata: &MetadataMap) -> bool {
        let presented = metadata.get_bin(METADATA).and_then(|value| value.to_bytes().ok());
        presented.is_some_and(|presented| self.accepts(&presented))
    }

    /// Compares in constant time.
    pub(super) fn accepts(&self, presented: &[u8]) -> bool {
        let mut accepted = std::iter::once(&self.presented).chain(&self.second);
        accepted.any(|secret| verify_slices_are_equal(presented, secret).is_ok())
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Attaches the cluster secret and the caller's name to every call.
#[derive(Clone)]
pub(crate) struct SecretInterceptor {
    pub(super) secret: ClusterSecret,
    name: Option<AsciiMetadataValue>,
}

impl SecretInterceptor {
    pub(crate) fn new(secret: ClusterSecret, name: &str) -> Self {
        Self { secret, name: name.as_bytes().try_into().ok() }
    }
}

impl Interceptor for SecretInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.secret.attach(request.metadata_mut());
        if let Some(name) = &self.name {
            request.metadata_mut().insert(NAME_METADATA, name.clone());
        }
        Ok(request)
    }
}

/// Names that presented a wrong secret, each logged once until it presents the right one. Anyone
/// can claim any name, so the set is capped at the member limit.
#[derive(Debug, Default)]
pub(super) struct RejectedPeers(Mutex<BTreeSet<String>>);

impl RejectedPeers {
    pub(super) fn add(&self, metadata: &MetadataMap) {
        let name = caller_name(metadata);
        let mut logged = self.0.lock();
        if logged.len() < MEMBERS_MAX && logged.insert(name.to_owned()) {
            let who = if name.is_empty() { "(unnamed)" } else { name };
            log!(
                events::PEER_SECRET_REFUSED,
                name,
                "rejected node `{who}` because its `cluster.secret` differs; if it belongs to \
                 this cluster, set the same secret on all members"
            );
        }
    }

    pub(super) fn remove(&self, metadata: &MetadataMap) {
        let mut logged = self.0.lock();
        if !logged.is_empty() {
            logged.remove(caller_name(metadata));
        }
    }
}

/// The caller's claimed name; empty if invalid.
fn caller_name(metadata: &MetadataMap) -> &str {
    let name = metadata.get(NAME_METADATA).and_then(|name| name.to_str().ok());
    name.filter(|name| is_valid_name(name)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_verifies() {
        let secret = |fill: u8| ClusterSecret::new(vec![fill; SECRET_BYTES_MIN]).unwrap();
        let mut metadata = MetadataMap::new();
        assert!(!secret(1).verify(&metadata));
        secret(1).attach(&mut metadata);
        assert!(secret(1).verify(&metadata));
        assert!(!secret(2).verify(&metadata));
        assert!(secret(2).also_accepting(Some(secret(1))).verify(&metadata));
        assert!(!secret(2).also_accepting(Some(secret(3))).verify(&metadata));
        assert!(!format!("{metadata:?} {:?}", secret(1)).contains('1'));
        assert!(ClusterSecret::new(vec![1; SECRET_BYTES_MIN - 1]).is_none());
    }

    #[test]
    fn rejected_peers_are_deduplicated_and_bounded() {
        let (rejected, count) =
            (RejectedPeers::default(), |one: &RejectedPeers| one.0.lock().len());
        let named = |name: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(NAME_METADATA, name.parse().unwrap());
            metadata
        };
        for name in ["b", "b", "no name", "c"] {
            rejected.add(&named(name));
        }
        assert_eq!(count(&rejected), 3);
        rejected.remove(&named("b"));
        assert_eq!(count(&rejected), 2);
        (0..1_000).for_each(|name| rejected.add(&named(&name.to_string())));
        assert_eq!(count(&rejected), MEMBERS_MAX);
    }
}
