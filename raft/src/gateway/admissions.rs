//! Takes the updates of admissions to the groups that hold them.

use std::collections::BTreeMap;

use tollgate_core::command::{Call, Command, HoldUpdate, Reply, UpdateResult};

use super::dispatch::CallTiming;
use super::multi_group::merge_responses;
use super::split::{GroupPart, select_part};
use super::{CallResponse, Gateway};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};

impl Gateway {
    /// Sends each group its updates. A group without a reply fails only those.
    pub(super) async fn update_holds(
        &self,
        updates: &[HoldUpdate],
        timing: CallTiming,
    ) -> CallResponse {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for (position, update) in updates.iter().enumerate() {
            for holder in self.holders(update.id).unwrap_or_default() {
                by_group.entry(holder.group).or_default().push(position);
                #[cfg(test)]
                if bugs::is_active(InjectedBug::SkippedGroups) {
                    break;
                }
            }
        }
        let parts = by_group.into_iter().map(|(group, positions)| GroupPart { group, positions });
        let command =
            |part: &GroupPart| Command::UpdateHolds { updates: select_part(updates, part) };
        let call = Call::new(Command::UpdateHolds { updates: Vec::new() });
        let results = self.call_parts(&call, parts.collect(), command, timing).await;
        let mut merged = vec![UpdateResult::Unknown; updates.len()];
        for (part, reply) in &results {
            let mut found = [].iter();
            if let Ok(reply) = reply
                && let Reply::Updated(all) = &reply.response
            {
                let budgets = all.iter().flat_map(UpdateResult::budgets);
                self.invalidate(reply, budgets.map(|(part, _)| part.key));
                found = all.iter();
            }
            for position in &part.positions {
                match (merged.get_mut(*position), found.next().unwrap_or(&UpdateResult::Failed)) {
                    (None | Some(UpdateResult::Failed), _) | (_, UpdateResult::Unknown) => {}
                    (Some(UpdateResult::Applied(all)), UpdateResult::Applied(more)) => {
                        all.extend_from_slice(more);
                    }
                    (Some(merged), result) => merged.clone_from(result),
                }
            }
        }
        merge_responses(Reply::Updated(merged), &results)
    }
}

#[cfg(test)]
#[path = "admissions_tests.rs"]
mod tests;
