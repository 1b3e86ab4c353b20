//! Tests of parsing and validating `tollgate.yaml`.

use std::fs;

use proptest::prelude::*;
use tollgate_admin_api::role::PermissionSet;
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Entry;
use tollgate_core::hit_stats::NEAR_LIMIT_RATIO;
use tollgate_core::limit::{
    Algorithm, Bound, ColdStartMode, HeaderStyle, Limit, OnUnavailable, Penalty, Quota, Unit,
};
use tollgate_listen::drain::ConnectionAge;
use tollgate_proto::ratelimit::HeaderNames;

use crate::validate::testing::{assert_issues, errors_in};
use crate::*;

fn parsed(text: &str) -> Result<Config, Report> {
    Config::parse("a.yaml", text, Path::new(""))
}

fn valid(text: &str) -> Config {
    parsed(text).unwrap_or_else(|report| panic!("{report}"))
}

fn find_limit<'a>(config: &'a Config, entries: &[(&str, &str)]) -> Option<&'a Limit> {
    let entries: Vec<_> = entries.iter().map(|&(key, value)| Entry { key, value }).collect();
    config.limits.find(&entries, |_| ())?.node.limits.first()
}

#[test]
fn an_empty_file_is_every_default() {
    let config = valid("");
    let expected = Listeners {
        lease_from: Vec::new(),
        decide: "127.0.0.1:8081".parse().ok(),
        decide_allow_from: Vec::new(),
        decide_socket: None,
        decide_tls: None,
        decide_age: ConnectionAge {
            max: Some(Duration::from_secs(86_400)),
            grace: Some(Duration::from_secs(3_600)),
        },
        decide_anonymous: true,
        http_anonymous: true,
        decide_permissions: PermissionSet::NONE,
        http: "127.0.0.1:8080".parse().ok(),
        http_allow_from: Vec::new(),
        http_tls: None,
        http_permissions: PermissionSet::NONE,
        authorizing_proxies: Vec::new(),
        passes_reserved_headers: false,
        certificate_header: None,
        admin: "127.0.0.1:6070".parse().unwrap(),
        admin_allow_from: Vec::new(),
        admin_hosts: Vec::new(),
        admin_tls: None,
        admin_roles: Vec::new(),
        edge: None,
        edge_listener: EdgeListenerConfig::default(),
        edge_others: Vec::new(),
        edge_connection: EdgeConnectionConfig { head_bytes_max: 32 << 10, log: None },
        edge_token: None,
        tokens_file: None,
    };
    assert_eq!(config.listeners, expected);
    assert_eq!(
        config.node,
        Node {
            workers: None,
            drain_notice: Duration::from_secs(5),
            drain_timeout: Duration::from_secs(10),
            data: None,
            requires_data: None
        }
    );
    let Ledger { keys_max, bytes_max, reservations_max, .. } = config.ledger;
    assert_eq!((keys_max, bytes_max, reservations_max), (11_184_810, 512 << 20, 100_000));
    assert_eq!(config.bounds.descriptors_max, 100);
    assert_eq!(config.bounds.value_bytes_max, 8_192);
    assert_eq!(config.telemetry.log_level, LogLevel::Info);
    assert!(config.ratelimit_files.is_empty());
    assert_eq!(
        (config.responses.clone(), config.merge_domains),
        (ResponseOptions::default(), false)
    );
    assert_eq!(config.responses.near_limit_ratio, NEAR_LIMIT_RATIO);
    assert!(config.domains().unwrap().is_empty());
}

#[test]
fn every_section_is_parsed() {
    let config = valid(
        "
node: {workers: 4}
listeners: {grpc: {address: '127.0.0.1:0'}, http: {address: '127.0.0.1:0'}}
bounds: {max_descriptors: 7, max_entries: 5, max_key_size: 10, max_value_size: 1KiB,
  max_domain_size: 20B, max_message_size: 2MiB, max_in_flight_size: 3MiB}
counter_store: {max_counters: 5000, max_size: 4194304, max_reservations: 0}
telemetry: {log_format: json, log_level: warn}
ratelimit: {shadow_mode: true, quota_mode: true, merge_domains: true, unit_multiplier: never,
  response_headers: draft-11, header_names: {limit: X-Most}, dynamic_metadata: true, near_limit_ratio: 1}
",
    );
    assert_eq!(config.node.workers, NonZeroUsize::new(4));
    assert_eq!(config.listeners.http.map(|http| http.port()), Some(0));
    let expected = SizeLimits {
        descriptors_max: 7,
        entries_max: 5,
        key_bytes_max: 10,
        value_bytes_max: 1_024,
        domain_bytes_max: 20,
        message_bytes_max: 2 << 20,
        in_flight_bytes_max: 3 << 20,
    };
    assert_eq!(config.bounds, expected);
    let Ledger { keys_max, bytes_max, reservations_max, .. } = config.ledger;
    assert_eq!((keys_max, bytes_max, reservations_max), (5_000, 4 << 20, 0));
    let expected = Telemetry {
        log_format: LogFormat::Json,
        log_level: LogLevel::Warn,
        statsd: None,
        ratelimit_prometheus: None,
    };
    assert_eq!(config.telemetry, expected);
    let expected = ResponseOptions {
        modes: Modes { shadow: true, quota: true },
        calendar_month: false,
        calendar_week: None,
        calendar_year: None,
        headers: HeaderStyle::Draft11,
        header_names: HeaderNames { limit: "X-Most".into(), ..HeaderNames::default() },
        extra_headers: Default::default(),
        dynamic_metadata: true,
        sanitizes_metric_dots: false,
        near_limit_ratio: 1.0,
        unit_multiplier: crate::UnitMultiplier::Never,
    };
    assert_eq!((config.responses, config.merge_domains), (expected, true));
}

#[test]
fn every_header_style_is_parsed() {
    for (name, style) in [
        ("off", HeaderStyle::Off),
        ("ratelimit", HeaderStyle::RateLimit),
        ("x-ratelimit", HeaderStyle::XRateLimit),
        ("x-ratelimit-epoch", HeaderStyle::XRateLimitEpoch),
        ("draft-11", HeaderStyle::Draft11),
    ] {
        let config = valid(&format!("ratelimit: {{response_headers: {name}}}"));
        assert_eq!(config.responses.headers, style, "{name}");
    }
}

#[test]
fn named_limit_matches_keys_in_order() {
    let config = valid(
        "
limits:
  login: {by: [ip, route], limit: 5, window: 1m30s, shadow: true, on_unavailable: local, initial_state: exhausted}
  global: {by: [], limit: 0, window: 500ms}
",
    );
    let login =
        find_limit(&config, &[("limit", "login"), ("ip", "1.2.3.4"), ("route", "/a")]).unwrap();
    let Bound::Limited(quota) = login.bound else { panic!("{login:?}") };
    assert_eq!((quota.limit, quota.window.nanos()), (5, 90_000_000_000));
    assert_eq!(login.name.as_deref(), Some("login"));
    assert_eq!(&*login.path, "tollgate.limit_login.ip.route");
    assert!(login.shadow && !login.quota_mode);
    assert_eq!(login.on_unavailable, OnUnavailable::Local);
    assert_eq!(quota.cold_start, ColdStartMode::Spent);
    for other in [
        &[("limit", "login")][..],
        &[("limit", "login"), ("ip", "x")],
        &[("limit", "login"), ("route", "x"), ("ip", "x")],
        &[("limit", "other"), ("ip", "x"), ("route", "x")],
    ] {
        assert_eq!(find_limit(&config, other), None, "{other:?}");
    }
    let global = find_limit(&config, &[("limit", "global")]).unwrap();
    assert_eq!(&*global.path, "tollgate.limit_global");
    let domains = config.domains().unwrap();
    assert_eq!(&*domains[0].0, NAMED_DOMAIN);
}

fn quota(limit: &str) -> Quota {
    let config = valid(&format!("limits: {{a: {limit}}}"));
    match find_limit(&config, &[("limit", "a")]).unwrap().bound {
        Bound::Limited(quota) => quota,
        Bound::Unlimited => panic!("{limit} is unlimited"),
    }
}

#[test]
fn default_algorithm_follows_the_syntax() {
    let minute = Quota::per_unit(600, Unit::Minute);
    assert_eq!(quota("{limit: 600, window: 60s}"), minute);
    assert_eq!(quota("{rate: 600/m, algorithm: fixed_window}"), minute);
    let bucket = |burst| Quota { algorithm: Algorithm::TokenBucket { burst }, ..minute };
    assert_eq!(quota("{rate: 600/m}"), bucket(600));
    assert_eq!(quota("{rate: 600/60s, burst: 60}"), bucket(60));
    assert_eq!(quota("{limit: 600, window: 1m, algorithm: token_bucket, burst: 9}"), bucket(9));
    let sliding = Quota { algorithm: Algorithm::SlidingWindow, ..minute };
    assert_eq!(quota("{rate: 600/m, algorithm: sliding_window}"), sliding);
    let odd = quota("{rate: 100/15s}");
    assert_eq!((odd.limit, odd.window.nanos()), (100, 15_000_000_000));
}

#[test]
fn a_penalty_is_the_longest_wait() {
    let quota = quota("{rate: 1/s, penalty: {max: 5m}}");
    assert_eq!(quota.penalty, Some(Penalty::back_off(std::time::Duration::from_secs(300))));
}

/// Files, each with its one error.
const INVALID: &str = r#"
- a => 1:1: : list
node: {workers: 1025} => 1:17: node.workers: 0, 1024, 1025
bounds: {max_entries: 0} => 1:23: bounds.max_entries: 1, 256, 0
bounds: {max_value_size: 2MiB} => 1:26: bounds.max_value_size: 1, 1MiB, 2MiB
counter_store: {max_counters: 1} => 1:31: counter_store.max_counters: 1000, 1000000000, 1
counter_store: {max_reservations: 10000001} => 1:35: counter_store.max_reservations: 0, 10000000, 10000001
counter_store: {max_size: 1XB} => 1:27: counter_store.max_size: 1XB
listeners: {http: {address: localhost}} => 1:29: listeners.http.address: localhost
telemetry: {log_level: loud} => 1:24: telemetry.log_level: `trace`, loud
ratelimit_files: [''] => 1:19: ratelimit_files[0]: `ratelimit_files`
limits: {a: {limit: 1, window: 0s}} => 1:32: limits.a.window: 1ms, 365d, 0s
limits: {a: {limit: 1, window: 366d}} => 1:32: limits.a.window: 1ms, 365d, 366d
limits: {a: {limit: 1, window: 60}} => 1:32: limits.a.window: 60
limits: {a: {limit: 1, window: 1s, by: [b, '']}} => 1:44: limits.a.by[1]: `by`
limits: {a: {limit: 1, window: 1s, by: [b, c, b]}} => 1:47: limits.a.by[2]: `b`
limits: {a: {limit: 1, window: 1s, by: ['b*']}} => 1:41: limits.a.by[0]: `b*`
limits: {a: {limit: 1}} => 1:10: limits.a.window: `window`
limits: {a: {limit: 1, window: 1s, brust: 2}} => 1:36: limits.a.brust: `brust`
limits: {a: {limit: 1, window: 1s, burst: 2}} => 1:43: limits.a.burst: `burst`, `algorithm: token_bucket`
limits: {a: {rate: 1/s, algorithm: sliding_window, burst: 2}} => 1:59: limits.a.burst: `burst`, `algorithm: token_bucket`
limits: {a: {rate: 1/s, burst: 0}} => 1:32: limits.a.burst: 0
limits: {a: {rate: 1/365d, burst: 101}} => 1:35: limits.a.burst: 101, 100
limits: {a: {rate: 1000000001/s}} => 1:20: limits.a.rate: 1000000000
limits: {a: {limit: 1000001, window: 1ms, algorithm: token_bucket}} => 1:21: limits.a.limit: 1000000000
limits: {a: {rate: 1/0s}} => 1:20: limits.a.rate: 1ms, 365d, 0s
limits: {a: {rate: 600}} => 1:20: limits.a.rate: 600
limits: {a: {rate: 600/moment}} => 1:20: limits.a.rate: 600/moment
limits: {a: {rate: 1/s, limit: 1, window: 1s}} => 1:32: limits.a.limit: `rate`, `limit`
limits: {a: {rate: 1/s, window: 1s}} => 1:33: limits.a.window: `rate`, `window`
limits: {a: {window: 1s}} => 1:10: limits.a.limit: `limit`
limits: {a: {by: [b]}} => 1:10: limits.a: `a`, rate
limits: {a: {rate: 1/s, algorithm: bucket, burst: 2}} => 1:36: limits.a.algorithm: `token_bucket`, bucket
limits: {a: {rate: 1/s, penalty: {max: 999ms}}} => 1:40: limits.a.penalty.max: 1s, 365d, 999ms
limits: {a: {rate: 1/s, penalty: {}}} => 1:25: limits.a.penalty.max: `max`
limits: {a: {rate: 1/s, penalty: 5m}} => 1:34: limits.a.penalty: 5m
ratelimit: {near_limit_ratio: 0} => 1:31: ratelimit.near_limit_ratio: 0
ratelimit: {header_names: {reset: 'a b'}} => 1:35: ratelimit.header_names.reset: a b
ratelimit: {near_limit_ratio: 1.1} => 1:31: ratelimit.near_limit_ratio: 1.1
ratelimit: {near_limit_ratio: .nan} => 1:31: ratelimit.near_limit_ratio: NaN
ratelimit: {near_limit_ratio: much} => 1:31: ratelimit.near_limit_ratio: much
ratelimit: {response_headers: draft} => 1:31: ratelimit.response_headers: `draft-11`, draft
limits: {A: {limit: 1, window: 1s}} => 1:10: limits.A: 64
limits: {'': {limit: 1, window: 1s}} => 1:10: limits[""]: 64
"#;

#[test]
fn invalid_values_report_their_position() {
    for line in INVALID.lines().skip(1) {
        let (text, expected) = line.split_once(" => ").unwrap();
        assert_issues(&errors_in(text), &[expected]);
    }
    let long = "x".repeat(65);
    assert_eq!(errors_in(&format!("limits: {{{long}: {{limit: 1, window: 1s}}}}")).len(), 1);
}

#[test]
fn overlapping_listener_addresses_are_refused() {
    let listeners = |decide: &str, http: &str| {
        format!(
            "listeners: {{grpc: {{address: '{decide}', anonymous: true}}, \
             http: {{address: '{http}', anonymous: true}}}}"
        )
    };
    for (decide, http) in [
        ("127.0.0.1:80", "127.0.0.1:80"),
        ("0.0.0.0:80", "127.0.0.1:80"),
        ("[::]:80", "127.0.0.1:80"),
        ("[::1]:80", "0.0.0.0:80"),
    ] {
        let expected = format!("listeners.http.address: {http}, `grpc`, {decide}");
        assert_issues(&errors_in(&listeners(decide, http)), &[expected]);
    }
    for (decide, http) in [
        ("127.0.0.1:80", "127.0.0.1:81"),
        ("127.0.0.1:80", "127.0.0.2:80"),
        ("127.0.0.1:0", "127.0.0.1:0"),
    ] {
        valid(&listeners(decide, http));
    }
    // With a default, too.
    assert_eq!(errors_in("listeners: {http: {address: '127.0.0.1:8081'}}").len(), 1);
}

#[test]
fn unmatchable_limit_is_refused() {
    let text = "bounds: {max_entries: 2}\nlimits: {a: {by: [b, c], limit: 1, window: 1s}}\n";
    assert_issues(&errors_in(text), &["2:14: limits.a.by: `bounds.max_entries`, 2"]);
}

#[test]
fn decode_and_validation_errors_are_combined() {
    let text = "\
node: {workers: many}
listeners:
  grpc: {address: here}
  http: {address: '127.0.0.1:1', tsl: true}
limits:
  a: {limit: 1, window: 0s}
  B: {limit: x, window: 1s}
telemtry: {}
";
    let expected = [
        "1:17: node.workers: many",
        "3:19: listeners.grpc.address: here",
        "4:34: listeners.http.tsl: `tsl`",
        "6:25: limits.a.window: 1ms, 365d, 0s",
        "7:3: limits.B: `B`",
        "7:14: limits.B.limit: x",
        "8:1: telemtry: `telemtry`",
    ];
    assert_issues(&errors_in(text), &expected);
}

#[test]
fn paths_are_relative_and_must_exist() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("rules")).unwrap();
    fs::write(dir.path().join("rules").join("a.yaml"), "domain: d").unwrap();
    let path = dir.path().join("tollgate.yaml");
    fs::write(&path, "ratelimit_files: [rules]\nlimits: {a: {limit: 1, window: 1s}}").unwrap();
    let config = Config::load(&path).unwrap();
    assert_eq!(config.ratelimit_files, [dir.path().join("rules")]);
    let domains = config.domains().unwrap();
    let names: Vec<_> = domains.iter().map(|(name, ..)| &**name).collect();
    assert_eq!(names, ["d", "tollgate"]);

    fs::write(&path, "ratelimit_files:\n- none.yaml\n- rules\n- rules\n").unwrap();
    let report = Config::load(&path).unwrap_err();
    assert_issues(
        report.issues(),
        &["2:3: ratelimit_files[0]: none.yaml", "4:3: ratelimit_files[2]: rules"],
    );
}

#[test]
fn missing_file_is_reported() {
    let report = Config::load(Path::new("nowhere.yaml")).unwrap_err();
    let [issue] = report.issues() else { panic!("{report}") };
    assert_eq!((&*issue.source, issue.line), ("nowhere.yaml", 0));
}

#[test]
fn oversized_list_is_refused_early() {
    let limits: String =
        (0..10_001).map(|i| format!("  l{i}: {{limit: 1, window: 0s}}\n")).collect();
    assert_issues(&errors_in(&format!("limits:\n{limits}")), &["1:1: limits: 10000, 10001"]);
}

/// Every key with its default and a comment.
const EXAMPLE: &str = include_str!("../../../../docs/reference/config.example.yaml");

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in "(limits:\n)?\\PC{0,60}") {
        let _ = parsed(&text);
    }

    #[test]
    fn error_positions_stay_within_file(
        changes in prop::collection::vec((any::<prop::sample::Index>(), 0..12_usize, "[a-z:\\-{}\\[\\]'\"*&!#,. \n0-9]{0,8}"), 1..5)
    ) {
        let mut text = EXAMPLE.to_owned();
        for (at, length, new) in changes {
            let start = text.floor_char_boundary(at.index(text.len() + 1));
            let end = text.floor_char_boundary((start + length).min(text.len()));
            text.replace_range(start..end, &new);
        }
        if let Err(report) = parsed(&text) {
            let lines: Vec<&str> = text.split(['\n', '\r']).collect();
            let longest = lines.iter().map(|line| line.chars().count()).max().unwrap_or_default();
            for issue in report.issues() {
                prop_assert!(issue.line >= 1 && issue.line as usize <= lines.len(), "{}", issue);
                prop_assert!(issue.column >= 1 && issue.column as usize <= longest + 1, "{}", issue);
            }
        }
    }
}
