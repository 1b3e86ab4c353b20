//! Configurations of other software, written as this one's.

mod envoy;
mod found;
mod keys;
mod kong;
mod provider;
mod rule;
mod table;
#[cfg(test)]
mod tests;

use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::{Config, Issue, Report, read_tree};

use self::found::Found;
pub(crate) use self::keys::{Key, Keys};
pub(crate) use self::kong::kong_keys;
pub(crate) use self::table::csv_keys;

/// A part of a `tollgate.yaml`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Imported {
    /// The sections, as YAML.
    pub(crate) yaml: String,
    /// What holds otherwise here, or was not taken over.
    pub(crate) notes: Vec<String>,
}

/// The sections `providers`, `requirements` and `routes` for what Envoy's filter `jwt_authn` says in this
/// file: a bootstrap, a listener, or the filter's own configuration. The first one of a file counts.
///
/// # Errors
/// If the file cannot be read, or there is no such filter in it.
pub(crate) fn jwt_authn(file: &Path) -> Result<Imported, Report> {
    let source = file.display().to_string();
    let tree = read_tree(file)?;
    let Some(filter) = envoy::filter(&tree) else {
        let message = "there is no jwt_authn in it: no mapping has `providers` and `rules`";
        return Err(Issue::with_file(&source, message).into());
    };
    let mut notes = Vec::new();
    let sections = translated(&Found::new(filter), &mut notes);
    let yaml = serde_saphyr::to_string(&sections).map_err(|error| {
        Issue::with_file(&source, format!("it cannot be written as YAML: {error}"))
    })?;
    // What is printed is to be used: nothing else says so earlier that it can be.
    if let Err(report) = Config::parse("the result", &yaml, file.parent().unwrap_or(Path::new("")))
    {
        notes.extend(report.issues().iter().map(|issue| format!("to be fixed: {issue}")));
    }
    Ok(Imported { yaml, notes })
}

fn translated(filter: &Found<'_>, notes: &mut Vec<String>) -> Value {
    let mut providers = serde_json::Map::new();
    let mut headers = serde_json::Map::new();
    for (name, provider) in filter.get("providers").entries() {
        let own = provider::translated(name, &provider, &mut headers, notes);
        providers.insert(provider::name(name), own);
    }
    let (requirements, routes) = rule::translated(filter, notes);
    let mut sections = json!({
        "providers": providers, "requirements": requirements, "routes": routes,
    });
    if !headers.is_empty() {
        sections["authorization"] = json!({"headers": headers});
    }
    sections
}
