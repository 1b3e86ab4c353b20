//! The environment variables of envoyproxy/ratelimit, so that a deployment of it starts Tollgate
//! with nothing changed but the image.
//!
//! A variable is honoured or ignored with a warning; `table` says which. A value that would leave the
//! node less safe than its operator believes is an error. Variables come as a function, so
//! nothing here reads the process's environment, and nothing is started.

mod backends;
mod duration;
mod listeners;
mod mapper;
mod settings;
mod statistics;
mod table;
mod values;
mod xds;

use std::path::Path;

pub use self::settings::{Settings, read};
pub use self::table::{Effect, Variable, variables};

/// The variables that are set to something and do nothing here.
pub fn ignored(strings: &impl Fn(&str) -> Option<String>) -> Vec<&'static str> {
    let mut names = set(strings, |effect| matches!(effect, Effect::Ignored(_)));
    let mapper = strings(mapper::NAME).filter(|path| !path.is_empty());
    if mapper.is_some_and(|path| mapper::unit(&path).is_none()) {
        names.push(mapper::NAME);
    }
    names
}

/// The variables that are set to something and that a configuration in a file overrides.
pub fn overridden(strings: &impl Fn(&str) -> Option<String>) -> Vec<&'static str> {
    set(strings, |effect| !matches!(effect, Effect::Ignored(_)))
}

/// Why a start without a configuration is by the variables, though a file lies beside it: one of them is there,
/// even if it is empty, or the folder is where the reference has its files unless they say otherwise.
pub fn is_in_use(is_set: impl Fn(&str) -> bool, exists: impl Fn(&Path) -> bool) -> Option<String> {
    let set = variables().find(|variable| is_set(variable.name));
    let folder = table::find("RUNTIME_ROOT").map(|root| root.default);
    let folder = folder.filter(|folder| exists(Path::new(folder)));
    set.map(|variable| format!("{} is set", variable.name))
        .or_else(|| folder.map(|folder| format!("{folder} exists")))
}

fn set(
    strings: &impl Fn(&str) -> Option<String>,
    is_wanted: impl Fn(Effect) -> bool,
) -> Vec<&'static str> {
    let is_set = |name: &str| strings(name).is_some_and(|value| !value.is_empty());
    variables()
        .filter(|variable| is_wanted(variable.effect) && is_set(variable.name))
        .map(|variable| variable.name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variable_stands_once_and_in_the_documentation() {
        let document = include_str!("../../../../docs/environment.md");
        let names: Vec<_> = variables().map(|variable| variable.name).collect();
        for (index, variable) in variables().enumerate() {
            let Variable { name, default, effect } = variable;
            assert!(!names[..index].contains(name), "{name} twice");
            let (word, text) = match effect {
                Effect::Honoured(text) => ("honoured", text),
                Effect::Ignored(text) => ("ignored", text),
            };
            let default = if default.is_empty() { String::new() } else { format!("`{default}` ") };
            let line = format!("| `{name}` | {default}| {word} | {text} |");
            assert!(document.lines().any(|found| found == line), "no line {line}");
        }
        let documented = document.lines().filter(|line| line.starts_with("| `")).count();
        assert_eq!(documented, names.len());
    }

    #[test]
    fn redis_settings_of_the_reference_are_known() {
        // As in its `src/settings/settings.go` of July 2026.
        let of_one = ["CLUSTER_PIPELINE_PARALLELISM", "PIPELINE_LIMIT", "PIPELINE_WINDOW", "URL"];
        let of_all = ["INITIAL_INTERVAL", "MAX_INTERVAL", "MAX_ELAPSED_TIME"];
        let names = ["REDIS", "REDIS_PERSECOND"]
            .into_iter()
            .flat_map(|redis| of_one.map(|name| format!("{redis}_{name}")));
        for name in names.chain(of_all.map(|name| format!("REDIS_STARTUP_{name}"))) {
            let is_named = ignored(&|asked: &str| (asked == name).then(|| "1".to_owned()));
            assert_eq!(is_named, [&*name]);
        }
    }

    #[test]
    fn secrets_are_known_by_their_names() {
        let is_secret = |name| table::find(name).unwrap().is_secret();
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
    fn a_variable_or_the_references_folder_is_in_use() {
        for (set, folder, expected) in [
            ("", "", None),
            ("TOLLGATE_NODE", "/srv", None),
            ("PORT", "", Some("PORT is set")),
            ("REDIS_URL", "/srv/runtime_data/current", Some("REDIS_URL is set")),
            ("", "/srv/runtime_data/current", Some("/srv/runtime_data/current exists")),
        ] {
            let found = is_in_use(|name| name == set, |path| path == Path::new(folder));
            assert_eq!(found.as_deref(), expected, "{set} {folder}");
        }
    }

    #[test]
    fn only_what_is_set_to_something_is_named() {
        let strings = |name: &str| match name {
            "REDIS_URL" => Some("redis:6379".to_owned()),
            "PORT" => Some("80".to_owned()),
            "GRPC_SERVER_USE_TLS" => Some("true".to_owned()),
            "REDIS_AUTH" | "GRPC_UDS" => Some(String::new()),
            mapper::NAME => Some("/no/such/file".to_owned()),
            _ => None,
        };
        assert_eq!(ignored(&strings), ["REDIS_URL", mapper::NAME]);
        assert_eq!(overridden(&strings), ["PORT", "GRPC_SERVER_USE_TLS", mapper::NAME]);
    }
}
