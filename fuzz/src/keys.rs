//! Fuzzes JWT verification keys: a fetched or configured set, a PEM file, a secret.

use tollgate_auth::Algorithm;
use tollgate_auth::jwks::{KeyOrigin, KeySet, KeySetBounds, KeySetError};

/// Maximum length of an error message, which may include a key's name.
const ERROR_BYTES_MAX: usize = 4_096;

/// Keys that are tried for one token.
const CANDIDATES_MAX: usize = 8;

/// Panics if a set exceeds its bounds, a key accepts a forged signature, a fetched set has a
/// symmetric key, or an error could inject log lines.
pub fn keys(data: &[u8]) {
    let local = KeySet::parse(data, KeyOrigin::Local);
    for read in [local, KeySet::from_pem(data), KeySet::from_secret(data)] {
        // Only a fetched set may be empty, which withdraws the keys.
        assert!(read.iter().all(|set| !set.keys().is_empty()), "{read:?}");
        assert_set(read);
    }
    let fetched = KeySet::parse(data, KeyOrigin::Fetched);
    let keys = fetched.iter().flat_map(KeySet::keys);
    let shared = Algorithm::ALL.into_iter().filter(|algorithm| algorithm.is_symmetric());
    let shared: Vec<_> = shared.collect();
    for key in keys {
        assert!(!shared.iter().any(|algorithm| key.supports(*algorithm)), "{key:?} was fetched");
    }
    assert_set(fetched);
}

fn assert_set(read: Result<KeySet, KeySetError>) {
    let set = match read {
        Ok(set) => set,
        Err(error) => {
            let message = error.to_string();
            assert!(
                message.len() <= ERROR_BYTES_MAX && !message.contains(char::is_control),
                "{message:?}"
            );
            return;
        }
    };
    assert!(set.keys().len() <= KeySetBounds::default().keys, "{set:?}");
    for algorithm in Algorithm::ALL {
        assert!(set.find(None, algorithm).count() <= CANDIDATES_MAX);
        for key in set.find(None, algorithm) {
            // All-zero signatures once verified anything (CVE-2022-21449).
            for forged in [&[][..], &[0; 32], &[0; 64], &[0; 96], &[0; 256]] {
                assert!(!key.verify(algorithm, b"message", forged), "{key:?} {algorithm:?}");
            }
        }
    }
}
