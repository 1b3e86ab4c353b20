//! Reads `servers`: the path before each operation's own, and the host to forward to.

use tollgate_config::{Issue, excerpt};

use crate::node::Node;
use crate::note_once;
use crate::options::Options;
use crate::origin::Origin;

/// Servers of one list that are compared with the first, and variables of one URL.
const COMPARED_MAX: usize = 16;

/// The first entry of a `servers` list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Server {
    /// `None` for a relative URL.
    pub(crate) origin: Option<Origin>,
    /// Empty, or with a slash only at its start.
    pub(crate) path: String,
}

impl Server {
    /// The server of a document, path or operation; `None` if it inherits one.
    pub(crate) fn read(
        owner: &Node,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, Issue> {
        let Some(list) = owner.get("servers").filter(|it| !it.is_null()) else { return Ok(None) };
        let [first, others @ ..] = list.expect_list("`servers`")? else { return Ok(None) };
        let (url, has_choice) = expand(first)?;
        let server = Self::parse(&url);
        if options.upstream.is_none() && server.origin.is_none() && url.contains("//") {
            let message =
                format!("cannot forward to the server `{}`", excerpt(&without_user(&url)));
            let help = "name your service with `--upstream http://HOST:PORT`";
            return Err(first.error(message, help));
        }
        if options.base_path.is_some() {
            return Ok(Some(server));
        }
        if server.path.contains(['{', '}']) {
            let message = format!("`{}` has a variable without a default", excerpt(&server.path));
            return Err(first.error(message, "add it to `variables`, or pass `--base-path`"));
        }
        let mut others = others.iter().take(COMPARED_MAX).filter_map(|it| expand(it).ok());
        if has_choice || others.any(|(url, _)| Self::parse(&url).path != server.path) {
            let path = if server.path.is_empty() { "/" } else { &server.path };
            let note = format!(
                "`servers` allows several paths, and the routes have only `{}`; choose another \
                 with `--base-path`",
                excerpt(path)
            );
            note_once(notes, note);
        }
        Ok(Some(server))
    }

    fn parse(url: &str) -> Self {
        // Many documents write `api.example.com/v1`, which strictly is a relative path.
        let first = url.split('/').next().unwrap_or_default();
        let is_host = first == "localhost" || first.contains(['.', ':']) && !first.starts_with('.');
        let rest = url.split_once("//").map(|(_, rest)| rest).or(is_host.then_some(url));
        let path = rest.map_or(url, |rest| rest.find('/').map_or("", |at| &rest[at..]));
        let segments = path.split(['?', '#']).next().unwrap_or_default().split('/');
        let path = segments.filter(|it| !["", "."].contains(it)).flat_map(|it| ["/", it]).collect();
        Self { origin: Origin::split(url).map(|(origin, _)| origin), path }
    }
}

/// A server's URL with its variables' defaults, and whether other values would change its path.
fn expand(server: &Node) -> Result<(String, bool), Issue> {
    server.expect_map("a server")?;
    let url =
        server.get("url").ok_or_else(|| server.error("the server has no `url`", "add one"))?;
    let mut rest = url.expect_str("a server's `url`")?.trim();
    let (mut expanded, mut has_choice) = (String::new(), false);
    for _ in 0..COMPARED_MAX {
        let Some((text, after)) = rest.split_once('{') else { break };
        let Some((name, after)) = after.split_once('}') else { break };
        expanded.push_str(text);
        let variable = server.get("variables").and_then(|variables| variables.get(name));
        let values = variable.and_then(|it| it.get("enum")).map_or(0, |it| it.items().len());
        has_choice |= values > 1 && !Server::parse(&format!("{expanded}x")).path.is_empty();
        match variable.and_then(|variable| variable.get("default")) {
            Some(default) => expanded.push_str(default.expect_str("a variable's `default`")?),
            None => expanded.extend(["{", name, "}"]),
        }
        rest = after;
    }
    Ok((expanded + rest, has_choice))
}

/// Hides a password.
fn without_user(url: &str) -> String {
    url.rsplit_once('@').map_or(url.to_owned(), |(_, rest)| format!("…@{rest}"))
}
