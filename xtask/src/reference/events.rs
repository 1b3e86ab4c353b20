//! The page of log events: one row for each `event` name in a `tracing` macro.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proc_macro2::{TokenStream, TokenTree};

use super::comments::{self, Comment};
use super::items::Method;
use super::markdown::{cell, fill, table};
use super::source::{Source, Sources};

/// The macros, by severity.
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The page's topics with their path prefixes. The longest prefix of a description's file wins.
const TOPICS: [(&str, &[&str]); 9] = [
    ("Startup and shutdown", &[""]),
    ("Configuration and xDS", &["server/reload/", "server/src/serve.rs"]),
    ("Listeners and TLS", &["runtime/", "server/listen/"]),
    ("Limits and agents", &["server/service/"]),
    ("Authorization", &["auth/", "server/service/src/authorize/", "server/service/src/key_"]),
    ("Administration", &["server/admin/", "server/registry/"]),
    (
        "Edge and rollouts",
        &[
            "edge/",
            "server/edge-host/",
            "server/service/src/edge_control/",
            "server/service/src/rollouts/",
        ],
    ),
    ("Cluster", &["raft/", "server/cluster/"]),
    ("Telemetry", &["server/otlp/", "server/telemetry/"]),
];

/// One call of a macro.
struct Call {
    line: usize,
    level: usize,
    event: String,
    fields: Vec<String>,
}

/// All calls with one name.
struct Event<'a> {
    /// The file and line of the first call.
    first: (&'a Source, usize),
    /// Indexes of `LEVELS`.
    levels: BTreeSet<usize>,
    fields: Vec<String>,
    description: Option<Description>,
}

struct Description {
    topic: &'static str,
    meaning: String,
    action: Option<String>,
}

type Events<'a> = BTreeMap<String, Event<'a>>;

pub(super) fn page(sources: &Sources) -> Result<String> {
    let events = collect(sources)?;
    let mut parts = sections(sources, &events)?;
    parts.push(("topics", topics(&events)?));
    parts.push(("audit actions", audit_actions(sources)?));
    parts.push(("auth_failed reasons", refusal_reasons(sources)?));
    fill(include_str!("events.template"), &parts)
}

fn collect(sources: &Sources) -> Result<Events<'_>> {
    let mut events = Events::new();
    for source in sources.under("") {
        let mut comments = comments::find(source, "//", "Event");
        for Call { line, level, event: name, fields } in calls(source, source.tokens.clone())? {
            let event = events.entry(name.clone()).or_insert_with(|| Event::new(source, line));
            event.levels.insert(level);
            for field in fields {
                if !event.fields.contains(&field) {
                    event.fields.push(field);
                }
            }
            let Some(at) = comments.iter().position(|it| it.next_line() == line) else { continue };
            if event.description.replace(describe(source, &comments.remove(at))?).is_some() {
                return Err(source.error(line, &format!("`{name}` has two descriptions: keep one")));
            }
        }
        if let Some(stray) = comments.first() {
            return Err(source.error(stray.line, "move this comment directly above its log call"));
        }
    }
    Ok(events)
}

impl<'a> Event<'a> {
    fn new(source: &'a Source, line: usize) -> Self {
        let (levels, fields) = (BTreeSet::new(), Vec::new());
        Self { first: (source, line), levels, fields, description: None }
    }

    /// The topic and the table row.
    fn row(&self, name: &str) -> Result<(&'static str, [String; 5])> {
        let (source, line) = self.first;
        let Some(Description { topic, meaning, action }) = &self.description else {
            let message = format!("describe `{name}`: write `// Event: MEANING` above this call");
            return Err(source.error(line, &message));
        };
        let levels: Vec<_> = self.levels.iter().map(|level| LEVELS[*level]).collect();
        if action.is_none() && matches!(levels.first(), Some(&("error" | "warn"))) {
            let message = format!("add `Action: REMEDY` to the description of `{name}`");
            return Err(source.error(line, &message));
        }
        let fields: Vec<_> = self.fields.iter().map(|field| format!("`{field}`")).collect();
        let (name, action) = (format!("`{name}`"), action.clone().unwrap_or_default());
        Ok((topic, [name, levels.join(", "), meaning.clone(), action, fields.join(", ")]))
    }
}

fn describe(source: &Source, comment: &Comment<'_>) -> Result<Description> {
    let text = comment.sentence();
    let (meaning, action) = split(&text, "Action:");
    let prefixes = TOPICS.iter().flat_map(|(topic, all)| all.iter().map(move |it| (*topic, *it)));
    let matching = prefixes.filter(|(_, prefix)| source.path.starts_with(prefix));
    Ok(Description {
        topic: matching.max_by_key(|(_, prefix)| prefix.len()).map_or("", |(topic, _)| topic),
        meaning: cell(source, comment.line, meaning)?,
        action: action.map(|action| cell(source, comment.line, action)).transpose()?,
    })
}

fn split<'a>(text: &'a str, marker: &str) -> (&'a str, Option<&'a str>) {
    text.split_once(marker).map_or((text, None), |(before, after)| (before, Some(after)))
}

/// The log calls outside tests, including those inside other macros.
fn calls(source: &Source, tokens: TokenStream) -> Result<Vec<Call>> {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        let line = group.span().start().line;
        let level = match &tokens[..index] {
            [.., TokenTree::Ident(name), TokenTree::Punct(bang)] if bang.as_char() == '!' => {
                LEVELS.iter().position(|level| name == level)
            }
            _ => None,
        };
        match level {
            _ if source.code.is_test(line) => {}
            Some(level) => found.push(parse_call(source, line, level, group.stream())?),
            None => found.extend(calls(source, group.stream())?),
        }
    }
    Ok(found)
}

fn parse_call(source: &Source, line: usize, level: usize, tokens: TokenStream) -> Result<Call> {
    let tokens: Vec<_> = tokens.into_iter().map(|token| token.to_string()).collect();
    let tokens: Vec<_> = tokens.iter().map(String::as_str).collect();
    let (mut event, mut fields) = (None, Vec::new());
    for argument in tokens.split(|token| *token == ",") {
        match argument {
            ["event", "=", name] if name.starts_with('"') => event = Some(name.trim_matches('"')),
            // The message and its arguments come last.
            [message] if message.starts_with('"') => break,
            [name] | ["%" | "?", name] | [name, "=", ..] => {
                fields.push(name.trim_matches('"').to_owned());
            }
            [] | ["target", ":", ..] => {}
            _ => return Err(source.error(line, "write each field as `name = value`")),
        }
    }
    let event = event.ok_or_else(|| source.error(line, "add `event = \"name\"` to this call"))?;
    Ok(Call { line, level, event: event.to_owned(), fields })
}

fn topics(events: &Events<'_>) -> Result<String> {
    let rows = events.iter().map(|(name, event)| event.row(name)).collect::<Result<Vec<_>>>()?;
    let sections = TOPICS.map(|(topic, _)| {
        let rows = rows.iter().filter(|(own, _)| *own == topic).map(|(_, row)| row.clone());
        format!("## {topic}\n\n{}", table(["event", "level", "meaning", "action", "fields"], rows))
    });
    Ok(sections.join("\n\n"))
}

/// The text of each event that has a section of its own, by name.
fn sections<'a>(sources: &'a Sources, events: &Events<'_>) -> Result<Vec<(&'a str, String)>> {
    let mut sections = Vec::new();
    for source in sources.under("") {
        for comment in comments::find(source, "///", "# Event") {
            let (name, text) = (comment.name.unwrap_or_default(), comment.markdown());
            let Some(event) = events.get(name) else {
                return Err(source.error(comment.line, "no call logs this event: rename it"));
            };
            if let Some(field) = event.fields.iter().find(|it| !text.contains(&format!("`{it}`"))) {
                return Err(source.error(comment.line, &format!("describe the field `{field}`")));
            }
            sections.push((name, text));
        }
    }
    Ok(sections)
}

fn audit_actions(sources: &Sources) -> Result<String> {
    let source = sources.file("server/registry/src/audit.rs")?;
    let mut rows = Vec::new();
    for case in Method::read(source, "Action::name")?.cases {
        let (meaning, check) = split(&case.doc, "If unknown:");
        let check = check.map(|check| cell(source, case.line, check)).transpose()?;
        let name = case.value.replace('"', "`");
        rows.push([name, cell(source, case.line, meaning)?, check.unwrap_or_default()]);
    }
    Ok(table(["`action`", "meaning", "if the outcome is unknown"], rows))
}

fn refusal_reasons(sources: &Sources) -> Result<String> {
    let source = sources.file("server/registry/src/access/caller.rs")?;
    let mut rows = Vec::new();
    for case in Method::read(source, "AuthnError::reason")?.cases {
        rows.push([case.value.replace('"', "`"), cell(source, case.line, &case.doc)?]);
    }
    Ok(table(["`reason`", "cause"], rows))
}

#[cfg(test)]
#[path = "events_tests.rs"]
mod tests;
