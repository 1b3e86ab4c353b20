//! The secret that the nodes of a cluster share: whoever shows it is one of them.

use std::collections::BTreeSet;
use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use parking_lot::Mutex;
use tonic::metadata::{AsciiMetadataValue, BinaryMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::meta::{MEMBERS_MAX, is_name};

/// Bytes of a secret, at least: 128 bits are beyond guessing.
pub const SECRET_BYTES_MIN: usize = 16;

/// Bytes of a secret, at most: it travels with every call.
pub const SECRET_BYTES_MAX: usize = 1_024;

const METADATA: &str = "tollgate-peer-secret-bin";

/// The caller's name, for a node that does not take its secret. Nothing else relies on it.
const NAME_METADATA: &str = "tollgate-peer-name";

/// The cluster's secret. No text shows it.
#[derive(Clone)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// A secret of [`SECRET_BYTES_MIN`] to [`SECRET_BYTES_MAX`] bytes; nothing if there are fewer or
    /// more.
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        (SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&bytes.len()).then_some(Self(bytes))
    }

    fn show(&self, metadata: &mut MetadataMap) {
        let mut value = BinaryMetadataValue::from_bytes(&self.0);
        value.set_sensitive(true);
        metadata.insert_bin(METADATA, value);
    }

    /// Takes as long whatever the bytes are.
    pub(super) fn is_shown(&self, metadata: &MetadataMap) -> bool {
        let shown = metadata.get_bin(METADATA).and_then(|value| value.to_bytes().ok());
        shown.is_some_and(|shown| verify_slices_are_equal(&shown, &self.0).is_ok())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Shows the cluster's secret with every call, and who calls.
#[derive(Clone)]
pub(crate) struct Showing {
    secret: Secret,
    name: Option<AsciiMetadataValue>,
}

impl Showing {
    pub(crate) fn new(secret: Secret, name: &str) -> Self {
        Self { secret, name: name.parse().ok() }
    }
}

impl Interceptor for Showing {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.secret.show(request.metadata_mut());
        if let Some(name) = &self.name {
            request.metadata_mut().insert(NAME_METADATA, name.clone());
        }
        Ok(request)
    }
}

/// Who showed another secret: each name is told of once, until its node shows the right one. Strangers
/// can claim any name, so there are as many as members may be.
#[derive(Debug, Default)]
pub(super) struct Strangers(Mutex<BTreeSet<String>>);

impl Strangers {
    pub(super) fn add(&self, metadata: &MetadataMap) {
        let name = name_in(metadata);
        let mut told = self.0.lock();
        if told.len() < MEMBERS_MAX && told.insert(name.to_owned()) {
            let who = if name.is_empty() { "somebody" } else { name };
            tracing::warn!(
                event = "peer_secret_refused",
                name,
                "{who} connects to this node with another cluster.secret: if it belongs to this \
                 cluster, give all nodes the same one"
            );
        }
    }

    pub(super) fn remove(&self, metadata: &MetadataMap) {
        let mut told = self.0.lock();
        if !told.is_empty() {
            told.remove(name_in(metadata));
        }
    }
}

/// What the caller calls itself; empty if that is no name.
fn name_in(metadata: &MetadataMap) -> &str {
    let name = metadata.get(NAME_METADATA).and_then(|name| name.to_str().ok());
    name.filter(|name| is_name(name)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_is_let_in() {
        let secret = |fill: u8| Secret::new(vec![fill; SECRET_BYTES_MIN]).unwrap();
        let mut metadata = MetadataMap::new();
        assert!(!secret(1).is_shown(&metadata));
        secret(1).show(&mut metadata);
        assert!(secret(1).is_shown(&metadata));
        assert!(!secret(2).is_shown(&metadata));
        assert!(!format!("{metadata:?} {:?}", secret(1)).contains('1'));
        assert!(Secret::new(vec![1; SECRET_BYTES_MIN - 1]).is_none());
    }

    #[test]
    fn strangers_are_told_of_once_and_are_bounded() {
        let (strangers, count) = (Strangers::default(), |one: &Strangers| one.0.lock().len());
        let named = |name: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(NAME_METADATA, name.parse().unwrap());
            metadata
        };
        for name in ["b", "b", "no name", "c"] {
            strangers.add(&named(name));
        }
        assert_eq!(count(&strangers), 3);
        strangers.remove(&named("b"));
        assert_eq!(count(&strangers), 2);
        (0..1_000).for_each(|name| strangers.add(&named(&name.to_string())));
        assert_eq!(count(&strangers), MEMBERS_MAX);
    }
}
