//! The plans that clients and API keys have had, with their times, for prorated invoices.
//!
//! A change of a plan is written together with its record. The first plan is the record's own until
//! the record changes, so a client or key that never changes needs no further one.

use std::collections::BTreeSet;

use tollgate_auth::{Aliases, ApiKey, Client, KeyStatus, QuotaOverride};
use tollgate_core::time::Wall;
use tollgate_proto::records::Plan as StoredPlan;
use tollgate_raft::meta::{RECORDS_MAX, RecordWrite, Records, WRITES_MAX};
use tollgate_raft::node::WriteError;

use crate::Registry;
use crate::codec::{decode_quota, encode_quota, from_seconds, seconds};
use crate::tables::{API_KEYS, CLIENTS, PLANS};

/// With this many stored plans, a key that has never changed leaves none when it ends. Otherwise
/// short-lived keys would fill the store, although they are deleted.
const ENDED_KEYS_MAX: usize = RECORDS_MAX / 5;

// An owner is one of these and a name. They are in the order of an export.
const CLIENT: &str = "client:";
const KEY: &str = "key:";

/// Follows the owner in a record's ID. No text has this byte.
const OWNER_END: u8 = 0xff;

/// The terms of a client, or of one of its API keys, for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The client's name.
    pub client: String,
    /// The key's ID; `None` for the client's record.
    pub key: Option<String>,
    /// When it began.
    pub start: Wall,
    /// When it ended, or when its key expires.
    pub end: Option<Wall>,
    /// The tier's current name.
    pub tier: Option<String>,
    /// The own quotas, with their limits' current names.
    pub quotas: Vec<QuotaOverride>,
    /// The day on which the client's months start.
    pub billing_day: Option<u8>,
    /// Whether its requests were denied.
    pub is_suspended: bool,
}

/// The plans of some clients and keys.
pub struct PlanPage {
    /// The plans of each, oldest first.
    pub plans: Vec<Plan>,
    /// The value of `after` for the next page.
    pub next: Option<String>,
    /// Whether revoked or deleted keys may be missing, because there are too many.
    pub may_lack_keys: bool,
}

impl Registry {
    /// The plans of a client's record, oldest first.
    pub fn plans_of_client(&self, name: &str) -> Vec<Plan> {
        self.plans_of(&self.records(), &format!("{CLIENT}{name}"))
    }

    /// The plans of up to `count` clients and keys after the cursor `after`.
    pub fn list_plans(&self, client: Option<&str>, after: &str, count: usize) -> PlanPage {
        let records = self.records();
        let mut owners = BTreeSet::new();
        let is_wanted = |name: &str| client.is_none_or(|client| client == name);
        let after_key = after.strip_prefix(KEY).map(str::as_bytes);
        if let Some(name) = client {
            owners.insert(format!("{CLIENT}{name}"));
        } else if after_key.is_none() {
            let clients = CLIENTS.rows(&records, after.strip_prefix(CLIENT).map(str::as_bytes));
            owners.extend(clients.take(count + 1).map(|row| format!("{CLIENT}{}", row.value.name)));
        }
        owners.retain(|owner| **owner > *after);
        if owners.len() <= count {
            let keys = API_KEYS.rows(&records, after_key).map(|row| row.value);
            let keys = keys.filter(|key| is_wanted(&key.client) && has_terms(&of_key(key)));
            owners.extend(keys.take(count + 1).map(|key| format!("{KEY}{}", key.id)));
            // Deleted keys are known only by their plans.
            let first = [KEY.as_bytes(), after_key.unwrap_or_default()].concat();
            let mut changed = BTreeSet::new();
            for row in PLANS.rows(&records, Some(&first)) {
                let owner = owner_of(&row.value);
                if is_wanted(&row.value.client) && *owner > *after {
                    changed.insert(owner);
                }
                if changed.len() > count {
                    break;
                }
            }
            owners.extend(changed);
        }
        let has_more = owners.len() > count;
        let mut owners = Vec::from_iter(owners.into_iter().take(count));
        PlanPage {
            plans: owners.iter().flat_map(|owner| self.plans_of(&records, owner)).collect(),
            next: if has_more { owners.pop() } else { None },
            may_lack_keys: PLANS.count(self) >= ENDED_KEYS_MAX,
        }
    }

    /// Deletes the earlier plans of a client and its keys.
    ///
    /// # Errors
    /// [`WriteError`].
    pub async fn delete_plans(&self, client: &str) -> Result<(), WriteError> {
        let records = self.records();
        let own = PLANS.rows(&records, None).filter(|row| row.value.client == client);
        let writes = Vec::from_iter(own.map(|row| PLANS.delete(row.id())));
        for writes in writes.chunks(WRITES_MAX) {
            self.write(writes.to_vec()).await?;
        }
        Ok(())
    }

    /// The writes that keep a client's plan when its record is replaced by `after`, which has the
    /// stored names.
    pub(crate) fn change_of_client(&self, after: &Client) -> Result<Vec<RecordWrite>, WriteError> {
        let Some(before) = CLIENTS.get(self, after.name.as_bytes()) else { return Ok(Vec::new()) };
        // Any change overwrites the time from which the record's plan is known.
        self.plan_writes(of_client(&before.value), of_client(after))
    }

    /// Likewise for a key with the current names; `None` deletes it.
    pub(crate) fn change_of_key(
        &self,
        before: &ApiKey,
        after: Option<&ApiKey>,
    ) -> Result<Vec<RecordWrite>, WriteError> {
        let stored = |key: &ApiKey| of_key(&self.respell_key(key.clone(), Aliases::stored));
        let old = stored(before);
        let mut new = after.map_or_else(|| StoredPlan { ended: true, ..old.clone() }, stored);
        new.since = seconds(self.clock.wall());
        if new.ended {
            new.since = before.expires.map_or(new.since, |at| new.since.min(seconds(at)));
        }
        let is_first = stored_plans(&self.records(), &owner_of(&old)).is_empty();
        let is_needless = !has_terms(&old) && !has_terms(&new)
            || new.ended && PLANS.count(self) >= ENDED_KEYS_MAX;
        if is_same(&old, &new) || is_first && is_needless {
            return Ok(Vec::new());
        }
        self.plan_writes(old, new)
    }

    fn plan_writes(
        &self,
        old: StoredPlan,
        new: StoredPlan,
    ) -> Result<Vec<RecordWrite>, WriteError> {
        // A full store must not keep anybody from being locked out.
        let is_lockout = new.ended || new.suspended && !old.suspended;
        let owner = owner_of(&old);
        let mut plans = stored_plans(&self.records(), &owner);
        let stored = plans.len();
        push_if_changed(&mut plans, old);
        push_if_changed(&mut plans, new);
        let mut writes = Vec::new();
        for (number, plan) in (0_u32..).zip(&plans).skip(stored) {
            let id = [owner.as_bytes(), &[OWNER_END], &number.to_be_bytes()].concat();
            writes.push(PLANS.compare_and_swap(&id, 0, Some(plan)));
        }
        match self.check_capacity(writes.len()) {
            Ok(()) => Ok(writes),
            Err(_) if is_lockout || writes.is_empty() => Ok(Vec::new()),
            Err(full) => Err(full),
        }
    }

    fn plans_of(&self, records: &Records, owner: &str) -> Vec<Plan> {
        let mut stored = stored_plans(records, owner);
        let mut expires = None;
        if let Some(name) = owner.strip_prefix(CLIENT)
            && let Some(client) = CLIENTS.read(records, name.as_bytes())
        {
            push_if_changed(&mut stored, of_client(&client.value));
        } else if let Some(id) = owner.strip_prefix(KEY)
            && let Some(key) = API_KEYS.read(records, id.as_bytes())
        {
            push_if_changed(&mut stored, of_key(&key.value));
            expires = key.value.expires;
        }
        let mut plans = Vec::new();
        for (number, plan) in stored.iter().enumerate().filter(|(_, plan)| !plan.ended) {
            let start = from_seconds(plan.since);
            let next = stored.get(number + 1).map(|next| from_seconds(next.since));
            plans.push(self.read_plan(plan, next.or(expires).map(|end| end.max(start))));
        }
        plans
    }

    fn read_plan(&self, plan: &StoredPlan, end: Option<Wall>) -> Plan {
        let renames = self.blocks().renames.load();
        let mut quotas = Vec::from_iter(plan.quotas.iter().cloned().map(decode_quota));
        for own in &mut quotas {
            own.limit = renames.limits.current(&own.limit).into();
        }
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Plan {
            client: plan.client.clone(),
            key: text(&plan.key),
            start: from_seconds(plan.since),
            end,
            tier: text(renames.tiers.current(&plan.tier)),
            quotas,
            billing_day: u8::try_from(plan.billing_day).ok().filter(|day| *day > 0),
            is_suspended: plan.suspended,
        }
    }
}

fn of_client(client: &Client) -> StoredPlan {
    StoredPlan {
        since: seconds(client.changed),
        client: client.name.to_string(),
        key: String::new(),
        tier: client.tier.as_deref().unwrap_or_default().to_owned(),
        quotas: client.quotas.iter().map(encode_quota).collect(),
        billing_day: client.billing_day.map_or(0, Into::into),
        suspended: client.is_suspended,
        ended: client.is_deleted,
    }
}

fn of_key(key: &ApiKey) -> StoredPlan {
    StoredPlan {
        since: seconds(key.created),
        client: key.client.to_string(),
        key: key.id.to_string(),
        tier: key.tier.as_deref().unwrap_or_default().to_owned(),
        quotas: key.overrides.iter().map(encode_quota).collect(),
        billing_day: 0,
        suspended: key.status == KeyStatus::Suspended,
        ended: key.status == KeyStatus::Revoked,
    }
}

fn owner_of(plan: &StoredPlan) -> String {
    if plan.key.is_empty() {
        format!("{CLIENT}{}", plan.client)
    } else {
        format!("{KEY}{}", plan.key)
    }
}

const fn has_terms(plan: &StoredPlan) -> bool {
    !plan.tier.is_empty() || !plan.quotas.is_empty()
}

fn is_same(one: &StoredPlan, other: &StoredPlan) -> bool {
    one.ended && other.ended || *one == StoredPlan { since: one.since, ..other.clone() }
}

fn stored_plans(records: &Records, owner: &str) -> Vec<StoredPlan> {
    let start = [owner.as_bytes(), &[OWNER_END]].concat();
    let rows = PLANS.records(records, &start).filter_map(|record| PLANS.decode(record));
    rows.map(|row| row.value).collect()
}

/// No plan starts before the one that it follows, whatever the members' clocks say.
fn push_if_changed(plans: &mut Vec<StoredPlan>, mut plan: StoredPlan) {
    if let Some(last) = plans.last() {
        if is_same(last, &plan) {
            return;
        }
        plan.since = plan.since.max(last.since);
    }
    plans.push(plan);
}

#[cfg(test)]
#[path = "plans_tests.rs"]
mod tests;
