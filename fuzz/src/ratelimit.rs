//! Fuzzes rate-limit service files: the result is an error report or working rules.

use std::str;

use tollgate_config::ratelimit::{Options, parse};
use tollgate_config::{Domains, ResponseOptions};
use tollgate_core::limit::{Node, Rules};
use tollgate_proto::message;
use tollgate_proto::rls::rate_limit_descriptor::Entry;
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitRequest};

use crate::fixture::{Fixture, SETUPS, named};
use crate::{diagnostics, repeat};

/// Requests sent against the rules of one input.
const REQUESTS_MAX: usize = 8;

/// Panics if a file is refused without a valid position, if a second parse gives something else, or
/// if its rules admit more than they say.
pub fn ratelimit(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else {
        return;
    };
    let options = Options { merge_domains: data.len().is_multiple_of(2) };
    let loaded = parse("fuzz.yaml", text, options, named());
    let again = parse("fuzz.yaml", text, options, named());
    match (loaded, again) {
        (Ok(loaded), Ok(again)) => {
            diagnostics::assert_issues(&loaded.notes, text);
            assert_eq!(format!("{loaded:?}"), format!("{again:?}"), "not the same rules");
            assert_rules_hold(&loaded.domains);
        }
        (Err(report), again) => {
            diagnostics::assert_report(&report, text);
            assert_eq!(Some(report), again.err(), "not the same report");
        }
        (Ok(_), Err(report)) => assert_eq!(report.to_string(), "", "right once, then wrong"),
    }
}

/// Sends requests for the tree paths that end at a limit.
pub(crate) fn assert_rules_hold(domains: &Domains) {
    let fixtures = SETUPS.map(|setup| Fixture::new(domains, ResponseOptions::default(), setup));
    let mut requests = Vec::new();
    for (name, rules, _) in domains {
        let mut descriptors = Vec::new();
        collect_descriptors(rules, &mut Vec::new(), &mut descriptors);
        requests.extend(descriptors.into_iter().map(|one| request(name, vec![one])));
    }
    for request in requests.into_iter().take(REQUESTS_MAX) {
        repeat::send([&fixtures[0], &fixtures[1]], &request);
    }
}

/// The descriptors that end at a node with limits.
fn collect_descriptors(
    rules: &Rules,
    entries: &mut Vec<Entry>,
    out: &mut Vec<RateLimitDescriptor>,
) {
    for node in rules.nodes() {
        if out.len() >= REQUESTS_MAX {
            return;
        }
        entries.push(entry(node));
        if !node.limits.is_empty() {
            out.push(message!(RateLimitDescriptor { entries: entries.clone() }));
        }
        collect_descriptors(&node.rules, entries, out);
        entries.pop();
    }
}

fn entry(node: &Node) -> Entry {
    let value = if node.value.is_empty() { "any".to_owned() } else { node.value.replace('*', "x") };
    message!(Entry { key: node.key.to_string(), value })
}

fn request(domain: &str, descriptors: Vec<RateLimitDescriptor>) -> RateLimitRequest {
    message!(RateLimitRequest { domain: domain.to_owned(), descriptors, hits_addend: 0 })
}
