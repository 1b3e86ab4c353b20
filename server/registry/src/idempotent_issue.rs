//! Makes the creation or rotation of an API key safe to repeat.
//!
//! A receipt is written atomically with the key, so one of several attempts wins. The others derive
//! its secret again, from the receipt's salt and from inputs that no record has: the idempotency
//! key, the caller's admin token and the pepper.

use std::time::Duration;

use aws_lc_rs::digest::{Digest, SHA256, digest};
use tollgate_auth::minted::{self, MintedToken};
use tollgate_auth::{ApiKey, KeyStatus, SecretHash};
use tollgate_config::IssueSettings;
use tollgate_core::time::Wall;
use tollgate_proto::records::IssueReceipt;
use tollgate_raft::meta::RecordWrite;

use crate::tables::{API_KEYS, RECEIPTS};
use crate::{IssuedKey, KeyError, Registry, Row, codec};

/// The least time for which a receipt is kept: far longer than payment providers retry a webhook.
const KEPT_MIN: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Receipts that each new one checks for expiry. About one in this many is then overdue.
const SWEPT_MAX: usize = 32;

/// One attempt of a call that has an idempotency key.
pub struct IdempotentIssue {
    idempotency_key: String,
    credential: String,
    request: Vec<u8>,
    salt: [u8; 32],
}

impl IdempotentIssue {
    /// Starts an attempt. `credential` is the caller's secret, if any, and `request` identifies the
    /// operation and its parameters.
    ///
    /// # Errors
    /// If the system has no random bytes.
    pub fn new(idempotency_key: &str, credential: &str, request: &str) -> Result<Self, KeyError> {
        let mut salt = [0; 32];
        getrandom::fill(&mut salt)?;
        Ok(Self {
            idempotency_key: idempotency_key.to_owned(),
            credential: credential.to_owned(),
            request: digest(&SHA256, request.as_bytes()).as_ref().to_vec(),
            salt,
        })
    }

    /// The text that the key `id` gets if this attempt wins.
    pub(super) fn mint(&self, settings: &IssueSettings, id: &str) -> String {
        minted::format(
            &settings.prefix,
            id,
            *settings.peppers.hash(&self.seed(&self.salt)).digest(),
        )
    }

    /// The write that fails if another attempt has won.
    pub(super) fn receipt(&self, id: &str, now: Wall) -> RecordWrite {
        let receipt = IssueReceipt {
            key_id: id.to_owned(),
            request: self.request.clone(),
            salt: self.salt.to_vec(),
            created: codec::seconds(now),
        };
        RECEIPTS.compare_and_swap(self.receipt_id().as_ref(), 0, Some(&receipt))
    }

    fn receipt_id(&self) -> Digest {
        digest(&SHA256, self.idempotency_key.as_bytes())
    }

    fn seed(&self, salt: &[u8]) -> Vec<u8> {
        [salt, self.credential.as_bytes(), self.idempotency_key.as_bytes()].join(&0)
    }
}

impl Registry {
    /// The key that an earlier attempt has issued, if there was one.
    ///
    /// # Errors
    /// If that attempt had other parameters, or its secret cannot be returned.
    pub fn issued_before(
        &self,
        settings: &IssueSettings,
        call: &IdempotentIssue,
        now: Wall,
    ) -> Result<Option<IssuedKey>, KeyError> {
        // Unlike the index, a snapshot never has a receipt without its key.
        let records = self.records();
        let Some(row) = RECEIPTS.read(&records, call.receipt_id().as_ref()) else {
            return Ok(None);
        };
        let IssueReceipt { key_id: id, request, salt, .. } = row.value;
        if request != call.request {
            return Err(KeyError::OtherRequest);
        }
        let key = API_KEYS.read(&records, id.as_bytes()).map(|row| row.value);
        let Some(key) = key.filter(|key| key.status != KeyStatus::Revoked) else {
            return Err(KeyError::IssuedAndGone(id));
        };
        let seed = call.seed(&salt);
        let format = |hash: SecretHash| minted::format(&settings.prefix, &id, *hash.digest());
        let text = settings
            .peppers
            .hashes(&seed)
            .map(format)
            .find(|text| has_secret(&key, settings, text, now));
        match text {
            Some(text) => Ok(Some(IssuedKey { key, text })),
            None => Err(KeyError::SecretUnavailable(id)),
        }
    }

    /// Deletes the expired ones among the receipts that follow this call's.
    pub async fn sweep_receipts(&self, call: &IdempotentIssue, now: Wall) {
        let records = self.records();
        let own = call.receipt_id();
        let later = RECEIPTS.rows(&records, Some(own.as_ref()));
        let earlier = RECEIPTS.rows(&records, None).take_while(|row| row.id() <= own.as_ref());
        let sweep = |row: Row<IssueReceipt>| {
            (now.since(codec::from_seconds(row.value.created)) > KEPT_MIN).then(|| row.deletion())
        };
        let writes: Vec<_> = later.chain(earlier).take(SWEPT_MAX).filter_map(sweep).collect();
        if !writes.is_empty() {
            // A later call deletes them if this one cannot.
            let _ = self.write(writes).await;
        }
    }
}

fn has_secret(key: &ApiKey, settings: &IssueSettings, text: &str, now: Wall) -> bool {
    let Some(minted) = MintedToken::parse(text) else { return false };
    key.secrets.iter().filter(|secret| secret.is_valid_at(now)).any(|secret| {
        let hash = settings.peppers.hash_with(secret.hash.pepper, minted.secret.as_bytes());
        hash.is_some_and(|hash| hash.ct_eq(&secret.hash))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::time::ManualClock;
    use tollgate_testing::block_on::BlockOn as _;

    use super::*;
    use crate::KeySpec;

    #[test]
    fn only_expired_receipts_are_swept() {
        let registry = Registry::in_memory(Arc::new(ManualClock::default()));
        let settings = IssueSettings::default();
        let start = Wall::default();
        let call = |key| IdempotentIssue::new(key, "token", "create").unwrap();
        let first = call("a");
        let issued =
            Registry::mint_key(&settings, KeySpec::default(), Some(&first), start).unwrap();
        registry.add_key(&issued.key, Some(&first)).block_on().unwrap();
        for (age, expected) in [(KEPT_MIN, Some(issued.text)), (KEPT_MIN * 2, None)] {
            registry.sweep_receipts(&call("b"), start.plus(age)).block_on();
            let repeated = registry.issued_before(&settings, &call("a"), start).unwrap();
            assert_eq!(repeated.map(|it| it.text), expected);
        }
    }
}
