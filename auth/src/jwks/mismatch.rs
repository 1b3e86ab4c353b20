//! Finds a key set that fits none of its provider's algorithms, and so verifies nothing.

use std::fmt;

use super::set::reason_suffix;
use super::{KeySet, SkippedKey};
use crate::Algorithm;

/// A provider's algorithms, and the others that its keys are for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlgorithmMismatch {
    listed: Vec<Algorithm>,
    supported: Vec<Algorithm>,
    /// An ignored key of the set, which may be the one that the operator meant to use.
    skipped: Option<SkippedKey>,
}

impl KeySet {
    /// Whether a key verifies signatures of this algorithm.
    pub fn supports(&self, algorithm: Algorithm) -> bool {
        self.keys().iter().any(|key| key.supports(algorithm))
    }

    /// The mismatch, if the set has keys and none is for any of the `listed` algorithms.
    pub fn mismatch(&self, listed: &[Algorithm]) -> Option<AlgorithmMismatch> {
        if self.keys().is_empty() || listed.iter().any(|it| self.supports(*it)) {
            return None;
        }
        Some(AlgorithmMismatch {
            listed: listed.to_vec(),
            supported: Algorithm::ALL.into_iter().filter(|it| self.supports(*it)).collect(),
            skipped: self.skipped().first().cloned(),
        })
    }
}

impl AlgorithmMismatch {
    /// What the operator can do.
    pub fn remedy(&self) -> String {
        let is_secret = self.supported.iter().any(|it| it.is_symmetric());
        match self.listed.iter().filter_map(|it| it.secret_bytes_min()).min() {
            Some(bytes) if is_secret => format!(
                "use a secret of at least {bytes} bytes that names no other `alg`, or sign with {}",
                names(&self.supported)
            ),
            Some(_) => "put the shared secret into `keys.secret`, or list the issuer's algorithm \
                        in `algorithms`"
                .to_owned(),
            None => "list the issuer's algorithm in `algorithms`, or use its other keys".to_owned(),
        }
    }
}

impl fmt::Display for AlgorithmMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "`algorithms` has {}, but the provider's keys can verify only {}{}",
            names(&self.listed),
            names(&self.supported),
            reason_suffix(self.skipped.as_ref())
        )
    }
}

fn names(algorithms: &[Algorithm]) -> String {
    let names: Vec<_> = algorithms.iter().map(|it| it.name()).collect();
    names.join(", ")
}
