//! Fetches a list page by page, prints it as one result, and says so if rows are missing.

use std::collections::BTreeSet;

use http::Method;
use serde::Deserialize;
use tollgate_admin_api::endpoint::{EndpointOption, Kind, Operation, Request};
use tollgate_admin_api::query::{ROWS_MAX, encode};

use super::{AdminClient, Reply, Session, Watch, call};
use crate::error::{CliError, next};
use crate::exit::Cause;
use crate::output::{JsonOutput, Style, print_out, print_warnings, sanitize};

/// Pages of one list: far more than a node has, and finite if a node never ends the list.
const PAGES_MAX: usize = 100_000;

/// A request for a list.
#[derive(Debug, Default)]
struct ListRequest {
    /// The path and a query, without the parameters for paging.
    target: String,
    /// The field of the response that has the rows.
    field: &'static str,
    /// The greatest `limit`, if the endpoint takes the size of a page.
    page_max: Option<usize>,
    /// The most rows that the user wants.
    rows_max: Option<usize>,
    /// The cursor after which the list starts, or nothing.
    after: String,
}

/// A list response's paging fields. Each endpoint has some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ListState {
    next: Option<String>,
    more: bool,
    is_cut: bool,
    cut: Vec<String>,
    warnings: BTreeSet<String>,
}

impl AdminClient {
    /// Prints a list, once or repeatedly, with the node's warnings. The operation's `limit` bounds
    /// the rows of all pages. `remedy` says how to see missing rows if the node offers no next page.
    pub(crate) fn list<O: Operation>(
        &self,
        watch: Watch,
        op: &O,
        remedy: &str,
        names: impl Fn(&O::Response) -> Vec<String>,
        table: impl Fn(&O::Response, &Style) -> String,
    ) -> Result<Reply<O::Response>, CliError> {
        let text = |list: &JsonOutput| self.output.text(list, &names, &table);
        self.print_list(watch, &ListRequest::new(call::encode(op)?), remedy, &text).map(Reply::new)
    }

    fn print_list(
        &self,
        watch: Watch,
        request: &ListRequest,
        remedy: &str,
        text: &dyn Fn(&JsonOutput) -> Result<String, CliError>,
    ) -> Result<JsonOutput, CliError> {
        let fetch = |node: &mut Session| request.fetch(|target| node.send(Method::GET, target, ""));
        let print = |(list, state): &(JsonOutput, ListState), before: &str| {
            print_out(&format!("{before}{}", text(list)?))?;
            print_warnings(&state.warnings);
            state.notice(remedy).map_or(Ok(()), |notice| self.print_more(&notice))
        };
        Ok(self.repeat(watch, &fetch, &print)?.0)
    }

    /// Fetches a list without printing it.
    pub(crate) fn fetch_list<O: Operation>(&self, op: &O) -> Result<Reply<O::Response>, CliError> {
        let request = ListRequest::new(call::encode(op)?);
        let mut node = self.session()?;
        Ok(Reply::new(request.fetch(|target| node.send(Method::GET, target, ""))?.0))
    }

    /// Gives `read` each page of a list. It returns the cursor of the next one.
    pub(crate) fn read_pages<O: Operation>(
        &self,
        op: &O,
        mut read: impl FnMut(Reply<O::Response>) -> Result<Option<String>, CliError>,
    ) -> Result<(), CliError> {
        let request = ListRequest::new(call::encode(op)?);
        let (mut node, mut after) = (self.session()?, None);
        for _ in 0..PAGES_MAX {
            let target = request.target(after.as_deref(), ROWS_MAX);
            after = read(Reply::new(node.send(Method::GET, &target, "")?))?;
            if after.is_none() {
                return Ok(());
            }
        }
        Err(too_many_pages())
    }

    /// Says that a result is incomplete, in the formats that have no field for it.
    pub(crate) fn print_more(&self, notice: &str) -> Result<(), CliError> {
        self.output.print_more(&format!("note: {}", sanitize(notice)))
    }
}

impl ListRequest {
    fn new(mut request: Request) -> Self {
        let mut list = Self { after: request.take("after"), ..Self::default() };
        for option in request.endpoint.options {
            if let EndpointOption::Paged(field) = option {
                list.field = field;
            }
        }
        for param in request.endpoint.params {
            if let ("limit", Kind::Count { max, .. }) = (param.name, param.kind) {
                list.page_max = Some(max);
                list.rows_max = request.take("limit").parse().ok();
            }
        }
        Self { target: request.target(), ..list }
    }

    /// The last page with the rows of all pages, and its state with the warnings of all.
    fn fetch(
        &self,
        mut get: impl FnMut(&str) -> Result<JsonOutput, CliError>,
    ) -> Result<(JsonOutput, ListState), CliError> {
        let mut wanted = self.rows_max.unwrap_or(usize::MAX);
        let mut page = get(&self.target(Some(&self.after), wanted.min(ROWS_MAX)))?;
        let mut state: ListState = page.read()?;
        if state.next.is_none() {
            return Ok((page, state));
        }
        let mut rows = Vec::new();
        wanted = wanted.saturating_sub(page.append_items(self.field, &mut rows)?);
        let mut size = self.page_max.unwrap_or(ROWS_MAX);
        for _ in 1..PAGES_MAX {
            let Some(after) = state.next.as_deref().filter(|_| wanted > 0) else { break };
            page = match get(&self.target(Some(after), wanted.min(size))) {
                // A slow link may not carry a large page in time.
                Err(_) if wanted.min(size) > ROWS_MAX => {
                    size = ROWS_MAX;
                    continue;
                }
                page => page?,
            };
            wanted = wanted.saturating_sub(page.append_items(self.field, &mut rows)?);
            let earlier = std::mem::replace(&mut state, page.read()?);
            state.warnings.extend(earlier.warnings);
        }
        if state.next.is_some() && wanted > 0 {
            return Err(too_many_pages());
        }
        Ok((page.with_items(self.field, &rows)?, state))
    }

    fn target(&self, after: Option<&str>, rows: usize) -> String {
        let mut target = self.target.clone();
        if self.page_max.is_some() {
            target.push_str(&format!("&limit={rows}"));
        }
        if let Some(after) = after.filter(|after| !after.is_empty()) {
            target.push_str(&format!("&after={}", encode(after)));
        }
        if target.contains('?') { target } else { target.replacen('&', "?", 1) }
    }
}

impl ListState {
    /// How to see the missing rows; `None` if the list is complete.
    fn notice(&self, remedy: &str) -> Option<String> {
        match &self.next {
            Some(next) => Some(format!("more rows are available; continue with `--after {next}`")),
            None if !self.cut.is_empty() => {
                let lists = self.cut.join(", ").replace("keys", "top counters");
                Some(format!("some {lists} are not shown; {remedy}"))
            }
            None => {
                (self.more || self.is_cut).then(|| format!("more rows are available; {remedy}"))
            }
        }
    }
}

/// The `limit` of a list, for a flag that bounds its rows.
pub(crate) fn rows(flag: Option<u32>) -> usize {
    flag.map_or(0, |rows| rows as usize)
}

fn too_many_pages() -> CliError {
    let message = format!("the list has more than {PAGES_MAX} pages; select fewer rows");
    CliError::new(Cause::Other, message, next::OWN_HELP)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Fetches from a node that has these pages. Returns the result, its state and the targets.
    fn fetch(rows_max: Option<usize>, pages: &[Value]) -> (Value, ListState, Vec<String>) {
        let target = "/l?a=b".to_owned();
        let request = ListRequest {
            target,
            field: "rows",
            page_max: Some(ROWS_MAX),
            rows_max,
            ..Default::default()
        };
        let mut targets = Vec::new();
        let get = |target: &str| {
            targets.push(target.to_owned());
            JsonOutput::from_value(&pages[targets.len() - 1])
        };
        let (list, state) = request.fetch(get).unwrap();
        (list.read().unwrap(), state, targets)
    }

    fn pages() -> [Value; 4] {
        [
            json!({"rows": [1, {"new": "\u{9b}"}], "next": "x", "warnings": ["w"]}),
            json!({"rows": [], "next": "y"}),
            json!({"rows": [3], "next": "z"}),
            json!({"rows": [4], "new": true}),
        ]
    }

    #[test]
    fn pages_are_joined_into_one_result() {
        let (list, state, targets) = fetch(None, &pages());
        assert_eq!(list, json!({"rows": [1, {"new": "\u{9b}"}, 3, 4], "new": true}));
        assert_eq!(targets[..2], ["/l?a=b&limit=1000", "/l?a=b&limit=1000&after=x"]);
        assert_eq!(
            (state.notice(""), Vec::from_iter(state.warnings)),
            (None, vec!["w".to_owned()])
        );
    }

    #[test]
    fn scanned_list_takes_the_largest_pages() {
        for (link_max, expected) in [
            (20_000, &[1_000, 20_000, 20_000, 20_000][..]),
            (1_000, &[1_000, 20_000, 1_000, 1_000, 1_000]),
        ] {
            let (mut pages, mut sizes) = (pages().into_iter(), Vec::new());
            let get = |target: &str| {
                let size: usize = target.split(['=', '&']).nth(1).unwrap().parse().unwrap();
                sizes.push(size);
                if size > link_max {
                    return Err(CliError::new(Cause::NoResponse, "too slow", next::STATUS));
                }
                JsonOutput::from_value(&pages.next().unwrap())
            };
            let find = tollgate_admin_api::op::FindCounters::parse("", "", b"").unwrap();
            let request = ListRequest::new(find.to_request().unwrap());
            assert_eq!((request.field, request.rows_max), ("counters", Some(100)));
            assert_eq!(request.target(Some("a"), 1), "/v1/counters?limit=1&after=a");
            let request = ListRequest { field: "rows", rows_max: None, ..request };
            let list: Value = request.fetch(get).unwrap().0.read().unwrap();
            assert_eq!((list["rows"].as_array().unwrap().len(), &*sizes), (4, expected));
        }
    }

    #[test]
    fn bounded_list_names_its_continuation() {
        let (list, state, targets) = fetch(Some(3), &pages());
        assert_eq!(list, json!({"rows": [1, {"new": "\u{9b}"}, 3], "next": "z"}));
        assert_eq!(targets[2], "/l?a=b&limit=1&after=y");
        assert!(state.notice("").unwrap().contains("--after z"));
    }

    #[test]
    fn list_without_pages_says_it_is_cut() {
        for (page, expected) in [
            (json!({"is_cut": true}), Some("filter")),
            (json!({"more": true}), Some("filter")),
            (json!({"cut": ["keys", "limits"]}), Some("counters, limits")),
            (json!({"is_cut": false}), None),
        ] {
            let notice = fetch(None, &[page]).1.notice("filter");
            assert_eq!(notice.is_some(), expected.is_some(), "{notice:?}");
            assert!(notice.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }
}
