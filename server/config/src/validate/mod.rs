//! Validates the raw configuration and reports all errors at once.
//!
//! Parts that failed to decode hold their valid defaults, so the rest can still be validated.
//! Checks across parts are skipped if one of them is invalid.

mod actions;
mod agent;
mod authorization;
mod cluster;
mod compose;
mod cors;
mod edge;
mod ineffective;
mod limits;
mod listeners;
mod references;
mod route_table;
mod route_warnings;
mod secret;
mod telemetry;
mod traffic;
mod transform;
mod upstreams;

use std::collections::BTreeSet;
use std::mem;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::decision::Modes;
use tollgate_proto::ratelimit::HeaderNames;

pub(crate) use self::listeners::overlap;
use self::references::References;
use super::decode::{self, PartialDocument};
use super::document::{Document, KeyPath};
use super::quantity::{ByteSize, HumanDuration};
use super::raw::{self, Range, RawConfig};
use super::report::{Issue, Issues, Report, excerpt};
use super::{Bounds, Config, Ledger, Node, placeholder, ratelimit};
use crate::{OriginBounds, ResponseOptions};

/// Maximum named limits, and file or directory paths. Far more than a person writes; locating their
/// errors takes quadratic time.
const LIST_LEN_MAX: usize = 10_000;

/// Maximum length of a header name, which every response repeats.
const HEADER_NAME_BYTES_MAX: usize = 128;

/// The configuration in `document`; relative paths in it start at `base_dir`.
///
/// # Errors
/// Everything that is wrong.
pub(super) fn config(document: &Document, base_dir: &Path) -> Result<Config, Report> {
    let mut issues = Issues::default();
    let (raw, decoded) = decode::decode::<RawConfig>(document, &mut issues);
    let decode_errors = issues.as_slice().len();
    let (shared, key_files) = (BTreeSet::new(), Vec::new());
    let (mut warnings, references) = (Issues::default(), References::new(base_dir));
    placeholder::warn(document, placeholder::config_syntax, &mut warnings);
    let placeholders = warnings.as_slice().to_vec();
    let mut validator =
        Validator { document: decoded, issues, warnings, shared, key_files, references };
    let config = raw.map(|mut raw| {
        validator.expand_authentication(&mut raw);
        validator.warn_of_ineffective(&raw);
        validator.config(&raw, base_dir)
    });
    let Validator { document: decoded, mut issues, .. } = validator;
    issues.retain_after(decode_errors, |issue| !decoded.is_skipped(&issue.path));
    match issues.into_report() {
        Some(report) if ratelimit::is_ratelimit_file(document) => {
            Err(report.map(add_ratelimit_file_hint))
        }
        Some(report) => Err(report.map(|issue| add_placeholder_hint(issue, &placeholders))),
        None => config.ok_or_else(|| document.issue(&KeyPath::Root, "cannot be decoded").into()),
    }
}

/// Adds a hint for a ratelimit file that was passed as the main configuration.
fn add_ratelimit_file_hint(issue: Issue) -> Issue {
    match issue.path.as_str() {
        "domain" | "descriptors" => {
            issue.with_help("this is a ratelimit file: list it under `ratelimit_files`")
        }
        _ => issue,
    }
}

/// Explains an error in a value that has one of the `placeholders`, which is its likely cause.
fn add_placeholder_hint(issue: Issue, placeholders: &[Issue]) -> Issue {
    match placeholders.iter().find(|one| (one.line, one.column) == (issue.line, issue.column)) {
        Some(placeholder) => Issue { help: placeholder.help.clone(), ..issue },
        None => issue,
    }
}

struct Validator<'a> {
    document: PartialDocument<'a>,
    issues: Issues,
    warnings: Issues,
    /// Paths of errors already reported for settings that several routes share.
    shared: BTreeSet<String>,
    /// Files of keys that were read.
    key_files: Vec<PathBuf>,
    references: References,
}

impl Validator<'_> {
    fn config(&mut self, raw: &RawConfig, base_dir: &Path) -> Config {
        let bounds = self.bounds(&raw.bounds);
        let listeners = self.listeners(&raw.listeners, base_dir);
        let limits = self.limits(raw, bounds.entries_max);
        Config {
            node: self.node(raw, base_dir),
            bounds,
            ledger: self.ledger(&raw.ledger),
            telemetry: self.telemetry(&raw.telemetry, &listeners),
            listeners,
            cluster: self.cluster(&raw.cluster, base_dir),
            agent: self.agent(&raw.agent, base_dir),
            feature_level_max: cluster::level_max(&raw.cluster),
            ratelimit_files: self.ratelimit_files(&raw.ratelimit_files, base_dir),
            merge_domains: raw.ratelimit.merge_domains,
            uses_xds: raw.ratelimit.xds,
            responses: self.response_options(&raw.ratelimit),
            authorization: Arc::new(self.authorization(raw, &limits, base_dir)),
            limits,
            warnings: mem::take(&mut self.warnings).into_warnings(),
            unresolved: mem::take(&mut self.references.unresolved),
            referenced_files: mem::take(&mut self.references.files).into_iter().collect(),
        }
    }

    fn node(&mut self, config: &RawConfig, base_dir: &Path) -> Node {
        let (section, raw) = (KeyPath::Root.key("node"), &config.node);
        let data = (!raw.data_dir.is_empty()).then(|| base_dir.join(&raw.data_dir));
        if data.is_some() && !config.cluster.members.is_empty() {
            let message = "is for a single node; members have `cluster.data_dir`";
            self.issues.push(self.document.issue(&section.key("data_dir"), message));
        }
        let workers = self.integer(&section.key("workers"), raw.workers, raw::WORKERS);
        let max = raw::DRAIN_NOTICE_MAX;
        let drain_notice = self.duration(&section.key("drain_notice"), raw.drain_notice, max);
        Node { workers: NonZeroUsize::new(workers), drain_notice, data }
    }

    fn bounds(&mut self, raw: &raw::RawBounds) -> Bounds {
        let section = KeyPath::Root.key("bounds");
        let key = |name| section.key(name);
        self.check_in_flight_bytes(&key("in_flight_bytes_max"), raw);
        Bounds {
            descriptors_max: self.integer(
                &key("descriptors_max"),
                raw.descriptors_max,
                raw::DESCRIPTORS,
            ),
            entries_max: self.integer(&key("entries_max"), raw.entries_max, raw::ENTRIES),
            key_bytes_max: self.size(&key("key_bytes_max"), raw.key_bytes_max, raw::KEY_BYTES),
            value_bytes_max: self.size(
                &key("value_bytes_max"),
                raw.value_bytes_max,
                raw::VALUE_BYTES,
            ),
            domain_bytes_max: self.size(
                &key("domain_bytes_max"),
                raw.domain_bytes_max,
                raw::DOMAIN_BYTES,
            ),
            message_bytes_max: self.size(
                &key("message_bytes_max"),
                raw.message_bytes_max,
                raw::MESSAGE_BYTES,
            ),
            in_flight_bytes_max: self.size(
                &key("in_flight_bytes_max"),
                raw.in_flight_bytes_max,
                raw::IN_FLIGHT_BYTES,
            ),
        }
    }

    fn check_in_flight_bytes(&mut self, key_path: &KeyPath<'_>, raw: &raw::RawBounds) {
        let (message, all) = (raw.message_bytes_max, raw.in_flight_bytes_max);
        // A value below its own range is already reported.
        if all.0 < message.0 && all.0 >= raw::IN_FLIGHT_BYTES.min {
            let expected = format!("expected at least message_bytes_max, {message}, found {all}");
            self.issues.push(self.document.issue(key_path, expected));
        }
    }

    fn ledger(&mut self, raw: &raw::RawLedger) -> Ledger {
        let section = KeyPath::Root.key("ledger");
        let percent = self.integer(
            &section.key("anonymous_reservations_percent"),
            raw.anonymous_reservations_percent,
            raw::ANONYMOUS_PERCENT,
        );
        let hold_max = self.duration_in(
            &section.key("anonymous_hold_max"),
            raw.anonymous_hold_max,
            raw::ANONYMOUS_HOLD,
        );
        Ledger {
            anonymous: OriginBounds { percent: u8::try_from(percent).unwrap_or(100), hold_max },
            keys_max: self.integer(&section.key("keys_max"), raw.keys_max, raw::LEDGER_KEYS),
            bytes_max: self.size(&section.key("bytes_max"), raw.bytes_max, raw::LEDGER_BYTES),
            reservations_max: self.integer(
                &section.key("reservations_max"),
                raw.reservations_max,
                raw::RESERVATIONS,
            ),
        }
    }

    fn ratelimit_files(&mut self, raw: &[String], base_dir: &Path) -> Vec<PathBuf> {
        let section = KeyPath::Root.key("ratelimit_files");
        let mut seen = BTreeSet::new();
        let mut files = Vec::new();
        if self.is_too_long(&section, raw.len()) {
            return files;
        }
        for (index, text) in raw.iter().enumerate() {
            let path = base_dir.join(text);
            let problem = match path.metadata() {
                _ if text.is_empty() => Some("expected a path, found empty text".to_owned()),
                Err(error) => Some(format!("{} cannot be read: {error}", path.display())),
                Ok(_) if !seen.insert(text) => Some("this path is listed twice".to_owned()),
                Ok(metadata) if !metadata.is_file() && !metadata.is_dir() => {
                    Some(format!("{} is neither a regular file nor a folder", path.display()))
                }
                Ok(_) => None,
            };
            if let Some(message) = problem {
                self.issues.push(self.document.issue(&section.index(index), message));
            }
            files.push(path);
        }
        files
    }

    fn response_options(&mut self, raw: &raw::RawRatelimit) -> ResponseOptions {
        let section = KeyPath::Root.key("ratelimit");
        let ratio = raw.near_limit_ratio as f32;
        if !(ratio > 0.0 && ratio <= 1.0) {
            let message = format!("expected more than 0 and at most 1, found {ratio}");
            self.issues.push(self.document.issue(&section.key("near_limit_ratio"), message));
        }
        ResponseOptions {
            modes: Modes { shadow: raw.shadow_mode, quota: raw.quota_mode },
            headers: raw.response_headers.into(),
            header_names: self.header_names(&section.key("header_names"), &raw.header_names),
            dynamic_metadata: raw.dynamic_metadata,
            near_limit_ratio: ratio,
            unit_multiplier: raw.unit_multiplier,
        }
    }

    fn header_names(&mut self, section: &KeyPath<'_>, raw: &raw::RawHeaderNames) -> HeaderNames {
        let mut name = |key, text: &str| {
            if !is_header_name(text) {
                let message = format!("expected the name of a header, found \"{}\"", excerpt(text));
                self.issues.push(self.document.issue(&section.key(key), message));
            }
            text.into()
        };
        HeaderNames {
            limit: name("limit", &raw.limit),
            remaining: name("remaining", &raw.remaining),
            reset: name("reset", &raw.reset),
        }
    }

    fn is_too_long(&mut self, key_path: &KeyPath<'_>, count: usize) -> bool {
        if count > LIST_LEN_MAX {
            let message = format!("expected at most {LIST_LEN_MAX}, found {count}");
            self.issues.push(self.document.issue(key_path, message));
        }
        count > LIST_LEN_MAX
    }

    fn integer(&mut self, key_path: &KeyPath<'_>, number: u64, range: Range) -> usize {
        self.in_range(key_path, number, range, |number| number.to_string())
    }

    fn size(&mut self, key_path: &KeyPath<'_>, ByteSize(bytes): ByteSize, range: Range) -> usize {
        self.in_range(key_path, bytes, range, |bytes| ByteSize(bytes).to_string())
    }

    fn duration(
        &mut self,
        key_path: &KeyPath<'_>,
        HumanDuration(duration): HumanDuration,
        max: Duration,
    ) -> Duration {
        if duration > max {
            let [max, duration] =
                [max, duration].map(|duration| HumanDuration(duration).to_string());
            let message = format!("expected 0s to {max}, found {duration}");
            self.issues.push(self.document.issue(key_path, message));
        }
        duration
    }

    fn in_range(
        &mut self,
        key_path: &KeyPath<'_>,
        number: u64,
        Range { min, max }: Range,
        display: fn(u64) -> String,
    ) -> usize {
        if !(min..=max).contains(&number) {
            let [min, max, number] = [min, max, number].map(display);
            let message = format!("expected {min} to {max}, found {number}");
            self.issues.push(self.document.issue(key_path, message));
        }
        usize::try_from(number).unwrap_or(usize::MAX)
    }

    /// Warns of a valid setting that is unsafe or has no effect, once for each position.
    fn warn(
        &mut self,
        key_path: &KeyPath<'_>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        self.warnings.push_once(self.document.issue(key_path, message).with_help(help));
    }

    /// Reports an error about a whole section, unless it may follow from a part that failed to
    /// decode.
    fn report_section(&mut self, key_path: &KeyPath<'_>, message: impl Into<String>) {
        if !self.document.is_reported(key_path) {
            self.issues.push(self.document.issue(key_path, message));
        }
    }

    /// Reports an error in a setting that several routes may share, only once.
    fn report_once(&mut self, key_path: &KeyPath<'_>, message: impl Into<String>) {
        let issue = self.document.issue(key_path, message);
        if self.shared.insert(issue.path.clone()) {
            self.issues.push(issue);
        }
    }

    /// Whether a section could not be decoded or is not valid in some part.
    fn has_errors_in(&self, section: &str) -> bool {
        let below = |path: &str| {
            path.strip_prefix(section).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.issues.as_slice().iter().any(|issue| below(&issue.path))
    }
}

/// Whether this is a valid response header name.
pub(crate) fn is_header_name(text: &str) -> bool {
    text.len() <= HEADER_NAME_BYTES_MAX && http::HeaderName::try_from(text).is_ok()
}
