//! Converts Envoy's `jwt_authn` filter into `providers`, `requirements` and `routes`.
//!
//! The result allows no request that Envoy denies. `rules` reads the filter and Envoy's routes into
//! a `table` in which the first match wins, and `routes` writes that table. Whatever cannot be
//! expressed on the way denies the requests that it may concern, and is reported as a gap.

mod filters;
mod provider;
mod requests;
mod requirement;
mod rewrites;
mod route_match;
mod routes;
mod rules;
#[cfg(test)]
mod surroundings_tests;
mod table;
#[cfg(test)]
mod tests;
mod text_set;
mod tree;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::{Config, Issue, Report, read_tree};
use tollgate_core::text::counted;

use self::filters::Filter;
use self::requirement::Requirements;
use self::rewrites::Rewrites;
use super::Field;
use crate::output::JsonOutput;

/// The longest name before a number is added to it. Names may have 64 bytes.
const NAME_BYTES_MAX: usize = 56;

/// The differences that no setting of the source changes.
const GENERAL_NOTES: [&str; 3] = [
    "unlike Envoy, Tollgate denies a request with several different JWTs where one is needed",
    "unlike Envoy, Tollgate rejects ID and refresh tokens, JWTs of an unusual `typ`, JWTs with \
     `cnf` but no certificate, and an `aud` that differs in its scheme or final slash",
    "another spelling of a guarded request, such as `/Admin`, `/admin/`, `HEAD` for `GET`, a \
     repeated parameter or a host with a port, needs that guard too; paths with `%2F`, `;` or `//` \
     get 400 unless `authorization.allow_path_forms` lists them",
];

/// A part of a `tollgate.yaml`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Imported {
    /// The sections, as YAML.
    pub(crate) yaml: String,
    /// What behaves differently than in Envoy.
    pub(crate) notes: Vec<String>,
    /// What must be edited, because it denies requests or makes the output invalid.
    pub(crate) gaps: Vec<String>,
}

/// The notes and warnings of a conversion.
#[derive(Default)]
struct Findings {
    notes: Vec<String>,
    gaps: Vec<String>,
    /// Unconverted settings that may guard any request, so that all are denied.
    unknown_guards: Vec<String>,
}

/// Hands out valid names, each once.
#[derive(Default)]
struct Names(BTreeSet<String>);

impl Names {
    fn unique(&mut self, wish: &str) -> String {
        let fit = |letter: char| match letter.to_ascii_lowercase() {
            letter @ ('a'..='z' | '0'..='9' | '.' | '_' | '-') => letter,
            _ => '-',
        };
        // Generated names differ in their ends.
        let excess = wish.chars().count().saturating_sub(NAME_BYTES_MAX);
        let stem: String = wish.chars().skip(excess).map(fit).collect();
        let mut name = stem.clone();
        let mut number = 1;
        // As the name of a provider, `none` would switch authentication off.
        while matches!(name.as_str(), "" | "none" | "deny") || !self.0.insert(name.clone()) {
            number += 1;
            name = format!("{stem}-{number}");
        }
        name
    }
}

/// Imports the filter of `file`, or the one with this `number` if there are several.
///
/// # Errors
/// If a file cannot be read, or it is not clear which filter and routes to import.
pub(crate) fn import(
    file: &Path,
    routes_file: Option<&Path>,
    number: Option<NonZeroUsize>,
) -> Result<Imported, Report> {
    let tree = read_tree(file)?;
    let routes_tree = routes_file.map(read_tree).transpose()?;
    let base_dir = file.parent().unwrap_or(Path::new(""));
    let filters = filters::find(Field::new(&tree), routes_tree.as_ref().map(Field::new));
    let imported = filters.and_then(|filters| {
        let (sections, findings) = convert_chosen(&filters, number)?;
        finish(sections, findings, base_dir)
    });
    imported.map_err(|message| Issue::with_file(&file.display().to_string(), message).into())
}

/// Tollgate has one table of routes, so filters that differ cannot be imported together.
fn convert_chosen(
    filters: &[Filter<'_>],
    number: Option<NonZeroUsize>,
) -> Result<(Value, Findings), String> {
    let choices = || {
        let mut choices = Vec::new();
        for (index, filter) in filters.iter().enumerate() {
            choices.push(format!("`--filter {}`{}", index + 1, filter.place()));
        }
        choices.join(", ")
    };
    if let Some(number) = number {
        let Some(filter) = filters.get(number.get() - 1) else {
            return Err(format!("there is no filter {number}; choose from {}", choices()));
        };
        return convert(filter);
    }
    let Some((first, others)) = filters.split_first() else {
        return Err("no `jwt_authn` filter found: expected a mapping with `providers` and \
                    `rules`; if Envoy's file is a text within this one, save it by itself"
            .to_owned());
    };
    let (sections, findings) = convert(first)?;
    for other in others {
        if convert(other)?.0 != sections {
            return Err(format!(
                "the file has {} `jwt_authn` filters that differ; choose one with {}",
                filters.len(),
                choices()
            ));
        }
    }
    Ok((sections, findings))
}

fn convert(filter: &Filter<'_>) -> Result<(Value, Findings), String> {
    let mut findings = Findings::default();
    filter.review_surroundings(&mut findings);
    let mut requirements = Requirements::new(filter.config, &mut findings);
    let rewrites = Rewrites::new(filter);
    let entries = rules::read(filter, &rewrites, &mut requirements, &mut findings)?;
    let routes = routes::write(&entries, &mut findings);
    let mut sections = requirements.into_sections(&mut findings);
    sections["routes"] = routes.into();
    let mut reserved = rewrites.from_jwt;
    reserved.retain(|name| sections["authorization"]["headers"].get(name).is_none());
    if !reserved.is_empty() {
        // The key replaces its default.
        reserved.insert("x-auth-*".to_owned());
        sections["authorization"]["reserved_headers"] = json!(reserved);
    }
    for guard in &findings.unknown_guards {
        sections["route_defaults"] = json!({"allow": "false"});
        findings.gaps.push(format!("`route_defaults.allow` denies all requests because {guard}"));
    }
    findings.notes.extend(GENERAL_NOTES.map(str::to_owned));
    Ok((sections, findings))
}

/// Validates the output now, before the user relies on it.
fn finish(mut sections: Value, findings: Findings, base_dir: &Path) -> Result<Imported, String> {
    let Findings { mut notes, mut gaps, .. } = findings;
    let validate = |sections: &Value| Config::parse("<output>", &sections.to_string(), base_dir);
    let mut result = validate(&sections);
    for (key, reading) in [
        ("path_suffixes", "reads `/admin.json` as `/admin`"),
        ("form_methods", "takes the method from a form's field `_method`"),
    ] {
        let path = format!("authorization.{key}");
        if let Err(report) = &result
            && report.issues().iter().any(|issue| issue.path == path)
        {
            sections["authorization"][key] = false.into();
            notes.push(format!(
                "added `{path}: false`, because Envoy has no such check; write `true` if an \
                 upstream {reading}, as Rails does"
            ));
            result = validate(&sections);
        }
    }
    if let Err(report) = result {
        for issue in report.issues() {
            let mut gap = format!("the output is invalid at `{}`: {}", issue.path, issue.message);
            if let Some(help) = &issue.help {
                gap = format!("{gap}; {help}");
            }
            gaps.push(gap);
        }
        if report.omitted() > 0 {
            gaps.push(format!("the output has {}", counted(report.omitted(), "more error")));
        }
    }
    let yaml = JsonOutput::from_value(&sections).and_then(|json| json.yaml());
    let yaml = yaml.map_err(|error| format!("cannot write YAML: {}", error.message()))?;
    Ok(Imported { yaml, notes, gaps })
}
