//! Validates the raw configuration and reports all errors at once.
//!
//! Parts that failed to decode hold their valid defaults, so the rest can still be validated.
//! Checks across parts are skipped if one of them is invalid.
//!
//! Each section is a function from its raw type to its valid one. It reports through a [`Field`],
//! and reads variables and files through [`Inputs`].

mod acme;
mod actions;
mod agent;
mod always_headers;
mod authorization;
mod body_readers;
mod certificate_sources;
mod cluster;
mod compose;
mod compression;
mod cors;
mod diagnostics;
mod edge;
mod endpoints;
mod exposure;
mod hints;
mod ineffective;
mod inputs;
mod limits;
mod listeners;
mod long_term;
mod loops;
mod node_links;
mod placement;
mod plans;
mod renames;
mod rollouts;
mod route_digests;
mod route_hash;
mod route_table;
mod route_warnings;
mod secret;
mod sticky_cookie;
mod storage;
mod telemetry;
mod traffic;
mod transform;
mod unremovable_headers;
mod upgrades;
mod upstreams;
mod webhooks;

use std::collections::BTreeSet;
use std::mem;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_core::command::GroupBounds;
use tollgate_core::decision::Modes;
use tollgate_proto::ratelimit::{ExtraHeaders, HeaderNames};

pub use self::authorization::public_issuer_claim;
use self::diagnostics::{Diagnostics, Field};
use self::inputs::Inputs;
pub(crate) use self::listeners::overlap;
use super::decode;
use super::document::{Document, KeyPath};
use super::raw::{self, RawConfig};
use super::report::{Issue, Issues, Report};
use super::{Config, Included, Ledger, Node, SizeLimits, placeholder, ratelimit, spelling};
use crate::raw::lengths::{HEADER_NAME_BYTES_MAX, LIST_LEN_MAX};
use crate::route_defaults;
use crate::{OriginBounds, ResponseOptions};

/// The configuration in `document`; relative paths in it start at `base_dir`. Leaves `document`
/// with its short forms expanded.
///
/// # Errors
/// Everything that is wrong.
pub(super) fn config(document: &mut Document, base_dir: &Path) -> Result<Config, Report> {
    spelling::normalize(document);
    let (merged, mut defaults) = route_defaults::apply(document)?.unzip();
    let mut restore = |issue| {
        let issue = match &mut defaults {
            Some(defaults) => defaults.relocate(issue)?,
            None => issue,
        };
        Some(document.localize(issue))
    };
    let mut config = normalized_config(merged.as_ref().unwrap_or(document), base_dir)
        .map_err(|report| report.filter_map(&mut restore))?;
    config.warnings = config.warnings.into_iter().filter_map(&mut restore).collect();
    config.unresolved.retain_mut(|reference| {
        restore(reference.issue.clone()).map(|issue| reference.issue = issue).is_some()
    });
    Ok(config)
}

fn normalized_config(document: &Document, base_dir: &Path) -> Result<Config, Report> {
    let mut issues = Issues::default();
    let (raw, decoded) = decode::decode::<RawConfig>(document, &mut issues);
    let (mut warnings, mut inputs) = (Issues::default(), Inputs::new(base_dir));
    placeholder::warn(document, placeholder::config_syntax, &mut warnings);
    let placeholders = warnings.as_slice().to_vec();
    let diagnostics = Diagnostics::new(decoded, issues, warnings);
    let config = raw.map(|mut raw| {
        let root = diagnostics.root();
        inputs.expand_authentication(&root, &mut raw);
        raw.tiers.values_mut().for_each(|tier| tier.resolve_renamed_from(&raw.limits));
        exposure::validate(&root, &mut raw);
        ineffective::warn_of_ineffective(&root, &raw, &inputs);
        sections(&root, &raw, &mut inputs)
    });
    match (diagnostics.finish(), config) {
        (Ok(warnings), Some(config)) => Ok(Config { warnings, ..config }),
        (Ok(_), None) => Err(document
            .issue(&KeyPath::Root, "the file is not a valid Tollgate configuration")
            .into()),
        (Err(report), _) if ratelimit::is_ratelimit_file(document) => {
            Err(report.map(add_ratelimit_file_hint))
        }
        (Err(report), _) => Err(report
            .map(|issue| add_placeholder_hint(issue, &placeholders))
            .map(|issue| add_auth_hint(issue, document))),
    }
}

/// Adds a hint for a ratelimit file that was passed as the main configuration.
fn add_ratelimit_file_hint(issue: Issue) -> Issue {
    match issue.path.as_str() {
        "domain" | "descriptors" => issue.with_help(
            "this is an envoyproxy/ratelimit file; list its path under `ratelimit_files` in \
             `tollgate.yaml`",
        ),
        _ => issue,
    }
}

/// Adds a hint for a route that lists providers, or configures one, in its `auth`.
fn add_auth_hint(issue: Issue, document: &Document) -> Issue {
    let auth = || {
        let index = issue.path.strip_prefix("routes[")?.strip_suffix("].auth")?.parse().ok()?;
        document.root.entry("routes")?.1.element(index)?.1.non_null_entry("auth")
    };
    match auth() {
        Some((_, node)) if node.as_text().is_none() => issue.with_help(hints::ONE_AUTH_NAME),
        _ => issue,
    }
}

/// Explains an error in a value that has one of the `placeholders`, which is its likely cause.
fn add_placeholder_hint(issue: Issue, placeholders: &[Issue]) -> Issue {
    // Here an issue's own help is more specific than the one for a request variable.
    let is_of_request = issue.path.starts_with("routes[") || issue.path.contains(".by[");
    if issue.help.is_some() && is_of_request && !issue.message.contains("${") {
        return issue;
    }
    let mut in_file = placeholders.iter().filter(|one| one.source == issue.source);
    match in_file.find(|one| (one.line, one.column) == (issue.line, issue.column)) {
        Some(placeholder) => Issue { help: placeholder.help.clone(), ..issue },
        None => issue,
    }
}

fn sections(root: &Field<'_>, raw: &RawConfig, inputs: &mut Inputs) -> Config {
    let bounds = bounds(root, &raw.bounds);
    let listeners = listeners::validate(root, &raw.listeners, &inputs.base_dir);
    exposure::refuse_shared_ca(root, &listeners);
    exposure::refuse_empty_allow_lists(root, &raw.listeners);
    let renames = Arc::new(renames::validate(root, raw));
    let limits = limits::validate(root, raw, &renames.limits, bounds.entries_max, inputs);
    let cluster = cluster::validate(root, &raw.cluster, &inputs.base_dir);
    if let Some(cluster) = &cluster {
        inputs.secret_tls = node_links::secret_tls(&root.key("cluster").key("secret"), cluster);
    }
    let authorization =
        Arc::new(authorization::validate(root, raw, &limits, renames, &listeners, inputs));
    Config {
        node: node(root, raw, &inputs.base_dir),
        bounds,
        ledger: ledger(root, &raw.counter_store),
        telemetry: telemetry::validate(root, &raw.telemetry, &listeners),
        listeners,
        cluster,
        default_data: storage::default_data(raw),
        agent: agent::validate(root, &raw.agent, inputs),
        feature_level_max: cluster::level_max(&raw.cluster),
        ratelimit_files: ratelimit_files(root, &raw.ratelimit_files, &inputs.base_dir),
        merge_domains: raw.ratelimit.merge_domains,
        uses_xds: raw.ratelimit.xds,
        responses: response_options(root, &raw.ratelimit),
        authorization,
        limits,
        warnings: Vec::new(),
        deployment_warnings: Vec::new(),
        empty_files: Vec::new(),
        included: Included::default(),
        file: None,
        file_hash: 0,
        unresolved: mem::take(&mut inputs.unresolved),
        referenced_files: mem::take(&mut inputs.files).into_iter().collect(),
    }
}

fn node(root: &Field<'_>, config: &RawConfig, base_dir: &Path) -> Node {
    let (section, raw) = (root.key("node"), &config.node);
    let data = storage::node_dir(&section, config, base_dir);
    let requires_data = storage::requirement(&section, config);
    let workers = section.key("workers").integer(raw.workers);
    let drain_notice = section.key("shutdown_delay").duration(raw.shutdown_delay);
    Node {
        workers: NonZeroUsize::new(workers),
        drain_notice,
        drain_timeout: section.key("drain_timeout").duration(raw.drain_timeout),
        data,
        requires_data,
    }
}

fn bounds(root: &Field<'_>, raw: &raw::RawBounds) -> SizeLimits {
    let section = root.key("bounds");
    let key = |name| section.key(name);
    check_in_flight_bytes(&key("max_in_flight_size"), raw);
    SizeLimits {
        descriptors_max: key("max_descriptors").integer(raw.max_descriptors),
        entries_max: key("max_entries").integer(raw.max_entries),
        key_bytes_max: key("max_key_size").size(raw.max_key_size),
        value_bytes_max: key("max_value_size").size(raw.max_value_size),
        domain_bytes_max: key("max_domain_size").size(raw.max_domain_size),
        message_bytes_max: key("max_message_size").size(raw.max_message_size),
        in_flight_bytes_max: key("max_in_flight_size").size(raw.max_in_flight_size),
    }
}

fn check_in_flight_bytes(field: &Field<'_>, raw: &raw::RawBounds) {
    let (message, all) = (raw.max_message_size.unchecked, raw.max_in_flight_size.unchecked);
    // A value below its own range is already reported.
    if all.0 < message.0 && all.0 >= raw::Ranged::from(raw.max_in_flight_size).min {
        let expected = format!(
            "`max_in_flight_size` must be at least `max_message_size` ({message}), found {all}"
        );
        field.error(expected);
    }
}

fn ledger(root: &Field<'_>, raw: &raw::RawLedger) -> Ledger {
    let section = root.key("counter_store");
    let percent =
        section.key("anonymous_reservations_percent").integer(raw.anonymous_reservations_percent);
    let hold_max = section.key("max_anonymous_hold").duration(raw.max_anonymous_hold);
    let bytes_max = section.key("max_size").size(raw.max_size);
    let keys_max = match raw.max_counters {
        Some(max_counters) => section.key("max_counters").integer(max_counters),
        None => GroupBounds::keys_within(bytes_max),
    };
    Ledger {
        anonymous: OriginBounds { percent: u8::try_from(percent).unwrap_or(100), hold_max },
        keys_max,
        bytes_max,
        durable_max: section.key("max_durable_counters").integer(raw.max_durable_counters),
        reservations_max: section.key("max_reservations").integer(raw.max_reservations),
    }
}

fn ratelimit_files(root: &Field<'_>, raw: &[String], base_dir: &Path) -> Vec<PathBuf> {
    let section = root.key("ratelimit_files");
    let mut seen = BTreeSet::new();
    let mut files = Vec::new();
    if !section.check_len(raw.len(), LIST_LEN_MAX) {
        return files;
    }
    for (index, text) in raw.iter().enumerate() {
        let path = base_dir.join(text);
        let problem = match path.metadata() {
            _ if text.is_empty() => Some("a path in `ratelimit_files` is empty".to_owned()),
            Err(error) => Some(format!("cannot read {}: {error}", path.display())),
            Ok(_) if !seen.insert(text) => Some(format!("{} is listed twice", path.display())),
            Ok(metadata) if !metadata.is_file() && !metadata.is_dir() => {
                Some(format!("{} is not a regular file or a directory", path.display()))
            }
            Ok(_) => None,
        };
        if let Some(message) = problem {
            section.index(index).error(message);
        }
        files.push(path);
    }
    files
}

fn response_options(root: &Field<'_>, raw: &raw::RawRatelimit) -> ResponseOptions {
    let section = root.key("ratelimit");
    let ratio = raw.near_limit_ratio as f32;
    if !(ratio > 0.0 && ratio <= 1.0) {
        let message =
            format!("`near_limit_ratio` must be greater than 0 and at most 1, found {ratio}");
        section.key("near_limit_ratio").error(message);
    }
    ResponseOptions {
        modes: Modes { shadow: raw.shadow_mode, quota: raw.quota_mode },
        calendar_month: raw.calendar_month,
        calendar_week: None,
        calendar_year: None,
        headers: raw.response_headers.into(),
        header_names: header_names(&section.key("header_names"), &raw.header_names),
        extra_headers: ExtraHeaders::default(),
        dynamic_metadata: raw.dynamic_metadata,
        sanitizes_metric_dots: false,
        near_limit_ratio: ratio,
        unit_multiplier: raw.unit_multiplier,
    }
}

fn header_names(section: &Field<'_>, raw: &raw::RawHeaderNames) -> HeaderNames {
    let name = |key, text: &str| {
        if !is_header_name(text) {
            section.key(key).expected("an HTTP header name", text);
        }
        text.into()
    };
    HeaderNames {
        limit: name("limit", &raw.limit),
        remaining: name("remaining", &raw.remaining),
        reset: name("reset", &raw.reset),
    }
}

/// Whether this is a valid response header name.
pub(crate) fn is_header_name(text: &str) -> bool {
    text.len() <= HEADER_NAME_BYTES_MAX && http::HeaderName::try_from(text).is_ok()
}

#[cfg(test)]
mod anonymous_tests;
#[cfg(test)]
mod cascading_errors_tests;
#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod provider_tests;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
