//! The file that an earlier import wrote, and that the user may have edited since.
//!
//! The import's own state is in comments, so the file stays a plain part of a configuration.

use std::ops::Range;
use std::rc::Rc;

use tollgate_config::{Issue, excerpt};

use crate::File;
use crate::editor::{is_flow, key_lines};
use crate::node::Node;
use crate::parse::{decode, unix_lines, yaml};
use crate::route::{Route, check_size};

/// Starts the comment that records what the import wrote for a route.
pub(crate) const RECORD: &str = "# imported: ";

/// Starts the comment that records the flags.
pub(crate) const SETTINGS: &str = "# imported with: ";

pub(crate) struct RouteFile {
    pub(crate) lines: Vec<String>,
    pub(crate) line_end: &'static str,
    pub(crate) root: Node,
    pub(crate) settings: Option<Node>,
    pub(crate) routes: Vec<OldRoute>,
}

pub(crate) struct OldRoute {
    pub(crate) node: Node,
    /// From its `-` to the next route's.
    pub(crate) lines: Range<usize>,
    /// The line of its record, and what that says; `None` for a hand-written route.
    pub(crate) record: Option<(usize, Route)>,
}

impl RouteFile {
    pub(crate) fn parse(file: File<'_>) -> Result<Self, Issue> {
        let source: Rc<str> = file.name.into();
        check_size(file.bytes.len(), &Node { source: Rc::clone(&source), ..Node::default() })?;
        let text = decode(file)?;
        let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let text = unix_lines(&text);
        let (root, lines) = (yaml(&source, &text)?, text.lines().map(str::to_owned).collect());
        let mut file = Self { lines, line_end, root, settings: None, routes: Vec::new() };
        file.check_sections()?;
        file.settings = file.comment(0..file.lines.len(), SETTINGS)?;
        file.routes = file.read_routes()?;
        Ok(file)
    }

    /// The lines of a top-level key.
    pub(crate) fn section(&self, name: &str) -> Option<Range<usize>> {
        key_lines(&self.root, name, self.lines.len())
    }

    fn check_sections(&self) -> Result<(), Issue> {
        if self.root.is_null() {
            return Ok(());
        }
        for (key, _) in self.root.expect_map("a file of routes")? {
            let name = key.as_str();
            if !["routes", "limits", "upstreams"].contains(&name) && !name.starts_with("x-") {
                let message = format!("cannot import into a file with `{}`", excerpt(name));
                let help = "name a file of its own, such as `routes/api.yaml`, and list that in \
                            the `include` of tollgate.yaml";
                return Err(key.error(message, help));
            }
        }
        let routes = self.root.get("routes").filter(|routes| !routes.items().is_empty());
        match routes.into_iter().chain([&self.root]).find(|node| is_flow(node, &self.lines)) {
            Some(node) => Err(node.error(
                "cannot update `routes` within brackets",
                "write `routes:` on its own line, and start each route with `-`",
            )),
            None => Ok(()),
        }
    }

    fn read_routes(&self) -> Result<Vec<OldRoute>, Issue> {
        let list = self.root.get("routes").filter(|list| !list.is_null());
        let (Some(list), Some(section)) = (list, self.section("routes")) else {
            return Ok(Vec::new());
        };
        let (mut routes, mut end) = (Vec::new(), section.end);
        for node in list.expect_list("`routes`")?.iter().rev() {
            node.expect_map("a route")?;
            let has_dash = |at: &usize| self.lines[*at].trim_start().starts_with('-');
            let start = (section.start..end.min(node.line as usize)).rev().find(has_dash);
            let (Some(start), Some(_)) = (start, node.str_at("id")) else {
                let message = "cannot update this route";
                return Err(node.error(message, "start it with `- id: NAME` on a new line"));
            };
            let record = self.comment(start..end, RECORD)?.map(|record| {
                let route = Route::from_record(&record).ok_or_else(|| damaged(&record))?;
                Ok::<_, Issue>((record.line as usize - 1, route))
            });
            routes.push(OldRoute {
                node: node.clone(),
                lines: start..end,
                record: record.transpose()?,
            });
            end = start;
        }
        routes.reverse();
        Ok(routes)
    }

    /// The value of the first comment with this start.
    fn comment(&self, mut lines: Range<usize>, start: &str) -> Result<Option<Node>, Issue> {
        let found =
            lines.find_map(|at| Some((at, self.lines[at].trim_start().strip_prefix(start)?)));
        let Some((at, text)) = found else { return Ok(None) };
        let line = u32::try_from(at + 1).unwrap_or(u32::MAX);
        let place =
            Node { source: Rc::clone(&self.root.source), line, column: 1, ..Node::default() };
        let parsed = yaml(&place.source, text).ok().filter(|node| !node.entries().is_empty());
        let value = parsed.ok_or_else(|| damaged(&place))?.value;
        Ok(Some(Node { value, ..place }))
    }
}

fn damaged(comment: &Node) -> Issue {
    comment.error("cannot read the comment of the last import", "restore or remove this line")
}
