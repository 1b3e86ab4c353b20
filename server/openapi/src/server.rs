//! Reads where an API is served: the paths before each operation's own, and the host to forward to.

use std::collections::BTreeSet;

use tollgate_config::{Issue, excerpt};

use crate::node::Node;
use crate::note_once;
use crate::options::Options;
use crate::origin::Origin;
use crate::server_url::{Form, ServerUrl};

/// As many as a route may have paths. It also bounds the servers of a list that are read.
const PATHS_MAX: usize = 64;

/// Variables of one URL.
const VARIABLES_MAX: usize = 16;

/// The host of the first entry of a `servers` list, with all paths that the list has on it.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    /// `None` for a relative URL, and if `--upstream` replaces it.
    pub(crate) origin: Option<Origin>,
    /// At least one. Each is empty, or starts with a slash.
    pub(crate) paths: Vec<String>,
    /// The other paths of the list, which get no routes.
    pub(crate) left_out: BTreeSet<String>,
    /// Empty for a relative URL.
    pub(crate) host: String,
}

/// One entry of `servers`.
struct Entry {
    /// The URL with the default of each variable.
    url: ServerUrl,
    /// The URLs with the other values of the variables that change the path.
    others: Vec<ServerUrl>,
    /// Whether the path has a variable whose values the document does not list.
    has_open_path: bool,
}

/// A variable in a server's URL.
struct Variable<'a> {
    /// The text between the previous variable and this one.
    before: &'a str,
    default: String,
    /// The values of `enum`.
    values: Vec<&'a str>,
}

impl Server {
    /// The server of a document that names none.
    pub(crate) fn unnamed(options: &Options) -> Self {
        let paths = vec![options.base_path.clone().unwrap_or_default()];
        Self { origin: None, paths, left_out: BTreeSet::new(), host: String::new() }
    }

    /// The server of a document, path or operation; `None` if it inherits one.
    pub(crate) fn read(
        owner: &Node,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, Issue> {
        let Some(list) = owner.get("servers").filter(|it| !it.is_null()) else { return Ok(None) };
        let [node, rest @ ..] = list.expect_list("`servers`")? else { return Ok(None) };
        let first = Entry::read(node)?;
        let mut server = Self::new(&first.url, node, options, notes)?;
        let mut others = first.others;
        let mut is_complete = !first.has_open_path && rest.len() < PATHS_MAX;
        for other in rest.iter().take(PATHS_MAX) {
            // A mistake in a server that the routes do not use must not stop the import.
            let Ok(other) = Entry::read(other) else {
                is_complete = false;
                continue;
            };
            is_complete &= !other.has_open_path;
            others.push(other.url);
            others.extend(other.others);
        }
        if let Some(origin) = &server.origin
            && others.iter().any(|other| !other.is_on_host_of(&first.url))
        {
            let note = format!(
                "guessed that your service is {origin}, the first of several `servers`; \
                 `--upstream` overrides this"
            );
            note_once(notes, note);
        }
        if options.base_path.is_none() {
            is_complete &= server.add_paths(&first.url, &others);
            if !is_complete {
                let note = format!(
                    "guessed that the API is under {}, although `servers` allows other paths too; \
                     `--base-path` overrides this",
                    server.shown_paths()
                );
                note_once(notes, note);
            }
        }
        Ok(Some(server))
    }

    /// The server of a Swagger 2.0 document, with the `schemes` of `owner`.
    pub(crate) fn read_swagger(
        root: &Node,
        owner: &Node,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Self, Issue> {
        let text = |key: &str| match root.get(key) {
            Some(value) if !value.is_null() => value.expect_str(&format!("`{key}`")),
            _ => Ok(""),
        };
        let path = text("basePath")?.trim().trim_start_matches('/');
        let host = text("host")?.trim();
        let schemes = owner.strings_at("schemes");
        let known = ["https", "http", "wss", "ws"];
        let scheme = known.into_iter().find(|it| schemes.iter().any(|own| own == it));
        let url = match scheme {
            _ if host.is_empty() => format!("/{path}"),
            // The specification forbids a scheme in `host`, but documents have one.
            _ if host.contains("://") => format!("{host}/{path}"),
            Some(scheme) => format!("{scheme}://{host}/{path}"),
            None => format!("//{host}/{path}"),
        };
        let node = root.get("host").or(root.get("basePath")).unwrap_or(root);
        Self::new(&ServerUrl::parse(&url), node, options, notes)
    }

    fn new(
        url: &ServerUrl,
        node: &Node,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Self, Issue> {
        let mut server = Self { host: url.host.clone(), ..Self::unnamed(options) };
        let shown = excerpt(&url.shown);
        if options.upstream.is_none() && matches!(url.form, Form::Absolute | Form::NoScheme) {
            let Some(origin) = &url.origin else {
                let help = "name your service with `--upstream http://HOST:PORT`";
                return Err(node.error(format!("cannot forward to the server `{shown}`"), help));
            };
            if url.form == Form::NoScheme {
                let note = format!(
                    "guessed {origin} for a server without a scheme; `--upstream` overrides this"
                );
                note_once(notes, note);
            }
            server.origin = Some(origin.clone());
        }
        if options.base_path.is_some() {
            return Ok(server);
        }
        if url.has_variable_in_path() {
            let message = format!("`{}` has a variable without a default", excerpt(&url.path));
            return Err(node.error(message, "add it to `variables`, or pass `--base-path`"));
        }
        server.paths = vec![url.path.clone()];
        let reason = match url.form {
            Form::Relative => "is relative to the document's own URL, which is unknown",
            Form::BareHost => "seems to start with a host",
            Form::Absolute | Form::NoScheme | Form::Rooted => return Ok(server),
        };
        let note = format!(
            "guessed that the API is under {}, because the server `{shown}` {reason}; \
             `--base-path` overrides this",
            server.shown_paths()
        );
        note_once(notes, note);
        Ok(server)
    }

    /// Adds the paths on the host of `first`, and returns whether no path was left out. On this
    /// host, the path of another one may belong to another service.
    fn add_paths(&mut self, first: &ServerUrl, others: &[ServerUrl]) -> bool {
        for other in others {
            if other.is_on_host_of(first)
                && !other.has_variable_in_path()
                && !self.paths.contains(&other.path)
                && self.paths.len() < PATHS_MAX
            {
                self.paths.push(other.path.clone());
            }
        }
        for other in others {
            if !self.paths.contains(&other.path) && self.left_out.len() < PATHS_MAX {
                self.left_out.insert(other.path.clone());
            }
        }
        self.left_out.is_empty()
    }

    fn shown_paths(&self) -> String {
        let show = |path: &String| format!("`/{}`", excerpt(path.trim_start_matches('/')));
        self.paths.iter().map(show).collect::<Vec<_>>().join(", ")
    }
}

impl Entry {
    fn read(server: &Node) -> Result<Self, Issue> {
        let (variables, end) = read_variables(server)?;
        let expand = |values: &[&str]| {
            let mut url = String::new();
            for (variable, value) in variables.iter().zip(values) {
                url.extend([variable.before, *value]);
            }
            ServerUrl::parse(&(url + end))
        };
        let defaults: Vec<_> = variables.iter().map(|it| &*it.default).collect();
        let url = expand(&defaults);
        let mut has_open_path = false;
        let mut combinations = vec![defaults.clone()];
        for (at, variable) in variables.iter().enumerate() {
            let changes_path = |value: &str| {
                let mut values: Vec<&str> = defaults.clone();
                values[at] = value;
                expand(&values).path != url.path
            };
            if variable.values.is_empty() {
                has_open_path |= changes_path(&format!("{}0", variable.default));
            }
            let earlier = combinations.len();
            for value in variable.values.iter().filter(|value| changes_path(value)) {
                for index in 0..earlier {
                    if combinations.len() == PATHS_MAX {
                        has_open_path = true;
                        break;
                    }
                    let mut values = combinations[index].clone();
                    values[at] = *value;
                    combinations.push(values);
                }
            }
        }
        let others = combinations[1..].iter().map(|values| expand(values)).collect();
        Ok(Self { url, others, has_open_path })
    }
}

/// The variables of a server's URL, and the text after the last. One without a value stays as it
/// is written, because a flag may replace that part of the URL.
fn read_variables(server: &Node) -> Result<(Vec<Variable<'_>>, &str), Issue> {
    server.expect_map("a server")?;
    let url =
        server.get("url").ok_or_else(|| server.error("the server has no `url`", "add one"))?;
    let mut rest = url.expect_str("a server's `url`")?.trim();
    let mut variables = Vec::new();
    while variables.len() < VARIABLES_MAX
        && let Some((before, after)) = rest.split_once('{')
        && let Some((name, after)) = after.split_once('}')
    {
        let declared = server.get("variables").and_then(|variables| variables.get(name));
        let listed = declared.and_then(|it| it.get("enum")).map_or(&[][..], Node::items);
        let mut values = Vec::new();
        for value in listed.iter().take(PATHS_MAX + 1) {
            values.push(value.expect_str("a value of `enum`")?);
        }
        let default = match declared.and_then(|it| it.get("default")).or(listed.first()) {
            Some(default) => default.expect_str("a variable's `default`")?.to_owned(),
            None => format!("{{{name}}}"),
        };
        variables.push(Variable { before, default, values });
        rest = after;
    }
    Ok((variables, rest))
}
