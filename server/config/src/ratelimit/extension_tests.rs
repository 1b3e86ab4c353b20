//! Tests of Tollgate's extension keys, which the reference does not have.

use std::fs;
use std::time::Duration;

use tollgate_core::descriptor::Entry;
use tollgate_core::limit::{
    self, Algorithm, Bound, ColdStartMode, HeaderStyle, Limit, OnUnavailable, Penalty, Quota, Unit,
    Window,
};
use tollgate_core::metadata::Map;

use super::tests::{assert_error, assert_matches, descriptor, find_limit, read_all, read_text};
use super::*;
use crate::Config;

/// The named limits of a `tollgate.yaml`.
fn named() -> Rules {
    let text = "
limits:
  login: {by: [ip, route], limit: 5, window: 1m, algorithm: sliding_window}
  global: {by: [], rate: 10/s, shadow: true}
";
    Config::parse("tollgate.yaml", text, Path::new("")).unwrap().limits
}

fn read_with(text: &str, rules: &Rules) -> Result<LoadedFiles, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.yaml");
    fs::write(&path, text).unwrap();
    let prefix = format!("{}/", dir.path().display());
    read(&[path], Options::default(), Some(rules))
        .map_err(|report| report.to_string().replace(&prefix, ""))
}

/// The limits of descriptor `a` with these keys.
fn limits(keys: &str) -> Vec<Limit> {
    let loaded = read_text(&descriptor(&format!("{{key: a, {keys}}}"))).unwrap();
    let entries = [Entry { key: "a", value: "x" }];
    loaded.domains[0].1.find(&entries, |_| ()).unwrap().node.limits.to_vec()
}

fn quota(rate_limit: &str) -> Quota {
    match limits(&format!("rate_limit: {{{rate_limit}}}"))[0].bound {
        Bound::Limited(quota) => quota,
        Bound::Unlimited => panic!("{rate_limit} is unlimited"),
    }
}

#[test]
fn limit_accepts_algorithm_window_and_penalty() {
    let minute = Quota::per_unit(60, Unit::Minute);
    assert_eq!(quota("unit: minute, requests_per_unit: 60, algorithm: fixed_window"), minute);
    let sliding = Quota { algorithm: Algorithm::SlidingWindow, ..minute };
    assert_eq!(quota("unit: minute, requests_per_unit: 60, algorithm: sliding_window"), sliding);
    let bucket = |burst| Quota { algorithm: Algorithm::TokenBucket { burst }, ..minute };
    assert_eq!(quota("unit: minute, requests_per_unit: 60, algorithm: token_bucket"), bucket(60));
    let burst = "unit: minute, requests_per_unit: 60, algorithm: token_bucket, burst: 010";
    assert_eq!(quota(burst), bucket(8));
    let window = |seconds| Window::from_duration(Duration::from_secs(seconds)).unwrap();
    let odd = quota("window: 15s, requests_per_unit: 60");
    assert_eq!(odd, Quota { window: window(15), ..minute });
    let several = quota("unit: minute, unit_multiplier: 5, requests_per_unit: 60");
    assert_eq!(several, Quota { window: window(300), ..minute });
    let once = quota("unit: minute, unit_multiplier: 1, requests_per_unit: 60");
    assert_eq!(once, minute);
    let penalty = quota("unit: minute, requests_per_unit: 60, penalty: {max: 5m}");
    assert_eq!(
        penalty,
        Quota { penalty: Some(Penalty::back_off(Duration::from_secs(300))), ..minute }
    );
    let spent = quota("unit: minute, requests_per_unit: 60, initial_state: exhausted");
    assert_eq!(spent, Quota { cold_start: ColdStartMode::Spent, ..minute });
    assert_eq!(quota("unit: minute, requests_per_unit: 60, initial_state: unused"), minute);
    assert_eq!(quota("unit: minute, requests_per_unit: 60, initial_state: exhausted"), spent);
    // An empty key counts as absent, as the reference's own do.
    let empty = "unit: minute, requests_per_unit: 60, algorithm: , burst: , window: , penalty: , initial_state: ";
    assert_eq!(quota(empty), minute);
}

#[test]
fn limit_accepts_on_unavailable() {
    let on = |keys: &str| {
        limits(&format!("rate_limit: {{unit: day, requests_per_unit: 1{keys}}}"))[0].on_unavailable
    };
    assert_eq!(on(""), OnUnavailable::Error);
    assert_eq!(on(", on_unavailable: "), OnUnavailable::Error);
    assert_eq!(on(", on_unavailable: error"), OnUnavailable::Error);
    assert_eq!(on(", on_unavailable: deny"), OnUnavailable::Deny);
    assert_eq!(on(", on_unavailable: allow"), OnUnavailable::Allow);
    assert_eq!(on(", on_unavailable: local"), OnUnavailable::Local);
}

#[test]
fn a_descriptor_may_have_several_limits() {
    let all = limits(
        "shadow_mode: true, metadata: {x: }, rate_limits: [{unit: second, requests_per_unit: 5}, \
         {window: 15s, name: slow, algorithm: token_bucket, requests_per_unit: 9}]",
    );
    let [first, second] = &all[..] else { panic!("{all:?}") };
    assert_eq!(first.bound, Bound::Limited(Quota::per_unit(5, Unit::Second)));
    assert_eq!((first.name.as_deref(), second.name.as_deref()), (None, Some("slow")));
    for (limit, path) in [(first, "d.a[0]"), (second, "d.a[1]")] {
        assert!(limit.shadow && &*limit.path == path, "{limit:?}");
        assert_eq!(limit.metadata.as_deref().map(Map::len), Some(1));
    }
    assert!(limits("rate_limits: []").is_empty());
    assert!(limits("rate_limits: ").is_empty());
    let sixteen = "{unit: day}, ".repeat(16);
    assert_eq!(limits(&format!("rate_limits: [{sixteen}]")).len(), 16);
}

const LEAF: &str = "
domain: d
descriptors:
- key: route
  descriptors:
  - {key: ip, value: '10.*', limit: login, quota_mode: true, metadata: {x: 1}}
- {key: all, limit: global}
";

#[test]
fn leaf_may_reference_named_limit() {
    let rules = named();
    let loaded = read_with(LEAF, &rules).unwrap();
    let login = find_limit(&loaded, "d", &[("route", "/a"), ("ip", "10.0.0.1")]).unwrap();
    let minute = Quota { algorithm: Algorithm::SlidingWindow, ..Quota::per_unit(5, Unit::Minute) };
    assert_eq!(login.bound, Bound::Limited(minute));
    let by = &login.named.as_ref().unwrap().by;
    assert_eq!(by.iter().map(|key| &**key).collect::<Vec<_>>(), ["ip", "route"]);
    assert_eq!(&*login.named.as_ref().unwrap().name, "login");
    assert_eq!((login.name.as_deref(), &*login.path), (Some("login"), "d.route.ip_10.*"));
    assert!(login.quota_mode && !login.shadow && login.metadata.is_some());
    let global = find_limit(&loaded, "d", &[("all", "x")]).unwrap();
    assert!(global.shadow && global.named.as_ref().unwrap().by.is_empty());
}

#[test]
fn invalid_named_limit_reference_is_rejected() {
    let rules = named();
    let report = |keys: &str| read_with(&descriptor(keys), &rules).unwrap_err();
    for (keys, expected) in [
        ("{key: a, limit: logn}", "a.yaml:3:19: descriptors[0].limit: …`logn`…`login`…"),
        ("{key: a, limit: other}", "a.yaml:3:19: descriptors[0].limit: …`other`…global, login"),
        ("{key: route, limit: login}", "a.yaml:3:23: descriptors[0].limit: …`login`…`ip`…"),
    ] {
        assert_matches(&report(keys), expected);
    }
    let both = report("{key: a, limit: login, descriptors: [{key: ip}, {key: route}]}");
    assert_matches(&both, "…`ip`…`route`…");
    let none = read_with(&descriptor("{key: a, limit: x}"), &Rules::default()).unwrap_err();
    assert_matches(&none, "…`x`…`limits`…");
}

#[test]
fn unresolvable_named_limit_is_noted() {
    let loaded = read_text(LEAF).unwrap();
    let notes: Vec<_> = loaded.notes.iter().map(|note| (note.line, &*note.path)).collect();
    let expected = [(6, "descriptors[0].descriptors[0].limit"), (7, "descriptors[1].limit")];
    assert_eq!(notes, expected);
}

#[test]
fn file_sets_domain_options() {
    let options = |text: &str| read_text(text).unwrap().domains[0].2;
    assert_eq!(options("domain: d"), limit::Options::default());
    let headers = Some(HeaderStyle::XRateLimitEpoch);
    let all = options("domain: d\natomic: yes\nresponse_headers: x-ratelimit-epoch");
    assert_eq!(all, limit::Options { atomic: true, headers });
    // In the reference's YAML, `off` is no text.
    let off = options("domain: d\natomic: no\nresponse_headers: off");
    assert_eq!(off, limit::Options { atomic: false, headers: Some(HeaderStyle::Off) });
    assert_eq!(options("domain: d\natomic: \nresponse_headers: "), limit::Options::default());
}

#[test]
fn conflicting_domain_options_are_rejected() {
    let merge = Options { merge_domains: true };
    let file_with = |keys: &str| format!("domain: d\n{keys}");
    let (atomic, style) = (file_with("atomic: true"), file_with("response_headers: draft-11"));
    let loaded = read_all(&[&file_with(""), &atomic, &style, &atomic], merge).unwrap();
    let headers = Some(HeaderStyle::Draft11);
    assert_eq!(loaded.domains[0].2, limit::Options { atomic: true, headers });
    let (not, other) = (file_with("atomic: false"), file_with("response_headers: off"));
    let report = read_all(&[&atomic, &style, &not, &other], merge).unwrap_err();
    let [first, second] = report.lines().collect::<Vec<_>>()[..] else { panic!("{report}") };
    assert_matches(first, "2.yaml:2:9: atomic: …`atomic: false`…`atomic: true`…0.yaml:2…");
    assert_matches(second, "3.yaml:2:19: response_headers: …off`…1.yaml:2…");
}

/// Extra keys for descriptor `a`, each with its one error.
const INVALID: &str = "
rate_limit: {unit: day, algorithm: bucket} => 3:47: descriptors[0].rate_limit.algorithm: …bucket…
rate_limit: {unit: day, algorithm: bucket, burst: 5} => 3:47: descriptors[0].rate_limit.algorithm: …bucket…
rate_limit: {unit: day, burst: 5} => 3:43: descriptors[0].rate_limit.burst: …burst…
rate_limit: {unit: day, algorithm: token_bucket, burst: 0} => 3:68: descriptors[0].rate_limit.burst: …
rate_limit: {unit: day, algorithm: token_bucket, burst: x} => 3:68: descriptors[0].rate_limit.burst: error loading config file: …x…
rate_limit: {unit: second, algorithm: token_bucket, requests_per_unit: 1000000001} => 3:83: descriptors[0].rate_limit.requests_per_unit: …
rate_limit: {unit: day, window: 15s} => 3:31: descriptors[0].rate_limit.unit: …window…
rate_limit: {window: 15s, unit_multiplier: 2} => 3:55: descriptors[0].rate_limit.unit_multiplier: …window…
rate_limit: {window: 15} => 3:33: descriptors[0].rate_limit.window: …15…
rate_limit: {window: 366d} => 3:33: descriptors[0].rate_limit.window: …366d…
rate_limit: {unit: day, unit_multiplier: 0} => 3:53: descriptors[0].rate_limit.unit_multiplier: …0…
rate_limit: {unit: year, unit_multiplier: 2} => 3:54: descriptors[0].rate_limit.unit_multiplier: …730d…
rate_limit: {unit_multiplier: 2} => 3:12: descriptors[0].rate_limit.unit: invalid rate limit unit ''
rate_limit: {unit: day, penalty: {max: 0s}} => 3:51: descriptors[0].rate_limit.penalty.max: …0s…
rate_limit: {unit: day, penalty: {}} => 3:45: descriptors[0].rate_limit.penalty.max: …max…
rate_limit: {unit: day, penalty: {mx: 1s}} => 3:46: descriptors[0].rate_limit.penalty.mx: config error, unknown key 'mx'
rate_limit: {unit: day, penalty: 5m} => 3:45: descriptors[0].rate_limit.penalty: …5m…
rate_limit: {unit: day, on_unavailable: pass} => 3:52: descriptors[0].rate_limit.on_unavailable: …pass…
rate_limit: {unlimited: true, on_unavailable: deny} => 3:58: descriptors[0].rate_limit.on_unavailable: should not specify rate limit on_unavailable when unlimited
rate_limit: {unit: day, initial_state: warm} => 3:51: descriptors[0].rate_limit.initial_state: …warm…
rate_limit: {unit: day, mode: auto, algorithm: sliding_window, initial_state: exhausted} => 3:42: descriptors[0].rate_limit.mode: …
rate_limit: {unlimited: true, initial_state: exhausted} => 3:57: descriptors[0].rate_limit.initial_state: should not specify rate limit initial_state when unlimited
rate_limit: {unit: day, cold_start: exhausted} => 3:36: descriptors[0].rate_limit.cold_start: …unknown key…
rate_limit: {unit: day, initial_state: spent} => 3:51: descriptors[0].rate_limit.initial_state: …`exhausted`…
on_unavailable: deny => 3:12: descriptors[0].on_unavailable: …on_unavailable…
rate_limit: {unlimited: true, window: 1s} => 3:50: descriptors[0].rate_limit.window: should not specify rate limit window when unlimited
rate_limit: {unlimited: true, algorithm: fixed_window} => 3:53: descriptors[0].rate_limit.algorithm: should not specify rate limit algorithm when unlimited
rate_limit: {unit: day}, rate_limits: [{unit: day}] => 3:37: descriptors[0].rate_limits: …rate_limit…
rate_limit: {unit: day}, limit: x => 3:44: descriptors[0].limit: …rate_limit…
rate_limits: [{unit: day}], limit: x => 3:47: descriptors[0].limit: …rate_limits…
rate_limits: {unit: day} => 3:12: descriptors[0].rate_limits: error loading config file: …mapping…
rate_limits: [5] => 3:26: descriptors[0].rate_limits[0]: config error, yaml file contains list of type other than map: 5
rate_limits: [{unit: day}, {unlimited: true}] => 3:51: descriptors[0].rate_limits[1].unlimited: …
rate_limits: [{unit: day, name: b}, {unit: week, replaces: [{name: b}]}] => 3:79: descriptors[0].rate_limits[1].replaces[0].name: replaces should not contain name of same descriptor
rate_limits: [{unit: dya}] => 3:33: descriptors[0].rate_limits[0].unit: invalid rate limit unit 'dya'
limit: {name: x} => 3:12: descriptors[0].limit: error loading config file: …mapping…
algorithm: token_bucket => 3:12: descriptors[0].algorithm: …algorithm…
";

#[test]
fn invalid_extensions_are_rejected_with_position() {
    for line in INVALID.lines().skip(1) {
        let (keys, expected) = line.split_once(" => ").unwrap();
        assert_error(&descriptor(&format!("{{key: a, {keys}}}")), expected);
    }
    let seventeen = "{unit: day}, ".repeat(17);
    let text = descriptor(&format!("{{key: a, rate_limits: [{seventeen}]}}"));
    assert_error(&text, "3:12: descriptors[0].rate_limits: …16…17");
    assert_error("domain: d\natomic: 1", "2:9: atomic: error loading config file: …1…");
    assert_error("domain: d\nresponse_headers: on", "2:19: response_headers: …`draft-11`…");
    assert_error("domain: d\nburst: 5", "2:1: burst: …");
}
