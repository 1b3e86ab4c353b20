//! Stores admin API tokens and their revocations. [`crate::access`] interprets them.

use prost::Message as _;
use tollgate_proto::records::AdminToken;
use tollgate_raft::meta::{Precondition, RecordWrite, WRITES_MAX};
use tollgate_raft::node::WriteError;

use super::Registry;
use super::record_key::{self, RecordKind};
use super::store::deletion_of;

/// A change of a token's record.
pub(crate) enum AdminTokenWrite {
    /// A token that is in no record yet.
    Create(AdminToken),
    /// Marks a token revoked, whatever its record holds.
    Revoke(AdminToken),
    /// Deletes a token's record if it is unchanged.
    Delete(AdminToken),
}

impl Registry {
    /// The token with this ID.
    pub(crate) fn admin_token(&self, id: &str) -> Option<AdminToken> {
        AdminToken::decode(self.index.find(&record_key::admin_token(id))?.value()).ok()
    }

    /// All tokens, with their IDs.
    pub(crate) fn admin_tokens(&self) -> Vec<(String, AdminToken)> {
        let records = self.records();
        let all = records.with_prefix(RecordKind::AdminToken.prefix());
        let read = all.filter_map(|record| {
            let id = std::str::from_utf8(record.key().get(1..)?).ok()?;
            Some((id.to_owned(), AdminToken::decode(record.value()).ok()?))
        });
        read.collect()
    }

    /// Applies changes by token ID. Those that conflict with a concurrent write are left for a
    /// later attempt.
    pub(crate) async fn write_admin_tokens(
        &self,
        changes: &[(String, AdminTokenWrite)],
    ) -> Result<(), WriteError> {
        let writes: Vec<_> =
            changes.iter().filter_map(|(id, change)| self.admin_token_write(id, change)).collect();
        for writes in writes.chunks(WRITES_MAX / 4) {
            self.try_write(writes.to_vec()).await?;
        }
        Ok(())
    }

    fn admin_token_write(&self, id: &str, change: &AdminTokenWrite) -> Option<RecordWrite> {
        let key = record_key::admin_token(id);
        let (token, precondition) = match change {
            AdminTokenWrite::Create(token) => (token, Precondition::Absent),
            AdminTokenWrite::Revoke(token) => (token, Precondition::Any),
            AdminTokenWrite::Delete(existing) => {
                let record = self.index.find(&key)?;
                let is_same =
                    AdminToken::decode(record.value()).is_ok_and(|found| found == *existing);
                return is_same.then(|| deletion_of(&record));
            }
        };
        Some(RecordWrite { key, value: Some(token.encode_to_vec().into()), precondition })
    }
}
