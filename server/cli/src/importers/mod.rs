//! Imports configuration and API keys from other software.

mod csv_file;
mod envoy;
mod field;
mod jwt_provider;
mod jwt_rules;
mod keys;
mod kong;
mod kong_plugins;
pub(crate) mod missing;
mod restriction;
#[cfg(test)]
mod tests;
mod text_file;

use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::{Config, Issue, Report, read_tree};
use tollgate_core::text::counted;

pub(crate) use self::csv_file::csv_keys;
use self::field::{Field, skipped_fields};
pub(crate) use self::keys::{KeyEntry, KeyFile};
pub(crate) use self::kong::kong_keys;
pub(crate) use self::text_file::read_text;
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
        let message =
            "no `jwt_authn` filter found: expected a mapping with `providers` and `rules`";
        return Err(Issue::with_file(&source, message).into());
    };
    let mut notes = Vec::new();
    let base_dir = file.parent().unwrap_or(Path::new(""));
    let mut sections = translate(&Field::new(filter), &mut notes);
    settle_overlaps(&mut sections, base_dir, &mut notes);
    if let count @ 1.. = others.iter().filter(|other| *other != filter).count() {
        let filters = counted(count, "other `jwt_authn` filter");
        notes.push(format!("skipped {filters}: only the first filter is imported"));
    }
    if route_overrides > 0 {
        notes.push(format!(
            "skipped {} in `typed_per_filter_config`; add a route with `auth` for each, or its \
             requests may be allowed without a JWT",
            counted(route_overrides, "per-route `jwt_authn` setting")
        ));
    }
    let yaml = JsonOutput::from_value(&sections).and_then(|json| json.yaml()).map_err(|error| {
        Issue::with_file(&source, format!("cannot convert the result to YAML: {}", error.message()))
    })?;
    // Validate the output now, before the user relies on it.
    if let Err(report) = Config::parse("<output>", &yaml, base_dir) {
        let errors = report.issues().iter().map(Issue::to_line);
        let more = (report.omitted() > 0).then(|| counted(report.omitted(), "more error"));
        notes.extend(errors.chain(more).map(|error| format!("fix the output before use: {error}")));
    }
    Ok(ImportedConfig { yaml, notes })
}

/// Adds the settings without which overlapping routes are invalid.
fn settle_overlaps(sections: &mut Value, base_dir: &Path, notes: &mut Vec<String>) {
    let has_error = |sections: &Value, key: &str| {
        let parsed = Config::parse("<output>", &sections.to_string(), base_dir);
        parsed.is_err_and(|report| report.issues().iter().any(|issue| issue.path.ends_with(key)))
    };
    if has_error(sections, "].priority")
        && let Some(routes) = sections["routes"].as_array_mut()
    {
        for (priority, route) in routes.iter_mut().rev().enumerate().skip(1) {
            route["priority"] = priority.into();
        }
        notes
            .push("added `priority`, so that the first matching rule wins, as in Envoy".to_owned());
    }
    for (key, reading) in [
        ("path_suffixes", "reads `/admin.json` as `/admin`"),
        ("form_methods", "takes the method from a form's field `_method`"),
    ] {
        if has_error(sections, &format!("authorization.{key}")) {
            sections["authorization"][key] = true.into();
            notes.push(format!(
                "added `authorization.{key}: true`, which is stricter than Envoy; write `false` \
                 if no upstream {reading}"
            ));
        }
    }
}

fn translate(filter: &Field<'_>, notes: &mut Vec<String>) -> Value {
    let mut providers = serde_json::Map::new();
    let mut headers = serde_json::Map::new();
    for (name, provider) in filter.get("providers").entries() {
        let own = jwt_provider::translate(name, &provider, &mut headers, notes);
        let own_name = jwt_provider::sanitize_name(name);
        if providers.insert(own_name.clone(), own).is_some() {
            notes.push(format!(
                "provider `{name}` replaces another provider because both names convert to \
                 `{own_name}`; rename one and import again"
            ));
        }
    }
    jwt_provider::add_prefixes(&mut providers, notes);
    let known = ["@type", "providers", "rules", "requirement_map"];
    notes.extend(skipped_fields(*filter, &known).map(|note| format!("`jwt_authn` filter: {note}")));
    let (requirements, routes) = jwt_rules::translate(filter, notes);
    let mut sections = json!({
        "providers": providers, "requirements": requirements, "routes": routes,
    });
    if !headers.is_empty() {
        sections["authorization"] = json!({"headers": headers});
    }
    sections
}
