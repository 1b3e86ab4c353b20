//! Human-readable output for API keys.

use tollgate_admin_api::view::{KeyChanged, KeyIssued, KeyRow, Keys};

use crate::output::{Cell, Style, Table, Tone, cell, sanitize};

pub(super) fn list(page: &Keys, style: &Style) -> String {
    let mut table = Table::new(&[
        "=ID",
        "CLIENT",
        "NAME",
        "TIER",
        "LIMITS",
        "+SCOPES",
        "+ROLES",
        "+LABELS",
        "+ALLOW FROM",
        "STATUS",
        "LAST USED",
        "EXPIRES",
        "+CREATED",
    ]);
    for key in &page.keys {
        let (status, tone) = status(key);
        table.row([
            Cell::from(key.id.clone()),
            key.client.clone().into(),
            name(key).into(),
            cell(key.tier.clone()).into(),
            limits(key).into(),
            joined(&key.scopes).into(),
            joined(&key.roles).into(),
            joined(&labels(key)).into(),
            joined(&key.allow_from).into(),
            Cell::toned(status, tone),
            last_use(key).to_owned().into(),
            key.expires_at.clone().unwrap_or_else(|| "never".to_owned()).into(),
            key.created_at.clone().into(),
        ]);
    }
    table.text(style, "No matching API keys")
}

pub(super) fn detail(key: &KeyRow, style: &Style) -> String {
    let mut text = format!("{}\n", style.tone(Tone::Heading, sanitize(&key.id)));
    let mut line = |name: &str, value: &str| {
        text.push_str(&format!("  {name:<9}{}\n", sanitize(value)));
    };
    let (status, _) = status(key);
    line("client", &key.client);
    line("name", &name(key));
    line("user", &cell(key.user.clone()));
    line("tier", &cell(key.tier.clone()));
    line("limits", &limits(key));
    line("scopes", &joined(&key.scopes));
    line("roles", &joined(&key.roles));
    line("labels", &joined(&labels(key)));
    line(
        "from",
        &if key.allow_from.is_empty() { "anywhere".to_owned() } else { joined(&key.allow_from) },
    );
    line("status", &status);
    line("created", &key.created_at);
    line("used", last_use(key));
    line("expires", key.expires_at.as_deref().unwrap_or("never"));
    for secret in &key.secrets {
        let origin = if secret.is_imported { "imported" } else { "created" };
        let expiry = secret.ends_at.as_ref().map_or(String::new(), |at| format!(", expires {at}"));
        line("secret", &format!("{origin} {}{expiry}", secret.created_at));
    }
    key.warnings.iter().for_each(|warning| line("warning", warning));
    text
}

pub(super) fn issued(issued: &KeyIssued, verb: &str) -> String {
    let row = &issued.issued;
    let verb = if issued.repeated { "Already issued" } else { verb };
    let mut text = format!("{verb} {} ({})\n", title(row), summary(row));
    match &issued.key {
        Some(key) => {
            text.push_str(&format!("{}\n", sanitize(key)));
            text.push_str("Save this key now. It will not be shown again.\n");
            if let Some(at) = row.secrets.get(1).and_then(|secret| secret.ends_at.as_ref()) {
                text.push_str(&format!("The previous secret expires at {}.\n", sanitize(at)));
            }
        }
        None => text.push_str("Dry run: no secret was issued\n"),
    }
    text
}

pub(super) fn changed(changed: &KeyChanged, _: &Style) -> String {
    let KeyChanged { before, after, dry_run } = changed;
    let (done, would) = match after.as_ref().map(|after| &*after.status) {
        None => ("Deleted", "Would delete"),
        Some(status) if status == before.status => ("Updated", "Would update"),
        Some("revoked") => ("Revoked", "Would revoke"),
        Some("suspended") => ("Suspended", "Would suspend"),
        Some(_) => ("Resumed", "Would resume"),
    };
    let head = format!("{} {}", if *dry_run { would } else { done }, title(before));
    let before = summary(before);
    match after {
        Some(after) => format!("{head}\n  before  {before}\n  after   {}\n", summary(after)),
        None => format!("{head} ({before})\n"),
    }
}

/// A key has no ID in the dry run of its creation.
fn title(key: &KeyRow) -> String {
    sanitize(format!("API key {}", key.id).trim_end())
}

fn name(key: &KeyRow) -> String {
    cell(Some(&key.name).filter(|name| !name.is_empty()))
}

fn summary(key: &KeyRow) -> String {
    let mut words = vec![format!("client {}", key.client)];
    words.extend((!key.name.is_empty()).then(|| format!("name {}", key.name)));
    words.extend(key.tier.as_ref().map(|tier| format!("tier {tier}")));
    words.extend(key.limits.iter().map(|(limit, rate)| format!("limit {limit}={rate}")));
    words.extend((!key.scopes.is_empty()).then(|| format!("scopes {}", key.scopes.join(" "))));
    words.extend((!key.roles.is_empty()).then(|| format!("roles {}", key.roles.join(" "))));
    words.extend(labels(key).iter().map(|label| format!("label {label}")));
    words
        .extend((!key.allow_from.is_empty()).then(|| format!("from {}", key.allow_from.join(" "))));
    words.push(status(key).0);
    words.extend(key.expires_at.as_ref().map(|at| format!("expires {at}")));
    sanitize(&words.join(", "))
}

fn status(key: &KeyRow) -> (String, Option<Tone>) {
    match key.status.as_str() {
        "active" if key.is_expired => ("expired".to_owned(), Some(Tone::Bad)),
        "active" => ("active".to_owned(), None),
        other => (other.to_owned(), Some(Tone::Bad)),
    }
}

fn limits(key: &KeyRow) -> String {
    let limits = key.limits.iter().map(|(limit, rate)| format!("{limit}={rate}"));
    joined(&limits.collect::<Vec<_>>())
}

fn labels(key: &KeyRow) -> Vec<String> {
    key.labels.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn last_use(key: &KeyRow) -> &str {
    key.last_used_at.as_deref().unwrap_or(if key.is_never_used { "never" } else { "unknown" })
}

fn joined(texts: &[String]) -> String {
    if texts.is_empty() { "-".to_owned() } else { texts.join(" ") }
}
