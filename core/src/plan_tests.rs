//! Tests of which operations and buckets a request maps to.

use super::*;
use crate::descriptor::{Entry, Override};
use crate::key::KeySecret;
use crate::limit::{NamedLimitRef, Node, Options, Rules, Unit, Window};

fn limit(name: &str, replaces: &[&str]) -> Limit {
    Limit {
        name: (!name.is_empty()).then(|| Arc::from(name)),
        replaces: replaces.iter().map(|name| Arc::from(*name)).collect(),
        ..Limit::new(Bound::Limited(Quota::per_unit(10, Unit::Minute)), Arc::from("d.path"))
    }
}

fn node(key: &str, value: &str, limits: Vec<Limit>) -> Node {
    Node { key: key.into(), value: value.into(), limits: limits.into(), ..Node::default() }
}

fn set(nodes: Vec<Node>) -> LimitSet {
    let mut rules = Rules::default();
    for node in nodes {
        rules.add(node).unwrap();
    }
    LimitSet::new([(Arc::from("d"), rules, Options::default())], &KeySecret::new([7; 16]))
}

fn plan<'a>(set: &'a LimitSet, domain: &'a str, descriptors: &'a [Descriptor<'a>]) -> Plan<'a> {
    Plan::new(set, &Request { domain, descriptors, hits_addend: 0 })
}

const fn descriptor<'a>(entries: &'a [Entry<'a>]) -> Descriptor<'a> {
    Descriptor { entries, limit_override: None, charge: None }
}

const A: &[Entry<'_>] = &[Entry { key: "a", value: "1" }];
const A2: &[Entry<'_>] = &[Entry { key: "a", value: "2" }];
const B: &[Entry<'_>] = &[Entry { key: "b", value: "1" }];

#[test]
fn unknown_domain_ignores_overrides() {
    let set = set(vec![node("a", "", vec![limit("", &[])])]);
    let custom =
        Some(Override::PerUnit { requests_per_unit: 5, window: Window::from_unit(Unit::Minute) });
    let descriptors = [Descriptor { limit_override: custom, ..descriptor(A) }];
    let plan = plan(&set, "other", &descriptors);
    assert!(plan.domain.is_none());
    assert_eq!(plan.items, [Item::Unmatched]);
}

#[test]
fn override_replaces_domain_rules() {
    let set = set(vec![node("a", "", vec![limit("x", &[])])]);
    let custom =
        Some(Override::PerUnit { requests_per_unit: 5, window: Window::from_unit(Unit::Hour) });
    let descriptors = [
        Descriptor { limit_override: custom, ..descriptor(A) },
        Descriptor { limit_override: custom, ..descriptor(B) },
    ];
    let plan = plan(&set, "d", &descriptors);
    assert_eq!(plan.items, [Item::Counted(0..1), Item::Counted(1..2)]);
    for operation in &plan.operations {
        assert!(operation.limit.is_none());
        assert_eq!(operation.quota, Quota::per_unit(5, Unit::Hour));
    }
}

#[test]
fn same_window_override_shares_bucket() {
    let set = set(vec![node("a", "", vec![limit("", &[])])]);
    let custom =
        Some(Override::PerUnit { requests_per_unit: 5, window: Window::from_unit(Unit::Minute) });
    let descriptors =
        [descriptor(A), Descriptor { limit_override: custom, ..descriptor(A) }, descriptor(A2)];
    let plan = plan(&set, "d", &descriptors);
    assert_eq!(plan.operations[0].key, plan.operations[1].key);
    assert_ne!(plan.operations[0].key, plan.operations[2].key);
}

#[test]
fn limits_of_one_rule_count_separately() {
    let set = set(vec![node("a", "", vec![limit("", &[]), limit("", &[])])]);
    let descriptors = [descriptor(A)];
    let plan = plan(&set, "d", &descriptors);
    assert_eq!(plan.items, [Item::Counted(0..2)]);
    assert_ne!(plan.operations[0].key, plan.operations[1].key);
}

#[test]
fn a_replaced_limit_is_not_counted() {
    let set =
        set(vec![node("a", "", vec![limit("a", &[])]), node("b", "", vec![limit("b", &["a"])])]);
    let descriptors = [descriptor(A), descriptor(B)];
    let plan = plan(&set, "d", &descriptors);
    assert_eq!(plan.items, [Item::Replaced, Item::Counted(0..1)]);
    assert_eq!(plan.operations.len(), 1);
    assert_eq!(plan.operations[0].limit.unwrap().name.as_deref(), Some("b"));
}

#[test]
fn mutual_and_unlimited_replacements_apply() {
    let both =
        set(vec![node("a", "", vec![limit("a", &["b"])]), node("b", "", vec![limit("b", &["a"])])]);
    let descriptors = [descriptor(A), descriptor(B)];
    assert_eq!(plan(&both, "d", &descriptors).items, [Item::Replaced, Item::Replaced]);

    let free = Limit { bound: Bound::Unlimited, ..limit("", &["a"]) };
    let unlimited = set(vec![node("a", "", vec![limit("a", &[])]), node("b", "", vec![free])]);
    let plan = plan(&unlimited, "d", &descriptors);
    assert!(matches!(plan.items[..], [Item::Replaced, Item::Unlimited(_)]));
    assert!(plan.operations.is_empty());
}

#[test]
fn a_label_can_be_read_back() {
    let entries = [Entry { key: "user", value: "ü=1 x" }, Entry { key: "k", value: "" }];
    let text = Label { domain: "d", entries: &entries, named: None }.to_text();
    let (domain, read) = Label::parse(&text).unwrap();
    assert_eq!((domain, &read[..]), ("d", &entries[..]));
    let none = Label { domain: "d", entries: &[], named: None }.to_text();
    assert_eq!(Label::parse(&none), Some(("d", vec![])));
}

#[test]
fn incomplete_label_does_not_parse() {
    let long = "ü".repeat(1_000);
    let entries = [Entry { key: "key", value: &long }];
    let text = Label { domain: "d", entries: &entries, named: None }.to_text();
    assert!(text.len() <= LABEL_BYTES_MAX && text.len() > LABEL_BYTES_MAX - 4);
    assert_eq!(Label::parse(&text), None);
    let entries = [Entry { key: "key", value: "a\u{1f}b" }];
    assert_eq!(
        Label::parse(&Label { domain: "d", entries: &entries, named: None }.to_text()),
        None
    );
}

#[test]
fn each_limit_has_its_own_share() {
    let other = Limit { path: Arc::from("d.other"), ..limit("", &[]) };
    let set = set(vec![node("a", "", vec![limit("", &[])]), node("b", "", vec![other])]);
    let custom =
        Some(Override::PerUnit { requests_per_unit: 5, window: Window::from_unit(Unit::Hour) });
    let custom = Descriptor { limit_override: custom, ..descriptor(A) };
    let descriptors = [descriptor(A), descriptor(A2), descriptor(B), custom];
    let plan = plan(&set, "d", &descriptors);
    let tags: Vec<_> = plan.operations.iter().map(|operation| operation.domain).collect();
    assert_eq!(tags[0], tags[1]);
    assert_ne!(tags[0], tags[2]);
    assert_eq!(tags[3], set.domain("d").unwrap().tag());
}

#[test]
fn truncated_label_keeps_its_domain() {
    let long = "x".repeat(300);
    let entries = [Entry { key: "k", value: &long }];
    for domain in ["d", "a domain", &long, &long[..LABEL_BYTES_MAX - 1]] {
        let text = Label { domain, entries: &entries, named: None }.to_text();
        assert!(Label::is_in_domain(&text, domain) && domain.starts_with(Label::domain_of(&text)));
        assert!(!Label::is_in_domain(&text, "x") && !Label::is_in_domain(&text, ""), "{domain}");
    }
}

#[test]
fn rule_can_share_named_limit_bucket() {
    let own = Limit { named: None, ..limit("plan", &[]) };
    let mut inner = Rules::default();
    inner.add(node("user", "", vec![own])).unwrap();
    let mut named_rules = Rules::default();
    named_rules
        .add(Node { rules: inner, ..node(crate::limit::NAMED_KEY, "plan", vec![]) })
        .unwrap();
    let named = NamedLimitRef { name: Arc::from("plan"), by: Box::new([Arc::from("user")]) };
    let borrowed = Limit { named: Some(named), ..limit("plan", &[]) };
    let mut path = Rules::default();
    path.add(node("user", "", vec![borrowed])).unwrap();
    let mut rules = Rules::default();
    rules.add(Node { rules: path, ..node("path", "", vec![]) }).unwrap();
    let all = [
        (Arc::from(NAMED_DOMAIN), named_rules, Options::default()),
        (Arc::from("d"), rules, Options::default()),
    ];
    let set = LimitSet::new(all, &KeySecret::new([7; 16]));

    let at = |value| [Entry { key: "path", value: "/" }, Entry { key: "user", value }];
    let (alice, bob) = (at("alice"), at("bob"));
    let direct = [Entry { key: "limit", value: "plan" }, Entry { key: "user", value: "alice" }];
    let from_file = [descriptor(&alice), descriptor(&bob)];
    let from_file = plan(&set, "d", &from_file);
    let own = [descriptor(&direct)];
    let own = plan(&set, NAMED_DOMAIN, &own);
    assert_eq!(from_file.operations[0].key, own.operations[0].key);
    assert_eq!(from_file.operations[0].domain, own.operations[0].domain);
    assert_ne!(from_file.operations[1].key, own.operations[0].key);
    let text = |plan: &Plan<'_>| plan.operations[0].label.to_text();
    assert_eq!(text(&from_file), text(&own));
}

#[test]
fn named_limit_counts_an_address_alike() {
    let secret = KeySecret::new([7; 16]);
    let login = NamedLimitRef { name: "login".into(), by: ["ip".into()].into() };
    let shared = Limit { named: Some(login), ..limit("", &[]) };
    let set = set(vec![node("ip", "", vec![shared, limit("", &[])])]);
    let counters = |value| {
        let entries = [Entry { key: "ip", value }];
        let descriptors = [descriptor(&entries)];
        let operations = plan(&set, "d", &descriptors).operations;
        assert_eq!(&*operations[0].label.to_inline(), &*operations[0].label.to_text());
        Vec::from_iter(operations.iter().map(|it| (it.key, it.slot(&secret), it.label.to_text())))
    };
    let alike = [
        ("2001:db8::/64", "2001:DB8:0:0::1"),
        ("2001:db8::2", "2001:db8::ffff:3"),
        ("192.0.2.1", "::ffff:192.0.2.1"),
    ];
    for (one, other) in alike {
        assert_eq!(counters(one)[0], counters(other)[0]);
        assert_ne!(counters(one)[1], counters(other)[1], "a rule's own limit counts as sent");
    }
    assert_ne!(counters("2001:db8::1")[0], counters("2001:db8:0:1::1")[0]);
}

#[test]
fn printable_label_replaces_control_characters() {
    let text = "d\u{1e}a\u{1f}1\u{202e}2\u{2028}3\u{2029}4\u{2066}5\u{2069}6\u{200e}7\u{200f}8\u{1b}é\u{18}";
    assert_eq!(Label::printable(text), "d a=1�2�3�4�5�6�7�8�é…");
}

#[test]
fn inline_buckets_are_isolated_from_domains() {
    let five = Quota::per_unit(5, Unit::Minute);
    let set = set(vec![node("a", "", vec![limit("", &[])])]);
    let inline = |entries, quota| Descriptor {
        limit_override: Some(Override::Inline(quota)),
        ..descriptor(entries)
    };
    let hour = Quota::per_unit(9, Unit::Hour);
    let descriptors = [inline(A, five), inline(A2, five), inline(A, hour), inline(A, five)];
    let planned = plan(&set, INLINE_DOMAIN, &descriptors);
    let keys: Vec<_> = planned.operations.iter().map(|operation| operation.key).collect();
    assert_eq!(keys[0], keys[3]);
    assert!(keys[0] != keys[1] && keys[0] != keys[2]);
    let mut named = set.named_key_hasher();
    named.entry(A[0]);
    let own = [descriptor(A)];
    let own = plan(&set, "d", &own);
    for other in [own.operations[0].key, named.finish(five.shape(0))] {
        assert!(!keys.contains(&other));
    }
    assert!(planned.operations.iter().all(|operation| operation.limit.is_none()));
    assert_eq!(planned.operations[2].quota, Quota { counts_refused: false, ..hour });
}

#[test]
fn inline_request_without_limit_is_denied() {
    let set = set(vec![node("a", "", vec![limit("", &[])])]);
    let descriptors = [descriptor(A)];
    let plan = plan(&set, INLINE_DOMAIN, &descriptors);
    let decision = crate::decision::Decision::new(&plan, &[], Default::default());
    assert_eq!(decision.overall, crate::decision::Code::OverLimit);
}

proptest::proptest! {
    #[test]
    fn inline_label_equals_allocated_label(
        domain in "[aä\u{1e}]{0,140}",
        pairs in proptest::collection::vec(("[k€]{0,30}", "[vvvvvvvv€\u{1f}]{0,40}"), 0..6),
    ) {
        let entries: Vec<_> = pairs.iter().map(|(key, value)| Entry { key, value }).collect();
        for domain in [&*domain, "plain"] {
            let label = Label { domain, entries: &entries, named: None };
            proptest::prop_assert_eq!(&*label.to_inline(), &*label.to_text());
        }
    }
}
