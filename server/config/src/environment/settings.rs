//! Builds a node's configuration from the variables and reports all errors at once.

use std::path::{Path, PathBuf};

use tollgate_core::limit::HeaderStyle;
use tollgate_proto::ratelimit::HeaderNames;

use super::reader::EnvReader;
use super::variables::find;
use super::{counters, listeners, statistics, windows};
use crate::{Config, HealthPolicy, Report, excerpt, ratelimit, xds};

/// The settings read from the environment.
#[derive(Debug)]
pub struct Settings {
    /// The configuration.
    pub config: Config,
    /// When health checks start to pass.
    pub health: HealthPolicy,
    /// The xDS server, if limits do not come from files.
    pub xds: Option<xds::Settings>,
}

/// Reads all variables.
///
/// # Errors
/// Every value that is wrong, as `NAME: what is wrong`.
pub fn read(env: impl Fn(&str) -> Option<String>) -> Result<Settings, Report> {
    let mut vars = EnvReader::new(&env);
    let mut config = counters::read(&mut vars);
    listeners::read(&mut vars, &mut config);
    telemetry(&mut vars, &mut config);
    statistics::read(&mut vars, &mut config);
    response_options(&mut vars, &mut config);
    windows::read(&mut vars, &mut config.responses);
    let xds = source(&mut vars, &mut config);
    let health = health(&mut vars, xds.is_some());
    vars.finish(Settings { config, health, xds })
}

fn telemetry(vars: &mut EnvReader<'_>, config: &mut Config) {
    let telemetry = &mut config.telemetry;
    telemetry.log_level = vars.log_level("LOG_LEVEL").unwrap_or(telemetry.log_level);
    telemetry.log_format = vars.log_format("LOG_FORMAT").unwrap_or(telemetry.log_format);
}

fn response_options(vars: &mut EnvReader<'_>, config: &mut Config) {
    let mut flag = |name| vars.boolean(name).unwrap_or(false);
    config.merge_domains = flag("MERGE_DOMAIN_CONFIG");
    let options = &mut config.responses;
    options.modes.shadow = flag("SHADOW_MODE");
    options.modes.quota = flag("QUOTA_MODE");
    options.dynamic_metadata = flag("RESPONSE_DYNAMIC_METADATA");
    options.sanitizes_metric_dots = flag("SANITIZE_DESCRIPTOR_METRIC_DOTS");
    if flag("LIMIT_RESPONSE_HEADERS_ENABLED") {
        options.headers = HeaderStyle::RateLimit;
    }
    options.extra_headers.per_unit = flag("LIMIT_PER_UNIT_HEADERS_ENABLED");
    if flag("LIMIT_REQUEST_HEADERS_ENABLED") {
        options.extra_headers.request = Some(header_names(vars, "LIMIT_REQUEST"));
    }
    options.header_names = header_names(vars, "LIMIT");
    options.near_limit_ratio = vars.ratio("NEAR_LIMIT_RATIO").unwrap_or(options.near_limit_ratio);
}

fn header_names(vars: &mut EnvReader<'_>, prefix: &str) -> HeaderNames {
    let defaults = HeaderNames::default();
    let mut name = |part| vars.header_name(&format!("{prefix}_{part}_HEADER"));
    HeaderNames {
        limit: name("LIMIT").unwrap_or(defaults.limit),
        remaining: name("REMAINING").unwrap_or(defaults.remaining),
        reset: name("RESET").unwrap_or(defaults.reset),
    }
}

/// Unless forced, the reference listens only after the first xDS response; here health checks fail
/// until then.
fn health(vars: &mut EnvReader<'_>, is_xds: bool) -> HealthPolicy {
    let is_requested = vars.boolean("HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED") == Some(true);
    let is_forced = vars.boolean("FORCE_START_WITHOUT_INITIAL_CONFIG") == Some(true);
    if is_requested || (is_xds && !is_forced) {
        HealthPolicy::OnceLoaded
    } else {
        HealthPolicy::Always
    }
}

fn source(vars: &mut EnvReader<'_>, config: &mut Config) -> Option<xds::Settings> {
    let ignores_hidden = vars.boolean("RUNTIME_IGNOREDOTFILES") == Some(true);
    let has_siblings = vars.boolean("RUNTIME_WATCH_ROOT").unwrap_or(true);
    match vars.text("CONFIG_TYPE").as_deref() {
        None | Some("FILE") => {}
        Some("GRPC_XDS_SOTW") => return super::xds::settings(vars),
        Some(other) => {
            let found = excerpt(other);
            let message = format!("expected `FILE` or `GRPC_XDS_SOTW`, found `{found}`");
            vars.refuse("CONFIG_TYPE", message, "the default is `FILE`");
        }
    }
    let text = |name: &str| {
        let default = || find(name).map_or("", |variable| variable.default).to_owned();
        vars.text(name).unwrap_or_else(default)
    };
    let parts = ["RUNTIME_ROOT", "RUNTIME_SUBDIRECTORY", "RUNTIME_APPDIRECTORY"].map(text);
    let dir = join_dir(&parts);
    // Without a directory name there is no prefix to match siblings by.
    let is_named = !parts[2].trim_matches('/').is_empty();
    let files = if is_named { ratelimit::runtime_source(dir, has_siblings) } else { dir };
    if !ignores_hidden && let Some(file) = ratelimit::hidden_file(&files) {
        vars.refuse(
            "RUNTIME_IGNOREDOTFILES",
            format!("envoyproxy/ratelimit would load `{}`, but Tollgate skips it", file.display()),
            "remove the dot from the file's name, or set `RUNTIME_IGNOREDOTFILES=true`",
        );
    }
    config.ratelimit_files = vec![files];
    None
}

/// Joins the parts. As in Go, a later part is never absolute.
fn join_dir([root, rest @ ..]: &[String; 3]) -> PathBuf {
    let mut dir = Path::new(if root.is_empty() { "." } else { root }).to_owned();
    let rest = rest.iter().map(|part| part.trim_matches('/')).filter(|part| !part.is_empty());
    dir.extend(rest);
    dir
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
