//! Imports configuration and API keys from other software.

mod csv_file;
mod envoy;
mod field;
mod jwt_provider;
mod jwt_rules;
mod keys;
mod kong;
#[cfg(test)]
mod tests;

use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::{Config, Issue, Report, read_tree};

pub(crate) use self::csv_file::csv_keys;
use self::field::Field;
pub(crate) use self::keys::{KeyEntry, KeyFile};
pub(crate) use self::kong::kong_keys;

/// A part of a `tollgate.yaml`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ImportedConfig {
    /// The sections, as YAML.
    pub(crate) yaml: String,
    /// What behaves differently here, or was not imported.
    pub(crate) notes: Vec<String>,
}

/// Translates Envoy's `jwt_authn` filter into `providers`, `requirements` and `routes`. The file
/// may be a bootstrap, a listener or the filter's own configuration; its first filter is used.
///
/// # Errors
/// If the file cannot be read, or there is no such filter in it.
pub(crate) fn jwt_authn(file: &Path) -> Result<ImportedConfig, Report> {
    let source = file.display().to_string();
    let tree = read_tree(file)?;
    let Some(filter) = envoy::find_filter(&tree) else {
        let message = "there is no jwt_authn in it: no mapping has `providers` and `rules`";
        return Err(Issue::with_file(&source, message).into());
    };
    let mut notes = Vec::new();
    let sections = translate(&Field::new(filter), &mut notes);
    let yaml = serde_saphyr::to_string(&sections).map_err(|error| {
        Issue::with_file(&source, format!("it cannot be written as YAML: {error}"))
    })?;
    // Validate the output now, before the user relies on it.
    if let Err(report) = Config::parse("the result", &yaml, file.parent().unwrap_or(Path::new("")))
    {
        notes.extend(report.issues().iter().map(|issue| format!("to be fixed: {issue}")));
    }
    Ok(ImportedConfig { yaml, notes })
}

fn translate(filter: &Field<'_>, notes: &mut Vec<String>) -> Value {
    let mut providers = serde_json::Map::new();
    let mut headers = serde_json::Map::new();
    for (name, provider) in filter.get("providers").entries() {
        let own = jwt_provider::translate(name, &provider, &mut headers, notes);
        providers.insert(jwt_provider::sanitize_name(name), own);
    }
    let (requirements, routes) = jwt_rules::translate(filter, notes);
    let mut sections = json!({
        "providers": providers, "requirements": requirements, "routes": routes,
    });
    if !headers.is_empty() {
        sections["authorization"] = json!({"headers": headers});
    }
    sections
}
