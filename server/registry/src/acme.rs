//! Stores the state of the ACME certificate, and tells this process of its changes.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::watch;
use tollgate_proto::records::AcmeState;
use tollgate_raft::meta::VALUE_BYTES_MAX;
use tollgate_raft::node::WriteError;

use super::Registry;
use crate::table::deletion;
use crate::tables::ACME_PARTS;

impl Registry {
    /// The stored state, and its revision; zero if there is none.
    pub fn acme_state(&self) -> (AcmeState, u64) {
        let records = self.records();
        let parts = ACME_PARTS.records(&records, &[]);
        let encoded: Vec<u8> = parts.flat_map(|part| part.value().iter().copied()).collect();
        let revision = ACME_PARTS.read(&records, &[0, 0]).map_or(0, |it| it.record.revision());
        (AcmeState::decode(&*encoded).unwrap_or_default(), revision)
    }

    /// Replaces the state of this revision; false if another write came first.
    pub async fn write_acme(&self, state: &AcmeState, revision: u64) -> Result<bool, WriteError> {
        let (encoded, records) = (state.encode_to_vec(), self.records());
        // The first record exists even for an empty state, and guards the others.
        let parts = encoded.chunks(VALUE_BYTES_MAX).chain(encoded.is_empty().then_some(&[][..]));
        let mut writes: Vec<_> = (0..=u16::MAX)
            .zip(parts)
            .map(|(index, part)| match index {
                0 => ACME_PARTS.compare_and_swap(&[0, 0], revision, Some(&part.to_vec())),
                _ => ACME_PARTS.put(&index.to_be_bytes(), &part.to_vec()),
            })
            .collect();
        let surplus = ACME_PARTS.records(&records, &[]).skip(writes.len());
        writes.extend(surplus.map(|part| deletion(part.key())));
        self.try_write(writes).await
    }

    /// Subscribes to the state: that of the records, or what a standalone edge gets from its node.
    pub fn watch_acme(&self) -> watch::Receiver<Arc<AcmeState>> {
        self.acme.subscribe()
    }

    /// Tells the subscribers if the stored state has changed.
    pub fn publish_acme(&self) {
        if ACME_PARTS.count(self) > 0 {
            self.set_acme(self.acme_state().0);
        }
    }

    /// The state as one record for standalone edges, which need no account.
    pub fn acme_record(&self) -> Option<(Bytes, Bytes)> {
        let (state, revision) = self.acme_state();
        let value = AcmeState { account: None, ..state }.encode_to_vec();
        (revision > 0).then(|| (ACME_PARTS.key(&[]), value.into()))
    }

    /// Takes a record from a node, if it is that of [`Self::acme_record`].
    pub fn receive_acme(&self, key: &[u8], value: &[u8]) {
        if key == [ACME_PARTS.prefix]
            && let Ok(state) = AcmeState::decode(value)
        {
            self.set_acme(state);
        }
    }

    fn set_acme(&self, state: AcmeState) {
        if **self.acme.borrow() != state {
            self.acme.send_replace(Arc::new(state));
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::ManualClock;
    use tollgate_proto::records::AcmeCertificate;

    use super::*;

    #[tokio::test]
    async fn state_spans_records_and_swaps_whole() {
        let registry = Registry::in_memory(Arc::new(ManualClock::default()));
        for bytes in [10_000, 10, 5_000] {
            let certificate = AcmeCertificate { chain: vec![vec![7; bytes]], ..Default::default() };
            let state = AcmeState { certificate: Some(certificate), ..AcmeState::default() };
            let (_, revision) = registry.acme_state();
            assert_eq!(registry.write_acme(&state, revision).await, Ok(true));
            assert_eq!(registry.write_acme(&AcmeState::default(), revision).await, Ok(false));
            assert_eq!(registry.acme_state().0, state);
        }
    }
}
