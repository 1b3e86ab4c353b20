//! `tollgate usage`: a client's or user's spent and remaining quota.

use clap::Args;
use tollgate_api::query::encode;
use tollgate_api::view::Usage;

use super::client::{AdminClient, Watch};
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Cell, Style, Table, Tone, cell, human_time, sanitize};

const AFTER_HELP: &str = "\
Without `--client` or `--user`, the command lists all clients and users that
have their own counter.

Examples:
  tollgate usage --client acme             every limit that counts acme
  tollgate usage --user ann --watch
  tollgate usage
  tollgate usage --client acme --tier pro  preview another tier";

/// Arguments of `tollgate usage`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct UsageArgs {
    /// Application or customer to show
    #[arg(long, conflicts_with = "user")]
    client: Option<String>,
    /// User to show
    #[arg(long)]
    user: Option<String>,
    /// Use this tier's numbers instead of those of the newest API key
    #[arg(long, default_value = "")]
    tier: String,
    #[command(flatten)]
    watch: Watch,
    #[command(flatten)]
    reach: AdminClient,
}

impl UsageArgs {
    /// Runs the command.
    pub(super) fn run(&self) -> CliResult {
        let part = |text: &Option<String>| encode(text.as_deref().unwrap_or_default());
        let target = format!(
            "/v1/usage?client={}&user={}&tier={}",
            part(&self.client),
            part(&self.user),
            encode(&self.tier)
        );
        let names = |usage: &Usage| usage.limits.iter().map(|row| row.limit.clone()).collect();
        self.reach.show(self.watch, &target, names, text)?;
        Ok(Exit::Success)
    }
}

fn text(usage: &Usage, style: &Style) -> String {
    let who = usage.client.as_ref().or(usage.user.as_ref());
    let who = who.map_or("everybody", String::as_str);
    let tier = usage.tier.as_ref().map_or(String::new(), |tier| format!(", tier {tier}"));
    let mut table = Table::new(&["LIMIT", "OF", ">NUMBER", ">PER", ">HITS", ">LEFT", ">RESET"]);
    for row in &usage.limits {
        let over = (row.remaining == 0).then_some(Tone::Bad);
        table.row([
            Cell::from(row.limit.clone()),
            row.of.clone().into(),
            row.number.to_string().into(),
            human_time(row.window_seconds).into(),
            row.hits.to_string().into(),
            Cell::toned(cell(Some(row.remaining)), over),
            human_time(row.reset_after_seconds).into(),
        ]);
    }
    let table =
        table.text(style, "no limit counts it: one that has `client` or `user` in its `by`");
    format!("{}\n{table}", sanitize(&format!("{who}{tier}")))
}
