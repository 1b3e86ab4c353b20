//! Converts a Swagger 2.0 or OpenAPI 3 document to a file of routes, for `tollgate import openapi`.
//!
//! `operation` reads the document, and `route` makes a route of each operation. Where several
//! operations match one request, `ambiguity` and `crossing` give it the guards of each. `merge`
//! writes the routes into the previous file's text. A first import merges into an empty file.
//! Nothing here opens a file or a connection, and nothing reads the schemas of requests.

mod access;
mod ambiguity;
mod claim;
mod crossing;
mod document;
mod editor;
mod google;
mod merge;
mod names;
mod node;
mod operation;
mod options;
mod origin;
mod overlap;
mod pairing;
mod parameters;
mod parse;
mod route;
mod route_file;
mod scheme;
mod scheme_record;
mod security;
mod segment;
mod server;
mod server_url;
mod target;
mod update;

use std::path::Path;

use tollgate_config::{Config, Issue, Issues, Report};

use self::crossing::Crossings;
use self::document::Document;
pub use self::document::ReadFile;
pub use self::names::is_name;
pub use self::options::{Options, Upstream};
pub use self::parse::BYTES_MAX;
use self::route::Routes;
use self::route_file::RouteFile;
pub use self::target::parse_base_path;

/// The keys of `authorization` that routes can require, each with what it says of an upstream.
const READINGS: [(&str, &str); 2] = [
    ("path_suffixes", "reads /admin.json as /admin"),
    ("form_methods", "takes the method from a form's `_method`"),
];

/// A file's name and content.
#[derive(Clone, Copy, Debug)]
pub struct File<'a> {
    /// The path, as messages show it.
    pub name: &'a str,
    /// The content, which is empty for a new file.
    pub bytes: &'a [u8],
}

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// The file of `routes` and `upstreams`.
    pub routes: String,
    /// The `providers`, `requirements` and `authorization` that the main file needs.
    pub main_sections: String,
    /// The number of operations in the document.
    pub operations: usize,
    /// The operations without security.
    pub unsecured: Vec<ListedRoute>,
    /// The operations with security whose routes admit anonymous callers.
    pub open: Vec<ListedRoute>,
    /// The routes that deny requests which the document allows, each with the reason and the
    /// remedy. The import has failed for these. The lines may have control characters.
    pub shortfalls: Vec<String>,
    /// What changed in the previous file, and what works differently than the document says. The
    /// lines may have control characters.
    pub notes: Vec<String>,
}

/// A route that the user should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedRoute {
    /// The route's ID.
    pub id: String,
    /// The method and the path.
    pub request: String,
    /// The route's `auth`, unless it inherits one.
    pub auth: Option<String>,
}

/// Imports `document`, and keeps what is hand-written in the file `into`. `read_file` supplies the
/// files that `$ref` names.
///
/// # Errors
/// The document is invalid, Tollgate cannot express it, or `into` cannot be updated without loss.
pub fn import(
    document: File<'_>,
    into: Option<File<'_>>,
    options: &Options,
    read_file: ReadFile<'_>,
) -> Result<Imported, Report> {
    let mut document = Document::new(document, read_file)?;
    let file = RouteFile::parse(into.unwrap_or(File { name: "<output>", bytes: b"" }))?;
    let stem = into.and_then(|file| Path::new(file.name).file_stem()?.to_str());
    let name = names::api_name(stem, document.title());
    let settings = options.resolve(file.settings.as_ref(), name)?;
    let mut notes = Vec::new();
    let operations = operation::read_all(&mut document, &settings, &mut notes)?;
    let count = operations.len();
    let mut routes = Routes::new(&mut document, operations, &settings, &mut notes)?;
    let written = merge::preview(&file, &routes.all, &settings);
    let crossings = Crossings {
        operations: &routes.operations,
        routes: &routes.all,
        written: &written,
        schemes: &routes.schemes,
        requirements: &mut routes.requirements,
        notes: &mut notes,
    };
    let added = crossings.routes()?;
    routes.all.extend(added);
    route::assign_ids(&mut routes.all, &settings.name);
    let authorization = validate(&mut routes, &document.root.source)?;
    let imported = Imported {
        main_sections: routes.main_sections() + &authorization,
        operations: count,
        notes,
        ..Imported::default()
    };
    merge::merge(&file, &routes, &settings, imported)
}

/// Loads the routes as a node would, so that no rule of a configuration is repeated here. Returns
/// the section `authorization`, if the routes need one.
fn validate(routes: &mut Routes, source: &str) -> Result<String, Report> {
    let Err(report) = Config::parse(source, &routes.to_config(), Path::new("")) else {
        return Ok(String::new());
    };
    let mut issues = Issues::default();
    let mut settings = String::new();
    for issue in report.issues() {
        let index = issue.path.strip_prefix("routes[").and_then(|rest| rest.split_once(']'));
        let route = index.and_then(|(index, _)| routes.all.get_mut(index.parse::<usize>().ok()?));
        let subject = route.as_ref().map_or(issue.path.clone(), |route| route.target.to_string());
        if let Some((key, reading)) = READINGS.iter().find(|it| issue.path.ends_with(it.0)) {
            settings.push_str(&format!("  {key}: true    # `false` if no upstream {reading}\n"));
        } else if issue.path.ends_with("].priority")
            && let Some(route) = route
        {
            // The document does not say which of two operations gets a request for both.
            let help = issue.help.as_deref().unwrap_or_default();
            let reason = format!("no node loads the file, because {}; {help}", issue.message);
            route.shortfall = Some(reason);
        } else {
            let message = format!("cannot import {subject}: {}", issue.message);
            issues.push(Issue::with_file(source, message));
        }
    }
    if !settings.is_empty() {
        settings.insert_str(0, "authorization:\n");
    }
    issues.into_report().map_or(Ok(settings), Err)
}

/// Adds a note, unless it is there.
fn note_once(notes: &mut Vec<String>, note: String) {
    /// More than anybody reads. It also bounds the search.
    const NOTES_MAX: usize = 200;
    if notes.len() < NOTES_MAX && !notes.contains(&note) {
        notes.push(note);
    } else if notes.len() == NOTES_MAX {
        notes.push(format!("only the first {NOTES_MAX} notes on the document are shown"));
    }
}

#[cfg(test)]
mod format_tests;
#[cfg(test)]
mod guard_tests;
#[cfg(test)]
mod merge_tests;
#[cfg(test)]
mod overlap_tests;
#[cfg(test)]
mod tests;
