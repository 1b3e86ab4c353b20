//! Tokens of the admin API among the records, and which of them were revoked. What they mean is for
//! [`crate::access`] to say.

use prost::Message as _;
use tollgate_proto::records::AdminToken;
use tollgate_raft::meta::{Expects, WRITES_MAX, Write};
use tollgate_raft::node::NotWritten;

use super::Registry;
use super::place::{self, Kind};

/// A change of a token's record.
pub(crate) enum AdminTokenWrite {
    /// A token that is in no record yet.
    Made(AdminToken),
    /// One that was revoked, whatever is known of it.
    Revoked(AdminToken),
    /// Nobody needs to know of it any more, if this is still what is known.
    Forgotten(AdminToken),
}

impl Registry {
    /// What is known of the token of this ID.
    pub(crate) fn admin_token(&self, id: &str) -> Option<AdminToken> {
        AdminToken::decode(self.index.find(&place::admin_token(id))?.value()).ok()
    }

    /// All of them, by their IDs.
    pub(crate) fn admin_tokens(&self) -> Vec<(String, AdminToken)> {
        let records = self.records();
        let all = records.with_prefix(Kind::AdminToken.prefix());
        let read = all.filter_map(|record| {
            let id = std::str::from_utf8(record.key().get(1..)?).ok()?;
            Some((id.to_owned(), AdminToken::decode(record.value()).ok()?))
        });
        read.collect()
    }

    /// Makes these changes, each by the ID of its token; those of which something else became meanwhile wait for
    /// another try.
    pub(crate) async fn write_admin_tokens(
        &self,
        changes: &[(String, AdminTokenWrite)],
    ) -> Result<(), NotWritten> {
        let writes: Vec<_> =
            changes.iter().filter_map(|(id, change)| self.admin_token_write(id, change)).collect();
        for writes in writes.chunks(WRITES_MAX / 4) {
            self.try_write(writes.to_vec()).await?;
        }
        Ok(())
    }

    fn admin_token_write(&self, id: &str, change: &AdminTokenWrite) -> Option<Write> {
        let key = place::admin_token(id);
        let (value, expects) = match change {
            AdminTokenWrite::Made(token) => (Some(token), Expects::Absent),
            AdminTokenWrite::Revoked(token) => (Some(token), Expects::Anything),
            AdminTokenWrite::Forgotten(known) => {
                let record = self.index.find(&key)?;
                let is_same = AdminToken::decode(record.value()).is_ok_and(|found| found == *known);
                (None, is_same.then(|| Expects::Revision(record.revision()))?)
            }
        };
        Some(Write { key, value: value.map(|token| token.encode_to_vec().into()), expects })
    }
}
