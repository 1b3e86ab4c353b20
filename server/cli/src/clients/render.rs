//! Human-readable output for clients.

use std::collections::BTreeMap;

use tollgate_admin_api::view::{ClientChanged, ClientRow, Clients, PlanRow, TrailRow};

use crate::output::{Cell, Style, Table, Tone, cell, sanitize};

pub(super) fn list(page: &Clients, style: &Style) -> String {
    let mut table = Table::new(&[
        "=NAME",
        "TIER",
        "LIMITS",
        ">BILLING DAY",
        "STATUS",
        "LABELS",
        "+PROVIDERS",
        "+CREATED",
    ]);
    for client in &page.clients {
        table.row([
            Cell::from(client.name.clone()),
            cell(client.tier.as_ref()).into(),
            pairs(&client.limits).into(),
            cell(client.billing_day).into(),
            Cell::toned(&client.status, (client.status != "active").then_some(Tone::Bad)),
            pairs(&client.labels).into(),
            providers(client).into(),
            client.created_at.clone().into(),
        ]);
    }
    table.text(style, "No matching clients")
}

pub(super) fn detail(client: &ClientRow, style: &Style) -> String {
    let mut text =
        format!("{}\n{}", style.tone(Tone::Heading, sanitize(&client.name)), fields(client));
    text.push_str(&format!("  {:<13}{}\n", "created", sanitize(&client.created_at)));
    // The fields above have the only plan.
    if client.plans.len() > 1 {
        text.push_str(&format!("\n{}", plans(&client.plans, style)));
    }
    let mut trail = Table::new(&["TIME", "WHO", "ACTION", "CHANGE"]);
    for TrailRow { at, who, action, detail } in &client.trail {
        trail.row([at, who, action, detail].map(String::clone));
    }
    format!("{text}\n{}", trail.text(style, "No audit events"))
}

pub(crate) fn plans(plans: &[PlanRow], style: &Style) -> String {
    let key = if plans.iter().all(|plan| plan.key.is_none()) { "+KEY" } else { "KEY" };
    let mut table =
        Table::new(&["CLIENT", key, "START", "END", "TIER", "LIMITS", ">BILLING DAY", "STATUS"]);
    for plan in plans {
        table.row([
            plan.client.clone(),
            cell(plan.key.as_ref()),
            plan.start.clone(),
            cell(plan.end.as_ref()),
            cell(plan.tier.as_ref()),
            pairs(&plan.limits),
            cell(plan.billing_day),
            plan.status.clone(),
        ]);
    }
    table.text(style, "No client or API key has a plan")
}

pub(super) fn change(
    ClientChanged { before, after, dry_run }: &ClientChanged,
    _: &Style,
) -> String {
    let (verbs, client) = match (before, after) {
        (None, Some(new)) => (["Created", "Would create"], new),
        (Some(old), Some(new)) if old.status == new.status => (["Updated", "Would update"], new),
        (_, Some(new)) if new.status == "active" => (["Resumed", "Would resume"], new),
        (_, Some(new)) => (["Suspended", "Would suspend"], new),
        (Some(old), None) => (["Deleted the record of", "Would delete the record of"], old),
        (None, None) => return String::new(),
    };
    let rest = after.as_ref().map_or_else(|| DELETED.to_owned(), fields);
    format!("{} client {}\n{rest}", verbs[usize::from(*dry_run)], sanitize(&client.name))
}

/// What a deletion does besides removing the record.
const DELETED: &str = "A deletion revokes its API keys, and denies its tokens and certificates until \
                       you create it again. Its credits and history stay.\n";

fn fields(client: &ClientRow) -> String {
    let fields = [
        ("status", client.status.clone()),
        ("tier", cell(client.tier.as_ref())),
        ("limits", pairs(&client.limits)),
        ("billing day", cell(client.billing_day)),
        ("labels", pairs(&client.labels)),
        ("providers", providers(client)),
    ];
    fields.map(|(name, value)| format!("  {name:<13}{}\n", sanitize(&value))).concat()
}

fn pairs(pairs: &BTreeMap<String, String>) -> String {
    let text =
        Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={value}"))).join(" ");
    cell(Some(text).filter(|text| !text.is_empty()))
}

fn providers(client: &ClientRow) -> String {
    cell(Some(client.providers.join(",")).filter(|text| !text.is_empty()))
}
