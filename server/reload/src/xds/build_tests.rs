//! Tests of building limits from responses, per domain.

use tollgate_config::ResponseOptions;
use tollgate_core::key::KeySecret;
use tollgate_proto::message;
use tollgate_proto::xds::{
    Any, DiscoveryResponse, RateLimitDescriptor, RateLimitPolicy, RateLimitUnit,
};
use tollgate_service::snapshot::ActiveConfig;

use super::*;

const SECRET: [u8; 16] = [7; 16];

/// A domain with one limit, good unless `key` is empty.
fn config(domain: &str, key: &str, number: u32) -> RateLimitConfig {
    let limit = RateLimitPolicy {
        unit: RateLimitUnit::Hour as i32,
        requests_per_unit: number,
        ..Default::default()
    };
    let leaf =
        RateLimitDescriptor { key: key.into(), rate_limit: Some(limit), ..Default::default() };
    RateLimitConfig { name: domain.into(), domain: domain.into(), descriptors: vec![leaf] }
}

fn any(config: &RateLimitConfig) -> Any {
    message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: config.encode_to_vec() })
}

fn response(resources: Vec<Any>) -> Response {
    let response = DiscoveryResponse { resources, ..Default::default() };
    Response::decode(&response.encode_to_vec()).unwrap()
}

/// The active configuration and its digests.
struct Node {
    active: ActiveConfig,
    rules: Domains,
    digests: Digests,
}

impl Node {
    fn new() -> Self {
        let active = ActiveConfig::unloaded(ResponseOptions::default(), &KeySecret::new(SECRET));
        Self { active, rules: Domains::new(), digests: Digests::default() }
    }

    /// Applies a response despite errors, and returns them.
    fn apply(&mut self, resources: Vec<Any>) -> Vec<String> {
        self.apply_with(resources, Options::default())
    }

    fn apply_with(&mut self, resources: Vec<Any>, options: Options) -> Vec<String> {
        let (response, retained) = (response(resources), DomainNames::new());
        let mut built = build(response, &self.rules, &self.digests, options, &retained);
        let domains = std::mem::take(&mut built.domains);
        self.rules.clone_from(&domains);
        let active =
            ActiveConfig::new(domains, ResponseOptions::default(), &KeySecret::new(SECRET));
        self.active = active.with_unavailable(built.unavailable);
        self.digests = built.digests;
        built.refused.iter().map(|(_, report)| report.to_string()).collect()
    }

    /// The domains, each with the number of its one limit.
    fn domains(&self) -> Vec<(String, u64)> {
        let number = |limit: &tollgate_core::limit::Limit| match limit.bound {
            tollgate_core::limit::Bound::Limited(quota) => quota.limit,
            tollgate_core::limit::Bound::Unlimited => 0,
        };
        let limits = self.active.limits.limits();
        limits.map(|(domain, limit)| (domain.name().to_string(), number(limit))).collect()
    }
}

fn pairs(pairs: &[(&str, u64)]) -> Vec<(String, u64)> {
    pairs.iter().map(|(name, number)| ((*name).to_owned(), *number)).collect()
}

#[test]
fn invalid_domain_keeps_previous_rules() {
    let mut node = Node::new();
    let all = |number, key| {
        vec![
            any(&config("a", "k", number)),
            any(&config("b", key, number)),
            any(&config("c", "k", number)),
        ]
    };
    assert_eq!(node.apply(all(1, "k")), [""; 0]);
    let good = node.digests.hash();
    assert_eq!(node.apply(all(2, "")), ["b: descriptors[0].key: descriptor has empty key"]);
    assert_eq!(node.domains(), pairs(&[("a", 2), ("b", 1), ("c", 2)]));
    assert!(node.active.can_decide("b"));
    let partial = node.digests.hash();
    // With all domains as before, the hash is as before.
    assert_eq!(node.apply(all(1, "")).len(), 1);
    assert_eq!(node.digests.hash(), good);
    assert_ne!(partial, good);
    assert_eq!(node.apply(all(3, "k")), [""; 0]);
    assert_eq!(node.domains(), pairs(&[("a", 3), ("b", 3), ("c", 3)]));
}

#[test]
fn duplicate_descriptor_keeps_the_domain() {
    let mut node = Node::new();
    node.apply(vec![any(&config("a", "k", 1))]);
    let mut domain = config("a", "k", 2);
    domain.descriptors.extend(config("a", "k", 3).descriptors);
    domain.descriptors.extend(config("a", "other", 4).descriptors);
    let errors = node.apply(vec![any(&domain)]);
    assert_eq!(errors.len(), 1);
    assert!(errors[0].starts_with("a: descriptors[1]: duplicate descriptor composite key 'a.k'"));
    assert_eq!(node.domains(), pairs(&[("a", 2), ("a", 4)]));
}

#[test]
fn omitted_domains_lose_their_limits() {
    let mut node = Node::new();
    node.apply(vec![any(&config("a", "k", 1)), any(&config("b", "k", 1))]);
    node.apply(vec![any(&config("b", "k", 2))]);
    assert_eq!(node.domains(), pairs(&[("b", 2)]));
    assert_eq!(node.apply(vec![]), [""; 0]);
    assert_eq!(node.domains(), []);
    assert!(node.active.can_decide("a") && node.active.can_decide("anything"));
}

#[test]
fn never_valid_domain_is_unavailable() {
    let mut node = Node::new();
    node.apply(vec![any(&config("a", "k", 1)), any(&config("b", "", 1))]);
    assert!(node.active.can_decide("a") && node.active.can_decide("unknown"));
    assert!(!node.active.can_decide("b"));
    node.apply(vec![any(&config("a", "k", 1)), any(&config("b", "k", 1))]);
    assert!(node.active.can_decide("b"));
}

#[test]
fn unreadable_resource_retains_missing_domains() {
    let mut node = Node::new();
    node.apply(vec![any(&config("a", "k", 1)), any(&config("b", "k", 1))]);
    let garbage = message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: vec![0x0a, 9, b'x'] });
    let errors = node.apply(vec![any(&config("a", "k", 2)), garbage]);
    assert_eq!(errors, [format!("resource 0: {}", BudgetError::Bytes)]);
    assert_eq!(node.domains(), pairs(&[("a", 2), ("b", 1)]));
    assert!(node.active.can_decide("a") && node.active.can_decide("b"));
    assert!(!node.active.can_decide("unknown"), "it may be the one that could not be read");
}

#[test]
fn unreadable_resource_freezes_merged_domains() {
    let merged = Options { merge_domains: true };
    let garbage =
        || message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: vec![0x0a, 9, b'x'] });
    let part = |name: &str, key, number| {
        any(&RateLimitConfig { name: name.into(), ..config("a", key, number) })
    };
    let mut node = Node::new();
    let both = vec![part("1", "j", 1), part("2", "k", 1)];
    assert_eq!(node.apply_with(both, merged), [""; 0]);
    let before = node.digests.clone();
    node.apply_with(vec![part("1", "j", 2), garbage(), any(&config("b", "k", 2))], merged);
    assert_eq!(node.domains(), pairs(&[("a", 1), ("a", 1)]), "a rule of `a` was lost");
    assert_eq!(node.digests, before);
    assert!(node.active.can_decide("a") && !node.active.can_decide("b"));
}

#[test]
fn foreign_and_domainless_resources_are_refused() {
    let mut node = Node::new();
    let foreign =
        message!(Any { type_url: "type.googleapis.com/a.B".into(), ..any(&config("a", "k", 1)) });
    let nameless = RateLimitConfig { name: "n".into(), ..config("", "k", 1) };
    let errors = node.apply(vec![foreign, any(&nameless)]);
    let [foreign, nameless] = &errors[..] else { panic!("{errors:?}") };
    assert!(foreign.starts_with("a: ") && foreign.contains("type.googleapis.com/a.B"), "{foreign}");
    assert_eq!(nameless, "n: domain: config file cannot have empty domain");
}

#[test]
fn only_oversized_resources_are_refused() {
    let mut deep = config("deep", "k", 1);
    for _ in 0..DEPTH_MAX {
        let inner = std::mem::take(&mut deep.descriptors);
        let key = "k".into();
        deep.descriptors =
            vec![RateLimitDescriptor { key, descriptors: inner, ..Default::default() }];
    }
    let mut wide = config("wide", "k", 1);
    wide.descriptors = vec![RateLimitDescriptor::default(); MESSAGES_MAX + 1];
    let mut node = Node::new();
    let errors = node.apply(vec![any(&deep), any(&config("good", "k", 1)), any(&wide)]);
    let expected =
        [format!("deep: {}", BudgetError::Depth), format!("wide: {}", BudgetError::Messages)];
    assert_eq!(errors, expected);
    assert_eq!(node.domains(), pairs(&[("good", 1)]));
}

#[test]
fn deepest_tree_fits_small_stack() {
    let mut descriptors = config("d", "k", 1).descriptors;
    // The innermost has a limit in it, which is a level, too.
    for _ in 0..DEPTH_MAX - 2 {
        let key = "k".into();
        descriptors = vec![RateLimitDescriptor { key, descriptors, ..Default::default() }];
    }
    let deepest = RateLimitConfig { name: "d".into(), domain: "d".into(), descriptors };
    // The stack size of a blocking thread.
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    let errors = thread.spawn(move || Node::new().apply(vec![any(&deepest)])).unwrap();
    assert_eq!(errors.join().unwrap(), [""; 0]);
}

proptest::proptest! {
    /// A valid response with corrupted bytes causes no panic and activates no domain that it did
    /// not name.
    #[test]
    fn corrupted_responses_never_panic(
        mutations in proptest::collection::vec((proptest::prelude::any::<usize>(), proptest::prelude::any::<u8>()), 1..6),
    ) {
        let resources = vec![any(&config("a", "k", 1)), any(&config("b", "k", 2))];
        let mut bytes = DiscoveryResponse { resources, ..Default::default() }.encode_to_vec();
        for (at, byte) in mutations {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        if let Ok(response) = Response::decode(&bytes) {
            let node = Node::new();
            let (options, retained) = (Options::default(), DomainNames::new());
            let built = build(response, &node.rules, &node.digests, options, &retained);
            proptest::prop_assert!(built.domains.len() == built.accepted);
            proptest::prop_assert!(built.accepted + built.refused.len() <= 4);
        }
    }
}
