//! Tests of combining files and xDS.

use tollgate_core::descriptor::INLINE_DOMAIN;
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{NAMED_DOMAIN, Options, Rules};
use tollgate_core::time::{ManualClock, Wall};

use super::*;

fn publisher(expects_xds: bool) -> Publisher {
    let secret = KeySecret::new([3; 16]);
    let responses = ResponseOptions { dynamic_metadata: true, ..ResponseOptions::default() };
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1)));
    let store = ConfigStore::new(ActiveConfig::unloaded(responses, &secret), secret, clock);
    Publisher::new(Arc::new(store), expects_xds)
}

/// The domains of files are atomic, so that a test can tell a domain's source.
fn domains(names: &[&str], atomic: bool) -> Domains {
    let options = Options { atomic, headers: None };
    names.iter().map(|name| ((*name).into(), Rules::default(), options)).collect()
}

fn files(names: &[&str]) -> Update {
    Update::Files(FileConfig { domains: domains(names, true), ..FileConfig::default() })
}

fn xds(names: &[&str]) -> Update {
    Update::Xds(Arc::new(XdsLimits { domains: domains(names, false), ..XdsLimits::default() }))
}

fn sources(publisher: &Publisher) -> Vec<String> {
    let source = |atomic| if atomic { "file" } else { "xds" };
    let active = publisher.active();
    let domains = active.limits.domains();
    domains.map(|domain| format!("{} {}", source(domain.options.atomic), domain.name())).collect()
}

#[test]
fn one_source_alone_is_loaded() {
    for (is_xds, update) in [(false, files(&["a"])), (true, xds(&["a"]))] {
        let publisher = publisher(is_xds);
        publisher.publish(update);
        let active = publisher.active();
        assert!(active.is_loaded() && active.limits.domain("a").is_some());
        assert_eq!(active.responses.dynamic_metadata, is_xds, "only files set response options");
    }
}

#[test]
fn update_keeps_the_other_source() {
    let publisher = publisher(true);
    publisher.publish(files(&["a"]));
    let routes = Arc::clone(&publisher.active().authorization);
    publisher.publish(xds(&["x"]));
    publisher.publish(xds(&["y"]));
    assert_eq!(sources(&publisher), ["file a", "xds y"]);
    assert!(Arc::ptr_eq(&publisher.active().authorization, &routes));
    publisher.publish(files(&["b"]));
    assert_eq!(sources(&publisher), ["file b", "xds y"]);
}

#[test]
fn only_files_decide_before_xds() {
    let publisher = publisher(true);
    publisher.publish(files(&["a"]));
    let active = publisher.active();
    assert!(!active.is_loaded() && active.can_decide("a"));
    assert!(!active.can_decide("x") && !active.can_decide(INLINE_DOMAIN));
    publisher.publish(xds(&[]));
    assert!(publisher.active().is_loaded() && publisher.active().can_decide("x"));
}

#[test]
fn files_win_in_either_order() {
    for updates in [[files(&["a"]), xds(&["a", "x"])], [xds(&["a", "x"]), files(&["a"])]] {
        let publisher = publisher(true);
        updates.into_iter().for_each(|update| publisher.publish(update));
        assert_eq!(sources(&publisher), ["file a", "xds x"]);
        assert_eq!(publisher.active().overridden_domains, BTreeSet::from(["a".into()]));
        publisher.publish(files(&[]));
        assert_eq!(sources(&publisher), ["xds a", "xds x"]);
        assert!(publisher.active().overridden_domains.is_empty());
    }
}

#[test]
fn invalid_resources_spare_the_files() {
    let publisher = publisher(true);
    publisher.publish(files(&["a", NAMED_DOMAIN]));
    let domains = ["a", NAMED_DOMAIN, "x"].map(Arc::from).into();
    let unavailable = UnavailableDomains { domains, others: false };
    publisher.publish(Update::Xds(Arc::new(XdsLimits { unavailable, ..XdsLimits::default() })));
    let active = publisher.active();
    assert!(active.can_decide("a") && active.can_decide(NAMED_DOMAIN) && !active.can_decide("x"));
    publisher.publish(files(&[]));
    assert!(!publisher.active().can_decide("a"));
}
