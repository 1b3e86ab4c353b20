//! API keys over the admin API. A key's text is in one answer, and nowhere else.

mod asked;
mod doubt;
mod importing;

use std::time::Duration;

use tollgate_api::keys::ROTATION_OVERLAP_MAX;
use tollgate_api::view::{KeyChanged, KeyIssued, KeyRow, Keys, SecretRow};
use tollgate_auth::{ApiKey, KeyStatus, Number};
use tollgate_config::Rate;
use tollgate_core::time::Wall;
use tollgate_raft::node::NotWritten;
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit, NOTHING};
use tollgate_registry::{Issued, KeyError, Registry};
use tollgate_telemetry::instant::rfc3339;

use self::asked::Judged;
pub(super) use self::asked::read;
pub(crate) use self::asked::{Asked, ChangeAsked, ImportAsked, RotationAsked, StatusAsked};
use super::api::{Api, ROWS, Refused};
use super::counters::ROWS_MAX;
use super::query::Query;

/// How long the secret before counts beside a new one, where nobody says.
const OVERLAP: Duration = Duration::from_secs(24 * 60 * 60);

/// Which keys are listed.
#[derive(Debug, Default)]
pub(super) struct Listed {
    pub(super) client: Option<String>,
    /// A part of the client or the name.
    pub(super) contains: Option<String>,
    pub(super) status: Option<KeyStatus>,
    /// The ID before the first one.
    pub(super) after: Option<String>,
    pub(super) count: usize,
}

impl Api {
    /// Keys that fit, a page at a time.
    pub(super) fn keys(&self, query: &str) -> Result<Keys, Refused> {
        let query = Query::parse(query, &["client", "contains", "status", "after", "limit"])?;
        let count = query.count("limit", ROWS, ROWS_MAX)?;
        let status = query.text("status").map(|text| {
            KeyStatus::ALL.into_iter().find(|status| status.word() == text).ok_or_else(|| {
                Refused::bad_request(format!(
                    "`status` is active, suspended or revoked, not `{text}`"
                ))
            })
        });
        let status = status.transpose()?;
        let text = |name| query.text(name).map(str::to_owned);
        let (client, contains, after) = (text("client"), text("contains"), text("after"));
        Ok(self.list(&Listed { client, contains, status, after, count }))
    }

    pub(super) fn list(&self, wanted: &Listed) -> Keys {
        let Listed { client, contains, status, after, count } = wanted;
        let has = |text: &str, part: &str| text.to_lowercase().contains(&part.to_lowercase());
        let fits = |key: &ApiKey| {
            client.as_ref().is_none_or(|client| *key.client == **client)
                && status.is_none_or(|status| key.status == status)
                && contains
                    .as_ref()
                    .is_none_or(|part| has(&key.client, part) || has(&key.name, part))
        };
        let (keys, has_more) = self.registry.list_keys(after.as_deref(), *count, fits);
        let next = keys.last().filter(|_| has_more).map(|key| key.id.to_string());
        let now = self.wall();
        let keys = keys.iter().map(|key| self.row(key, now)).collect();
        Keys { keys, next, end_with_node: !self.registry.is_lasting() }
    }

    pub(super) fn show_key(&self, id: &str) -> Result<KeyRow, Refused> {
        Ok(self.row(&self.registry.show_key(id)?, self.wall()))
    }

    /// Makes the key that is asked for, or says what would be made.
    pub(super) async fn create_key(
        &self,
        who: &Who,
        body: &[u8],
        dry_run: bool,
    ) -> Result<KeyIssued, Refused> {
        let asked = read(body, "a key is {client, name, tier, limits, scopes, expires_seconds}")?;
        self.issue_key(who, asked, dry_run).await
    }

    pub(super) async fn issue_key(
        &self,
        who: &Who,
        asked: Asked,
        dry_run: bool,
    ) -> Result<KeyIssued, Refused> {
        let (active, now) = (self.decider.active(), self.wall());
        let authorization = &active.authorization;
        let wanted = Judged { personal: &authorization.personal, now }.wanted(asked)?;
        if dry_run {
            // The next one gets another ID.
            let issued = self.row(&wanted.key("", now), now);
            return Ok(self.issued(issued, None));
        }
        let Issued { key, text } = Registry::mint_key(&authorization.issuing, wanted, now)?;
        let (action, after) = (Action::ApiKeyCreated, words(&key));
        let unknown = || tell(audit::write_unknown, who, action, &key, [&NOTHING, &after]);
        audit::awaited(self.registry.add_key(&key), KeyError::is_open, unknown).await?;
        tell(audit::write, who, action, &key, [&NOTHING, &after]);
        Ok(self.issued(self.row(&key, now), Some(text)))
    }

    /// Gives a key a new secret, or says which key would get one.
    pub(super) async fn rotate_key(
        &self,
        who: &Who,
        id: &str,
        body: &[u8],
        dry_run: bool,
    ) -> Result<KeyIssued, Refused> {
        self.rotate(who, id, read(body, "a rotation is {overlap_seconds}")?, dry_run).await
    }

    pub(super) async fn rotate(
        &self,
        who: &Who,
        id: &str,
        RotationAsked { overlap_seconds }: RotationAsked,
        dry_run: bool,
    ) -> Result<KeyIssued, Refused> {
        let overlap = overlap_seconds.map_or(OVERLAP, Duration::from_secs);
        if overlap > ROTATION_OVERLAP_MAX {
            let most = ROTATION_OVERLAP_MAX.as_secs();
            return Err(Refused::bad_request(format!("`overlap_seconds` is at most {most}")));
        }
        let (active, now) = (self.decider.active(), self.wall());
        if dry_run {
            return Ok(self.issued(self.row(&self.registry.show_key(id)?, now), None));
        }
        let (issuing, known) = (&active.authorization.issuing, self.registry.show_key(id)?);
        let after = format!("a new secret, the one before ends after {} s", overlap.as_secs());
        let action = Action::ApiKeyRotated;
        let rotated = self.registry.rotate_key(issuing, id, overlap, now);
        let unknown = || tell(audit::write_unknown, who, action, &known, [&NOTHING, &after]);
        let Issued { key, text } = audit::awaited(rotated, KeyError::is_open, unknown).await?;
        tell(audit::write, who, action, &key, [&NOTHING, &after]);
        Ok(self.issued(self.row(&key, now), Some(text)))
    }

    /// Changes a key, or says what would be changed.
    pub(super) async fn change_key(
        &self,
        who: &Who,
        id: &str,
        body: &[u8],
        dry_run: bool,
    ) -> Result<KeyChanged, Refused> {
        let what = "a change is {name, tier, roles, scopes, limits, expires_seconds, status}";
        self.update(who, id, read(body, what)?, dry_run).await
    }

    pub(super) async fn update(
        &self,
        who: &Who,
        id: &str,
        asked: ChangeAsked,
        dry_run: bool,
    ) -> Result<KeyChanged, Refused> {
        let (active, now) = (self.decider.active(), self.wall());
        let change = Judged { personal: &active.authorization.personal, now }.change(asked)?;
        let (mut before, mut after) = self.registry.preview_change(id, change.clone())?;
        if !dry_run {
            let log = |write: fn(&Audit<'_>), before: &ApiKey, after: &ApiKey| {
                let mut texts = [words(before), words(after)];
                if before.name != after.name {
                    texts[0].push_str(&format!(" name={:?}", before.name));
                    texts[1].push_str(&format!(" name={:?}", after.name));
                }
                tell(write, who, Action::ApiKeyChanged, after, [&texts[0], &texts[1]]);
            };
            let unknown = || log(audit::write_unknown, &before, &after);
            let changed = self.registry.change_key(id, change);
            let changed = audit::awaited(changed, KeyError::is_open, unknown).await?;
            (before, after) = changed;
            log(audit::write, &before, &after);
        }
        Ok(KeyChanged {
            before: self.row(&before, now),
            after: Some(self.row(&after, now)),
            dry_run,
        })
    }

    /// Forgets a key, or says which would be forgotten.
    pub(super) async fn forget_key(
        &self,
        who: &Who,
        id: &str,
        dry_run: bool,
    ) -> Result<KeyChanged, Refused> {
        let mut key = self.registry.show_key(id)?;
        if !dry_run {
            let log = |write: fn(&Audit<'_>), key: &ApiKey| {
                tell(write, who, Action::ApiKeyForgotten, key, [&words(key), &NOTHING]);
            };
            let (forgotten, unknown) =
                (self.registry.forget_key(id), || log(audit::write_unknown, &key));
            key = audit::awaited(forgotten, KeyError::is_open, unknown).await?;
            log(audit::write, &key);
        }
        Ok(KeyChanged { before: self.row(&key, self.wall()), after: None, dry_run })
    }

    fn issued(&self, issued: KeyRow, key: Option<String>) -> KeyIssued {
        let dry_run = key.is_none();
        KeyIssued { issued, key, end_with_node: !self.registry.is_lasting(), dry_run }
    }

    pub(super) fn row(&self, key: &ApiKey, now: Wall) -> KeyRow {
        let warnings = key.tier.iter().filter_map(|tier| self.doubt(tier)).collect();
        KeyRow { warnings, ..row(key, now) }
    }

    pub(super) fn wall(&self) -> Wall {
        self.decider.clock().wall()
    }
}

fn tell(
    write: fn(&Audit<'_>),
    who: &Who,
    action: Action,
    key: &ApiKey,
    [before, after]: [&dyn std::fmt::Display; 2],
) {
    let label = if key.name.is_empty() { &key.client } else { &key.name };
    write(&Audit { who, action, target: &key.id, label, before, after });
}

/// A key in an audit event: `active client=acme tier=pro plan=500/m`.
fn words(key: &ApiKey) -> String {
    let mut text = format!("{} client={}", key.status.word(), word(&key.client));
    let tier = key.tier.iter().map(|tier| ("tier", tier.to_string()));
    let lists = [("roles", &key.roles), ("scopes", &key.scopes)];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    let lists = lists.map(|(name, list)| (name, list.join(",")));
    let expires = key.expires.map(|expires| ("expires", rfc3339(expires)));
    for (name, value) in tier.chain(lists).chain(expires) {
        text.push_str(&format!(" {name}={}", word(&value)));
    }
    for Number { limit, hits, per } in &key.numbers {
        text.push_str(&format!(" {limit}={}", Rate { hits: *hits, per: *per }));
    }
    text
}

/// A name in an audit event: in quotes if it could be taken for more than one.
fn word(name: &str) -> String {
    let parts = |letter: char| letter.is_whitespace() || matches!(letter, '=' | '"');
    if name.contains(parts) { format!("{name:?}") } else { name.to_owned() }
}

fn row(key: &ApiKey, now: Wall) -> KeyRow {
    let text = |text: &Option<Box<str>>| text.as_deref().map(str::to_owned);
    let texts = |texts: &[Box<str>]| texts.iter().map(|text| text.to_string()).collect();
    let number = |Number { limit, hits, per }: &Number| {
        (limit.to_string(), Rate { hits: *hits, per: *per }.to_string())
    };
    let secrets = key.secrets.iter().filter(|secret| secret.counts(now));
    KeyRow {
        id: key.id.to_string(),
        name: key.name.to_string(),
        client: key.client.to_string(),
        user: text(&key.user),
        tier: text(&key.tier),
        roles: texts(&key.roles),
        scopes: texts(&key.scopes),
        limits: key.numbers.iter().map(number).collect(),
        status: key.status.word().to_owned(),
        created_at: rfc3339(key.created),
        expires_at: key.expires.map(rfc3339),
        is_expired: key.has_expired(now),
        secrets: secrets
            .map(|secret| SecretRow {
                created_at: rfc3339(secret.created),
                ends_at: secret.until.map(rfc3339),
                is_imported: secret.is_imported,
            })
            .collect(),
        warnings: Vec::new(),
    }
}

impl From<KeyError> for Refused {
    fn from(error: KeyError) -> Self {
        let message = error.to_string();
        match error {
            KeyError::Unknown(_) => Self::not_found("no_key", message),
            KeyError::Revoked(_) | KeyError::Rotating(_) | KeyError::Busy | KeyError::NoPepper => {
                Self::conflict(message)
            }
            KeyError::NotWritten(error) => error.into(),
            KeyError::Random(_) => Self::internal(message),
        }
    }
}

impl From<NotWritten> for Refused {
    fn from(error: NotWritten) -> Self {
        let message = error.to_string();
        match error {
            NotWritten::TooLong => Self::bad_request(message),
            NotWritten::Refused { .. } | NotWritten::TooOldLevel => Self::conflict(message),
            NotWritten::Full => Self::unavailable("no_room", message),
            NotWritten::Removed => Self::unavailable("removed", message),
            NotWritten::Unheard => Self::unavailable("no_leader", message),
        }
    }
}
