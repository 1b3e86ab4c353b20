//! The variables that say how counters are kept: the data directory and the cluster.
//!
//! They are written out as the keys of a file, so they get a file's validation and defaults.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::backends::names_store;
use super::reader::EnvReader;
use super::variables::variables;
use crate::{Config, Issue, excerpt};

const DATA_DIR: &str = "TOLLGATE_DATA_DIR";
const SINGLE_REPLICA: &str = "TOLLGATE_SINGLE_REPLICA";
const MEMBERS: &str = "TOLLGATE_MEMBERS";
const NODE: &str = "TOLLGATE_NODE";
const SECRET: &str = "TOLLGATE_CLUSTER_SECRET";
const SECRET_FILE: &str = "TOLLGATE_CLUSTER_SECRET_FILE";
const DURABILITY: &str = "TOLLGATE_DURABILITY";

/// A process with a file reads these too: as its name, and through `${env:…}`.
pub(super) const ALSO_WITH_FILE: [&str; 2] = [NODE, SECRET];

const MEMBERS_EXAMPLE: &str = "`TOLLGATE_MEMBERS=a=host-a:7600,b=host-b:7600,c=host-c:7600`";

const SECRET_HELP: &str = "generate a secret with `openssl rand -hex 32`, and give it to every \
    replica in `TOLLGATE_CLUSTER_SECRET`, or in the file that `TOLLGATE_CLUSTER_SECRET_FILE` names";

/// The configuration with the data directory and the cluster, and defaults for all else.
pub(super) fn read(vars: &mut EnvReader<'_>) -> Config {
    let is_single = vars.boolean(SINGLE_REPLICA) == Some(true);
    require_choice(vars, is_single);
    let file = match vars.non_empty(MEMBERS) {
        Some(members) => cluster(vars, &members, is_single),
        None => Some(single_node(vars)),
    };
    let Some(file) = file else { return Config::empty() };
    match Config::parse("environment", &file.to_string(), Path::new("")) {
        Ok(config) => {
            let warnings = config.warnings.iter().map(|issue| for_variable(vars, issue)).collect();
            Config { warnings, deployment_warnings: Vec::new(), ..config }
        }
        Err(report) => {
            for issue in report.issues() {
                vars.push(for_variable(vars, issue));
            }
            Config::empty()
        }
    }
}

/// Redis shared the counters between replicas, and kept them through restarts. A process cannot see
/// whether it has siblings or a volume, so only the operator can say what replaces each.
fn require_choice(vars: &mut EnvReader<'_>, is_single: bool) {
    let mut names = variables().map(|variable| variable.name);
    let Some(store) = names.find(|name| names_store(name) && vars.non_empty(name).is_some()) else {
        return;
    };
    if !is_single && vars.non_empty(MEMBERS).is_none() {
        let message = "Tollgate uses neither Redis nor Memcached, so each replica would count by \
                       itself and allow the whole limit";
        let help = format!(
            "to share the counters, set {MEMBERS_EXAMPLE}, `{NODE}=a` and `{SECRET}`; if this is \
             the only replica, set `{SINGLE_REPLICA}=true`"
        );
        vars.refuse(store, message, &help);
    }
    if vars.non_empty(DATA_DIR).is_none() {
        let message = "Tollgate uses neither Redis nor Memcached, so the counters need a directory \
                       that outlasts the container";
        let help = format!(
            "mount a volume and set `{DATA_DIR}=/var/lib/tollgate`, or set `{DATA_DIR}=off` to \
             keep the counters in memory"
        );
        vars.refuse(store, message, &help);
    }
}

fn single_node(vars: &mut EnvReader<'_>) -> Value {
    for name in [NODE, SECRET, SECRET_FILE, DURABILITY] {
        if vars.non_empty(name).is_some() {
            let message = format!("this variable is for a cluster, but `{MEMBERS}` is not set");
            vars.refuse(name, message, &format!("set {MEMBERS_EXAMPLE}, or unset this variable"));
        }
    }
    match vars.non_empty(DATA_DIR) {
        Some(dir) => json!({"node": {"data_dir": dir}}),
        None => json!({}),
    }
}

fn cluster(vars: &mut EnvReader<'_>, list: &str, is_single: bool) -> Option<Value> {
    if is_single {
        let message = format!("a single replica cannot have `{MEMBERS}`");
        vars.refuse(SINGLE_REPLICA, message, "unset one of the two variables");
    }
    if vars.non_empty(NODE).is_none() {
        let message = format!("`{MEMBERS}` requires this variable");
        vars.refuse(NODE, message, "set it to this replica's name in that list");
    }
    let mut cluster = json!({"secret": secret(vars), "members": members(vars, list)?});
    for (key, name) in [("node", NODE), ("data_dir", DATA_DIR), ("durability", DURABILITY)] {
        if let Some(value) = vars.non_empty(name) {
            cluster[key] = value.into();
        }
    }
    Some(json!({"cluster": cluster}))
}

fn members(vars: &mut EnvReader<'_>, list: &str) -> Option<Map<String, Value>> {
    let help = format!("write {MEMBERS_EXAMPLE}");
    let mut members = Map::new();
    for entry in list.split(',').map(str::trim) {
        let Some((name, address)) = entry.split_once('=') else {
            let message = format!("expected `NAME=HOST:PORT`, found `{}`", excerpt(entry));
            vars.refuse(MEMBERS, message, &help);
            return None;
        };
        if members.insert(name.to_owned(), json!({"address": address})).is_some() {
            vars.refuse(MEMBERS, format!("two members have the name `{}`", excerpt(name)), &help);
            return None;
        }
    }
    Some(members)
}

/// References to the secrets, so that no diagnostic can quote one.
fn secret(vars: &mut EnvReader<'_>) -> Value {
    let is_inline = vars.non_empty(SECRET).is_some();
    let Some(files) = vars.non_empty(SECRET_FILE) else {
        return if is_inline { format!("${{env:{SECRET}}}").into() } else { "".into() };
    };
    if is_inline {
        vars.refuse(
            SECRET,
            format!("`{SECRET_FILE}` is set too"),
            "unset one of the two variables",
        );
    }
    files.split(',').map(|path| format!("${{file:{}}}", path.trim())).collect()
}

/// Turns a diagnostic about a key into one about the variable that has set it.
fn for_variable(vars: &EnvReader<'_>, issue: &Issue) -> Issue {
    let key = issue.path.split(['.', '[']).nth(1).unwrap_or_default();
    let name = match key {
        "data_dir" => DATA_DIR,
        "node" => NODE,
        "durability" => DURABILITY,
        "secret" if vars.non_empty(SECRET_FILE).is_some() => SECRET_FILE,
        "secret" => SECRET,
        _ => MEMBERS,
    };
    // The advice for a file would name its syntax, or keys that no variable sets.
    let help = match &issue.help {
        Some(help) if help.contains("${file:") => Some(SECRET_HELP.to_owned()),
        Some(help) if help.contains("`replicas") => None,
        Some(help) if help.contains("`data_dir: ") => {
            Some(format!("set `{DATA_DIR}` to a directory"))
        }
        help => help.clone(),
    };
    Issue { help, ..Issue::with_file(name, &issue.message) }
}

#[cfg(test)]
#[path = "counters_tests.rs"]
mod tests;
