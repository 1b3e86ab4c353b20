//! Table tests of the configuration that variables produce, and of their errors.

use super::*;
use crate::{LogFormat, LogLevel};

fn env(set: &[(&'static str, &'static str)]) -> impl Fn(&str) -> Option<String> {
    let set = set.to_vec();
    move |name| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
}

fn settings(set: &[(&'static str, &'static str)]) -> Settings {
    read(env(set)).unwrap()
}

fn errors(set: &[(&'static str, &'static str)]) -> Vec<String> {
    let report = read(env(set)).unwrap_err();
    crate::environment::quoted_values(&report)
}

#[test]
fn empty_environment_gives_the_defaults() {
    let Settings { config, health, xds } = settings(&[]);
    assert_eq!(xds, None);
    let bare = Config::empty();
    // Unlike a file, the variables keep the addresses of envoyproxy/ratelimit.
    let open = crate::Listeners {
        decide: "[::]:8081".parse().ok(),
        http: "[::]:8080".parse().ok(),
        ..bare.listeners
    };
    assert_eq!(config.listeners, open);
    let logging = (config.telemetry.log_level, config.telemetry.log_format);
    assert_eq!(logging, (bare.telemetry.log_level, bare.telemetry.log_format));
    assert_eq!((config.responses.clone(), config.merge_domains), (bare.responses, false));
    assert_eq!(config.ratelimit_files, [Path::new("/srv/runtime_data/current/config.*")]);
    assert_eq!(config.domains().unwrap_err().issues().len(), 1);
    assert_eq!(health, HealthPolicy::Always);
}

#[test]
fn variables_set_listener_addresses() {
    for (set, [decide, http, admin]) in [
        (&[] as &[_], ["[::]:8081", "[::]:8080", "127.0.0.1:6070"]),
        (
            &[("PORT", "80"), ("GRPC_PORT", "81"), ("DEBUG_PORT", "82")],
            ["[::]:81", "[::]:80", "127.0.0.1:82"],
        ),
        (
            &[("HOST", "0.0.0.0"), ("GRPC_HOST", "localhost"), ("DEBUG_HOST", "")],
            ["127.0.0.1:8081", "0.0.0.0:8080", "[::]:6070"],
        ),
        (
            &[("HOST", "10.0.0.1"), ("GRPC_HOST", "[::1]"), ("DEBUG_HOST", "::1")],
            ["[::1]:8081", "10.0.0.1:8080", "[::1]:6070"],
        ),
    ] {
        let at = settings(set).config.listeners;
        let found = [at.decide, at.http, Some(at.admin)];
        let found = found.map(|address| address.unwrap().to_string());
        assert_eq!(found, [decide, http, admin], "{set:?}");
    }
}

#[test]
fn runtime_variables_locate_the_files() {
    for (root, subdirectory, app, expected) in [
        (Some("/data"), None, None, "/data/config.*"),
        (Some("/data/"), Some("ratelimit"), None, "/data/ratelimit/config.*"),
        (Some("/data"), Some("/ratelimit/"), Some("/limits"), "/data/ratelimit/limits.*"),
        (Some("here"), None, Some(""), "here"),
        (Some(""), None, None, "./config.*"),
        (None, Some("x"), None, "/srv/runtime_data/current/x/config.*"),
    ] {
        let env = |name: &str| {
            let value = match name {
                "RUNTIME_ROOT" => root,
                "RUNTIME_SUBDIRECTORY" => subdirectory,
                "RUNTIME_APPDIRECTORY" => app,
                _ => None,
            };
            value.map(ToOwned::to_owned)
        };
        let files = read(env).unwrap().config.ratelimit_files;
        assert_eq!(files, [Path::new(expected)]);
    }
    let files = settings(&[("RUNTIME_WATCH_ROOT", "false")]).config.ratelimit_files;
    assert_eq!(files, [Path::new("/srv/runtime_data/current/config/*")]);
}

#[test]
fn variables_set_response_options() {
    let config = settings(&[
        ("SHADOW_MODE", "1"),
        ("QUOTA_MODE", "t"),
        ("RESPONSE_DYNAMIC_METADATA", "T"),
        ("LIMIT_RESPONSE_HEADERS_ENABLED", "TRUE"),
        ("LIMIT_RESET_HEADER", "X-Reset"),
        ("MERGE_DOMAIN_CONFIG", "True"),
        ("NEAR_LIMIT_RATIO", "0.5"),
    ])
    .config;
    assert!(config.responses.modes.shadow && config.responses.modes.quota && config.merge_domains);
    assert!(config.responses.dynamic_metadata && config.responses.near_limit_ratio == 0.5);
    assert_eq!(config.responses.headers, HeaderStyle::RateLimit);
    let names = &config.responses.header_names;
    assert_eq!((&*names.limit, &*names.reset), ("RateLimit-Limit", "X-Reset"));
    for no in ["0", "f", "F", "false", "FALSE", "False"] {
        let config = settings(&[("SHADOW_MODE", no), ("LIMIT_RESPONSE_HEADERS_ENABLED", no)]);
        assert_eq!(config.config.responses, Config::empty().responses, "{no}");
    }
}

#[test]
fn variables_ask_for_extra_headers_and_sanitized_names() {
    let responses = settings(&[
        ("LIMIT_PER_UNIT_HEADERS_ENABLED", "true"),
        ("LIMIT_REQUEST_HEADERS_ENABLED", "true"),
        ("LIMIT_REQUEST_RESET_HEADER", "X-Reset"),
        ("SANITIZE_DESCRIPTOR_METRIC_DOTS", "true"),
    ])
    .config
    .responses;
    let names = HeaderNames { reset: "X-Reset".into(), ..HeaderNames::default() };
    assert_eq!(responses.extra_headers.request, Some(names));
    assert_eq!(responses.header_names, HeaderNames::default());
    assert!(responses.extra_headers.per_unit && responses.sanitizes_metric_dots);
}

#[test]
fn variables_set_log_options() {
    for (text, level) in [
        ("WARN", LogLevel::Warn),
        ("warning", LogLevel::Warn),
        ("Fatal", LogLevel::Error),
        ("debug", LogLevel::Debug),
    ] {
        let logging = settings(&[("LOG_LEVEL", text), ("LOG_FORMAT", "JSON")]).config.telemetry;
        assert_eq!((logging.log_level, logging.log_format), (level, LogFormat::Json));
    }
}

#[test]
fn health_can_wait_for_valid_config() {
    let health = settings(&[("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", "true")]).health;
    assert_eq!(health, HealthPolicy::OnceLoaded);
}

#[test]
fn all_errors_are_reported_at_once() {
    let set = [
        ("PORT", "http"),
        ("GRPC_PORT", "65536"),
        ("DEBUG_HOST", "example.org"),
        ("LOG_LEVEL", "loud"),
        ("LOG_FORMAT", "xml"),
        ("SHADOW_MODE", "yes"),
        ("QUOTA_MODE", ""),
        ("NEAR_LIMIT_RATIO", "nan"),
        ("CONFIG_TYPE", "GRPC_XDS_DELTA"),
        ("RUNTIME_WATCH_ROOT", "on"),
        ("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED", "2"),
        ("GRPC_SERVER_USE_TLS", "please"),
        ("GRPC_MAX_CONNECTION_AGE", "1d"),
        ("WEEK_RATE_LIMIT_RESET_DAY", "Mon"),
        ("YEAR_RATE_LIMIT_START_MONTH", "4"),
        ("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", "true"),
    ];
    let errors = errors(&set);
    for (name, _) in set {
        let prefix = format!("{name}: ");
        assert_eq!(errors.iter().filter(|line| line.starts_with(&prefix)).count(), 1, "{errors:?}");
    }
    assert_eq!(errors.len(), set.len());
    assert!(errors.contains(&"PORT: http".to_owned()), "{errors:?}");
}

#[test]
fn listeners_cannot_share_a_port() {
    assert_eq!(
        errors(&[("PORT", "8081"), ("DEBUG_PORT", "8081")]),
        [
            "PORT: [::]:8081 GRPC_PORT [::]:8081",
            "DEBUG_PORT: 127.0.0.1:8081 GRPC_PORT [::]:8081",
            "DEBUG_PORT: 127.0.0.1:8081 PORT [::]:8081",
        ]
    );
    settings(&[("PORT", "0"), ("GRPC_PORT", "0")]);
}
