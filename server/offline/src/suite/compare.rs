//! Compares an outcome with a step's expectation, and describes only what differs.

use std::collections::BTreeMap;
use std::fmt::Display;

use http::HeaderMap;
use serde_json::Value;
use tollgate_config::{HumanDuration, truncate};

use super::format::{Expected, ExpectedUpstream, Short, Verdict};
use crate::evaluator::{Forwarded, Outcome, Settlement};

/// Stands for an absent reason, route, limit or upstream.
const NONE: &str = "none";

/// One part of an outcome that is not as expected.
pub(super) struct Difference {
    /// The keys below `expect`.
    pub(super) keys: Vec<String>,
    pub(super) message: String,
}

/// All that a step can compare.
#[derive(Default)]
pub(super) struct Found {
    pub(super) outcome: Outcome,
    pub(super) settlement: Settlement,
    /// For a check: the limits that it exceeded, and what is left of each.
    pub(super) exceeded: Vec<String>,
    pub(super) remaining: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Differences(Vec<Difference>);

impl Found {
    pub(super) fn set_outcome(&mut self, outcome: Outcome) {
        self.exceeded = outcome.exceeded().map(|limit| limit.name.to_string()).collect();
        let counted = outcome.findings.counted.iter();
        self.remaining = counted.map(|limit| (limit.name.to_string(), limit.remaining)).collect();
        self.outcome = outcome;
    }

    /// The hits that the request has spent in the end.
    fn charge(&self, name: &str) -> u64 {
        let is_kept = |is_billed: bool| !is_billed || !self.settlement.is_refunded;
        let counted = self.outcome.findings.counted.iter();
        let fixed = counted.filter(|it| *it.name == *name && is_kept(it.quota.is_billed()));
        let late = self.settlement.costs.iter().filter(|(limit, _)| **limit == *name);
        fixed
            .map(|limit| limit.spent)
            .chain(late.map(|(_, hits)| *hits))
            .fold(0, u64::saturating_add)
    }

    /// `200`, or `429 (reason limit, limit login)`.
    fn summary(&self) -> String {
        let Outcome { status, reason, .. } = &self.outcome;
        match (self.exceeded.first(), *reason) {
            (Some(limit), _) => format!("{status} from the limit `{limit}`"),
            (None, "") => status.to_string(),
            (None, reason) => format!("{status} with the reason `{reason}`"),
        }
    }
}

pub(super) fn compare(expected: &Expected, found: &Found) -> Vec<Difference> {
    let (mut all, outcome) = (Differences::default(), &found.outcome);
    if let Some(verdict) = expected.verdict
        && (verdict == Verdict::Allowed) != outcome.is_allowed
    {
        let [wanted, got] =
            if outcome.is_allowed { ["denied", "allowed"] } else { ["allowed", "denied"] };
        all.add(&["verdict"], wanted, format!("{got}: {}", found.summary()));
    }
    if let Some(status) = expected.status.filter(|status| *status != outcome.status) {
        all.add(&["status"], status, found.summary());
    }
    all.name(&["reason"], expected.reason.as_deref(), &[outcome.reason]);
    all.name(
        &["route"],
        expected.route.as_deref(),
        &[outcome.route.as_deref().unwrap_or_default()],
    );
    all.name(
        &["limit"],
        expected.limit.as_deref(),
        &Vec::from_iter(found.exceeded.iter().map(|it| &**it)),
    );
    for (name, hits) in &expected.remaining {
        match found.remaining.get(name) {
            Some(left) if left == hits => {}
            Some(left) => all.add(&["remaining", name], hits, left),
            None => all.add(&["remaining", name], hits, "that the limit did not count the request"),
        }
    }
    for (name, hits) in expected.charge.iter().filter(|(name, hits)| found.charge(name) != **hits) {
        all.add(&["charge", name], hits, found.charge(name));
    }
    if let Some(delay) = expected.delay.filter(|it| it.0.as_millis() != outcome.delay.as_millis()) {
        all.add(&["delay"], delay, HumanDuration(outcome.delay));
    }
    if let Some(exchange) = &outcome.exchange {
        all.headers(&[], &expected.headers, &exchange.headers);
        all.body(&["body"], expected.body.as_ref(), &exchange.body);
        if let Some(Short(upstream)) = &expected.upstream {
            all.upstream(upstream, &exchange.forwarded);
        }
    }
    all.0
}

impl Differences {
    fn add(&mut self, keys: &[&str], expected: impl Display, found: impl Display) {
        let (expected, found) = (truncate(&expected.to_string()), truncate(&found.to_string()));
        let message = format!("{}: expected {expected}, found {found}", keys.join("."));
        self.0.push(Difference { keys: keys.iter().map(|&key| key.to_owned()).collect(), message });
    }

    /// Compares a name with those that were found; an empty one is none.
    fn name(&mut self, keys: &[&str], expected: Option<&str>, found: &[&str]) {
        let Some(expected) = expected else { return };
        let found = if found.iter().all(|name| name.is_empty()) { &[NONE] } else { found };
        if !found.contains(&expected) {
            self.add(keys, format!("`{expected}`"), format!("`{}`", found.join("`, `")));
        }
    }

    fn headers(
        &mut self,
        keys: &[&str],
        expected: &BTreeMap<String, Option<String>>,
        found: &HeaderMap,
    ) {
        let describe =
            |value: Option<&str>| value.map_or("no such header".to_owned(), |it| format!("`{it}`"));
        for (name, expected) in expected {
            let lines = found.get_all(name).iter().map(|it| String::from_utf8_lossy(it.as_bytes()));
            let value = found.contains_key(name).then(|| Vec::from_iter(lines).join(", "));
            let is_any = expected.as_deref() == Some("*") && value.is_some();
            if !is_any && value != *expected {
                let keys = [keys, &["headers", name]].concat();
                self.add(&keys, describe(expected.as_deref()), describe(value.as_deref()));
            }
        }
    }

    /// A string is compared as text, and anything else as JSON.
    fn body(&mut self, keys: &[&str], expected: Option<&Value>, found: &[u8]) {
        let text = String::from_utf8_lossy(found);
        match (expected, serde_json::from_slice::<Value>(found)) {
            (None, _) => {}
            (Some(Value::String(expected)), _) if *expected == text => {}
            (Some(Value::String(expected)), _) => {
                self.add(keys, format!("`{expected}`"), format!("`{text}`"));
            }
            (Some(expected), Ok(json)) => self.json(keys, expected, &json),
            (Some(_), Err(_)) => self.add(keys, "JSON", format!("`{text}`")),
        }
    }

    /// An object may have further members; null stands for an absent one.
    fn json(&mut self, keys: &[&str], expected: &Value, found: &Value) {
        match (expected, found) {
            (Value::Object(members), Value::Object(_)) => {
                for (name, member) in members {
                    self.json(&[keys, &[name]].concat(), member, &found[name]);
                }
            }
            (Value::Array(elements), Value::Array(others)) if elements.len() == others.len() => {
                for (index, (element, other)) in elements.iter().zip(others).enumerate() {
                    self.json(&[keys, &[&index.to_string()]].concat(), element, other);
                }
            }
            _ if expected == found
                || expected.is_f64() != found.is_f64() && is_same_number(expected, found) => {}
            _ => self.add(keys, expected, found),
        }
    }

    fn upstream(&mut self, expected: &ExpectedUpstream, forwarded: &[Forwarded]) {
        let name = expected.name.as_deref();
        let Some(request) = forwarded.iter().find(|it| name.is_none_or(|name| name == it.service))
        else {
            let names = Vec::from_iter(forwarded.iter().map(|it| &*it.service));
            return match name {
                Some(NONE) if !names.is_empty() => self.add(&["upstream"], "no request", "one"),
                Some(_) => self.name(&["upstream"], name, &names),
                None => self.add(&["upstream"], "a request", NONE),
            };
        };
        self.name(&["upstream", "method"], expected.method.as_deref(), &[request.method.as_str()]);
        self.name(&["upstream", "path"], expected.path.as_deref(), &[&request.target]);
        self.headers(&["upstream"], &expected.headers, &request.headers);
        self.body(&["upstream", "body"], expected.body.as_ref(), &request.body);
    }
}

fn is_same_number(one: &Value, other: &Value) -> bool {
    one.as_f64().is_some() && one.as_f64() == other.as_f64()
}
