//! Finds the error codes that rules match, and pairs each with its status and description.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::comments::{self, Comment};
use super::items::{Case, Method};
use super::markdown::cell;
use super::rules::{Codes, Constructor, DENIAL, Rule};
use super::source::{Source, Sources};

/// A comment describes the first code within this many lines, because statements wrap.
const REACH_LINES: usize = 3;

/// The constants of `http::StatusCode` that errors use.
const STATUSES: [(&str, u16); 15] = [
    ("BAD_REQUEST", 400),
    ("UNAUTHORIZED", 401),
    ("FORBIDDEN", 403),
    ("NOT_FOUND", 404),
    ("METHOD_NOT_ALLOWED", 405),
    ("CONFLICT", 409),
    ("PAYLOAD_TOO_LARGE", 413),
    ("UNSUPPORTED_MEDIA_TYPE", 415),
    ("MISDIRECTED_REQUEST", 421),
    ("TOO_MANY_REQUESTS", 429),
    ("REQUEST_HEADER_FIELDS_TOO_LARGE", 431),
    ("INTERNAL_SERVER_ERROR", 500),
    ("BAD_GATEWAY", 502),
    ("SERVICE_UNAVAILABLE", 503),
    ("GATEWAY_TIMEOUT", 504),
];

/// Reads the codes of one page, and tracks which comments it has used.
pub(super) struct Catalog<'a> {
    sources: &'a Sources,
    unused: BTreeSet<(&'a str, usize)>,
}

/// One cause of a code. A code can have several.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) status: u16,
    pub(super) code: String,
    pub(super) cause: String,
}

/// One use of a code.
struct Site<'a> {
    source: &'a Source,
    line: usize,
    status: u16,
    code: String,
    cause: Option<String>,
}

impl<'a> Catalog<'a> {
    pub(super) fn new(sources: &'a Sources) -> Self {
        let places = |source: &'a Source| {
            descriptions(source).into_iter().map(|comment| (source.path.as_str(), comment.line))
        };
        Self { sources, unused: sources.under("").flat_map(places).collect() }
    }

    /// The entries of one table, by status and code.
    pub(super) fn entries(&mut self, rules: &[Rule]) -> Result<BTreeSet<Entry>> {
        let mut sites = Vec::new();
        for rule in rules {
            let found = self.sites(rule)?;
            let (Codes::Pattern(what) | Codes::Method(what, _)) = rule.codes;
            ensure!(!found.is_empty(), "{}", stale_rule(rule.scope, what));
            sites.extend(found);
        }
        self.attach_comments(&mut sites)?;
        let entries: BTreeSet<_> = sites.iter().filter_map(Site::entry).collect();
        for Site { source, line, status, code, .. } in &sites {
            if !entries.iter().any(|entry| entry.status == *status && entry.code == *code) {
                let message = format!("describe {status} `{code}`: write `// Error: CAUSE` above");
                return Err(source.error(*line, &message));
            }
        }
        Ok(entries)
    }

    /// The comment directly above a case, or else the doc comment of its variant.
    pub(super) fn cause(&mut self, source: &'a Source, case: &Case) -> Result<String> {
        match descriptions(source).iter().find(|comment| comment.next_line() == case.line) {
            Some(comment) => self.take(source, comment),
            None => cell(source, case.line, &case.doc),
        }
    }

    /// The number of a status that is written as a number, a `StatusCode` or a `DenialKind`.
    pub(super) fn status(&self, source: &Source, line: usize, name: &str) -> Result<u16> {
        let name = name.trim_start_matches("StatusCode::");
        if name.contains(char::is_lowercase) {
            let statuses = Method::read(self.sources.file(DENIAL)?, "DenialKind::status")?;
            return Ok(statuses.value(&format!("Self::{name}"))?.parse()?);
        }
        let known = STATUSES.iter().find(|(known, _)| *known == name).map(|(_, status)| *status);
        known.or_else(|| name.parse().ok()).ok_or_else(|| {
            source.error(line, &format!("add `{name}` to STATUSES in xtask/src/reference"))
        })
    }

    /// Fails if a comment describes no code, which also reveals a missing rule.
    pub(super) fn finish(self) -> Result<()> {
        let Some((path, line)) = self.unused.first() else { return Ok(()) };
        let message = "this comment describes no known code: move it above one, or add a rule to \
                       xtask/src/reference/rules.rs";
        Err(self.sources.file(path)?.error(*line, message))
    }

    fn sites(&mut self, rule: &Rule) -> Result<Vec<Site<'a>>> {
        let shared = rule.status.map(|(path, pattern)| self.find_status(path, pattern));
        let shared = shared.transpose()?;
        let mut sites = Vec::new();
        for source in self.sources.under(rule.scope) {
            let mut uses = Vec::new();
            match rule.codes {
                Codes::Pattern(pattern) => {
                    let found = source.find(pattern).into_iter();
                    uses.extend(found.map(|it| (it.line, it.code.to_owned(), it.status, None)));
                }
                Codes::Method(name, except) => {
                    for case in Method::read(source, name)?.cases {
                        if let Some(code) = case.literal().filter(|code| !except.contains(code)) {
                            let cause = self.cause(source, &case)?;
                            uses.push((case.line, code.to_owned(), "", Some(cause)));
                        }
                    }
                }
            }
            for (line, code, status, cause) in uses {
                let status = shared.map_or_else(|| self.status(source, line, status), Ok)?;
                sites.push(Site { source, line, status, code, cause });
            }
        }
        Ok(sites)
    }

    fn find_status(&self, path: &str, pattern: &str) -> Result<u16> {
        let source = self.sources.file(path)?;
        let found = source.find(pattern).into_iter().next();
        let found = found.ok_or_else(|| anyhow::anyhow!(stale_rule(path, pattern)))?;
        self.status(source, found.line, found.status)
    }

    fn attach_comments(&mut self, sites: &mut [Site<'a>]) -> Result<()> {
        for source in self.sources.under("") {
            for comment in descriptions(source) {
                let described = sites.iter_mut().filter(|site| site.is_in_reach(source, &comment));
                if let Some(site) = described.min_by_key(|site| site.line) {
                    site.cause = Some(self.take(source, &comment)?);
                }
            }
        }
        Ok(())
    }

    fn take(&mut self, source: &'a Source, comment: &Comment<'_>) -> Result<String> {
        self.unused.remove(&(source.path.as_str(), comment.line));
        cell(source, comment.line, &comment.sentence())
    }
}

impl Site<'_> {
    fn entry(&self) -> Option<Entry> {
        Some(Entry { status: self.status, code: self.code.clone(), cause: self.cause.clone()? })
    }

    /// Whether a comment in `source` may describe this use.
    fn is_in_reach(&self, source: &Source, comment: &Comment<'_>) -> bool {
        let (own, other) = (&self.source.path, &source.path);
        let lines = comment.next_line()..comment.next_line() + REACH_LINES;
        let is_near = match comment.name {
            Some(code) => {
                code == self.code && own.split("/src/").next() == other.split("/src/").next()
            }
            None => own == other && lines.contains(&self.line),
        };
        is_near && self.cause.is_none()
    }
}

/// Fails on an unlisted call that passes a variable, because no rule would find its codes.
pub(super) fn check_calls(sources: &Sources, constructor: &Constructor) -> Result<()> {
    let Constructor { name, arguments, indirect } = constructor;
    for source in sources.under("") {
        let direct = source.find(&format!("{name}{arguments}"));
        let mut calls = source.find(&format!("{name}("));
        calls.retain(|call| direct.iter().all(|it| it.line != call.line));
        if let Some(call) = calls.get(indirect.iter().filter(|it| **it == source.path).count()) {
            let message = format!(
                "pass literals to `{name}`, or add a rule for the codes and list the call in \
                 xtask/src/reference/rules.rs"
            );
            return Err(source.error(call.line, &message));
        }
    }
    Ok(())
}

fn descriptions(source: &Source) -> Vec<Comment<'_>> {
    comments::find(source, "//", "Error")
}

fn stale_rule(scope: &str, pattern: &str) -> String {
    format!("nothing in `{scope}` matches `{pattern}`: update xtask/src/reference/rules.rs")
}

#[cfg(test)]
#[path = "catalog_tests.rs"]
mod tests;
