//! The requests of an operation: OpenAPI's path template as a route's `match`.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::percent_decode_str;
use tollgate_core::route::PathPattern;

use crate::node::Node;
use crate::segment::Segment;

/// A method, a path pattern and conditions on the query.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) method: String,
    pub(crate) path: String,
    /// The path under the server's further base paths.
    pub(crate) other_paths: Vec<String>,
    pub(crate) query: BTreeMap<String, String>,
}

/// Checks the value of `--base-path`.
///
/// # Errors
/// The text is not a literal path.
pub fn parse_base_path(text: &str) -> Result<String, String> {
    let is_literal = PathPattern::parse(text).is_ok_and(|pattern| pattern.is_literal());
    is_literal.then(|| text.to_owned()).ok_or("expected a path such as `/v1`, or `/`".to_owned())
}

impl Target {
    /// Converts a path template. Documents also put a query or a fragment into it, to describe one
    /// path twice.
    pub(crate) fn new(method: &str, bases: &[String], template: &str) -> Result<Self, String> {
        let (path, query) = split_template(template);
        let mut paths = Vec::new();
        for base in bases {
            paths.push(path_pattern(&format!("{base}{path}"))?);
        }
        let query = query.split('&').filter(|pair| !pair.is_empty()).map(condition).collect();
        Self::with_paths(method.to_owned(), paths, query).ok_or("it has no server".to_owned())
    }

    /// Reads a `match` that has one method, and ignores the conditions that a target lacks.
    pub(crate) fn from_match(matches: &Node) -> Option<Self> {
        let [method] = <[String; 1]>::try_from(matches.strings_at("methods")).ok()?;
        let mut paths = Vec::new();
        for path in matches.strings_at("path") {
            paths.push(PathPattern::parse(&path).ok()?.to_string());
        }
        let query = matches.get("query").map_or(&[][..], Node::entries).iter();
        let query = query.map(|(name, it)| (name.as_str().to_owned(), it.as_str().to_owned()));
        Self::with_paths(method, paths, query.collect())
    }

    fn with_paths(
        method: String,
        paths: Vec<String>,
        query: BTreeMap<String, String>,
    ) -> Option<Self> {
        let mut paths = paths.into_iter();
        Some(Self { method, path: paths.next()?, other_paths: paths.collect(), query })
    }

    pub(crate) fn to_match(&self) -> Node {
        let query = self.query.iter().map(|(name, value)| (&**name, Some(Node::text(value))));
        Node::map([
            ("methods", Some(Node::texts(&[&self.method]))),
            ("path", Some(self.path_node())),
            ("query", (!self.query.is_empty()).then(|| Node::map(query))),
        ])
    }

    /// The value of `match.path`.
    pub(crate) fn path_node(&self) -> Node {
        if self.other_paths.is_empty() {
            return Node::text(&self.path);
        }
        Node::list(self.each().map(|target| Node::text(&target.path)))
    }

    /// A target for each of the paths.
    pub(crate) fn each(&self) -> impl Iterator<Item = Self> {
        [&self.path].into_iter().chain(&self.other_paths).map(|path| Self {
            method: self.method.clone(),
            path: path.clone(),
            other_paths: Vec::new(),
            query: self.query.clone(),
        })
    }

    /// The first path without the parameters' names, so that equal shapes match the same requests.
    pub(crate) fn shape(&self) -> Self {
        Self { query: self.query.clone(), ..self.path_shape() }
    }

    /// The shape without the conditions on the query.
    pub(crate) fn path_shape(&self) -> Self {
        let erase = |segment| Segment::parse(segment).renamed(&mut |_| String::new());
        let segments: Vec<_> = self.path.split('/').map(erase).collect();
        Self { method: self.method.clone(), path: segments.join("/"), ..Self::default() }
    }

    /// Whether a request of this target's route can have the query that `other` needs. A route
    /// without conditions never gets one, because the route of `other` comes first.
    pub(crate) fn may_have_query(&self, other: &Self) -> bool {
        let contradicts = |(name, own): (&String, &String)| {
            other.query.get(name).is_some_and(|value| value != own && value != "*" && own != "*")
        };
        !self.query.is_empty() && !self.query.iter().any(contradicts)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)?;
        for (index, (name, value)) in self.query.iter().enumerate() {
            write!(f, "{}{name}={value}", if index == 0 { '?' } else { '&' })?;
        }
        Ok(())
    }
}

/// The path and the query of a template.
fn split_template(template: &str) -> (&str, &str) {
    // `{?a,b}` is RFC 6570's form for optional parameters.
    let template = template.split('#').next().and_then(|it| it.split("{?").next());
    let template = template.unwrap_or_default();
    template.split_once('?').unwrap_or((template, ""))
}

/// The number of segments from the first parameter that takes several to the end of the path;
/// `None` if there is none, or if the pattern's `/*` matches it.
pub(crate) fn spanning_segments(template: &str) -> Option<usize> {
    let (path, _) = split_template(template);
    let segments: Vec<_> = path.split('/').filter(|it| !it.is_empty()).collect();
    let first = segments.iter().position(|segment| takes_several(segment))?;
    match &segments[first..] {
        [last] if is_rest(last) => None,
        spanning => Some(spanning.len()),
    }
}

/// AWS writes `{proxy+}` for one or more segments, Google `{name=**}`, and others `{*rest}` or
/// `{rest*}`.
fn takes_several(segment: &str) -> bool {
    let mut names = segment.split(['{', '}']).skip(1).step_by(2);
    names.any(|it| it.starts_with('*') || it.ends_with(['+', '*']) && !it.ends_with("=*"))
}

/// Whether a last segment takes the rest of the path, however that ends.
fn is_rest(segment: &str) -> bool {
    segment.starts_with('{') && segment.ends_with('}') && takes_several(segment)
}

fn path_pattern(template: &str) -> Result<String, String> {
    let segments: Vec<_> = template.split('/').filter(|it| !it.is_empty()).collect();
    if segments.iter().any(|segment| [".", ".."].contains(segment)) {
        return Err("it has a `.` or `..` segment".to_owned());
    }
    let mut pattern = String::new();
    let mut names = Vec::new();
    for segment in &segments {
        pattern.push('/');
        push_segment(&mut pattern, segment, &mut names)?;
    }
    if segments.last().is_some_and(|last| is_rest(last)) {
        pattern.push_str("/*");
    }
    let pattern = PathPattern::parse(if pattern.is_empty() { "/" } else { &pattern });
    Ok(pattern.map_err(|error| error.to_string())?.to_string())
}

fn push_segment(
    pattern: &mut String,
    segment: &str,
    names: &mut Vec<String>,
) -> Result<(), String> {
    let mut rest = segment;
    while let Some((text, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or("a `{` has no `}` in its segment")?;
        push_literal(pattern, text);
        // Nothing tells where the first of `{a}{b}` ends, so one parameter takes both.
        if !pattern.ends_with('}') {
            pattern.extend(["{", &parameter_name(name, names), "}"]);
        }
        rest = after;
    }
    push_literal(pattern, rest);
    Ok(())
}

/// Encodes what has a meaning in a pattern or a configuration.
fn push_literal(pattern: &mut String, text: &str) {
    for byte in percent_decode_str(text) {
        match byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            true => pattern.push(char::from(byte)),
            false => pattern.push_str(&format!("%{byte:02X}")),
        }
    }
}

/// A valid name that differs from the earlier ones of its path.
pub(crate) fn parameter_name(text: &str, names: &mut Vec<String>) -> String {
    let name = text.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    let mut name = name.trim_matches('_').to_owned();
    if !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        name.insert(0, 'p');
    }
    while names.contains(&name) {
        name = format!("{name}_{}", names.len() + 1);
    }
    names.push(name.clone());
    name
}

/// A parameter of the query, and the value that `match.query` needs for it.
fn condition(pair: &str) -> (String, String) {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let value = match decode(value) {
        _ if value.is_empty() || value.contains('{') => "*".to_owned(),
        text if text == "*" || text.starts_with('~') || text.contains('\n') => {
            let escaped: String =
                text.chars().map(|it| format!("\\x{{{:x}}}", it as u32)).collect();
            format!("~{escaped}")
        }
        text => text,
    };
    (decode(name), value)
}
