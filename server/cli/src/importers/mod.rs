//! Imports configuration and API keys from other software.

mod csv_file;
mod envoy;
mod field;
mod jwt_provider;
mod jwt_rules;
mod keys;
mod kong;
mod kong_plugins;
mod restriction;
#[cfg(test)]
mod tests;

use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::{Config, Issue, Report, read_tree};

pub(crate) use self::csv_file::csv_keys;
use self::field::{Field, skipped_fields};
pub(crate) use self::keys::{KeyEntry, KeyFile};
pub(crate) use self::kong::kong_keys;
use crate::output::JsonOutput;

/// A part of a `tollgate.yaml`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ImportedConfig {
    /// The sections, as YAML.
    pub(crate) yaml: String,
    /// Notes on the settings that behave differently here, or were not imported.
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
    let envoy::Found { filters, route_overrides } = envoy::find(&tree);
    let Some((filter, others)) = filters.split_first() else {
        let message = "there is no jwt_authn in it: no mapping has `providers` and `rules`";
        return Err(Issue::with_file(&source, message).into());
    };
    let mut notes = Vec::new();
    let sections = translate(&Field::new(filter), &mut notes);
    if let count @ 1.. = others.iter().filter(|other| *other != filter).count() {
        notes.push(format!("{count} other jwt_authn filters were skipped: only the first is read"));
    }
    if route_overrides > 0 {
        notes.push(format!(
            "{route_overrides} jwt_authn settings of Envoy's routes (`typed_per_filter_config`) were \
             skipped: add a route with `require` for each, or its requests may pass without a token"
        ));
    }
    let yaml = JsonOutput::from_value(&sections).and_then(|json| json.yaml()).map_err(|error| {
        Issue::with_file(&source, format!("it cannot be written as YAML: {}", error.message()))
    })?;
    // Validate the output now, before the user relies on it.
    if let Err(report) = Config::parse("the result", &yaml, file.parent().unwrap_or(Path::new("")))
    {
        notes.extend(report.issues().iter().map(|issue| format!("to be fixed: {issue}")));
        notes.extend(
            (report.omitted() > 0).then(|| format!("to be fixed: {} more", report.omitted())),
        );
    }
    Ok(ImportedConfig { yaml, notes })
}

fn translate(filter: &Field<'_>, notes: &mut Vec<String>) -> Value {
    let mut providers = serde_json::Map::new();
    let mut headers = serde_json::Map::new();
    for (name, provider) in filter.get("providers").entries() {
        let own = jwt_provider::translate(name, &provider, &mut headers, notes);
        let own_name = jwt_provider::sanitize_name(name);
        if providers.insert(own_name.clone(), own).is_some() {
            notes.push(format!(
                "provider {name}: it replaces another whose name is `{own_name}` here"
            ));
        }
    }
    let known = ["@type", "providers", "rules", "requirement_map"];
    notes.extend(skipped_fields(*filter, &known).map(|note| format!("the filter: {note}")));
    let (requirements, routes) = jwt_rules::translate(filter, notes);
    let mut sections = json!({
        "providers": providers, "requirements": requirements, "routes": routes,
    });
    if !headers.is_empty() {
        sections["authorization"] = json!({"headers": headers});
    }
    sections
}
