//! `tollgate limits`: a running node's configured limits.

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{LimitRow, Limits};
use tollgate_core::limit::{Algorithm, NAMED_DOMAIN};

use super::client::AdminClient;
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{
    Style, Table, Tone, cell, human_time, limit_name, limit_quota, limit_title, print_warnings,
    sanitize, window,
};

const AFTER_HELP: &str = "\
The default subcommand is `list`.

Examples:
  tollgate limits                        all limits
  tollgate limits list --domain edge     the limits of one domain
  tollgate limits show edge.path_/login  one limit in full";

const LIST_HELP: &str = "\
`-o wide` adds the burst, penalty, initial state and the named limit whose
counters a rule shares. `-o name` prints each limit's path, as metrics have it.

Examples:
  tollgate limits list
  tollgate limits list --domain edge
  tollgate limits list -o wide
  tollgate limits list -o json | jq '.limits[] | select(.shadow)'
  tollgate limits list -o name | xargs -n 1 tollgate limits show";

const SHOW_HELP: &str = "\
Examples:
  tollgate limits show plan
  tollgate limits show edge.path_/login -o yaml";

/// Arguments of `tollgate limits`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct LimitsArgs {
    #[command(subcommand)]
    command: LimitsCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum LimitsCommand {
    /// List the active limits
    #[command(after_help = LIST_HELP)]
    List {
        /// Only limits in this domain
        #[arg(long)]
        domain: Option<String>,
    },
    /// Show one limit in full
    #[command(after_help = SHOW_HELP)]
    Show {
        /// Name or path of the limit, as `limits list` prints it
        #[arg(value_name = "LIMIT")]
        path: String,
    },
}

impl LimitsArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.command {
            LimitsCommand::List { domain } => {
                let body =
                    self.reach.call(&op::ListLimits { domain: domain.clone(), path: None })?;
                print_warnings(&body.read()?.warnings);
                let table = |limits: &Limits, style: &Style| list(limits, domain.as_deref(), style);
                self.reach.print(&body, names, table)?;
            }
            LimitsCommand::Show { path } => {
                let op = op::ListLimits { domain: None, path: Some(self.full_path(path)?) };
                let body = self.reach.call(&op)?;
                if body.read()?.limits.is_empty() {
                    let message = format!("unknown limit `{}`", sanitize(path));
                    return Err(CliError::new(Cause::Other, message, next::LIMITS));
                }
                self.reach.print(&body, names, |limits: &Limits, style| {
                    let rendered = limits.limits.iter().map(|limit| show(limit, style));
                    rendered.collect::<Vec<_>>().join("\n")
                })?;
            }
        }
        Ok(Exit::Success)
    }

    /// Expands the name of a named limit. Unlike a path, it has no dot.
    fn full_path(&self, name: &str) -> Result<String, CliError> {
        if name.contains('.') {
            return Ok(name.to_owned());
        }
        let op = op::ListLimits { domain: Some(NAMED_DOMAIN.to_owned()), path: None };
        let named = self.reach.call(&op)?.read()?;
        let found = named.limits.into_iter().find(|limit| limit_name(&limit.path) == name);
        Ok(found.map_or_else(|| name.to_owned(), |limit| limit.path))
    }
}

fn names(limits: &Limits) -> Vec<String> {
    limits.limits.iter().map(|limit| limit.path.clone()).collect()
}

fn list(limits: &Limits, domain: Option<&str>, style: &Style) -> String {
    let has_names = limits
        .limits
        .iter()
        .any(|limit| limit.name.as_ref().is_some_and(|name| name != limit_name(&limit.path)));
    let mut table = Table::new(&[
        "=LIMIT",
        ">QUOTA",
        "WINDOW",
        "ALGORITHM",
        if has_names { "NAME" } else { "+NAME" },
        "MODE",
        "ON UNAVAILABLE",
        "+UNIT",
        "+>BURST",
        "+PENALTY",
        if limits.limits.iter().any(|it| it.penalty_min_seconds.is_some()) { "BAN" } else { "" },
        "+INITIAL STATE",
        "+SHARED WITH",
    ]);
    for limit in &limits.limits {
        table.row([
            limit_name(&limit.path).to_owned(),
            limit.limit.map_or_else(|| "unlimited".to_owned(), |number| number.to_string()),
            cell(limit.window_seconds.map(|seconds| window(limit.window.as_ref(), seconds))),
            cell(limit.algorithm.clone()),
            cell(limit.name.clone()),
            mode(limit),
            cell(limit.on_unavailable.clone()),
            cell(limit.unit.clone()),
            cell(limit.burst.filter(|_| !limit.is_concurrent())),
            cell(limit.penalty_max_seconds.map(human_time)),
            cell(limit.penalty_min_seconds.map(human_time)),
            cell(initial_state(limit)),
            cell(limit.named.clone()),
        ]);
    }
    let empty = match domain.filter(|domain| !domain.is_empty()) {
        Some(domain) => format!("No limits in domain `{}`", sanitize(domain)),
        None => "No limits are configured".to_owned(),
    };
    table.text(style, &empty)
}

fn show(limit: &LimitRow, style: &Style) -> String {
    let mut text = format!("{}\n", style.tone(Tone::Heading, sanitize(&limit_title(&limit.path))));
    let mut line = |name: &str, value: String| {
        text.push_str(&format!("  {name:<16}{}\n", sanitize(&value)));
    };
    line("path", limit.path.clone());
    line("domain", limit.domain.clone());
    line("name", cell(limit.name.clone()));
    match limit.limit {
        None => line("quota", "unlimited: requests are allowed without counting".to_owned()),
        Some(number) if limit.is_concurrent() => line("quota", limit_quota(number, limit)),
        Some(number) => {
            line("quota", limit_quota(number, limit));
            limit.time_zone.iter().for_each(|zone| line("time zone", zone.clone()));
            if limit.metered {
                line("metered", "keeps a usage history; see `tollgate usage --period`".to_owned());
            }
            line("Envoy unit", cell(limit.unit.as_ref()));
            line("algorithm", cell(limit.algorithm.clone()));
            let algorithm = limit.algorithm.as_deref().and_then(Algorithm::from_name);
            if algorithm.and_then(Algorithm::burst).is_some() {
                line("burst", cell(limit.burst));
            }
            limit.penalty_min_seconds.into_iter().for_each(|min| line("ban", human_time(min)));
            line("max penalty", limit.penalty_max_seconds.map_or("none".to_owned(), human_time));
        }
    }
    limit.wait_seconds.into_iter().for_each(|wait| line("max wait", human_time(wait)));
    if limit.overdraft {
        line("overdraft", "every denied rate-limit call becomes debt".to_owned());
    }
    line("mode", mode(limit));
    if let Some(policy) = &limit.on_unavailable {
        line("on unavailable", format!("{policy} (applies while the cluster is unavailable)"));
    }
    if let Some(state) = initial_state(limit) {
        line("initial state", format!("{state} (the quota after a start without saved counters)"));
    }
    if let Some(named) = &limit.named {
        line("counters", format!("shared with limit `{named}`"));
    }
    text
}

/// The value as the configuration spells it.
fn initial_state(limit: &LimitRow) -> Option<&str> {
    limit.cold_start.as_deref().map(|state| match state {
        "fresh" => "unused",
        "spent" => "exhausted",
        other => other,
    })
}

fn mode(limit: &LimitRow) -> String {
    let enforcement = match (limit.shadow, limit.quota_mode) {
        (false, false) => "enforced",
        (true, false) => "shadow",
        (false, true) => "quota",
        (true, true) => "shadow, quota",
    };
    match limit.mode.as_deref() {
        None | Some("exact") => enforcement.to_owned(),
        Some(mode) => format!("{enforcement}, {mode}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(algorithm: &str) -> LimitRow {
        LimitRow {
            mode: None,
            overdraft: false,
            domain: "d".into(),
            path: "d.a".into(),
            name: None,
            algorithm: Some(algorithm.into()),
            limit: Some(5),
            window_seconds: Some(60.0),
            window: None,
            time_zone: None,
            metered: false,
            unit: Some("minute".into()),
            burst: Some(5),
            penalty_min_seconds: None,
            penalty_max_seconds: None,
            shadow: false,
            quota_mode: false,
            unlimited: false,
            named: None,
            on_unavailable: Some("allow".into()),
            cold_start: Some("spent".into()),
            wait_seconds: None,
        }
    }

    #[test]
    fn limit_shows_on_unavailable_policy() {
        let limits = Limits { limits: vec![row("fixed_window")], ..Limits::default() };
        let lines = list(&limits, None, &Style::default());
        let cells: Vec<_> =
            lines.lines().filter_map(|line| line.split_whitespace().last()).collect();
        assert_eq!(cells, ["UNAVAILABLE", "allow"]);
        assert!(show(&limits.limits[0], &Style::default()).contains(" allow "));
        assert!(show(&limits.limits[0], &Style::default()).contains(" exhausted "));
    }

    #[test]
    fn empty_list_names_the_domain() {
        let none = Limits::default();
        let text = |domain| list(&none, domain, &Style::default());
        assert!(text(Some("nope")).contains("`nope`"));
        assert!(!text(None).contains('`') && text(Some("")) == text(None));
    }

    #[test]
    fn only_token_bucket_shows_burst() {
        assert!(show(&row("token_bucket"), &Style::default()).contains("burst"));
        for algorithm in ["fixed_window", "sliding_window"] {
            assert!(!show(&row(algorithm), &Style::default()).contains("burst"));
        }
    }
}
