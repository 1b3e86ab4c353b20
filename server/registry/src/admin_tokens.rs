//! Stores admin API tokens and their revocations. [`crate::access`] interprets them.

use tollgate_proto::records::AdminToken;
use tollgate_raft::meta::{RecordWrite, WRITES_MAX};
use tollgate_raft::node::WriteError;

use super::Registry;
use crate::tables::ADMIN_TOKENS;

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
        Some(ADMIN_TOKENS.get(self, id.as_bytes())?.value)
    }

    /// All tokens, with their IDs.
    pub(crate) fn admin_tokens(&self) -> Vec<(String, AdminToken)> {
        let records = self.records();
        let rows = ADMIN_TOKENS.rows(&records, None);
        rows.filter_map(|row| Some((str::from_utf8(row.id()).ok()?.to_owned(), row.value)))
            .collect()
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
        let id = id.as_bytes();
        Some(match change {
            AdminTokenWrite::Create(token) => ADMIN_TOKENS.compare_and_swap(id, 0, Some(token)),
            AdminTokenWrite::Revoke(token) => ADMIN_TOKENS.put(id, token),
            AdminTokenWrite::Delete(token) => {
                ADMIN_TOKENS.get(self, id).filter(|row| row.value == *token)?.deletion()
            }
        })
    }
}
