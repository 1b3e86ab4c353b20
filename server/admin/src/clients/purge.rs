//! Deletes durable counters.

use tollgate_admin_api::op::{self, PurgeRequest};
use tollgate_admin_api::view::UsageDeleted;
use tollgate_core::command::{AccountAction, AccountUpdate};
use tollgate_core::store::DurableCounter;
use tollgate_core::text::counted;
use tollgate_registry::TrailEntry;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_service::decide::DecideError;
use tollgate_service::ledger::{AccountCursor, CounterName, Groups};

use super::ClientHandler;
use crate::error::{ApiError, ApiResult};
use crate::keys::quote;
use crate::known_names;
use crate::request::{Call, Handle, Write};

/// Counters that one command deletes.
const DELETED_PER_COMMAND: usize = 256;

impl Handle<op::DeleteUsage> for ClientHandler<'_> {
    async fn handle(self, op: op::DeleteUsage, call: &Call) -> ApiResult<UsageDeleted> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let PurgeRequest { limit, client } = op.body;
        if limit.is_empty() && client.is_empty() {
            return Err(ApiError::bad_request(
                "`limit` or `client` is required: select the counters to delete",
            ));
        }
        let active = self.decider.snapshot();
        let limits = &active.authorization.renames.limits;
        let is_wanted = |counter: &DurableCounter| {
            CounterName::parse(&counter.text).is_some_and(|name| {
                (limit.is_empty() || limits.stored(name.limit) == limits.stored(&limit))
                    && (client.is_empty() || name.client() == Some(&client))
            })
        };
        let (ledger, mut updates, mut page) = (self.decider.ledger(), Vec::new(), Vec::new());
        ledger.catch_up(Groups::ALL).await.map_err(DecideError::from)?;
        let (mut accounts, mut cursor) =
            (ledger.accounts(Groups::ALL), Some(AccountCursor::default()));
        while let Some(from) = cursor {
            cursor = accounts.read(from, is_wanted, &mut page).await.map_err(DecideError::from)?;
            updates.extend(
                page.drain(..).map(|(key, _)| AccountUpdate { key, action: AccountAction::Delete }),
            );
            tokio::task::yield_now().await;
        }
        let deleted = updates.len();
        // The counters of a removed limit can be deleted by its name.
        if deleted == 0
            && !limit.is_empty()
            && !active.authorization.retired_limits.contains(&limit)
        {
            known_names::require_limit(&active, &limit)?;
        }
        if !dry_run {
            let target = &format!("limit={} client={}", quote(&limit), quote(&client));
            let log = |log: fn(&AuditEvent<'_>)| {
                let (action, before) = (Action::CountersPurged, &counted(deleted, "counter"));
                log(&AuditEvent {
                    who: actor,
                    action,
                    target,
                    label: target,
                    before,
                    after: &NOTHING,
                });
            };
            let deleting = async {
                for updates in updates.chunks(DELETED_PER_COMMAND) {
                    self.decider.update_accounts(updates.to_vec()).await?;
                }
                if limit.is_empty() {
                    self.registry.delete_plans(&client).await?;
                }
                Ok::<_, ApiError>(())
            };
            audit::track(deleting, |_| true, || log(audit::write_unknown)).await?;
            log(audit::write);
            let entry = TrailEntry::new(
                actor,
                Action::CountersPurged,
                target,
                self.decider.ledger().wall(),
            );
            self.registry.note_in_trail(&client, &entry).await;
        }
        Ok(UsageDeleted { deleted, dry_run })
    }
}
