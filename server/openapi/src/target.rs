//! The requests of an operation: OpenAPI's path template as a route's `match`.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::percent_decode_str;
use tollgate_core::route::PathPattern;

use crate::node::Node;

/// A method, a path pattern and conditions on the query.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) method: String,
    pub(crate) path: String,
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
    pub(crate) fn new(method: &str, template: &str) -> Result<Self, String> {
        // `{?a,b}` is RFC 6570's form for optional parameters.
        let template = template.split('#').next().and_then(|it| it.split("{?").next());
        let template = template.unwrap_or_default();
        let (path, query) = template.split_once('?').unwrap_or((template, ""));
        let segments: Vec<_> = path.split('/').filter(|it| !it.is_empty()).collect();
        if segments.iter().any(|segment| [".", ".."].contains(segment)) {
            return Err("it has a `.` or `..` segment".to_owned());
        }
        let (mut pattern, mut names) = (String::new(), Vec::new());
        for segment in &segments {
            pattern.push('/');
            push_segment(&mut pattern, segment, &mut names)?;
        }
        // AWS writes `{proxy+}` for one or more segments, and others `{*rest}` or `{rest*}`.
        let name = segments.last().and_then(|last| last.strip_prefix('{')?.strip_suffix('}'));
        if name.is_some_and(|name| name.starts_with('*') || name.ends_with(['+', '*'])) {
            pattern.push_str("/*");
        }
        let pattern = PathPattern::parse(if pattern.is_empty() { "/" } else { &pattern });
        let path = pattern.map_err(|error| error.to_string())?.to_string();
        let query = query.split('&').filter(|pair| !pair.is_empty()).map(condition).collect();
        Ok(Self { method: method.to_ascii_uppercase(), path, query })
    }

    /// Reads a `match` that has one method and one path, and ignores its other conditions.
    pub(crate) fn from_match(matches: &Node) -> Option<Self> {
        let [method] = <[String; 1]>::try_from(matches.strings_at("methods")).ok()?;
        let path = PathPattern::parse(matches.str_at("path")?).ok()?.to_string();
        let query = matches.get("query").map_or(&[][..], Node::entries).iter();
        let query = query.map(|(name, it)| (name.as_str().to_owned(), it.as_str().to_owned()));
        Some(Self { method, path, query: query.collect() })
    }

    pub(crate) fn to_match(&self) -> Node {
        let query = self.query.iter().map(|(name, value)| (&**name, Some(Node::text(value))));
        Node::map([
            ("methods", Some(Node::texts(&[&self.method]))),
            ("path", Some(Node::text(&self.path))),
            ("query", (!self.query.is_empty()).then(|| Node::map(query))),
        ])
    }

    /// The same without the parameters' names, so that equal shapes match the same requests.
    pub(crate) fn shape(&self) -> Self {
        let erase = |segment: &str| match segment.strip_prefix(':') {
            Some(name) => format!(":{}", name.find('(').map_or("", |at| &name[at..])),
            None => {
                let texts: Vec<_> = segment.split(['{', '}']).step_by(2).collect();
                texts.join("{}")
            }
        };
        let segments: Vec<_> = self.path.split('/').map(erase).collect();
        Self { path: segments.join("/"), ..self.clone() }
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
fn parameter_name(text: &str, names: &mut Vec<String>) -> String {
    let name = text.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    let mut name = name.trim_matches('_').to_owned();
    if !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        name.insert(0, 'p');
    }
    if names.contains(&name) {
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
