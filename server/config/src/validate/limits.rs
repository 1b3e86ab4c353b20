//! Validates named limits and converts them to rules.

use std::collections::BTreeSet;

use tollgate_core::limit::{Quota, Rules};

use super::Validator;
use crate::document::KeyPath;
use crate::named_limits::{self, LimitOptions};
use crate::quantity::HumanDuration;
use crate::quota::{QuotaField, QuotaSpec};
use crate::raw::{ENTRIES, RawAlgorithm, RawConfig, RawLimit};

/// Bytes of a limit's name: it is repeated in paths, statistics and every request.
const LIMIT_NAME_BYTES_MAX: usize = 64;

impl Validator<'_> {
    pub(super) fn limits(&mut self, raw: &RawConfig, entries_max: usize) -> Rules {
        let section = KeyPath::Root.key("limits");
        let mut rules = Rules::default();
        if self.is_too_long(&section, raw.limits.len()) {
            return rules;
        }
        for (name, limit) in &raw.limits {
            let key_path = section.key(name);
            self.limit_name(&key_path, name);
            let can_match = self.check_by_keys(&key_path.key("by"), &limit.by, entries_max);
            let quota = self.quota(&key_path, limit).filter(|_| can_match);
            let Some(quota) = quota else {
                continue;
            };
            let options = LimitOptions {
                shadow: limit.shadow,
                on_unavailable: limit.on_unavailable.map(Into::into).unwrap_or_default(),
                mode: limit.mode.map(Into::into).unwrap_or_default(),
            };
            if let Some(message) = options.mode.conflict(&quota) {
                self.issues.push(self.document.issue(&key_path.key("mode"), message));
            }
            if named_limits::add(&mut rules, name, &limit.by, quota, options).is_err() {
                let message = "another limit is matched by the same descriptors";
                self.issues.push(self.document.issue(&key_path, message));
            }
        }
        rules
    }

    fn limit_name(&mut self, key_path: &KeyPath<'_>, name: &str) {
        let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
        let fits = (1..=LIMIT_NAME_BYTES_MAX).contains(&name.len());
        if !fits || !name.bytes().all(allowed) {
            let message = "a limit's name is 1 to 64 characters of `a`-`z`, `0`-`9`, `_` and `-`";
            self.issues.push(self.document.issue(key_path, message));
        }
    }

    /// Whether this many keys fit in a rule tree. Each nests one level deeper, and walking or
    /// dropping rules recurses, so depth is capped even if the configured bound is invalid.
    fn check_by_keys(
        &mut self,
        key_path: &KeyPath<'_>,
        keys: &[String],
        entries_max: usize,
    ) -> bool {
        let mut seen = BTreeSet::new();
        for (index, key) in keys.iter().enumerate() {
            let message = if key.is_empty() {
                "a key cannot be empty"
            } else if key.contains('*') {
                "a key cannot contain `*`, which would fit other keys, too"
            } else if !seen.insert(key) {
                "this key is listed twice"
            } else {
                continue;
            };
            self.issues.push(self.document.issue(&key_path.index(index), message));
        }
        if keys.len() >= entries_max && !self.has_errors_in("bounds") {
            let message = format!(
                "{} keys and the limit's name are more than the {entries_max} entries of \
                 `bounds.entries_max`, so no request could match this limit",
                keys.len()
            );
            self.issues.push(self.document.issue(key_path, message));
        }
        keys.len() < entries_max && keys.len() as u64 <= ENTRIES.max
    }

    /// The limit's quota. A key that failed to decode is not also reported as missing.
    fn quota(&mut self, limit: &KeyPath<'_>, raw: &RawLimit) -> Option<Quota> {
        let is_reported = |name| self.document.is_reported(&limit.key(name));
        let default =
            if raw.rate.is_some() { RawAlgorithm::TokenBucket } else { RawAlgorithm::FixedWindow };
        let algorithm = raw.algorithm.or_else(|| (!is_reported("algorithm")).then_some(default));
        let (number, window) = match (raw.rate, raw.limit, raw.window) {
            (Some(rate), None, None) => (rate.hits, rate.per),
            (None, Some(number), Some(HumanDuration(window))) => (number, window),
            (rate, ..) => {
                if !["rate", "limit", "window"].into_iter().any(is_reported) {
                    self.report_quota_keys(limit, rate.is_some(), raw);
                }
                return None;
            }
        };
        let numbers = QuotaSpec {
            limit: number,
            window: Some(window),
            algorithm,
            burst: raw.burst,
            penalty_max: raw.penalty.map(|penalty| penalty.max.0),
            cold_start: raw.cold_start.map(Into::into).unwrap_or_default(),
        };
        let (number_key, window_key) =
            if raw.rate.is_some() { ("rate", "rate") } else { ("limit", "window") };
        numbers.quota(|part, message| {
            let penalty = limit.key("penalty");
            let key_path = match part {
                QuotaField::Limit => limit.key(number_key),
                QuotaField::Window => limit.key(window_key),
                QuotaField::Burst => limit.key("burst"),
                QuotaField::Penalty => penalty.key("max"),
            };
            self.issues.push(self.document.issue(&key_path, message));
        })
    }

    /// Neither `rate` alone nor `limit` and `window` were written.
    fn report_quota_keys(&mut self, limit: &KeyPath<'_>, has_rate: bool, raw: &RawLimit) {
        let (at, message) = match (raw.limit, raw.window) {
            (Some(_), _) if has_rate => ("limit", "`rate` and `limit` exclude each other"),
            (_, Some(_)) if has_rate => ("window", "`rate` and `window` exclude each other"),
            (Some(_), _) => ("window", "the key `window` is missing"),
            (_, Some(_)) => ("limit", "the key `limit` is missing"),
            _ => {
                let message = "neither `rate` nor `limit` and `window` are given";
                return self.issues.push(self.document.issue(limit, message));
            }
        };
        self.issues.push(self.document.issue(&limit.key(at), message));
    }
}
