//! An xDS resource has the same meaning and errors as the equivalent file.

use proptest::prelude::*;
use tollgate_core::limit::{Bound, Unit, Window};
use tollgate_core::metadata::Value as MetadataValue;
use tollgate_proto::message;
use tollgate_proto::xds::RateLimitReplace;

use super::*;

fn policy(unit: i32, number: u32) -> RateLimitPolicy {
    RateLimitPolicy { unit, requests_per_unit: number, ..Default::default() }
}

fn leaf(key: &str, value: &str, limit: RateLimitPolicy) -> RateLimitDescriptor {
    let (key, value) = (key.into(), value.into());
    RateLimitDescriptor { key, value, rate_limit: Some(limit), ..Default::default() }
}

fn config(domain: &str, descriptors: Vec<RateLimitDescriptor>) -> RateLimitConfig {
    RateLimitConfig { name: format!("{domain}-name"), domain: domain.into(), descriptors }
}

fn validate_one(config: RateLimitConfig) -> Result<Rules, String> {
    let mut results = validate_resources(&[config], Options::default());
    assert_eq!(results.len(), 1);
    let result = results.pop().unwrap().result;
    result.map(|(rules, _)| rules).map_err(|report| report.to_string())
}

#[test]
fn envoy_gateway_tree_is_accepted() {
    let branch = leaf("rule-0-match-0", "rule-0-match-0", policy(2, 3));
    let branch = RateLimitDescriptor { shadow_mode: true, ..branch };
    let route = RateLimitDescriptor {
        key: "route".into(),
        value: "route".into(),
        descriptors: vec![branch],
        ..Default::default()
    };
    let rules = validate_one(config("default/eg/http", vec![route])).unwrap();
    let node = &rules.nodes()[0].rules.nodes()[0];
    let limit = &node.limits[0];
    assert_eq!(&*limit.path, "default/eg/http.route_route.rule-0-match-0_rule-0-match-0");
    assert!(limit.shadow && !limit.quota_mode);
    let Bound::Limited(quota) = limit.bound else { panic!("{limit:?}") };
    assert_eq!((quota.limit, quota.window), (3, Window::from_unit(Unit::Minute)));
}

#[test]
fn every_unit_has_its_length() {
    let units = [
        (1, Unit::Second),
        (2, Unit::Minute),
        (3, Unit::Hour),
        (4, Unit::Day),
        (5, Unit::Month),
        (6, Unit::Year),
        (7, Unit::Week),
    ];
    for (number, unit) in units {
        let rules = validate_one(config("d", vec![leaf("a", "", policy(number, 1))])).unwrap();
        let Bound::Limited(quota) = rules.nodes()[0].limits[0].bound else { panic!("{unit}") };
        assert_eq!(quota.window, Window::from_unit(unit));
    }
}

#[test]
fn errors_use_the_file_wording() {
    let replaces = vec![RateLimitReplace::default(), RateLimitReplace { name: "me".into() }];
    let replacing = RateLimitPolicy { name: "me".into(), replaces, ..policy(1, 1) };
    let unlimited = RateLimitPolicy { unlimited: true, ..policy(1, 0) };
    let descriptors = vec![
        leaf("", "", policy(1, 1)),
        leaf("a", "b", policy(0, 1)),
        leaf("a_b", "", policy(99, 1)),
        leaf("c", "", replacing),
        leaf("d", "", unlimited),
        leaf("e", "", policy(1, 1)),
        leaf("e", "", policy(1, 2)),
    ];
    let expected = "\
d-name: descriptors[0].key: descriptor has empty key
d-name: descriptors[1].rate_limit.unit: invalid rate limit unit 'UNKNOWN'
d-name: descriptors[2].rate_limit.unit: invalid rate limit unit '99'
d-name: descriptors[3].rate_limit.replaces[0]: should not have an empty replaces entry
d-name: descriptors[3].rate_limit.replaces[1].name: replaces should not contain name of same \
        descriptor
d-name: descriptors[4].rate_limit.unit: should not specify rate limit unit when unlimited
d-name: descriptors[6]: duplicate descriptor composite key 'd.e'";
    let errors = validate_one(config("d", descriptors)).unwrap_err();
    let sorted = |text: &str| {
        let mut lines: Vec<_> =
            text.lines().filter(|line| !line.starts_with(' ')).map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(sorted(&errors), sorted(expected), "{errors}");
    assert_eq!(errors.matches("help: ").count(), 3, "{errors}");
}

fn branch(key: &str, value: &str, inner: Vec<RateLimitDescriptor>) -> RateLimitDescriptor {
    let (key, value) = (key.into(), value.into());
    RateLimitDescriptor { key, value, descriptors: inner, ..Default::default() }
}

#[test]
fn agreeing_descriptors_merge_at_every_depth() {
    let range = ("masked_remote_address", "10.0.0.0/8");
    let exact = || leaf(range.0, range.1, policy(3, 100));
    let distinct = branch(range.0, range.1, vec![leaf("remote_address", "", policy(3, 7))]);
    let all = vec![
        distinct.clone(),
        exact(),
        branch("route", "r", vec![exact()]),
        branch("route", "r", vec![distinct, exact()]),
    ];
    let results = validate_resources(&[config("d", all)], Options::default()).pop().unwrap();
    assert_eq!(results.conflicts, None);
    let (rules, _) = results.result.unwrap();
    let [range, route] = rules.nodes() else { panic!("{rules:?}") };
    let [inner] = route.rules.nodes() else { panic!("{route:?}") };
    for (node, path) in
        [(range, "d.masked_remote_address_"), (inner, "d.route_r.masked_remote_address_")]
    {
        let [client] = node.rules.nodes() else { panic!("{node:?}") };
        let paths = [&*node.limits[0].path, &*client.limits[0].path];
        let path = format!("{path}10.0.0.0/8");
        assert_eq!(paths, [path.clone(), format!("{path}.remote_address")]);
    }
}

#[test]
fn the_first_enforced_limit_counts() {
    let second = RateLimitDescriptor {
        descriptors: vec![leaf("b", "", policy(1, 3))],
        ..leaf("a", "", policy(1, 2))
    };
    let shadow = |key| RateLimitDescriptor { shadow_mode: true, ..leaf(key, "", policy(1, 1)) };
    let (a, c) = (leaf("a", "", policy(1, 1)), leaf("c", "", policy(1, 4)));
    let all = vec![a, second, shadow("a"), shadow("c"), c];
    let results = validate_resources(&[config("d", all)], Options::default()).pop().unwrap();
    let conflicts = results.conflicts.unwrap();
    let conflicts = conflicts.issues().iter().map(|issue| (&*issue.path, &*issue.message));
    let of_a = "duplicate descriptor composite key 'd.a'";
    let of_c = "duplicate descriptor composite key 'd.c'";
    let expected = [("descriptors[1]", of_a), ("descriptors[2]", of_a), ("descriptors[4]", of_c)];
    assert_eq!(conflicts.collect::<Vec<_>>(), expected);
    let (rules, _) = results.result.unwrap();
    let [a, c] = rules.nodes() else { panic!("{rules:?}") };
    let number = |node: &limit::Node| match node.limits[0].bound {
        Bound::Limited(quota) => quota.limit,
        Bound::Unlimited => 0,
    };
    assert_eq!([number(a), number(&a.rules.nodes()[0]), number(c)], [1, 3, 4]);
    assert!(!a.limits[0].shadow && !c.limits[0].shadow);
}

#[test]
fn empty_and_reserved_domains_are_rejected() {
    let errors = validate_one(config("", vec![])).unwrap_err();
    assert_eq!(errors, "-name: domain: config file cannot have empty domain");
    let errors = validate_one(config("tollgate", vec![])).unwrap_err();
    assert!(
        errors.starts_with("tollgate-name: domain: ") && errors.contains("`tollgate`"),
        "{errors}"
    );
}

#[test]
fn duplicate_resource_fails_only_its_domain() {
    let a = |key: &str| config("a", vec![leaf(key, "", policy(1, 1))]);
    let all = [a("x"), config("b", vec![]), a("y")];
    let results = validate_resources(&all, Options::default());
    assert_eq!(results.iter().map(|one| &*one.domain).collect::<Vec<_>>(), ["a", "b"]);
    let errors = results[0].result.as_ref().unwrap_err().to_string();
    assert_eq!(errors, "a-name: domain: duplicate domain 'a' in config file");
    assert!(results[1].result.is_ok());
    let results = validate_resources(&all, Options { merge_domains: true });
    let (rules, _) = results[0].result.as_ref().unwrap();
    assert_eq!(rules.nodes().iter().map(|node| &*node.key).collect::<Vec<_>>(), ["x", "y"]);
}

#[test]
fn metadata_is_preserved_and_validated() {
    let number = |number| message!(Value { kind: Some(WireKind::NumberValue(number)) });
    let with = |fields: Vec<(&str, Value)>| {
        let fields = fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let metadata = Some(message!(Struct { fields }));
        config("d", vec![RateLimitDescriptor { metadata, ..leaf("a", "", policy(1, 1)) }])
    };
    let text = message!(Value { kind: Some(WireKind::StringValue("1".into())) });
    let fields = vec![("n", number(1.5)), ("big", number(1e300)), ("t", text)];
    let rules = validate_one(with(fields)).unwrap();
    let metadata = rules.nodes()[0].limits[0].metadata.clone().unwrap();
    assert_eq!(metadata["n"], MetadataValue::Number(1.5));
    assert_eq!(metadata["big"], MetadataValue::Number(1e300));
    assert_eq!(metadata["t"], MetadataValue::Text("1".into()));
    let errors = validate_one(with(vec![("n", number(f64::NAN))])).unwrap_err();
    assert!(errors.ends_with("error parsing metadata: not a finite number: .nan"), "{errors}");
}

fn any_descriptor() -> impl Strategy<Value = RateLimitDescriptor> {
    let policy = (0..9_i32, any::<u32>(), any::<bool>(), "[ab]{0,2}");
    let policy = policy.prop_map(|(unit, requests_per_unit, unlimited, name)| RateLimitPolicy {
        unit,
        requests_per_unit,
        unlimited,
        name,
        replaces: vec![RateLimitReplace { name: "b".into() }],
    });
    let leaf = ("[ab_*]{0,3}", "[ab_*]{0,3}", proptest::option::of(policy), any::<bool>());
    let leaf = leaf.prop_map(|(key, value, rate_limit, shadow_mode)| RateLimitDescriptor {
        key,
        value,
        rate_limit,
        shadow_mode,
        ..Default::default()
    });
    leaf.prop_recursive(4, 20, 4, |inner| {
        (inner.clone(), proptest::collection::vec(inner, 0..4))
            .prop_map(|(node, descriptors)| RateLimitDescriptor { descriptors, ..node })
    })
}

/// The descriptors as the YAML of a rate-limit file.
fn yaml(descriptors: &[RateLimitDescriptor]) -> String {
    let policy = |policy: &RateLimitPolicy| {
        format!(
            "{{unit: '{}', requests_per_unit: {}, unlimited: {}, name: '{}', \
             replaces: [{{name: '{}'}}]}}",
            RateLimitUnit::name_of(policy.unit),
            policy.requests_per_unit,
            policy.unlimited,
            policy.name,
            policy.replaces[0].name,
        )
    };
    let one = |node: &RateLimitDescriptor| {
        let limit =
            node.rate_limit.as_ref().map(|limit| format!(", rate_limit: {}", policy(limit)));
        format!(
            "{{key: '{}', value: '{}', shadow_mode: {}{}, descriptors: {}}}",
            node.key,
            node.value,
            node.shadow_mode,
            limit.unwrap_or_default(),
            yaml(&node.descriptors),
        )
    };
    format!("[{}]", descriptors.iter().map(one).collect::<Vec<_>>().join(", "))
}

/// Flattens a tree into one root-to-node chain per descriptor.
fn chains(node: &RateLimitDescriptor) -> Vec<RateLimitDescriptor> {
    let alone = RateLimitDescriptor { descriptors: Vec::new(), ..node.clone() };
    let deeper = node.descriptors.iter().flat_map(chains);
    let deeper = deeper.map(|chain| branch(&node.key, &node.value, vec![chain]));
    std::iter::once(alone).chain(deeper).collect()
}

proptest! {
    #[test]
    fn chains_mean_what_their_tree_means(
        descriptors in proptest::collection::vec(any_descriptor(), 0..4),
    ) {
        let chained = descriptors.iter().flat_map(chains).collect();
        let results = [descriptors, chained].map(|descriptors| {
            let results = validate_resources(&[config("d", descriptors)], Options::default()).pop().unwrap();
            results.result.ok().map(|(rules, _)| format!("{rules:?}"))
        });
        prop_assert_eq!(&results[0], &results[1]);
    }

    /// Except for duplicate descriptors, which a file must not have.
    #[test]
    fn resource_and_file_are_equivalent(
        descriptors in proptest::collection::vec(any_descriptor(), 0..4),
    ) {
        let file = format!("domain: d\ndescriptors: {}", yaml(&descriptors));
        let file = crate::document::parse("d-name", &file).unwrap();
        let mut loader = Loader::new(Options::default(), None);
        loader.add(&file);
        let from_file = loader.finish();
        let from_resource = validate_resources(&[config("d", descriptors)], Options::default()).pop().unwrap();
        let messages = |report: &Report| {
            let errors = report.issues().iter().map(|issue| (issue.path.clone(), issue.message.clone()));
            let mut errors: Vec<_> =
                errors.filter(|(_, message)| !message.starts_with("duplicate descriptor")).collect();
            errors.sort();
            errors
        };
        match (from_file, from_resource.result) {
            (Ok(file), Ok((rules, _))) => {
                prop_assert_eq!(format!("{:?}", file.domains[0].1), format!("{rules:?}"));
            }
            (Err(file), Ok(_)) => prop_assert!(messages(&file).is_empty(), "{file}"),
            (Err(file), Err(resource)) => prop_assert_eq!(messages(&file), messages(&resource)),
            (file, resource) => prop_assert!(false, "{file:?} is not {resource:?}"),
        }
    }
}
