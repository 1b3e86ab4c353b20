//! Counts the records and durable counters by what they need from a configuration.
//!
//! A census reads all of them, so it must not run on a thread that decides requests.
//! [`tollgate_config::stranded`] judges the result.

use std::collections::BTreeMap;

use tollgate_admin_api::view::{Dependencies, Dependency, DependencyKind as Kind, DependencyRow};
use tollgate_auth::{Client, ClientStore as _, KeyQuota, KeyStatus, QuotaOverride};
use tollgate_config::stranded::{CallerNames, NameKind};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY, Quota, Unit, Window};
use tollgate_core::store::DurableCounter;
use tollgate_core::time::Wall;
use tollgate_registry::{BlockTarget, Registry, Subject};

use crate::decide::{DecideError, Decider};
use crate::ledger::{AccountCursor, CounterName, Groups};
use crate::running_windows::RunningCensus;

/// Distinct dependencies in a census: twice the routes or limits that a file can have.
const ROWS_MAX: usize = 20_000;

/// The dependencies that were read so far.
pub struct Census<'a> {
    decider: &'a Decider,
    is_wanted: &'a (dyn Fn(&Dependency) -> bool + Sync),
    callers: &'a [CallerNames],
    rows: BTreeMap<Dependency, DependencyRow>,
    has_more: bool,
    running: Option<RunningCensus>,
}

impl<'a> Census<'a> {
    /// An empty census of the dependencies that `is_wanted` accepts.
    pub fn new(decider: &'a Decider, is_wanted: &'a (dyn Fn(&Dependency) -> bool + Sync)) -> Self {
        Self {
            decider,
            is_wanted,
            callers: &[],
            rows: BTreeMap::new(),
            has_more: false,
            running: None,
        }
    }

    /// Also groups the counters' running windows.
    #[must_use]
    pub fn with_running_windows(self) -> Self {
        Self { running: Some(RunningCensus::default()), ..self }
    }

    /// Also counts the data that has these providers' names of users and clients.
    #[must_use]
    pub fn with_callers(self, callers: &'a [CallerNames]) -> Self {
        Self { callers, ..self }
    }

    /// Adds the clients, and the API keys, blocks and revocations that have not ended.
    pub fn read_records(&mut self) {
        let active = self.decider.snapshot();
        let Some(registry) = &active.authorization.clients else { return };
        registry.visit_stored_clients(|client| {
            self.add_client(&client.name, Some(&client));
            if client.is_deleted {
                return;
            }
            let tier = client.tier.iter().map(|tier| on_name(Kind::ClientTier, tier));
            let quotas = client.quotas.iter().map(|own| on_quota(Kind::ClientQuota, own));
            let none = client.providers.is_empty().then_some("");
            let providers = client.providers.iter().map(|it| &**it).chain(none);
            for on in
                tier.chain(quotas).chain(providers.map(|it| on_name(Kind::ClientProvider, it)))
            {
                self.add(on, &client.name, "");
            }
        });
        let now = self.decider.ledger().wall();
        registry.visit_stored_keys(|key| {
            if key.status == KeyStatus::Revoked || key.has_expired(now) {
                return;
            }
            if let Some(tier) = &key.tier
                && registry.get_client(&key.client).is_none_or(|(client, _)| client.tier.is_none())
            {
                self.add(on_name(Kind::KeyTier, tier), &key.client, &key.id);
            }
            for own in &key.overrides {
                self.add(on_quota(Kind::KeyQuota, own), &key.client, &key.id);
            }
            for peppers in key.needed_peppers(now) {
                let ids: Vec<_> = peppers.iter().map(ToString::to_string).collect();
                self.add(on_name(Kind::Pepper, &ids.join(",")), &key.client, &key.id);
            }
        });
        if !self.callers.is_empty() {
            self.read_guards(registry, now);
        }
    }

    /// Adds the durable counters of these groups.
    ///
    /// # Errors
    /// [`DecideError`] if a group on other members cannot be read.
    pub async fn read_counters(&mut self, groups: Groups) -> Result<(), DecideError> {
        let mut accounts = self.decider.ledger().accounts(groups);
        let mut cursor = Some(AccountCursor::default());
        let mut page = Vec::new();
        while let Some(from) = cursor {
            cursor = accounts.read(from, |_| true, &mut page).await?;
            for (key, counter) in page.drain(..) {
                self.add_counter(key, &counter, accounts.time());
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The result.
    pub fn finish(self) -> Dependencies {
        let has_tiers = self.decider.active().authorization.definitions.has_tiers;
        Dependencies {
            dependencies: self.rows.into_values().collect(),
            has_tiers,
            more: self.has_more,
            running: self.running.map(RunningCensus::finish).unwrap_or_default(),
        }
    }

    /// Adds the blocks and revocations that name a caller.
    fn read_guards(&mut self, registry: &Registry, now: Wall) {
        for block in registry.blocks().list(None, usize::MAX, |it| it.is_active(now)) {
            match &block.target {
                BlockTarget::Network(_) => {}
                BlockTarget::User { name, issuer } => {
                    self.add_user(name, |it| it.has_issuer(issuer));
                }
                BlockTarget::Client(name) => {
                    self.add_client(name, registry.client(name).as_deref());
                }
            }
        }
        registry.visit_revocations(|revoked| {
            if let Subject::User { user, .. } = &revoked.subject
                && revoked.until.is_none_or(|until| now < until)
            {
                self.add_user(user, |it| !it.is_subject && it.has_issuer(&revoked.issuer));
            }
        });
    }

    fn add_user(&mut self, name: &str, applies_to: impl Fn(&CallerNames) -> bool) {
        for names in self.callers {
            if names.kind == NameKind::User && names.includes(name) && applies_to(names) {
                self.add(names.dependency(), name, "");
            }
        }
    }

    /// A client's record says which providers may name it.
    fn add_client(&mut self, name: &str, record: Option<&Client>) {
        for names in self.callers {
            let is_bound_to_others =
                record.is_some_and(|it| !it.providers.is_empty() && !it.accepts(&names.provider));
            if names.kind == NameKind::Client && names.includes(name) && !is_bound_to_others {
                self.add(names.dependency(), name, "");
            }
        }
    }

    /// Adds a counter's value, if it is a caller. Routes count a caller without a client as
    /// `user:NAME`, and one without a user as `client:NAME`.
    fn add_counted_caller(&mut self, entry: &Entry<'_>) {
        let (kind, name) = match (entry.key, entry.value.split_once(':')) {
            ("client", Some(("user", name))) => (NameKind::User, name),
            ("user", Some(("client", name))) => (NameKind::Client, name),
            ("user", _) => (NameKind::User, entry.value),
            ("client", _) => (NameKind::Client, entry.value),
            _ => return,
        };
        if kind == NameKind::User {
            self.add_user(name, |_| true);
        } else {
            let record = self.decider.active().authorization.client(name);
            self.add_client(name, record.as_deref());
        }
    }

    fn add_counter(&mut self, key: Key, counter: &DurableCounter, now: Wall) {
        let Some(account) = counter.account() else { return };
        let Some(name) = CounterName::parse(&counter.text) else { return };
        if let Some(running) = &mut self.running {
            running.add(&self.decider.active(), &name, account, now);
        }
        let kind = if account.is_endless {
            Kind::Credits
        } else if account.has_records() {
            Kind::History
        } else if account.hits > 0 && now < account.window.ends {
            Kind::Hits
        } else {
            return;
        };
        if !self.callers.is_empty() {
            name.values.iter().for_each(|entry| self.add_counted_caller(entry));
        }
        let active = self.decider.active();
        let mut on = on_name(kind, name.limit);
        for Entry { key, value } in &name.values {
            if active.authorization.definitions.counts_by_name(name.limit, key) {
                on.values.insert((*key).to_owned(), (*value).to_owned());
            }
        }
        if !name.is_truncated {
            on.by = Some(name.values.iter().map(|it| it.key.to_owned()).collect());
        }
        if !name.is_truncated {
            // Only the hash in its key says for which length of window a counter counts, and
            // whether its limit had `max_values`.
            let high = |values: usize, window| {
                let mut hasher = self.decider.secret().hasher(NAMED_DOMAIN);
                hasher.entry(Entry { key: NAMED_KEY, value: name.limit });
                name.values.iter().take(values).for_each(|entry| hasher.entry(*entry));
                hasher.finish(Quota::per_window(1, window).shape(0)).high()
            };
            let is_bounded = |window| name.values.len() == 2 && high(1, window) == key.high();
            let quota = active.authorization.named_limit(name.limit).and_then(|it| it.quota);
            let latest = Window::from_duration(account.window.ends.since(account.window.starts));
            let units = Unit::ALL.map(Window::from_unit);
            let mut windows = quota.map(|it| it.window).into_iter().chain(latest).chain(units);
            let found = match kind {
                Kind::Credits => Some(Window::ENDLESS),
                _ => windows.find(|it| high(usize::MAX, *it) == key.high() || is_bounded(*it)),
            };
            on.max_values = found.is_some_and(is_bounded);
            let millis = found.map_or(0, |window| window.nanos() / 1_000_000);
            on.window_ms = (kind != Kind::Credits).then_some(millis);
        }
        self.add(on, name.client().unwrap_or_default(), "");
    }

    fn add(&mut self, on: Dependency, client: &str, key: &str) {
        if let Some(row) = self.rows.get_mut(&on) {
            row.count += 1;
        } else if self.rows.len() >= ROWS_MAX {
            self.has_more |= (self.is_wanted)(&on);
        } else if (self.is_wanted)(&on) {
            let stranded = self.decider.active().authorization.definitions.lack(&on).is_some();
            let row =
                DependencyRow { on, count: 1, client: client.into(), key: key.into(), stranded };
            self.rows.insert(row.on.clone(), row);
        }
    }
}

fn on_name(kind: Kind, name: &str) -> Dependency {
    let (name, values) = (name.to_owned(), BTreeMap::new());
    Dependency { kind, name, window_ms: None, by: None, max_values: false, values }
}

fn on_quota(kind: Kind, own: &QuotaOverride) -> Dependency {
    let window_ms = match own.quota {
        KeyQuota::Rate { per, .. } => per.as_millis().try_into().ok(),
        KeyQuota::Unlimited => None,
    };
    Dependency { window_ms, ..on_name(kind, &own.limit) }
}
