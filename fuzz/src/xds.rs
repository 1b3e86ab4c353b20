//! Fuzzes xDS responses: each domain gets the limits of the equivalent file, or keeps its last good
//! ones.

use std::collections::BTreeSet;

use prost::Message as _;
use tollgate_config::ResponseOptions;
use tollgate_config::ratelimit::{Options, parse};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::Rules;
use tollgate_proto::message;
use tollgate_proto::xds::{
    Any, DecodeBudget, DiscoveryResponse, Kind, RATE_LIMIT_CONFIG, RateLimitConfig,
    RateLimitDescriptor, RateLimitPolicy, RateLimitUnit, Shape, Struct, Value,
};
use tollgate_reload::xds::{DryRun, Outcome};
use tollgate_service::snapshot::ActiveConfig;

use crate::yaml;

/// More than any input that is tried can name.
const LARGE_BUDGET: DecodeBudget = DecodeBudget { messages: 1 << 20, depth: 1 << 10 };
/// Maximum bytes of a reported name and line: a server must not fill the log.
const NAME_BYTES_MAX: usize = 1 << 10;
const LINE_BYTES_MAX: usize = 4 << 10;
/// Hashes of keys play no part.
const SECRET: [u8; 16] = [9; 16];
/// Domains loaded before the input, besides those it invalidates.
const EXISTING: [&str; 2] = ["first", "second"];

/// Panics if decoding yields more than was counted, identical content is rebuilt, a refused domain
/// loses its rules, or a valid one differs from its file.
pub fn xds(data: &[u8]) {
    let options = Options { merge_domains: data.len().is_multiple_of(2) };
    let configs = configs(data);
    let mut node = DryRun::new(options);
    let outcome = node.apply(data);
    assert_idempotent(&mut node, data, &outcome);
    if let Outcome::Built { accepted, refused } = &outcome {
        let domains = node.active().limits.domains().len();
        assert_eq!(domains, *accepted, "domains that nobody accepted");
        assert!(!refused.is_empty() || decides_all(&node), "nothing is wrong, and it waits");
        for (name, why) in refused {
            assert_loggable(name, why);
        }
        assert_last_good_stays(data, refused, &node, options);
        assert_matches_files(&node, &configs);
    }
}

/// The resources that can be read. Panics if reading one makes more of it than was counted.
fn configs(data: &[u8]) -> Vec<RateLimitConfig> {
    let mut budget = LARGE_BUDGET;
    if Shape::Response.admit(data, &mut budget).is_err() {
        return Vec::new();
    }
    let Ok(response) = DiscoveryResponse::decode(data) else { return Vec::new() };
    assert_eq!(response.resources.len(), LARGE_BUDGET.messages - budget.messages);
    let mut configs = Vec::new();
    for resource in &response.resources {
        let mut budget = LARGE_BUDGET;
        let admitted = Shape::Config.admit(&resource.value, &mut budget);
        let decoded = RateLimitConfig::decode(&*resource.value);
        if let (Ok(()), Ok(config)) = (admitted, decoded) {
            let held: usize = config.descriptors.iter().map(messages).sum();
            let counted = LARGE_BUDGET.messages - budget.messages;
            assert!(held <= counted, "{held} messages, of which {counted} were counted");
            configs.push(config);
        }
    }
    configs
}

/// The messages in memory of a descriptor, itself among them.
fn messages(descriptor: &RateLimitDescriptor) -> usize {
    let policy = descriptor.rate_limit.as_ref().map_or(0, |policy| 1 + policy.replaces.len());
    let below: usize = descriptor.descriptors.iter().map(messages).sum();
    1 + policy + below + descriptor.metadata.as_ref().map_or(0, |metadata| 1 + entries(metadata))
}

fn entries(metadata: &Struct) -> usize {
    metadata.fields.values().map(|value| 1 + inside(value)).sum()
}

fn inside(value: &Value) -> usize {
    match &value.kind {
        Some(Kind::StructValue(inner)) => 1 + entries(inner),
        Some(Kind::ListValue(list)) => 1 + list.values.iter().map(inside).sum::<usize>(),
        _ => 0,
    }
}

/// Panics if repeated bytes are not recognized, or change the active limits.
fn assert_idempotent(node: &mut DryRun, data: &[u8], outcome: &Outcome) {
    let hash = node.hash();
    let expected = match outcome {
        Outcome::Built { refused, .. } if refused.is_empty() => Outcome::Unchanged,
        Outcome::Built { .. } => Outcome::Repeated,
        other => other.clone(),
    };
    assert_eq!(node.apply(data), expected, "the second time");
    assert_eq!(node.hash(), hash, "the same content, and another hash");
}

/// Whether calls are answered whatever their domain.
fn decides_all(node: &DryRun) -> bool {
    node.active().can_decide("a domain that nobody named")
}

/// Panics if an error about a domain could fill or break a log.
fn assert_loggable(name: &str, why: &str) {
    assert!(name.len() <= NAME_BYTES_MAX, "a name of {} bytes", name.len());
    let longest = why.lines().map(str::len).max().unwrap_or_default();
    assert!(longest <= LINE_BYTES_MAX, "a line of {longest} bytes about {name}");
    assert!(!why.is_empty(), "refused without a word: {name}");
    let command = why.chars().find(|c| c.is_control() && *c != '\n');
    assert_eq!(command, None, "{why:?}");
}

/// Loads other content first, including the domains that the input invalidates. The given node has
/// loaded only the input.
fn assert_last_good_stays(
    data: &[u8],
    refused: &[(String, String)],
    fresh: &DryRun,
    options: Options,
) {
    let names: BTreeSet<_> = refused.iter().map(|(name, _)| name.as_str()).collect();
    let names = names.into_iter().chain(EXISTING).collect::<BTreeSet<_>>();
    let mut node = DryRun::new(options);
    node.apply(&valid_response(&names));
    let before = rules_by_domain(&node);
    assert!(EXISTING.iter().all(|name| before.iter().any(|(domain, _)| domain == name)));
    let Outcome::Built { refused: again, .. } = node.apply(data) else {
        // The input equals the loaded content.
        return;
    };
    assert_eq!(refused, again, "refused for what was there before");
    let after = rules_by_domain(&node);
    // A resource that could not be read may have been about any domain.
    let is_any_retained = !decides_all(&node);
    for (domain, rules) in &before {
        let is_refused = refused.iter().any(|(name, _)| name == domain);
        let now = after.iter().find(|(name, _)| name == domain);
        let is_retained = now.is_some_and(|(_, now)| now == rules);
        let is_named = fresh.active().limits.domain(domain).is_some();
        let may_go = is_named || !(is_refused || is_any_retained);
        assert!(is_retained || may_go, "{domain} lost its last good rules");
    }
}

fn rules_by_domain(node: &DryRun) -> Vec<(String, String)> {
    let domains = node.active().limits.domains();
    domains.map(|domain| (domain.name().to_string(), render(&domain.rules))).collect()
}

/// Renders rules without limit ids, which depend on preceding domains.
fn render(rules: &Rules) -> String {
    let text = format!("{:?}", rules.nodes());
    let numberless = |part: &str| part.trim_start_matches(|c: char| c.is_ascii_digit()).to_owned();
    text.split(" id: ").map(numberless).collect::<Vec<_>>().join(" id: ")
}

/// A valid response, with a limit in each of the domains.
fn valid_response(names: &BTreeSet<&str>) -> Vec<u8> {
    let unit = RateLimitUnit::Year as i32;
    let limit = RateLimitPolicy { unit, requests_per_unit: 77_777, ..Default::default() };
    let node = RateLimitDescriptor {
        key: "standing".to_owned(),
        rate_limit: Some(limit),
        ..Default::default()
    };
    let any = |name: &&str| {
        let domain = (*name).to_owned();
        let config =
            RateLimitConfig { name: domain.clone(), domain, descriptors: vec![node.clone()] };
        message!(Any { type_url: RATE_LIMIT_CONFIG.to_owned(), value: config.encode_to_vec() })
    };
    let resources = names.iter().map(any).collect();
    let type_url = RATE_LIMIT_CONFIG.to_owned();
    DiscoveryResponse { type_url, resources, ..Default::default() }.encode_to_vec()
}

/// Panics if a domain that one resource makes is not what a file of the same content makes.
fn assert_matches_files(node: &DryRun, configs: &[RateLimitConfig]) {
    for config in configs {
        let same_domain = configs.iter().filter(|other| other.domain == config.domain).count();
        let Some(domain) = node.active().limits.domain(&config.domain) else { continue };
        if same_domain > 1 {
            continue;
        }
        let text = yaml::render(config);
        let loaded = match parse(&config.name, &text, Options::default(), &Rules::default()) {
            Ok(loaded) => loaded,
            Err(report) => {
                // A file must not have two descriptors of one text; here they are merged.
                let is_other = |message: &str| !message.starts_with("duplicate descriptor");
                let other = report.issues().iter().find(|issue| is_other(&issue.message));
                assert!(other.is_none(), "no file: {report} in {text}");
                continue;
            }
        };
        let secret = KeySecret::new(SECRET);
        let file = ActiveConfig::new(loaded.domains, ResponseOptions::default(), &secret);
        let from_file = file.limits.domain(&config.domain).map(|domain| render(&domain.rules));
        assert_eq!(from_file, Some(render(&domain.rules)), "another meaning than {text}");
    }
}
