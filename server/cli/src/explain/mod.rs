//! `tollgate explain`: how a node would decide a request, and why.

mod caller;
mod request;

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use tollgate_admin_api::endpoint::Operation;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{EntryView, Explained, ExplainedDescriptor};

use self::request::RequestArgs;
use super::client::{AdminClient, Reply, call_offline};
use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::offline;
use super::output::{
    Style, Tone, countdown, held_and_debt, limit_quota, limit_title, quota, sanitize,
};

/// The answer to a request that is denied.
const OVER: &str = "OVER_LIMIT";

const AFTER_HELP: &str = "\
With `--domain`, the command shows the rule, limit and counter of each
descriptor. With `--url`, it shows the route, upstream, credential checks,
identity, policy and limits. Without either flag, it explains the request whose
counter is nearest to its limit.

A route that has an action, such as `upstream`, is explained as the edge serves
it. With `--route`, it is explained for a proxy that names the route.

Without `--exit-code`, the command exits with 0 even if the request would be
denied.

Examples:
  tollgate explain
  tollgate explain --domain edge --entry user=alice --entry path=/login
        one descriptor with two entries
  tollgate explain --domain d --descriptor user=alice,path=/ --descriptor ip=::1
        two descriptors in one request
  tollgate explain --domain edge --entry user=alice --hits 50 --exit-code
        exit with 6 if 50 hits would be denied
  tollgate explain --domain edge --entry user=alice -o name
        print the keys of the counters
  tollgate explain --url https://api.example.com/orders/7 --header x-tenant:acme
        a full HTTP request
  tollgate explain --config new.yaml --url http://localhost/ --as-client acme
        by a file that no node runs yet";

/// The flags that describe an HTTP request. Requiring `--url` is not enough, because clap waives a
/// required flag that conflicts with a given one.
const REQUEST_FLAGS: [&str; 15] = [
    "method",
    "headers",
    "body",
    "client_ip",
    "principal",
    "certificate",
    "route",
    "as_user",
    "as_client",
    "as_tier",
    "as_provider",
    "as_role",
    "as_label",
    "as_scope",
    "as_limit",
];

/// Arguments of `tollgate explain`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
#[command(group = ArgGroup::new("asked").args(["entries", "descriptors"]).multiple(true))]
pub(super) struct ExplainArgs {
    /// Rate-limit domain of the request
    #[arg(long, requires = "asked", conflicts_with_all = REQUEST_FLAGS)]
    domain: Option<String>,
    /// Entry of the first descriptor; repeat it in the order of the rules
    #[arg(long = "entry", value_name = "KEY=VALUE", value_parser = entry, requires = "domain")]
    #[arg(conflicts_with_all = REQUEST_FLAGS)]
    entries: Vec<EntryView>,
    /// Complete descriptor; repeatable. Use `--entry` for a value that contains a comma
    #[arg(long = "descriptor", value_name = "KEY=VALUE,…", value_parser = descriptor, requires = "domain")]
    #[arg(conflicts_with_all = REQUEST_FLAGS)]
    descriptors: Vec<Descriptor>,
    /// Hits for each descriptor; 0 only reads the counters. With `--url`, the route sets the cost
    #[arg(long, value_name = "N", default_value_t = 1)]
    hits: u64,
    /// Use this file with unused counters and no API keys, instead of a running node
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["socket", "endpoint"])]
    config: Option<PathBuf>,
    /// Exit with 6 if the request would be denied
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    request: RequestArgs,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Clone, Debug)]
struct Descriptor(Vec<EntryView>);

impl ExplainArgs {
    pub(super) fn run(&self) -> CliResult {
        if let Some(url) = &self.request.url {
            if self.hits != 1 {
                let what = "`--hits` cannot be used with `--url`, because the route sets the cost; \
                            pass `--domain tollgate --entry limit=NAME --entry KEY=VALUE`";
                return Err(CliError::new(Cause::Usage, what, "tollgate explain --help"));
            }
            let body = self.call(&op::ExplainRequest { body: self.request.body(url) })?;
            self.reach.print(&body, request::names, request::text)?;
            let is_denied = self.exit_code && !body.read()?.allowed;
            return Ok(if is_denied { Exit::Denied } else { Exit::Success });
        }
        let (domain, descriptors) = match &self.domain {
            Some(domain) => (domain.clone(), self.given_descriptors()),
            None => self.nearest()?,
        };
        let body = op::RateLimitJson::new(&domain, &descriptors, self.hits);
        let body = self.call(&op::Explain { body })?;
        self.reach.print(&body, names, text)?;
        let is_denied = self.exit_code && body.read()?.overall == OVER;
        Ok(if is_denied { Exit::Denied } else { Exit::Success })
    }

    /// Calls the node, or an evaluator of the file.
    fn call<O: Operation>(&self, op: &O) -> Result<Reply<O::Response>, CliError> {
        match &self.config {
            Some(path) => call_offline(&offline::load(path, self.reach.output)?, op),
            None => self.reach.call(op),
        }
    }

    /// The descriptors that are named.
    fn given_descriptors(&self) -> Vec<Vec<EntryView>> {
        let first = Some(&self.entries).filter(|entries| !entries.is_empty());
        let others = self.descriptors.iter().map(|Descriptor(entries)| entries);
        first.into_iter().chain(others).cloned().collect()
    }

    /// The domain and the descriptor of the counter that is nearest to its limit.
    fn nearest(&self) -> Result<(String, Vec<Vec<EntryView>>), CliError> {
        let top = self.call(&op::TopCounters { by: Some("fill".to_owned()), n: 20 })?.read()?;
        let mut candidates =
            top.counters.into_iter().filter_map(|row| Some((row.domain?, row.entries?)));
        let (domain, entries) = candidates.next().ok_or_else(|| {
            let what = "no active counter to explain; pass `--url`, or `--domain` with `--entry`";
            CliError::new(Cause::Usage, what, "tollgate explain --help")
        })?;
        Ok((domain, vec![entries]))
    }
}

fn entry(text: &str) -> Result<EntryView, String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as `user=alice`")?;
    Ok(EntryView { key: key.to_owned(), value: value.to_owned() })
}

fn descriptor(text: &str) -> Result<Descriptor, String> {
    Ok(Descriptor(text.split(',').map(entry).collect::<Result<_, _>>()?))
}

fn names(explained: &Explained) -> Vec<String> {
    let counters = explained.descriptors.iter().flat_map(|descriptor| &descriptor.counters);
    counters.map(|counter| counter.key.clone()).collect()
}

fn code(code: &str, style: &Style) -> String {
    style.tone(if code == OVER { Tone::Bad } else { Tone::Good }, sanitize(code))
}

fn text(explained: &Explained, style: &Style) -> String {
    let how = match (explained.domain_known, explained.atomic) {
        (false, _) => "unknown domain, so every request is allowed",
        (true, true) => "atomic: a denied request uses no quota",
        (true, false) => "each limit is charged independently",
    };
    let shadowed =
        if explained.shadowed { " (over the limit, but allowed in shadow mode)" } else { "" };
    let mut text = format!(
        "result  {}{shadowed}\ndomain  {} ({how})\n",
        code(&explained.overall, style),
        sanitize(&explained.domain)
    );
    for (index, descriptor) in explained.descriptors.iter().enumerate() {
        let entries = descriptor.entries.iter().map(pair).collect::<Vec<_>>().join(", ");
        let heading = style.tone(Tone::Heading, format!("descriptor {}", index + 1));
        let code = code(&descriptor.code, style);
        text.push_str(&format!("\n{heading}  {entries}  {code}\n"));
        lines(descriptor, &mut |name, value| {
            text.push_str(&format!("  {name:<9}{}\n", sanitize(&value)));
        });
    }
    text
}

fn lines(descriptor: &ExplainedDescriptor, line: &mut dyn FnMut(&str, String)) {
    for step in &descriptor.way {
        let how = match (step.by.as_str(), step.shared) {
            ("value", _) => "exact value",
            ("pattern", true) => "wildcard; all matching values share one counter",
            ("pattern", false) => "wildcard",
            _ => "any value",
        };
        line("rule", format!("{} matches {} ({how})", step.rule, pair(&step.entry)));
    }
    match (&descriptor.unmatched, descriptor.outcome.as_str()) {
        (Some(why), _) => line("limit", format!("none, so the descriptor is allowed: {why}")),
        (None, "unlimited") => line("limit", "unlimited: allowed without counting".to_owned()),
        (None, "replaced") => line("limit", "replaced by another limit of this request".to_owned()),
        (None, _) => {}
    }
    for counter in &descriptor.counters {
        let name = counter.limit.as_ref().map(|limit| limit_title(&limit.path));
        let name = name.unwrap_or_else(|| "override sent by the caller".to_owned());
        let quota = counter.limit.as_ref().map_or_else(
            || quota(counter.number, None),
            |limit| limit_quota(counter.number, limit),
        );
        let shadow = counter.limit.as_ref().is_some_and(|limit| limit.shadow);
        let shadow = if shadow { " (shadow mode, not enforced)" } else { "" };
        line("limit", format!("{name}, {quota}{shadow}"));
        line("counter", counter.key.clone());
        if counter.state.concurrent {
            line("before", format!("{} in flight, {} free", counter.state.held, counter.remaining));
            continue;
        }
        if counter.limit.as_ref().is_some_and(|limit| limit.overdraft) {
            line("note", "overdraft: hits that do not fit are recorded as debt".to_owned());
        }
        let reset = match counter.state.credits {
            true => String::new(),
            false => format!(", resets in {}", countdown(counter.reset_after_seconds)),
        };
        let (hits, held, left) = (counter.hits, held_and_debt(counter.state), counter.remaining);
        line("before", format!("{hits} used{held}, {left} remaining{reset}"));
    }
    if let (Some(remaining), Some(reset)) = (descriptor.remaining, descriptor.reset_after_seconds) {
        let stays = descriptor.counters.iter().any(|it| it.state.concurrent || it.state.credits);
        let reset = if stays { String::new() } else { format!(", resets in {}", countdown(reset)) };
        line("after", format!("{}, {remaining} remaining{reset}", descriptor.code));
        if descriptor.quota_mode {
            let note = "quota mode: the request is denied only if all of its quotas are exhausted";
            line("note", note.to_owned());
        }
    }
}

fn pair(entry: &EntryView) -> String {
    sanitize(&format!("{}={}", entry.key, entry.value))
}
