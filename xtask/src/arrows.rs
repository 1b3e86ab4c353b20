//! `cargo xtask arrows`: which workspace crate may depend on which, and no cycles of modules.
//!
//! The table below is the architecture. It covers normal, dev and build dependencies alike, and
//! every member must have a row, so a new crate is a decision and not an accident. It looks at
//! declared dependencies only: what an external crate brings along is for deny.toml.

mod cycles;

use std::fs;

use anyhow::{Result, bail};

use crate::tidy::{Finding, report};
use crate::workspace::{Dependency, Package, Workspace};

enum Allowed {
    /// Only the named ones.
    Only(&'static [&'static str]),
    Any,
}
use Allowed::{Any, Only};

/// The allowed dependencies, from the bottom up, without the prefix `tollgate-`.
#[rustfmt::skip]
const ALLOWED_DEPS: &[(&str, Allowed)] = &[
    ("core", Only(&[])),
    ("proto", Only(&["core"])),
    ("trust", Only(&[])),
    ("runtime", Only(&["core", "trust"])),
    ("http", Only(&["runtime"])),
    ("raft", Only(&["core", "proto", "runtime"])),
    ("auth", Only(&["core", "http", "runtime"])),
    ("client", Only(&["core", "proto", "trust"])),
    ("json", Only(&["core"])),
    ("usage", Only(&["core"])),
    ("edge", Only(&["core", "http", "json", "runtime", "usage"])),
    ("testing", Only(&[])),
    ("admin-api", Only(&["auth", "core", "runtime"])),
    ("telemetry", Only(&["auth", "core", "edge", "proto", "runtime"])),
    ("listen", Only(&["auth", "core", "runtime", "telemetry", "testing", "trust"])),
    ("otlp", Only(&["core", "http", "listen", "runtime", "telemetry"])),
    ("nodes", Only(&["core", "edge", "proto", "runtime"])),
    ("config", Only(&[
        "admin-api", "auth", "core", "edge", "json", "listen", "proto", "raft", "runtime", "telemetry",
        "testing",
    ])),
    ("openapi", Only(&["config", "core"])),
    ("registry", Only(&[
        "admin-api", "auth", "config", "core", "listen", "proto", "raft", "runtime", "telemetry",
        "testing",
    ])),
    ("service", Only(&[
        "admin-api", "auth", "client", "config", "core", "edge", "listen", "nodes", "proto", "raft",
        "registry", "runtime", "telemetry", "testing", "usage",
    ])),
    ("reload", Only(&[
        "admin-api", "config", "core", "listen", "proto", "registry", "runtime", "service", "telemetry",
    ])),
    ("acme", Only(&[
        "config", "core", "http", "listen", "proto", "registry", "runtime", "service", "telemetry",
    ])),
    ("edge-host", Only(&[
        "auth", "config", "core", "edge", "listen", "nodes", "proto", "runtime", "service", "telemetry",
    ])),
    ("admin", Only(&[
        "admin-api", "auth", "config", "core", "edge", "listen", "proto", "raft", "registry", "reload",
        "runtime", "service", "telemetry", "testing",
    ])),
    ("offline", Only(&[
        "admin", "admin-api", "auth", "config", "core", "edge", "edge-host", "listen", "proto",
        "registry", "reload", "service", "telemetry",
    ])),
    ("cli", Only(&[
        "admin-api", "config", "core", "http", "listen", "offline", "openapi", "raft", "runtime",
        "testing",
    ])),
    ("cluster", Only(&[
        "admin", "admin-api", "config", "core", "listen", "raft", "registry", "runtime", "service",
        "telemetry", "testing",
    ])),
    ("server", Only(&[
        "acme", "admin", "admin-api", "auth", "cli", "cluster", "config", "core", "edge", "edge-host",
        "http", "listen", "nodes", "otlp", "proto", "raft", "registry", "reload", "runtime", "service",
        "telemetry", "testing",
    ])),
    ("tests", Any),
    ("benches", Any),
    ("fuzz", Any),
    ("xtask", Only(&[])),
];

/// Crates that would bring IO, async, wire formats or serialization into the core.
const BANNED_IN_CORE: [&str; 9] = [
    "tokio",
    "tonic",
    "hyper",
    "dashmap",
    "serde",
    "serde_json",
    "metrics",
    "jsonwebtoken",
    "prost",
];

/// Fails with a line for each dependency that is not in the table.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let mut findings = Vec::new();
    for package in &workspace.packages {
        findings.extend(cycles::check(workspace, package)?);
        for (written, message) in violations(package) {
            let line = written.map_or(1, |written| manifest_line(package, written));
            findings.push(Finding::new(workspace.relative(&package.manifest), line, message));
        }
    }
    match report(&mut findings) {
        0 => Ok(()),
        count => bail!("{count} forbidden dependencies; xtask/src/arrows.rs has the rules"),
    }
}

/// A package's violations, each with the dependency concerned.
fn violations(package: &Package) -> Vec<(Option<&str>, String)> {
    let name = &package.name;
    let Some((_, allowed)) = ALLOWED_DEPS.iter().find(|(member, _)| *member == short(name)) else {
        let message = format!("`{name}` has no row in the table of arrows; give it one");
        return vec![(None, message)];
    };
    let checked = package.dependencies.iter().filter_map(|dependency| {
        Some((Some(dependency.written.as_str()), check_dependency(name, allowed, dependency)?))
    });
    checked.collect()
}

fn check_dependency(name: &str, allowed: &Allowed, dependency: &Dependency) -> Option<String> {
    let Dependency { name: on, kind, is_local, .. } = dependency;
    if *is_local {
        return match allowed {
            Any => None,
            Only(list) if list.contains(&short(on)) => None,
            Only([]) => Some(format!("`{name}` may depend on no crate of ours, not on `{on}`")),
            Only(list) => {
                Some(format!("`{name}` may depend on {}, not on `{on}` ({kind})", list.join(", ")))
            }
        };
    }
    (name == "tollgate-core" && BANNED_IN_CORE.contains(&on.as_str()))
        .then(|| format!("the core is pure: never `{on}` ({kind})"))
}

/// The line of the manifest that names the dependency, 1 if it is written in an unusual form.
fn manifest_line(package: &Package, written: &str) -> usize {
    let text = fs::read_to_string(&package.manifest).unwrap_or_default();
    let names = |line: &str| {
        let rest = line.trim_start().strip_prefix(written);
        rest.is_some_and(|rest| rest.trim_start().starts_with(['.', '=']))
    };
    text.lines().position(names).map_or(1, |index| index + 1)
}

fn short(name: &str) -> &str {
    name.strip_prefix("tollgate-").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::{ALLOWED_DEPS, Allowed, violations};
    use crate::workspace::{Dependency, Package};

    fn package(name: &str, on: &str, is_local: bool) -> Package {
        let dependency =
            Dependency { name: on.into(), written: on.into(), kind: "dev".into(), is_local };
        Package {
            name: name.into(),
            manifest: "Cargo.toml".into(),
            targets: Vec::new(),
            dependencies: vec![dependency],
        }
    }

    #[test]
    fn only_listed_dependencies_are_accepted() {
        assert!(violations(&package("tollgate-server", "tollgate-core", true)).is_empty());
        assert!(violations(&package("tollgate-tests", "tollgate-server", true)).is_empty());
        assert_eq!(violations(&package("tollgate-edge", "tollgate-raft", true)).len(), 1);
        assert_eq!(violations(&package("tollgate-core", "tollgate-proto", true)).len(), 1);
        assert_eq!(violations(&package("tollgate-cli", "tollgate-service", true)).len(), 1);
        assert_eq!(violations(&package("xtask", "tollgate-core", true)).len(), 1);
    }

    #[test]
    fn core_bans_cover_dev_dependencies() {
        assert_eq!(violations(&package("tollgate-core", "tokio", false)).len(), 1);
        assert!(violations(&package("tollgate-core", "hashbrown", false)).is_empty());
        assert!(violations(&package("tollgate-proto", "prost", false)).is_empty());
    }

    #[test]
    fn a_member_without_a_row_fails() {
        assert_eq!(violations(&package("tollgate-extra", "anyhow", false)).len(), 1);
    }

    #[test]
    fn the_table_has_no_cycle() {
        let mut left: Vec<_> = ALLOWED_DEPS.iter().collect();
        let mut done: Vec<&str> = Vec::new();
        while let Some(at) = left.iter().position(|(_, allowed)| match allowed {
            Allowed::Only(list) => list.iter().all(|on| done.contains(on)),
            Allowed::Any => true,
        }) {
            done.push(left.remove(at).0);
        }
        assert!(left.is_empty(), "{:?}", left.iter().map(|(name, _)| name).collect::<Vec<_>>());
    }
}
