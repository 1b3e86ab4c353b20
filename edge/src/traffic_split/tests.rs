//! Tests version selection.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::time::Monotonic;

use super::*;

fn service(name: &str) -> Arc<Service> {
    Arc::new(Service::new(name, ["a:1".into()]))
}

fn rollout(sticky: Sticky) -> (Versions, EdgeRollout) {
    let rollout = EdgeRollout::new("next", "shop", "shop-next");
    let (stable, canary) = (service("shop"), service("shop-next"));
    let mode = SplitMode::Rollout { rollout: rollout.clone(), stable, canary };
    (Versions { name: "next".into(), sticky, mode }, rollout)
}

fn directive(epoch: u64, percent: f64) -> Directive {
    Directive { epoch, weight: Weight::from_percent(percent).unwrap(), admits_first: epoch > 0 }
}

const ANONYMOUS: Sender<'_> =
    Sender { user: None, client: None, address: None, headers: &(), first: None };

/// Who of a thousand users gets the new version.
fn canaries(versions: &Versions) -> Vec<usize> {
    let is_canary = |user: &usize| {
        let user = user.to_string();
        let sender = Sender { user: Some(&user), ..ANONYMOUS };
        versions.choose(&sender, 0).unwrap().rollout.unwrap().1
    };
    (0..1_000).filter(is_canary).collect()
}

#[test]
fn canary_users_stay_as_weight_grows() {
    let (versions, rollout) = rollout(Sticky::User);
    assert_eq!(canaries(&versions), [0; 0], "nothing has begun");
    let mut before = Vec::new();
    for (epoch, percent) in [(1_u64, 5.0), (2, 25.0), (3, 50.0), (4, 100.0)] {
        rollout.apply(directive(epoch, percent));
        let now = canaries(&versions);
        assert!(before.iter().all(|user| now.contains(user)), "{percent}");
        assert!((now.len() as f64 - percent * 10.0).abs() < 60.0, "{percent}: {}", now.len());
        before = now;
    }
    rollout.apply(directive(3, 50.0));
    assert_eq!(canaries(&versions).len(), 1_000, "what is older changes nothing");
    rollout.apply(Directive { epoch: 5, ..Directive::default() });
    assert_eq!(canaries(&versions), [0; 0]);
}

#[test]
fn early_access_users_get_canary() {
    let (versions, rollout) = rollout(Sticky::User);
    let employee = Sender { user: Some("ann"), first: Some("shop-next"), ..ANONYMOUS };
    let service = |sender| versions.choose(sender, 0).unwrap().service.name.to_string();
    assert_eq!(service(&employee), "shop");
    rollout.apply(directive(1, 0.0));
    assert_eq!((service(&employee), service(&ANONYMOUS)), ("shop-next".into(), "shop".into()));
    rollout.apply(Directive { epoch: 2, ..Directive::default() });
    assert_eq!(service(&employee), "shop", "it was rolled back");
}

#[test]
fn failing_canary_triggers_local_brake() {
    let (versions, rollout) = rollout(Sticky::User);
    rollout.apply(directive(7, 50.0));
    let at = |seconds: u64| Monotonic::from_nanos(seconds * 1_000_000_000);
    assert!(!rollout.is_braked(at(1)));
    for is_canary in [false, true] {
        let sample =
            VersionSample { is_error: Some(is_canary), ..VersionSample::new(&rollout, is_canary) };
        (0..30).for_each(|_| sample.count(Some(Duration::ZERO), Duration::ZERO));
    }
    assert!(rollout.is_braked(at(2)));
    assert_eq!(canaries(&versions), [0; 0]);
    // Without new samples the brake stays on.
    assert!((3..100).all(|second| rollout.is_braked(at(second))));
    rollout.apply(directive(8, 5.0));
    assert!(!rollout.is_braked(at(101)) && !canaries(&versions).is_empty());
}

#[test]
fn refusals_count_beside_errors() {
    let (_, rollout) = rollout(Sticky::User);
    rollout.apply(directive(7, 50.0));
    let sample = VersionSample {
        is_error: Some(false),
        is_refused: true,
        ..VersionSample::new(&rollout, true)
    };
    sample.count(Some(Duration::ZERO), Duration::ZERO);
    let canary = rollout.stats().1.canary;
    assert_eq!((canary.requests, canary.errors, canary.refusals), (1, 0, 1));
}

#[test]
fn reset_rollout_can_be_reapplied() {
    let (versions, rollout) = rollout(Sticky::User);
    rollout.apply(directive(7, 50.0));
    rollout.reset();
    assert_eq!(canaries(&versions), [0; 0]);
    rollout.apply(directive(6, 25.0));
    assert_eq!(canaries(&versions), [0; 0], "that one was over");
    rollout.apply(directive(7, 50.0));
    assert!(!canaries(&versions).is_empty());
}

#[test]
fn weights_split_requests_without_affinity() {
    let services = [("a", 95), ("b", 5), ("c", 0)];
    let services = services.map(|(name, weight)| (service(name), weight));
    let mode = SplitMode::Split(services.into());
    let versions = Versions { name: "r".into(), sticky: Sticky::Nothing, mode };
    let mut counts = BTreeMap::new();
    for random in 0..20_000 {
        let chosen = versions.choose(&ANONYMOUS, random).unwrap();
        *counts.entry(chosen.service.name.to_string()).or_insert(0) += 1;
    }
    assert!((900..1_100).contains(&counts["b"]) && !counts.contains_key("c"), "{counts:?}");
}

#[test]
fn affinity_key_falls_back_to_address() {
    struct Headers;
    impl std::fmt::Debug for Headers {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("Headers")
        }
    }
    impl HeaderLookup for Headers {
        fn header_value(&self, name: &str) -> Option<std::borrow::Cow<'_, str>> {
            match name {
                "cookie" => Some("a=1; session=s1".into()),
                "x-tenant" => Some("t1".into()),
                _ => None,
            }
        }
    }
    let address = Some("2001:db8::1:2:3:4".parse().unwrap());
    let headers: &dyn HeaderLookup = &Headers;
    let sender = Sender { user: Some("ann"), client: Some("app"), address, headers, first: None };
    let network: &[u8] = &[0x20, 1, 0xd, 0xb8, 0, 0, 0, 0];
    for (sticky, expected) in [
        (Sticky::User, &b"ann"[..]),
        (Sticky::Client, b"app"),
        (Sticky::Header("x-tenant".into()), b"t1"),
        (Sticky::Cookie("session".into()), b"s1"),
        (Sticky::Cookie("other".into()), network),
        (Sticky::Header("x-other".into()), network),
        (Sticky::Address, network),
        (Sticky::Nothing, &[0, 0, 0, 0, 0, 0, 0, 9]),
    ] {
        assert_eq!(&*sticky.key(&sender, 9), expected, "{sticky:?}");
    }
    let anonymous = Sender { user: None, client: None, ..sender };
    assert_eq!(&*Sticky::User.key(&anonymous, 9), network);
}
