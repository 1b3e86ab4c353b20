//! The validation behind `tollgate check --env`: the variables, and the files that they name.

use super::settings::{Settings, read};
use super::variables::{Effect, variables};
use crate::{Config, InspectHost, Issue, Remedy, Report, ratelimit};

/// The variable that sets each key that [`InspectHost`] can name.
const VARIABLE_BY_KEY: [(&str, &str); 9] = [
    ("node.data_dir", "TOLLGATE_DATA_DIR"),
    ("cluster.data_dir", "TOLLGATE_DATA_DIR"),
    ("cluster.listen", "TOLLGATE_MEMBERS"),
    ("listeners.grpc.address", "GRPC_HOST"),
    ("listeners.grpc.socket", "GRPC_UDS"),
    ("listeners.grpc.tls", "GRPC_SERVER_TLS_CERT"),
    ("listeners.http.address", "HOST"),
    ("listeners.admin.address", "DEBUG_HOST"),
    ("telemetry.ratelimit_prometheus.address", "PROMETHEUS_ADDR"),
];

/// Validates the environment as a node would read it, and returns the warnings.
///
/// # Errors
/// The invalid variables, or else the errors in the rate-limit files.
pub fn check(
    env: impl Fn(&str) -> Option<String>,
    inspect_host: InspectHost,
) -> Result<Vec<Issue>, Report> {
    let settings = read(&env)?;
    let Settings { config, xds, .. } = &settings;
    let mut warnings = match xds {
        None => file_warnings(config)?,
        Some(xds) => super::xds::tls_warning(xds).into_iter().collect(),
    };
    let open = config.listeners.open_to_all(Remedy::Environment).into_iter();
    warnings.extend(open.map(|(_, warning)| Issue::with_file("TOLLGATE_ALLOW_FROM", warning)));
    warnings.extend(config.listeners.warning().map(|it| Issue::with_file("DEBUG_HOST", it)));
    warnings.extend(inspect_host(config).into_iter().map(|problem| {
        let variable = VARIABLE_BY_KEY.iter().find(|(key, _)| Some(*key) == problem.key);
        Issue::with_file(variable.map_or("environment", |(_, name)| name), problem.message)
    }));
    let ignored = super::ignored(&env);
    for variable in variables().filter(|it| env(it.name).is_some_and(|value| !value.is_empty())) {
        let reason = match variable.effect {
            Effect::Ignored(reason) => Some(reason),
            _ if ignored.contains(&variable.name) => {
                Some("the mapper file is unreadable or has no response-time `scale` of 1 or 0.001")
            }
            Effect::Honoured(_) => unused_reason(variable.name, &settings),
        };
        let issue = |reason| {
            Issue::with_file(variable.name, format!("this variable has no effect because {reason}"))
        };
        warnings.extend(reason.map(issue));
    }
    Ok(warnings)
}

/// A missing directory is only a warning: a sidecar may create it after the node has started.
fn file_warnings(config: &Config) -> Result<Vec<Issue>, Report> {
    let dir = runtime_dir(config);
    let files = ratelimit::files(&config.ratelimit_files);
    if !dir.exists() && files.iter().all(|file| *file == dir) {
        return Ok(vec![dir_warning(config, "does not exist, so all rate-limit requests fail")]);
    }
    let loaded = config.read_files()?;
    Ok(if loaded.domains.is_empty() { vec![no_files_warning(config)] } else { loaded.notes })
}

/// The warning for a configuration from the environment that has no domains.
pub fn no_files_warning(config: &Config) -> Issue {
    dir_warning(config, "has no rate-limit files, so nothing is limited")
}

fn dir_warning(config: &Config, problem: &str) -> Issue {
    let message = format!("directory `{}` {problem}", runtime_dir(config).display());
    Issue::with_file("RUNTIME_ROOT", message)
        .with_help("files are read from RUNTIME_ROOT/RUNTIME_SUBDIRECTORY/RUNTIME_APPDIRECTORY")
}

fn runtime_dir(config: &Config) -> std::path::PathBuf {
    config.ratelimit_files.iter().flat_map(|source| ratelimit::dirs(source)).take(1).collect()
}

/// The supported variables that are set, but do nothing because of the others.
pub fn unused(env: impl Fn(&str) -> Option<String>) -> Vec<&'static str> {
    let Ok(settings) = read(&env) else { return Vec::new() };
    let is_set = |name: &&str| env(name).is_some_and(|value| !value.is_empty());
    let names = variables().map(|variable| variable.name).filter(is_set);
    names.filter(|name| unused_reason(name, &settings).is_some()).collect()
}

/// Why a supported variable does nothing with these settings.
fn unused_reason(name: &str, Settings { config, xds, .. }: &Settings) -> Option<&'static str> {
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let (listeners, telemetry) = (&config.listeners, &config.telemetry);
    let has_headers = config.responses.headers == tollgate_core::limit::HeaderStyle::RateLimit;
    let rules: [(&[&str], bool, &str); 10] = [
        (
            &["LIMIT_REQUEST_LIMIT_", "LIMIT_REQUEST_REMAINING_", "LIMIT_REQUEST_RESET_"],
            config.responses.extra_headers.request.is_none(),
            "`LIMIT_REQUEST_HEADERS_ENABLED` is not true",
        ),
        (
            &["YEAR_RATE_LIMIT_START_MONTH"],
            config.responses.calendar_year.is_none(),
            "USE_CALENDAR_YEAR_RATE_LIMIT is not true",
        ),
        (&["RUNTIME_"], xds.is_some(), "the limits come from an xDS server"),
        (&["CONFIG_GRPC_XDS_", "XDS_"], xds.is_none(), "CONFIG_TYPE is not GRPC_XDS_SOTW"),
        (
            &["CONFIG_GRPC_XDS_CLIENT_TLS_", "CONFIG_GRPC_XDS_SERVER_TLS_"],
            xds.as_ref().is_some_and(|xds| xds.tls.is_none()),
            "CONFIG_GRPC_XDS_SERVER_USE_TLS is not true",
        ),
        (&["GRPC_SERVER_TLS_"], listeners.decide_tls.is_none(), "GRPC_SERVER_USE_TLS is not true"),
        (&["GRPC_HOST", "GRPC_PORT"], listeners.decide_socket.is_some(), "GRPC_UDS is set"),
        (
            &["LIMIT_LIMIT_HEADER", "LIMIT_REMAINING_HEADER", "LIMIT_RESET_HEADER"],
            !has_headers,
            "LIMIT_RESPONSE_HEADERS_ENABLED is not true",
        ),
        (
            &["STATSD_", "STATS_FLUSH_INTERVAL", "EXTRA_TAGS", "USE_DOG_STATSD_MOGRIFIERS"],
            telemetry.statsd.is_none(),
            "statsd is disabled",
        ),
        (
            &["PROMETHEUS_"],
            telemetry.ratelimit_prometheus.is_none(),
            "the Prometheus listener is disabled",
        ),
    ];
    let found = rules.into_iter().find(|(names, is_unused, _)| *is_unused && has_prefix(names));
    found.map(|(.., reason)| reason)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The warnings or errors for a directory with these files.
    fn checked(files: &[(&str, &str)], set: &[(&str, &str)]) -> Result<String, String> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let env = |name: &str| match name {
            "RUNTIME_ROOT" => Some(root.path().display().to_string()),
            "TOLLGATE_ALLOW_FROM" => Some("127.0.0.1".to_owned()),
            _ => set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()),
        };
        let warnings = check(env, |_| Vec::new()).map_err(|report| report.to_string())?;
        Ok(warnings.iter().map(Issue::to_line).collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn runtime_files_are_checked() {
        assert_eq!(checked(&[("config/a.yaml", "domain: d")], &[]), Ok(String::new()));
        assert_eq!(checked(&[("config.yaml", "domain: d")], &[]), Ok(String::new()));
        let [missing, empty] = [&[][..], &[("config/.keep", "")]].map(|files| {
            let warning = checked(files, &[]).unwrap();
            assert!(warning.starts_with("RUNTIME_ROOT: "), "{warning}");
            warning.split_once("/config`").unwrap().1.to_owned()
        });
        assert_ne!(missing, empty);
        let twice = [("config/a.yaml", "domain: d"), ("config/team/b.yaml", "domain: d")];
        assert!(checked(&twice, &[]).unwrap_err().contains("duplicate domain"));
        assert_eq!(checked(&twice, &[("MERGE_DOMAIN_CONFIG", "true")]), Ok(String::new()));
    }

    #[test]
    fn variables_without_effect_are_named() {
        for name in [
            "CACHE_KEY_PREFIX",
            "LIMIT_REQUEST_LIMIT_HEADER",
            "GRPC_SERVER_TLS_CERT",
            "CONFIG_GRPC_XDS_SERVER_URL",
            "LIMIT_LIMIT_HEADER",
        ] {
            let warnings = checked(&[("config.yaml", "domain: d")], &[(name, "true")]).unwrap();
            assert!(warnings.starts_with(&format!("{name}: ")), "{warnings}");
        }
    }
}
