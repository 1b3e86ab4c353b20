//! Checks the lookup against a naive model of the reference service, which concatenates and
//! compares every sibling's text.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::limit::Bound;

/// A rule as the tests write it.
#[derive(Clone, Debug)]
struct RuleSpec {
    key: String,
    value: String,
    share: bool,
    children: Vec<RuleSpec>,
}

fn text(key: &str, value: &str) -> String {
    if value.is_empty() { key.to_owned() } else { format!("{key}_{value}") }
}

fn glob_matches(pattern: &[u8], text: &[u8]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some((b'*', rest)) => (0..=text.len()).any(|skip| glob_matches(rest, &text[skip..])),
        Some((c, rest)) => text.first() == Some(c) && glob_matches(rest, &text[1..]),
    }
}

/// The path of the rule that a descriptor ends at, and each entry as the bucket's identity has it.
type Match = (String, Vec<(String, String)>);

fn naive(specs: &[RuleSpec], entries: &[(String, String)], path: &str) -> Option<Match> {
    let ((key, value), rest) = entries.split_first()?;
    let full = format!("{key}_{value}");
    let texts: Vec<_> = specs.iter().map(|spec| text(&spec.key, &spec.value)).collect();
    let exact = texts.iter().position(|text| *text == full);
    let wildcard = || {
        texts
            .iter()
            .position(|text| text.contains('*') && glob_matches(text.as_bytes(), full.as_bytes()))
    };
    let plain = || texts.iter().position(|text| text == key);
    let at = exact.or_else(wildcard).or_else(plain)?;
    let RuleSpec { value: pattern, share, children, .. } = &specs[at];
    let effective = if *share { pattern } else { value };
    let (path, mut identity) =
        (format!("{path}.{}", texts[at]), vec![(key.clone(), effective.clone())]);
    if rest.is_empty() {
        return Some((path, identity));
    }
    let (path, children) = naive(children, rest, &path)?;
    identity.extend(children);
    Some((path, identity))
}

/// Builds the tree; duplicate siblings are dropped from tree and model.
fn build_tree(specs: &mut Vec<RuleSpec>, path: &str) -> Rules {
    let mut rules = Rules::default();
    specs.retain_mut(|spec| {
        let path = format!("{path}.{}", text(&spec.key, &spec.value));
        let children = build_tree(&mut spec.children, &path);
        let node = Node {
            key: spec.key.as_str().into(),
            value: spec.value.as_str().into(),
            limits: Box::new([Limit::new(Bound::Unlimited, Arc::from(path))]),
            share_threshold: spec.share,
            rules: children,
            ..Node::default()
        };
        rules.add(node).is_ok()
    });
    rules
}

fn spec(children: impl Strategy<Value = Vec<RuleSpec>>) -> impl Strategy<Value = RuleSpec> {
    let has_star = |key: &str, value: &str| key.contains('*') || value.contains('*');
    ("[a_*]{1,3}", "[ab_*]{0,3}", any::<bool>(), children).prop_map(
        move |(key, value, share, children)| RuleSpec {
            share: share && has_star(&key, &value),
            key,
            value,
            children,
        },
    )
}

fn specs() -> impl Strategy<Value = Vec<RuleSpec>> {
    let leaves = proptest::collection::vec(spec(Just(Vec::new())), 0..6);
    proptest::collection::vec(spec(leaves), 0..8)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// A small alphabet, so that `a` + `b_c` collides with `a_b` + `c`, patterns match literally,
    /// and several siblings match.
    #[test]
    fn tree_agrees_with_naive_model(
        mut specs in specs(),
        descriptors in proptest::collection::vec(
            proptest::collection::vec(("[a_*]{0,3}", "[ab_*]{0,3}"), 0..3), 1..12),
    ) {
        let rules = build_tree(&mut specs, "d");
        for descriptor in descriptors {
            let entries: Vec<_> =
                descriptor.iter().map(|(key, value)| Entry { key, value }).collect();
            let found = rules.find(&entries, |_| ()).map(|found| {
                let identity = entries.iter().enumerate().map(|(at, entry)| {
                    let Entry { key, value } = found.identity(at, *entry);
                    (key.to_owned(), value.to_owned())
                });
                (found.node.limits[0].path.to_string(), identity.collect())
            });
            prop_assert_eq!(found, naive(&specs, &descriptor, "d"));
        }
    }
}
