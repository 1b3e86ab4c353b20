//! The environment variables of envoyproxy/ratelimit, so that a deployment of it starts Tollgate
//! with nothing changed but the image.
//!
//! A variable is honoured or ignored with a warning; `variables` says which. A value that would
//! leave the node less safe than its operator expects is an error. Variables come as a function,
//! so nothing here reads the process's environment, and nothing is started.

mod backends;
mod check;
mod duration;
mod listeners;
mod prometheus_mapper;
mod reader;
mod settings;
mod statistics;
mod variables;
mod xds;

use std::path::Path;

pub use self::check::{check, no_files_warning, unused};
pub use self::settings::{Settings, read};
pub use self::variables::{Effect, Variable, variables};
pub use self::xds::xds_for_file;
pub(crate) use self::xds::xds_warnings;

/// The variables that are set to something and do nothing here.
pub fn ignored(env: &impl Fn(&str) -> Option<String>) -> Vec<&'static str> {
    let mut names = set_variables(env, |effect| matches!(effect, Effect::Ignored(_)));
    let mapper = env(prometheus_mapper::NAME).filter(|path| !path.is_empty());
    if mapper.is_some_and(|path| prometheus_mapper::unit(&path).is_none()) {
        names.push(prometheus_mapper::NAME);
    }
    names
}

/// The variables that are set to something and that a configuration in a file overrides.
pub fn overridden(env: &impl Fn(&str) -> Option<String>, uses_xds: bool) -> Vec<&'static str> {
    let mut names = set_variables(env, |effect| !matches!(effect, Effect::Ignored(_)));
    let xds = if uses_xds { variables::XDS } else { &[] };
    names.retain(|name| backends::TRACING.iter().chain(xds).all(|variable| variable.name != *name));
    names
}

/// Why a start without `--config` may be meant to use the variables: one of them is set, even if
/// empty, or the reference's default directory exists.
pub fn usage_reason(
    is_set: impl Fn(&str) -> bool,
    exists: impl Fn(&Path) -> bool,
) -> Option<String> {
    let set = variables().find(|variable| is_set(variable.name));
    let dir = variables::find("RUNTIME_ROOT").map(|root| root.default);
    let dir = dir.filter(|dir| exists(Path::new(dir)));
    set.map(|variable| format!("{} is set", variable.name))
        .or_else(|| dir.map(|dir| format!("{dir} exists")))
}

fn set_variables(
    env: &impl Fn(&str) -> Option<String>,
    filter: impl Fn(Effect) -> bool,
) -> Vec<&'static str> {
    let is_set = |name: &str| env(name).is_some_and(|value| !value.is_empty());
    variables()
        .filter(|variable| filter(variable.effect) && is_set(variable.name))
        .map(|variable| variable.name)
        .collect()
}

/// For each error, its variable and the values that it quotes.
#[cfg(test)]
fn quoted_values(report: &crate::Report) -> Vec<String> {
    let of_issue = |issue: &crate::Issue| {
        let values: Vec<_> = issue.message.split('`').skip(1).step_by(2).collect();
        format!("{}: {}", issue.source, values.join(" "))
    };
    report.issues().iter().map(of_issue).collect()
}

#[cfg(test)]
mod tests {
    use tollgate_testing::generated::assert_current;
    use tollgate_testing::markdown::Page;

    use super::*;

    const INTRODUCTION: &str = "\
A node reads these when it [starts without a file](../guides/migrate-from-ratelimit.md). With `--config` \
the file wins, but `ratelimit.xds` enables the xDS variables. \
`tollgate check --env` prints each variable's value and effect, and every error.

Booleans and durations use Go's syntax, such as `true`, `1` and `1h30m`. An empty boolean or number \
is an error. A listener's host is an IP address or `localhost`.";

    #[test]
    fn variable_names_are_unique() {
        let names: Vec<_> = variables().map(|variable| variable.name).collect();
        for (index, name) in names.iter().enumerate() {
            assert!(!names[..index].contains(name), "{name} twice");
        }
    }

    #[test]
    fn generated_file_is_current() {
        let title = "Environment variables of envoyproxy/ratelimit";
        let mut page = Page::new(title, "`server/config/src/environment/`");
        page.block(INTRODUCTION);
        for (topic, variables) in variables::TOPICS {
            page.block(&format!("## {topic}"));
            let rows = variables.iter().map(|Variable { name, default, effect }| {
                let default =
                    if default.is_empty() { String::new() } else { format!("`{default}`") };
                let effect = match effect {
                    Effect::Honoured(text) => (*text).to_owned(),
                    Effect::Ignored(text) => format!("ignored: {text}"),
                };
                [format!("`{name}`"), default, effect]
            });
            page.table(["variable", "default of envoyproxy/ratelimit", "effect in Tollgate"], rows);
        }
        assert_current("docs/reference/environment.md", page.text());
    }

    #[test]
    fn reference_redis_settings_are_recognised() {
        // As in its `src/settings/settings.go` of July 2026.
        let of_one = ["CLUSTER_PIPELINE_PARALLELISM", "PIPELINE_LIMIT", "PIPELINE_WINDOW", "URL"];
        let of_all = ["INITIAL_INTERVAL", "MAX_INTERVAL", "MAX_ELAPSED_TIME"];
        let names = ["REDIS", "REDIS_PERSECOND"]
            .into_iter()
            .flat_map(|redis| of_one.map(|name| format!("{redis}_{name}")));
        for name in names.chain(of_all.map(|name| format!("REDIS_STARTUP_{name}"))) {
            let is_named = ignored(&|key: &str| (key == name).then(|| "1".to_owned()));
            assert_eq!(is_named, [&*name]);
        }
    }

    #[test]
    fn secrets_are_known_by_their_names() {
        let is_secret = |name| variables::find(name).unwrap().is_secret();
        for name in ["REDIS_AUTH", "REDIS_PERSECOND_SENTINEL_AUTH", "REDIS_URL"] {
            assert!(is_secret(name), "{name}");
        }
        for name in
            ["LIMIT_RESPONSE_HEADERS_ENABLED", "RUNTIME_APPDIRECTORY", "HOST", "RUNTIME_ROOT"]
        {
            assert!(!is_secret(name), "{name}");
        }
    }

    #[test]
    fn variable_or_default_dir_selects_environment() {
        for (set, dir, expected) in [
            ("", "", None),
            ("TOLLGATE_NODE", "/srv", None),
            ("PORT", "", Some("PORT is set")),
            ("REDIS_URL", "/srv/runtime_data/current", Some("REDIS_URL is set")),
            ("", "/srv/runtime_data/current", Some("/srv/runtime_data/current exists")),
        ] {
            let found = usage_reason(|name| name == set, |path| path == Path::new(dir));
            assert_eq!(found.as_deref(), expected, "{set} {dir}");
        }
    }

    #[test]
    fn only_non_empty_variables_are_listed() {
        let env = |name: &str| match name {
            "REDIS_URL" => Some("redis:6379".to_owned()),
            "PORT" => Some("80".to_owned()),
            "GRPC_SERVER_USE_TLS" => Some("true".to_owned()),
            "REDIS_AUTH" | "GRPC_UDS" => Some(String::new()),
            prometheus_mapper::NAME => Some("/no/such/file".to_owned()),
            _ => None,
        };
        assert_eq!(ignored(&env), ["REDIS_URL", prometheus_mapper::NAME]);
        assert_eq!(
            overridden(&env, false),
            ["PORT", "GRPC_SERVER_USE_TLS", prometheus_mapper::NAME]
        );
    }
}
