//! Moves a secret to the newest pepper when it is presented, because only then is its text known.
//!
//! The old hash stays beside the new one for as long as its pepper is configured. A process that
//! has not loaded the new pepper therefore still accepts the key, and so does a rolled-back file.

use tollgate_core::time::Wall;

use super::{ApiKey, KeySecret, KeyStatus, PepperId, Peppers};

/// New hashes for a key's secrets. They apply only if the key still has the old ones.
#[derive(Clone, Debug)]
pub struct Rehash {
    /// The hashes with which a secret was verified.
    pub before: Vec<KeySecret>,
    /// The hashes to store.
    pub after: Vec<KeySecret>,
}

impl ApiKey {
    /// For each valid secret that needs a pepper, the peppers of which one is enough. A suspended
    /// key needs them too, because it can be resumed.
    pub fn needed_peppers(&self, now: Wall) -> Vec<Vec<PepperId>> {
        let mut needed = Vec::new();
        if self.status == KeyStatus::Revoked || self.has_expired(now) {
            return needed;
        }
        for hashes in self.distinct_secrets() {
            let peppers: Vec<_> = hashes.iter().map(|it| it.hash.pepper).collect();
            let is_valid = hashes.iter().any(|it| it.is_valid_at(now));
            if is_valid && !peppers.contains(&PepperId::NONE) && !needed.contains(&peppers) {
                needed.push(peppers);
            }
        }
        needed
    }

    /// Whether the secret with this hash lacks one under the current pepper, or has an older one
    /// under a removed pepper. A secret without a pepper is random, and gains nothing from one.
    pub(super) fn needs_rehash(&self, proven: &KeySecret, peppers: &Peppers) -> bool {
        if proven.hash.pepper == PepperId::NONE {
            return false;
        }
        let hashes = self.secrets.iter().filter(|it| it.is_same_secret(proven));
        let mut from_current = hashes.skip_while(|it| it.hash.pepper != peppers.current());
        from_current.next().is_none() || from_current.any(|it| !is_configured(it, peppers))
    }

    /// The change that [`Self::needs_rehash`] asks for. `text` is what `proven` is a hash of.
    pub(super) fn rehash(&self, proven: &KeySecret, text: &[u8], peppers: &Peppers) -> Rehash {
        let mut after = Vec::new();
        for hashes in self.distinct_secrets() {
            if !hashes.iter().any(|it| it.is_same_secret(proven)) {
                after.extend(hashes);
                continue;
            }
            let current = hashes.iter().position(|it| it.hash.pepper == peppers.current());
            if current.is_none() {
                after.push(KeySecret { hash: peppers.hash(text), ..*proven });
            }
            // Hashes before the current one are from processes with a newer file.
            let (newer, rest) = hashes.split_at(current.unwrap_or(0));
            after.extend(newer);
            after.extend(rest.iter().filter(|it| is_configured(it, peppers)));
        }
        Rehash { before: self.secrets.clone(), after }
    }
}

impl Rehash {
    /// Whether the key has not been rotated or moved since.
    pub fn applies_to(&self, key: &ApiKey) -> bool {
        let is_same = |(old, new): (&KeySecret, &KeySecret)| {
            old.hash.ct_eq(&new.hash) && old.until == new.until
        };
        self.before.len() == key.secrets.len() && self.before.iter().zip(&key.secrets).all(is_same)
    }
}

fn is_configured(secret: &KeySecret, peppers: &Peppers) -> bool {
    peppers.ids().any(|id| id == secret.hash.pepper)
}
