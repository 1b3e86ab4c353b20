//! Writes a document's routes into the text of the previous file.
//!
//! The result is parsed again and compared with what was meant, so an edit that goes wrong in
//! unusual YAML is refused instead of losing a limit.

use std::collections::BTreeSet;

use tollgate_config::{Issue, Issues, Report};
use tollgate_core::route::PathPattern;

use crate::access::Access;
use crate::editor::{Editor, comment};
use crate::names::with_hash;
use crate::node::Node;
use crate::options::Settings;
use crate::pairing::{last_import, pair};
use crate::parse::yaml;
use crate::route::{Route, Routes, check_size};
use crate::route_file::{OldRoute, RECORD, RouteFile, SETTINGS};
use crate::security::Security;
use crate::update::Update;
use crate::{Imported, ListedRoute};

const HEADER: &str = "\
# Routes from an OpenAPI document. Add limits and edit freely: importing again with
# `tollgate import openapi DOCUMENT --into THIS_FILE` keeps your changes.
# It finds them by the `imported` comments, so leave those as they are.";

struct Merger<'a> {
    file: &'a RouteFile,
    settings: &'a Settings<'a>,
    editor: Editor<'a>,
    /// The routes that the result must have.
    expected: Vec<Node>,
    imported: Imported,
}

pub(crate) fn merge(
    file: &RouteFile,
    routes: &Routes,
    settings: &Settings<'_>,
    imported: Imported,
) -> Result<Imported, Report> {
    let editor = Editor::new(&file.lines);
    let mut merger = Merger { file, settings, editor, expected: Vec::new(), imported };
    let line = format!("{SETTINGS}{}", settings.to_node().with(&routes.scheme_record.entries()));
    match &file.settings {
        Some(old) => merger.editor.replace_line(old.line as usize - 1, Some(line)),
        None => merger.editor.insert(0, &format!("{HEADER}\n{line}")),
    }
    let (mut issues, mut is_new) = (Issues::default(), vec![true; routes.all.len()]);
    for (old, found) in file.routes.iter().zip(pair(&file.routes, &routes.all)) {
        let Some(index) = found else {
            merger.keep_or_remove(old, &routes.all);
            continue;
        };
        is_new[index] = false;
        if let Err(issue) = merger.update(old, &routes.all[index]) {
            issues.push(issue);
        }
    }
    if let Some(report) = issues.into_report() {
        return Err(report);
    }
    let added = routes.all.iter().zip(is_new).filter(|(_, is_new)| *is_new);
    let added: Vec<_> = added.map(|(route, _)| route).collect();
    // At the end of the file, the section that exists must grow before the other one starts.
    let upstreams = if file.section("routes").is_some_and(|it| it.end == file.lines.len()) {
        merger.add(&added);
        merger.merge_upstreams(routes)?
    } else {
        let upstreams = merger.merge_upstreams(routes)?;
        merger.add(&added);
        upstreams
    };
    if merger.expected.iter().all(|route| route.get("upstream").is_none()) {
        let note = "the document names no server, so the routes have no upstream; unless another \
                    proxy forwards the requests, pass `--upstream http://HOST:PORT`";
        merger.imported.notes.push(note.to_owned());
    }
    Ok(merger.finish(upstreams)?)
}

/// Each of the routes as the file has it after a merge, which keeps the user's edits.
pub(crate) fn preview(file: &RouteFile, routes: &[Route], settings: &Settings<'_>) -> Vec<Node> {
    let mut written: Vec<_> = routes.iter().map(Route::to_node).collect();
    // Of the copies of a route, the first counts.
    for (old, found) in file.routes.iter().zip(pair(&file.routes, routes)).rev() {
        let Some(index) = found else { continue };
        let last = last_import(old).unwrap_or_default();
        // The merge itself reports the changes and the conflicts.
        if let Ok(update) = Update::new(&old.node, &last, &routes[index], settings, &mut Vec::new())
        {
            written[index] = old.node.with(&update.changes);
        }
    }
    written
}

impl Merger<'_> {
    fn update(&mut self, old: &OldRoute, new: &Route) -> Result<(), Issue> {
        let last = last_import(old).unwrap_or_default();
        let Update { changes, record } =
            Update::new(&old.node, &last, new, self.settings, &mut self.imported.notes)?;
        self.editor.update(&old.node, old.lines.end, &changes);
        let text = format!("{}  {RECORD}{}", self.indent(), record.to_record());
        match &old.record {
            Some((at, _)) => self.editor.replace_line(*at, Some(text)),
            None => self.editor.insert(self.editor.content_end(old.lines.clone()), &text),
        }
        self.expect(old.node.with(&changes), new);
        Ok(())
    }

    /// Removes a route whose operation is gone, unless the user has changed it.
    fn keep_or_remove(&mut self, old: &OldRoute, routes: &[Route]) {
        let Some((record_line, last)) = &old.record else {
            return self.expected.push(old.node.clone());
        };
        let (id, target) = (old.node.str_at("id").unwrap_or_default(), &last.target);
        let written = Route { id: id.to_owned(), ..last.clone() }.to_node();
        let edited =
            old.node.entries().iter().filter(|(key, it)| written.get(key.as_str()) != Some(it));
        let mut edited: Vec<_> = edited.map(|(key, _)| format!("`{}`", key.as_str())).collect();
        let mut lines = old.lines.start..self.editor.content_end(old.lines.clone());
        if lines.any(|at| at != *record_line && comment(&self.file.lines[at]).is_some()) {
            edited.push("comment".to_owned());
        }
        if edited.is_empty() {
            self.editor.replace(old.lines.clone(), None);
            self.editor.replace_line(*record_line, None);
            let note = format!("removed route `{id}`: {target} is no longer in the document");
            return self.imported.notes.push(note);
        }
        self.imported.notes.push(format!(
            "{target} is no longer in the document, but route `{id}` stays in force for its \
             hand-written {}{}; move what you need to another route, and delete it",
            edited.join(", "),
            exposure(&old.node, routes).unwrap_or_default()
        ));
        self.expected.push(old.node.clone());
    }

    fn add(&mut self, routes: &[&Route]) {
        let file = self.file;
        let at = match file.section("routes") {
            Some(lines) if !file.routes.is_empty() => {
                let record = file.routes.last().and_then(|last| last.record.as_ref());
                self.editor.content_end(lines).max(record.map_or(0, |(at, _)| at + 1))
            }
            _ => self.start_section("routes"),
        };
        let ids = self.expected.iter().filter_map(|route| route.str_at("id"));
        let (mut ids, indent): (BTreeSet<_>, _) = (ids.map(str::to_owned).collect(), self.indent());
        for route in routes {
            let mut id = route.id.clone();
            while !ids.insert(id.clone()) {
                id = with_hash(&route.id, &format!("{id} {}", route.target.shape()));
            }
            if !file.routes.is_empty() {
                self.imported.notes.push(format!("added route `{id}` for {}", route.target));
            }
            let node = Route { id, ..(*route).clone() }.to_node();
            let node = node.with(&route.missing_guards(&node));
            for (index, (key, value)) in node.entries().iter().enumerate() {
                let dash = if index == 0 { '-' } else { ' ' };
                self.editor.insert(at, &format!("{indent}{dash} {key}: {value}"));
            }
            self.editor.insert(at, &format!("{indent}  {RECORD}{}", route.to_record()));
            self.expect(node, route);
        }
    }

    /// Adds the missing upstreams. Only `--upstream` changes one, because a document's server is
    /// often the gateway's own public address.
    fn merge_upstreams(&mut self, routes: &Routes) -> Result<Option<Node>, Issue> {
        let old = self.file.root.get("upstreams").cloned().unwrap_or_default();
        if !old.is_null() {
            old.expect_map("`upstreams`")?;
        }
        let mut changes = Vec::new();
        for (name, new) in &routes.upstreams {
            let url = new.strings_at("endpoints").concat();
            let (value, note) = match old.get(name) {
                Some(own) if own.get("endpoints") == new.get("endpoints") => continue,
                Some(own) if self.settings.flags.upstream.is_some() => {
                    // A host that only repeats the old endpoint's goes with it.
                    let is_own = |host: &&Node| {
                        let end = format!("://{}", host.as_str());
                        !own.strings_at("endpoints").iter().any(|url| url.ends_with(&end))
                    };
                    let host = own.get("host").filter(is_own).or(new.get("host")).cloned();
                    let endpoints = ("endpoints", new.get("endpoints").cloned());
                    (Some(own.with(&[endpoints, ("host", host)])), format!("now forwards to {url}"))
                }
                Some(_) => (None, format!("keeps its endpoints, which differ from {url}")),
                None if self.settings.all.upstream.is_some() => {
                    (Some(new.clone()), format!("forwards to {url}"))
                }
                None => {
                    let note =
                        format!("forwards to the document's {url}; `--upstream` changes that");
                    (Some(new.clone()), note)
                }
            };
            changes.extend(value.map(|value| (&**name, Some(value))));
            self.imported.notes.push(format!("upstream `{name}` {note}"));
        }
        if changes.is_empty() {
            return Ok(self.file.root.get("upstreams").cloned());
        }
        match self.file.section("upstreams") {
            Some(lines) if !old.is_null() => self.editor.update(&old, lines.end, &changes),
            _ => {
                let at = self.start_section("upstreams");
                for (name, value) in old.with(&changes).entries() {
                    self.editor.insert(at, &format!("  {name}: {value}"));
                }
            }
        }
        Ok(Some(old.with(&changes)))
    }

    /// Writes the key of an empty or absent section, and returns the place of its entries.
    fn start_section(&mut self, name: &str) -> usize {
        let Some(lines) = self.file.section(name) else {
            self.editor.insert(self.file.lines.len(), &format!("{name}:"));
            return self.file.lines.len();
        };
        self.editor.replace(lines.clone(), Some(format!("{name}:")));
        self.editor.content_end(lines)
    }

    /// Notes a route of the result, and lists it if its access deserves a look.
    fn expect(&mut self, node: Node, route: &Route) {
        let auth = node.str_at("auth").map(str::to_owned);
        let is_open = auth.as_deref() == Some("none")
            || route.security == Security::Optional && auth.as_deref() != Some("deny");
        let id = node.str_at("id").unwrap_or_default().to_owned();
        if route.security == Security::Required && !is_open && auth != route.access.auth {
            let wanted = route.access.auth.as_deref().unwrap_or_default();
            let note = format!("route `{id}` keeps its own `auth` instead of `{wanted}`");
            self.imported.notes.push(note);
        }
        if route.security != Security::Absent && !matches!(auth.as_deref(), Some("none" | "deny")) {
            let (own, wanted) = (Access::read(&node, "auth"), &route.access);
            let scopes = wanted.scopes.iter().filter(|scope| !own.scopes.contains(scope));
            let is_kept = |policy: &str| own.allow.as_ref().is_some_and(|it| it.contains(policy));
            let policy = wanted.allow.iter().filter(|policy| !is_kept(policy));
            let missing = scopes.map(|it| format!("the scope `{it}`"));
            let missing = Vec::from_iter(missing.chain(policy.map(|it| format!("`allow: {it}`"))));
            if !missing.is_empty() {
                let note = format!("route `{id}` is edited, and lacks {}", missing.join(", "));
                self.imported.notes.push(note);
            }
        }
        // A user who has edited the route has decided what the import could not.
        if let Some(reason) = &route.shortfall
            && Access::read(&node, "auth") == route.access
            && node.get("priority").is_none()
        {
            self.imported.shortfalls.push(format!("{} (route {id}): {reason}", route.target));
        }
        let listed = ListedRoute { id, request: route.target.to_string(), auth };
        if route.security == Security::Absent {
            self.imported.unsecured.push(listed);
        } else if is_open {
            self.imported.open.push(listed);
        }
        self.expected.push(node);
    }

    /// The spaces before each route's `-`.
    fn indent(&self) -> String {
        let line = self.file.routes.first().map_or("  ", |it| &self.file.lines[it.lines.start]);
        line.chars().take_while(|character| *character == ' ').collect()
    }

    fn finish(self, upstreams: Option<Node>) -> Result<Imported, Issue> {
        let (root, text) = (&self.file.root, self.editor.finish());
        let routes = text.replace('\n', self.file.line_end);
        check_size(routes.len(), root)?;
        let expected = [("routes", Some(Node::list(self.expected))), ("upstreams", upstreams)];
        if yaml(&root.source, &text).ok() != Some(root.with(&expected)) {
            let message = "cannot update this file without changing what is hand-written in it";
            let help = "remove YAML anchors and aliases from the imported `match`, `auth`, \
                        `scopes`, `allow`, `upstream` and `upstreams`";
            return Err(root.error(message, help));
        }
        Ok(Imported { routes, ..self.imported })
    }
}

/// For the note on a leftover route: that it is open, and whose requests it takes.
fn exposure(leftover: &Node, routes: &[Route]) -> Option<String> {
    /// Operations that the note names.
    const NAMED_MAX: usize = 5;
    leftover.str_at("auth").filter(|auth| *auth == "none" || auth.ends_with(".or.anonymous"))?;
    let matches = leftover.get("match").cloned().unwrap_or_default();
    let (methods, paths) = (matches.strings_at("methods"), matches.strings_at("path"));
    let paths: Vec<_> = paths.iter().filter_map(|path| PathPattern::parse(path).ok()).collect();
    let outranks = leftover.get("priority").or(matches.get("hosts")).is_some();
    let has = |one: &PathPattern, other: &PathPattern| {
        other.example().is_some_and(|path| one.matches(&path))
    };
    let is_covered = |route: &&Route| {
        let takes = |own: &PathPattern, other: &PathPattern| {
            (outranks || own.precedence() <= other.precedence())
                && (has(own, other) || has(other, own))
        };
        route.security != Security::Absent
            && (methods.is_empty() || methods.contains(&route.target.method))
            && PathPattern::parse(&route.target.path)
                .is_ok_and(|other| paths.iter().any(|own| takes(own, &other)))
    };
    let covered = routes.iter().filter(is_covered).take(NAMED_MAX).map(|it| it.target.to_string());
    Some(match &*Vec::from_iter(covered).join(", ") {
        "" => "; it is open to everyone".to_owned(),
        all => format!("; it is open to everyone, and takes requests of the secured {all}"),
    })
}
