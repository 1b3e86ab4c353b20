//! Tests version selection.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::ClientId;

use super::*;

fn service(name: &str) -> Arc<Service> {
    Arc::new(Service::new(name, ["a:1".into()]))
}

fn rollout(sticky: Sticky) -> (Versions, EdgeRollout) {
    let rollout = EdgeRollout::new("next", "shop", "shop-next", &["a:1".into()]);
    let (stable, canary) = (service("shop"), service("shop-next"));
    let mode = SplitMode::Rollout { rollout: rollout.clone(), stable, canary };
    (Versions { name: "next".into(), sticky, mode }, rollout)
}

fn directive(epoch: u64, percent: f64) -> Directive {
    Directive { epoch, weight: Weight::from_percent(percent).unwrap(), admits_first: epoch > 0 }
}

const ANONYMOUS: Sender<'_> =
    Sender { user: None, client: None, address: None, headers: &(), preferred_version: None };

/// The users, out of a thousand, who get the canary.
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
    let employee = Sender { user: Some("ann"), preferred_version: Some("shop-next"), ..ANONYMOUS };
    let service = |sender| versions.choose(sender, 0).unwrap().service.name.to_string();
    assert_eq!(service(&employee), "shop");
    rollout.apply(directive(1, 0.0));
    assert_eq!((service(&employee), service(&ANONYMOUS)), ("shop-next".into(), "shop".into()));
    rollout.apply(Directive { epoch: 2, ..Directive::default() });
    assert_eq!(service(&employee), "shop", "it was rolled back");
}

/// Counts a request that fails if the canary gets it.
fn serve(rollout: &EdgeRollout, client: u8, is_canary: bool) {
    let client = ClientId::new(&[client], true);
    let mut sample = VersionSample::begin(rollout, is_canary, client, Monotonic::from_nanos(0));
    sample.classify(&Ok(http::Response::new(())), None);
    let time_to_headers = Some(Duration::ZERO);
    let (is_complete, is_broken) = (true, is_canary);
    sample.count(&Ending { time_to_headers, is_complete, is_broken, ..Ending::default() });
}

#[test]
fn failing_canary_triggers_local_brake() {
    let (versions, rollout) = rollout(Sticky::User);
    rollout.apply(directive(7, 50.0));
    let at = |seconds: u64| Monotonic::from_nanos(seconds * 1_000_000_000);
    assert!(!rollout.is_braked(at(1)));
    (0..30).for_each(|client| serve(&rollout, client, false));
    (0..300).for_each(|_| serve(&rollout, 99, true));
    assert!(!rollout.is_braked(at(2)), "all errors are one client's");
    (30..60).for_each(|client| serve(&rollout, client, true));
    assert!(rollout.is_braked(at(2)));
    assert_eq!(canaries(&versions), [0; 0]);
    // Without new samples the brake stays on.
    assert!((3..100).all(|second| rollout.is_braked(at(second))));
    rollout.apply(directive(8, 5.0));
    assert!(!rollout.is_braked(at(101)) && !canaries(&versions).is_empty());
}

#[test]
fn only_same_versions_inherit_state() {
    let with = |to: &str, endpoints: &[&str]| {
        let endpoints: Vec<_> = endpoints.iter().map(|one| Arc::from(*one)).collect();
        EdgeRollout::new("next", "shop", to, &endpoints)
    };
    let previous = with("v2", &["a:1", "b:1"]);
    previous.apply(directive(7, 50.0));
    for (next, is_same) in [
        (with("v2", &["b:1", "c:1", "d:1"]), true),
        (with("v2", &["A:1"]), true),
        (with("v2", &["c:1"]), false),
        (with("v3", &["a:1", "b:1"]), false),
    ] {
        next.inherit(&previous);
        assert_eq!(next.directive().epoch == 7, is_same, "{next:?}");
        assert_eq!(next.generation() == previous.generation(), is_same, "{next:?}");
    }
}

#[test]
fn client_is_key_identity_or_address() {
    let address = Some([10, 0, 0, 1].into());
    let anonymous = Sender { address, ..ANONYMOUS };
    let ann = Sender { user: Some("ann"), client: Some("app"), ..anonymous };
    for (sticky, sender, key, is_sticky) in [
        (Sticky::User, ann, &b"ann"[..], true),
        (Sticky::Client, ann, b"app", true),
        (Sticky::Header("x-absent".into()), ann, b"ann", true),
        (Sticky::Address, ann, &[10, 0, 0, 1], true),
        (Sticky::Nothing, ann, b"ann", false),
        (Sticky::User, anonymous, &[10, 0, 0, 1], false),
    ] {
        assert_eq!(sticky.client(&sender), ClientId::new(key, is_sticky), "{sticky:?}");
    }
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
    let sender = Sender {
        user: Some("ann"),
        client: Some("app"),
        address,
        headers,
        preferred_version: None,
    };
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
