//! Human-readable output for API keys.

use tollgate_admin_api::view::{KeyChanged, KeyIssued, KeyRow, Keys};

use crate::output::{Cell, Style, Table, Tone, cell, sanitize};

const EPHEMERAL_NOTE: &str = "keys of this node end with it: `node.data_dir` (or `cluster.data_dir`) \
                             would keep them\n";

pub(super) fn list(page: &Keys, style: &Style) -> String {
    let mut table = Table::new(&[
        "=ID", "CLIENT", "NAME", "TIER", "LIMITS", "+SCOPES", "+ROLES", "STATUS", "EXPIRES",
        "+CREATED",
    ]);
    for key in &page.keys {
        let (status, tone) = status(key);
        table.row([
            Cell::from(key.id.clone()),
            key.client.clone().into(),
            key.name.clone().into(),
            cell(key.tier.clone()).into(),
            limits(key).into(),
            joined(&key.scopes).into(),
            joined(&key.roles).into(),
            Cell::toned(status, tone),
            key.expires_at.clone().unwrap_or_else(|| "never".to_owned()).into(),
            key.created_at.clone().into(),
        ]);
    }
    let mut text = table.text(style, "no key fits");
    if page.end_with_node && !page.keys.is_empty() {
        text.push_str(EPHEMERAL_NOTE);
    }
    text
}

pub(super) fn detail(key: &KeyRow, style: &Style) -> String {
    let mut text = format!("{}\n", style.tone(Tone::Heading, sanitize(&key.id)));
    let mut line = |name: &str, value: &str| {
        text.push_str(&format!("  {name:<9}{}\n", sanitize(value)));
    };
    let (status, _) = status(key);
    line("client", &key.client);
    line("name", &key.name);
    line("user", &cell(key.user.clone()));
    line("tier", &cell(key.tier.clone()));
    line("limits", &limits(key));
    line("scopes", &joined(&key.scopes));
    line("roles", &joined(&key.roles));
    line("status", &status);
    line("created", &key.created_at);
    line("expires", key.expires_at.as_deref().unwrap_or("never"));
    for secret in &key.secrets {
        let origin = if secret.is_imported { ", made elsewhere" } else { "" };
        let ends = secret.ends_at.as_ref().map_or(String::new(), |at| format!(", ends {at}"));
        line("secret", &format!("since {}{ends}{origin}", secret.created_at));
    }
    key.warnings.iter().for_each(|warning| line("warning", warning));
    text
}

pub(super) fn issued(issued: &KeyIssued, _: &Style) -> String {
    let (row, what) = (&issued.issued, if issued.dry_run { "would issue" } else { "issued" });
    let mut text = format!("{what}  {}\n", summary(row));
    match &issued.key {
        Some(key) => {
            text.push_str(&format!("{}\n", sanitize(key)));
            text.push_str("keep it now: it is shown this once\n");
        }
        None => text.push_str("nothing was made: do it without --dry-run\n"),
    }
    if issued.end_with_node {
        text.push_str(EPHEMERAL_NOTE);
    }
    text
}

pub(super) fn changed(changed: &KeyChanged, _: &Style) -> String {
    let what = if changed.dry_run { "would change" } else { "changed" };
    let after = changed.after.as_ref().map_or("forgotten".to_owned(), summary);
    format!("{what}\n  before  {}\n  after   {after}\n", summary(&changed.before))
}

fn summary(key: &KeyRow) -> String {
    let mut words = vec![key.id.clone(), key.name.clone(), format!("client {}", key.client)];
    words.extend(key.tier.as_ref().map(|tier| format!("tier {tier}")));
    words.extend(key.limits.iter().map(|(limit, rate)| format!("{limit} {rate}")));
    words.extend((!key.scopes.is_empty()).then(|| format!("scopes {}", key.scopes.join(" "))));
    words.push(status(key).0);
    words.extend(key.expires_at.as_ref().map(|at| format!("expires {at}")));
    words.retain(|word| !word.is_empty());
    sanitize(&words.join("  "))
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

fn joined(texts: &[String]) -> String {
    if texts.is_empty() { "-".to_owned() } else { texts.join(" ") }
}
