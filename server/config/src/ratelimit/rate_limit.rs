//! Parses a descriptor's limits: the reference's `rate_limit` with Tollgate's extension keys, or a
//! `rate_limits` list.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::limit::{Bound, Limit, Mode, Quota, Unit};

use super::rules::{Ancestry, FileParser};
use crate::document::{KeyPath, Kind, Node, Position};
use crate::quantity::HumanDuration;
use crate::quota::{LEASED_OVERDRAFT, QuotaField, QuotaSpec};
use crate::raw::{RawAlgorithm, RawColdStart, RawMode, RawOnUnavailable, RawPenalty};
use crate::report::excerpt;
use crate::suggest::did_you_mean;

/// Mutually exclusive keys that give a descriptor limits.
const LIMITING_KEYS: [&str; 3] = ["rate_limit", "rate_limits", "limit"];

const RATE_LIMIT_KEYS: &[&str] = &[
    "unit",
    "requests_per_unit",
    "unlimited",
    "name",
    "replaces",
    "algorithm",
    "burst",
    "window",
    "unit_multiplier",
    "penalty",
    "on_unavailable",
    "initial_state",
    "mode",
    "overdraft",
];
const REPLACES_KEYS: &[&str] = &["name"];

/// Keys that configure counting, and so conflict with `unlimited`.
const COUNTING_KEYS: [&str; 9] = [
    "algorithm",
    "burst",
    "window",
    "unit_multiplier",
    "penalty",
    "on_unavailable",
    "initial_state",
    "mode",
    "overdraft",
];

/// Limits of one descriptor: each is a bucket to charge with every request.
const LIMITS_MAX: usize = 16;

/// The limit that is being read.
#[derive(Clone, Copy)]
struct LimitNode<'a> {
    /// The position to report for missing keys.
    position: Position,
    node: &'a Node,
    key_path: &'a KeyPath<'a>,
    /// The names of all limits of its descriptor.
    names: &'a [&'a str],
    /// Whether the limit is an element of `rate_limits`.
    is_in_list: bool,
}

impl FileParser<'_> {
    /// The descriptor's limits, before descriptor-level settings are applied.
    pub(super) fn limits(
        &mut self,
        descriptor: &Node,
        key_path: &KeyPath<'_>,
        ancestry: &Ancestry<'_>,
    ) -> Vec<Limit> {
        let mut given =
            LIMITING_KEYS.iter().filter(|name| descriptor.non_null_entry(name).is_some());
        if let (Some(first), Some(second)) = (given.next(), given.next()) {
            let message = format!("`{first}` and `{second}` cannot both be set");
            self.report_entry(descriptor, key_path, second, message);
        }
        let mut limits = Vec::new();
        limits.extend(self.single_limit(descriptor, key_path));
        self.limit_list(descriptor, key_path, &mut limits);
        limits.extend(self.named_limit(descriptor, key_path, ancestry));
        limits
    }

    fn single_limit(&mut self, descriptor: &Node, key_path: &KeyPath<'_>) -> Option<Limit> {
        let (position, node) = descriptor.non_null_entry("rate_limit")?;
        let key_path = &key_path.key("rate_limit");
        if !matches!(node.kind, Kind::Mapping(_)) {
            self.unexpected(position, key_path, "a mapping", node);
            return None;
        }
        let name = self.text(node, key_path, "name");
        let names = &[name];
        self.rate_limit(LimitNode { position, node, key_path, names, is_in_list: false })
    }

    fn limit_list(&mut self, descriptor: &Node, key_path: &KeyPath<'_>, limits: &mut Vec<Limit>) {
        let Some((position, list)) = descriptor.entry("rate_limits") else { return };
        let key_path = key_path.key("rate_limits");
        let Some(elements) = self.list(position, list, &key_path) else { return };
        if elements.len() > LIMITS_MAX {
            let message = format!("expected at most {LIMITS_MAX} limits, found {}", elements.len());
            return self.report(position, &key_path, message);
        }
        // The key check already reported elements that are not mappings.
        let readable = || {
            let all = elements.iter().enumerate();
            all.filter(|(_, node)| matches!(node.kind, Kind::Mapping(_)))
        };
        let names: Vec<_> =
            readable().map(|(at, node)| self.text(node, &key_path.index(at), "name")).collect();
        for (at, node) in readable() {
            let (position, key_path, names) = (node.position, &key_path.index(at), &*names);
            limits.extend(self.rate_limit(LimitNode {
                position,
                node,
                key_path,
                names,
                is_in_list: true,
            }));
        }
    }

    fn rate_limit(&mut self, source: LimitNode<'_>) -> Option<Limit> {
        let LimitNode { node, key_path, .. } = source;
        self.note_misplaced(node, key_path, RATE_LIMIT_KEYS);
        let name = self.text(node, key_path, "name");
        let replaces = self.replaces(node, key_path, source.names);
        let number = self.number(node, key_path, "requests_per_unit");
        let bound = if self.boolean(node, key_path, "unlimited") {
            self.check_unlimited(source);
            Bound::Unlimited
        } else {
            Bound::Limited(self.quota(source, number)?)
        };
        let name = (!name.is_empty()).then(|| name.into());
        let given: Option<RawOnUnavailable> =
            self.extension(node, key_path, "on_unavailable").ok().flatten();
        let on_unavailable = given.map(Into::into).unwrap_or_default();
        let given: Option<RawMode> = self.extension(node, key_path, "mode").ok().flatten();
        let mode = given.map(Mode::from).unwrap_or_default();
        if let Bound::Limited(quota) = &bound
            && let Some(message) = mode.conflict(quota)
        {
            self.report_entry(node, key_path, "mode", message);
        }
        let overdraft = node.entry("overdraft").map(|_| self.boolean(node, key_path, "overdraft"));
        if overdraft == Some(true) && mode != Mode::Exact {
            self.report_entry(node, key_path, "overdraft", LEASED_OVERDRAFT);
        }
        Some(Limit {
            name,
            replaces,
            on_unavailable,
            mode,
            overdraft: overdraft.into(),
            ..Limit::new(bound, Arc::from(""))
        })
    }

    /// Rejects keys that conflict with `unlimited`.
    fn check_unlimited(&mut self, LimitNode { node, key_path, is_in_list, .. }: LimitNode<'_>) {
        if is_in_list {
            let message = "`unlimited` is not allowed in `rate_limits`; use a single `rate_limit`";
            self.report_entry(node, key_path, "unlimited", message);
        }
        if Unit::parse(self.text(node, key_path, "unit")).is_some() {
            let message = "should not specify rate limit unit when unlimited";
            self.report_entry(node, key_path, "unit", message);
        }
        for name in COUNTING_KEYS {
            if node.non_null_entry(name).is_some() {
                let message = format!("should not specify rate limit {name} when unlimited");
                self.report_entry(node, key_path, name, message);
            }
        }
    }

    fn quota(&mut self, source: LimitNode<'_>, number: u32) -> Option<Quota> {
        let LimitNode { node, key_path, .. } = source;
        let window = self.window(source);
        let algorithm = self.extension(node, key_path, "algorithm");
        let burst =
            node.non_null_entry("burst").map(|_| self.number(node, key_path, "burst").into());
        let penalty: Option<RawPenalty> = self.extension(node, key_path, "penalty").ok().flatten();
        let cold_start: Option<RawColdStart> =
            self.extension(node, key_path, "initial_state").ok().flatten();
        let numbers = QuotaSpec {
            limit: number.into(),
            window,
            algorithm: algorithm.ok().map(|given| given.unwrap_or(RawAlgorithm::FixedWindow)),
            burst,
            penalty,
            cold_start: cold_start.map(Into::into).unwrap_or_default(),
        };
        numbers.quota(|part, message| match part {
            QuotaField::Limit => self.report_entry(node, key_path, "requests_per_unit", message),
            QuotaField::Window => {
                let names = ["window", "unit_multiplier", "unit"];
                let given = names.into_iter().find(|name| node.non_null_entry(name).is_some());
                self.report_entry(node, key_path, given.unwrap_or("unit"), message);
            }
            QuotaField::Burst => self.report_entry(node, key_path, "burst", message),
            QuotaField::Penalty(key) => {
                let (at, below) = (key_path.key("penalty"), node.non_null_entry("penalty"));
                self.report_entry(below.map_or(node, |(_, node)| node), &at, key, message);
            }
        })
    }

    /// The window's length: `window`, or else `unit` times `unit_multiplier`.
    fn window(
        &mut self,
        LimitNode { position, node, key_path, .. }: LimitNode<'_>,
    ) -> Option<Duration> {
        let multiplier = node.non_null_entry("unit_multiplier");
        if node.non_null_entry("window").is_none() {
            let unit = self.unit(position, node, key_path);
            let times = multiplier.map_or(1, |_| self.positive(node, key_path, "unit_multiplier"));
            return unit.map(|unit| Duration::from_secs(u64::from(unit.seconds()) * times));
        }
        for other in ["unit", "unit_multiplier"] {
            if node.non_null_entry(other).is_some() {
                let message = format!("`window` and `{other}` cannot both be set");
                self.report_entry(node, key_path, other, message);
            }
        }
        let window: Option<HumanDuration> = self.extension(node, key_path, "window").ok().flatten();
        window.map(|HumanDuration(window)| window)
    }

    fn positive(&mut self, node: &Node, key_path: &KeyPath<'_>, name: &str) -> u64 {
        let number = self.number(node, key_path, name);
        if number == 0 {
            let message = format!("expected a whole number from 1 to {}, found 0", u32::MAX);
            self.report_entry(node, key_path, name, message);
        }
        u64::from(number.max(1))
    }

    /// Parses the limit's unit.
    fn unit(&mut self, position: Position, node: &Node, key_path: &KeyPath<'_>) -> Option<Unit> {
        let text = self.text(node, key_path, "unit");
        let unit = Unit::parse(text);
        if unit.is_none() {
            let position = node.entry("unit").map_or(position, |(position, _)| position);
            let message = format!("invalid rate limit unit '{}'", excerpt(text));
            let names = Unit::ALL.map(|unit| unit.name().to_ascii_lowercase());
            let help = did_you_mean(text, names.iter().map(String::as_str))
                .unwrap_or_else(|| format!("valid units: {}", names.join(", ")));
            let issue =
                self.document.issue_at(position, &key_path.key("unit"), message).with_help(help);
            self.diagnostics.issues.push_once(issue);
        }
        unit
    }

    fn replaces(&mut self, node: &Node, key_path: &KeyPath<'_>, own: &[&str]) -> Box<[Arc<str>]> {
        let Some((position, list)) = node.entry("replaces") else {
            return Box::default();
        };
        let key_path = key_path.key("replaces");
        let Some(elements) = self.list(position, list, &key_path) else {
            return Box::default();
        };
        let mut names = Vec::with_capacity(elements.len());
        for (index, element) in elements.iter().enumerate() {
            if !matches!(element.kind, Kind::Mapping(_)) {
                continue;
            }
            let key_path = key_path.index(index);
            self.note_misplaced(element, &key_path, REPLACES_KEYS);
            let name = self.text(element, &key_path, "name");
            if name.is_empty() {
                let message = "should not have an empty replaces entry";
                self.report(element.position, &key_path, message);
            } else if own.contains(&name) {
                let message = "replaces should not contain name of same descriptor";
                self.report_entry(element, &key_path, "name", message);
            }
            names.push(name.into());
        }
        names.into()
    }
}
