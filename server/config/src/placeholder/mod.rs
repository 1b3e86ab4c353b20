//! Finds placeholders that Tollgate does not expand, such as `${NAME}`, `$1` or nginx's `$host`.
//!
//! Such text is valid, so it only gets a warning. `tollgate_admin_api::placeholder` does a stricter job
//! for secrets, where even a URL is suspect; a configuration is full of URLs, regular expressions
//! and prose, so the rules here depend on what a value is.

use crate::document::{Document, KeyPath, Kind, Node};
use crate::report::{Issues, excerpt};

/// How far the end of a placeholder is looked for, which keeps the search linear.
const BYTES_MAX: usize = 128;

/// The kind of a value, which determines the text that is normal in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// A name, address or path.
    Plain,
    /// A value in which `${env:…}` and `${file:…}` are expanded.
    Expanded,
    /// The same, with variables in braces.
    Header,
    /// Text for people or programs, with variables in braces.
    Template,
    /// The same without variables.
    Prose,
    /// A regular expression or CEL.
    Code,
    /// A replacement, in which `$1` and `${name}` are groups of a pattern.
    Replacement,
}

/// The syntax of the values at and below a key path; `*` is any key or index.
const SYNTAX_BY_PATH: [(&str, Syntax); 58] = [
    ("agent.nodes", Syntax::Expanded),
    ("agent.token", Syntax::Expanded),
    ("authorization.api_keys.peppers", Syntax::Expanded),
    ("authorization.revoked.*.issuer", Syntax::Expanded),
    ("cluster.secret", Syntax::Expanded),
    ("listeners.edge.decision_token", Syntax::Expanded),
    ("listeners.edge.tls.acme.ca", Syntax::Plain),
    ("listeners.edge.tls.acme.profile", Syntax::Plain),
    ("listeners.edge.tls.acme", Syntax::Expanded),
    ("listeners.edge.additional_addresses.*.tls.acme.ca", Syntax::Plain),
    ("listeners.edge.additional_addresses.*.tls.acme.profile", Syntax::Plain),
    ("listeners.edge.additional_addresses.*.tls.acme", Syntax::Expanded),
    ("providers.*.http.url", Syntax::Expanded),
    ("providers.*.introspection.audiences", Syntax::Expanded),
    ("providers.*.introspection.client", Syntax::Expanded),
    ("providers.*.introspection.issuer", Syntax::Expanded),
    ("providers.*.introspection.url", Syntax::Expanded),
    ("providers.*.jwt.audiences", Syntax::Expanded),
    ("providers.*.jwt.issuer", Syntax::Expanded),
    ("providers.*.jwt.keys.secret", Syntax::Expanded),
    ("providers.*.jwt.keys.url", Syntax::Expanded),
    ("routes.*.resource", Syntax::Expanded),
    ("upstreams.*.endpoints", Syntax::Expanded),
    ("upstreams.*.health_check.headers", Syntax::Expanded),
    ("webhooks.*.previous_secret", Syntax::Expanded),
    ("webhooks.*.secret", Syntax::Expanded),
    ("webhooks.*.url", Syntax::Expanded),
    ("routes.*.compose.requests.*.request_headers.add", Syntax::Header),
    ("routes.*.compose.requests.*.request_headers.set", Syntax::Header),
    ("routes.*.request_headers.add", Syntax::Header),
    ("routes.*.request_headers.set", Syntax::Header),
    ("routes.*.response_headers.add", Syntax::Header),
    ("routes.*.response_headers.set", Syntax::Header),
    ("routes.*.compose.requests.*.path", Syntax::Template),
    ("routes.*.compose.requests.*.request_body.set", Syntax::Template),
    ("routes.*.compose.requests.*.response_body.set", Syntax::Template),
    ("routes.*.error_format.body", Syntax::Template),
    ("routes.*.request_body.set", Syntax::Template),
    ("routes.*.request_query.add", Syntax::Template),
    ("routes.*.request_query.set", Syntax::Template),
    ("routes.*.response_body.set", Syntax::Template),
    ("providers.*.jwt.keys.inline", Syntax::Prose),
    ("routes.*.direct_response.body", Syntax::Prose),
    ("routes.*.compose.requests.*.default", Syntax::Prose),
    ("routes.*.upstream.fallback.direct_response.body", Syntax::Prose),
    ("limits.*.body", Syntax::Prose),
    ("limits.*.message", Syntax::Prose),
    ("limits.*.when", Syntax::Code),
    ("routes.*.limits.*.cost", Syntax::Code),
    ("routes.*.limits.*.values", Syntax::Code),
    ("routes.*.limits.*.when", Syntax::Code),
    ("rollouts.*.match", Syntax::Code),
    ("routes.*.allow", Syntax::Code),
    ("routes.*.shadow_allow", Syntax::Code),
    ("routes.*.upstream.split.*.match", Syntax::Code),
    ("telemetry.statsd.mogrifiers.*.pattern", Syntax::Code),
    ("telemetry.statsd.mogrifiers.*.name", Syntax::Replacement),
    ("telemetry.statsd.mogrifiers.*.tags", Syntax::Replacement),
];

/// nginx's variables without an underscore. Other such words are ordinary: `$ref`, `$filter`.
const NGINX_WORDS: [&str; 9] =
    ["args", "host", "hostname", "https", "msec", "request", "scheme", "status", "uri"];

/// The beginnings of Tollgate's own variables, and of those of Caddy and Kong.
const VARIABLE_PREFIXES: [&str; 10] = [
    "identity.",
    "claims.",
    "query.",
    "requests.",
    "legs.",
    ":",
    "env.",
    "env:",
    "http.request.",
    "vault://",
];

/// Tollgate's variables that are no ordinary words.
const VARIABLES: [&str; 2] = ["client_ip", "request_id"];

/// A kind of placeholder, by what the author should do instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// Tollgate's own `${env:…}` or `${file:…}`.
    Reference,
    /// A variable of a shell or a template engine.
    Variable,
    /// A group of a regular expression.
    Group,
    /// A variable of the request.
    Request,
}

impl Form {
    const fn help(self) -> &'static str {
        match self {
            Self::Reference | Self::Variable => {
                "replace the placeholder with its value; only `${env:NAME}` and `${file:PATH}` \
                 are expanded, in header values, endpoints, issuers, audiences and secrets"
            }
            Self::Group => {
                "capture the path segment in `match.path`, such as `/users/:id` or `/api/*`, then \
                 use `:id` or `*` in a path, or `{:id}` in a header"
            }
            Self::Request => {
                "use Tollgate's request variables, such as `{host}` and `{client_ip}`; they are \
                 expanded only in header, query and body edits; the edge sets `X-Real-IP`, \
                 `X-Forwarded-*` and `X-Request-Id` itself"
            }
        }
    }
}

/// The syntax of a value in `tollgate.yaml`.
pub(crate) fn config_syntax(key_path: &KeyPath<'_>, text: &str) -> Syntax {
    let mut steps = key_path.steps();
    // A default has the syntax of the same key in a route.
    let routes = KeyPath::Key(&KeyPath::Root, "routes");
    let route = routes.index(0);
    if matches!(steps.first(), Some(KeyPath::Key(_, "route_defaults"))) {
        steps.splice(..1, [&routes, &route]);
    }
    let is_below = |pattern: &str| {
        pattern.split('.').enumerate().all(|(index, part)| match steps.get(index) {
            Some(KeyPath::Key(_, name)) => part == "*" || part == *name,
            Some(_) => part == "*",
            None => false,
        })
    };
    if text.starts_with('~') && is_below("routes.*.match") {
        return Syntax::Code;
    }
    let found = SYNTAX_BY_PATH.iter().find(|(pattern, _)| is_below(pattern));
    found.map_or(Syntax::Plain, |(_, syntax)| *syntax)
}

/// Warns of the first placeholder in each key and value of `document`.
pub(crate) fn warn(
    document: &Document,
    syntax: fn(&KeyPath<'_>, &str) -> Syntax,
    warnings: &mut Issues,
) {
    Walker { document, syntax, warnings }.walk(&document.root, &KeyPath::Root);
}

struct Walker<'a> {
    document: &'a Document,
    syntax: fn(&KeyPath<'_>, &str) -> Syntax,
    warnings: &'a mut Issues,
}

impl Walker<'_> {
    fn walk(&mut self, node: &Node, key_path: &KeyPath<'_>) {
        match &node.kind {
            Kind::Scalar(_) => self.inspect(node, key_path, self.syntax),
            Kind::Sequence(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    self.walk(element, &key_path.index(index));
                }
            }
            Kind::Mapping(entries) => {
                for (key, value) in entries {
                    let key_path = key_path.key(key.as_text().unwrap_or_default());
                    self.inspect(key, &key_path, |_, _| Syntax::Prose);
                    self.walk(value, &key_path);
                }
            }
        }
    }

    fn inspect(
        &mut self,
        node: &Node,
        key_path: &KeyPath<'_>,
        syntax: fn(&KeyPath<'_>, &str) -> Syntax,
    ) {
        let Some(text) = node.as_text().filter(|text| text.contains(OPENERS)) else { return };
        let Some((found, form)) = find(text, syntax(key_path, text)) else { return };
        // A default value may be a secret.
        let shown = match found.split_once(":-").or_else(|| found.split_once('|')) {
            Some((name, _)) => format!("{name}…"),
            None => excerpt(found),
        };
        let place = if form == Form::Reference { " in this setting" } else { "" };
        let message = format!("`{shown}` is not expanded{place} and is used as literal text");
        let issue = self.document.issue_at(node.position, key_path, message);
        self.warnings.push_once(issue.with_help(form.help()));
    }
}

/// The characters with which a placeholder can begin.
const OPENERS: [char; 5] = ['$', '%', '{', '<', '#'];

/// The first placeholder in `text`.
fn find(text: &str, syntax: Syntax) -> Option<(&str, Form)> {
    let mut skip_until = 0;
    for (start, _) in text.match_indices(OPENERS) {
        if start < skip_until {
            continue;
        }
        let (before, rest) = text.split_at(start);
        if reference_len(rest).is_some() && matches!(syntax, Syntax::Expanded | Syntax::Header) {
            skip_until = start + reference_len(rest).unwrap_or_default();
            continue;
        }
        let rest = &rest[..rest.floor_char_boundary(BYTES_MAX)];
        let found = match rest.as_bytes().first() {
            _ if syntax == Syntax::Code && before.ends_with('\\') => None,
            Some(b'$') => dollar(before, rest, syntax),
            _ if syntax == Syntax::Replacement && before.ends_with('$') => None,
            Some(b'%') => percent(rest),
            Some(b'{') => braces(rest, syntax),
            Some(b'<') => enclosed(rest, "<%", "%>").map(|(all, _)| (all, Form::Variable)),
            _ => enclosed(rest, "#{", "}#").map(|(all, _)| (all, Form::Variable)),
        };
        if found.is_some() {
            return found;
        }
    }
    None
}

/// The length of the `${env:…}` or `${file:…}` with which `text` begins.
pub(crate) fn reference_len(text: &str) -> Option<usize> {
    /// Linux's `PATH_MAX`.
    const REFERENCE_BYTES_MAX: usize = 4_096;

    let is_reference = text.starts_with("${env:") || text.starts_with("${file:");
    let mut bytes = text.bytes().take(REFERENCE_BYTES_MAX);
    is_reference.then(|| bytes.position(|byte| byte == b'}'))?.map(|end| end + 1)
}

/// `${NAME}`, `$(NAME)`, `$NAME`, `$1` or `$host`.
fn dollar<'a>(before: &str, rest: &'a str, syntax: Syntax) -> Option<(&'a str, Form)> {
    if let Some(length) = reference_len(rest) {
        return Some((&rest[..length], Form::Reference));
    }
    if syntax == Syntax::Replacement {
        return None;
    }
    if let Some((all, inner)) = enclosed(rest, "${", "}") {
        // In a template, this is a dollar sign before a variable. `${{` is an escaped brace.
        let is_amount = syntax == Syntax::Template && is_variable(inner);
        let form = match inner {
            _ if is_amount => return None,
            _ if is_nginx(inner) || VARIABLES.contains(&inner) => Form::Request,
            _ if inner.parse::<u8>().is_ok() && syntax != Syntax::Code => Form::Group,
            _ if starts_with_name(inner.trim_start()) => Form::Variable,
            _ => return None,
        };
        return Some((all, form));
    }
    if let Some((all, inner)) = enclosed(rest, "$(", ")") {
        let is_kong = ["headers.", "query_params.", "uri_captures"];
        let is_kong = is_kong.iter().any(|prefix| inner.starts_with(prefix));
        if is_upper_case(inner) {
            return Some((all, Form::Variable));
        }
        return (is_kong || syntax == Syntax::Header).then_some((all, Form::Request));
    }
    let name = rest[1..].split(|letter| !is_name_char(letter)).next().unwrap_or_default();
    let (all, after) = rest.split_at(1 + name.len());
    let is_whole = before.is_empty() && after.is_empty();
    let is_text = matches!(syntax, Syntax::Prose | Syntax::Template);
    let form = if name.starts_with(|first: char| first.is_ascii_digit()) {
        // In text, `$5` is a price.
        let is_in_url = before.ends_with(['/', '=']);
        let is_group = match syntax {
            Syntax::Code => false,
            _ if is_text => is_in_url || (is_whole && name == "1"),
            _ => is_in_url || name.len() == 1,
        };
        is_group.then_some(Form::Group)
    } else if is_nginx(name) {
        // `$request_id` may be the name of a member, but then it is in quotes.
        (!after.starts_with("\":")).then_some(Form::Request)
    } else {
        let is_value = is_whole && !is_text && starts_with_name(name) && syntax != Syntax::Plain;
        let is_powershell = name == "env" && after.starts_with(':');
        (is_upper_case(name) || is_value || is_powershell).then_some(Form::Variable)
    };
    Some((all, form?))
}

/// Envoy's `%REQ(name)%` and `%HOSTNAME%`, Windows' `%NAME%`, HAProxy's `%[src]` and Apache's
/// `%{NAME}`.
fn percent(rest: &str) -> Option<(&str, Form)> {
    if let Some((all, inner)) = enclosed(rest, "%[", "]").or_else(|| enclosed(rest, "%{", "}")) {
        return (is_upper_case(inner) || all.starts_with("%[") && starts_with_name(inner))
            .then_some((all, Form::Request));
    }
    let (all, inner) = enclosed(rest, "%", "%")?;
    let is_hex = |text: &str| text.get(..2).is_some_and(|two| u8::from_str_radix(two, 16).is_ok());
    let is_percent_encoding = is_hex(inner) && is_hex(&rest[all.len()..]);
    let name = inner.split('(').next().unwrap_or_default();
    (name.len() > 2 && is_upper_case(name) && !is_percent_encoding).then_some((all, Form::Request))
}

/// `{{ name }}`, or a variable in braces where there are none.
fn braces(rest: &str, syntax: Syntax) -> Option<(&str, Form)> {
    if let Some((all, inner)) = enclosed(rest, "{{", "}}") {
        let name = inner.trim_start_matches(['-', ' ', '.', '$']);
        // A map in CEL, or an escaped brace before a variable, has more.
        let is_expression = starts_with_name(name) && !inner.contains(['{', ':']);
        return is_expression.then_some((all, Form::Variable));
    }
    if matches!(syntax, Syntax::Header | Syntax::Template | Syntax::Code) {
        return None;
    }
    let (all, inner) = enclosed(rest, "{", "}")?;
    if is_variable(inner) || VARIABLES.contains(&inner) {
        let is_environment = inner.starts_with("env") || inner.starts_with("vault");
        return Some((all, if is_environment { Form::Variable } else { Form::Request }));
    }
    let is_name = syntax == Syntax::Plain && is_upper_case(inner);
    is_name.then_some((all, Form::Variable))
}

/// The part of `text` from `open`, with which it begins, to `close`; and what is between them.
fn enclosed<'a>(text: &'a str, open: &str, close: &str) -> Option<(&'a str, &'a str)> {
    let (inner, _) = text.strip_prefix(open)?.split_once(close)?;
    Some((&text[..open.len() + inner.len() + close.len()], inner))
}

fn is_variable(name: &str) -> bool {
    VARIABLE_PREFIXES.iter().any(|prefix| name.strip_prefix(prefix).is_some_and(starts_with_name))
}

fn is_nginx(name: &str) -> bool {
    let is_snake_case = name.bytes().all(|byte| is_name_char(byte.into()))
        && !name.contains(|letter: char| letter.is_ascii_uppercase())
        && name.trim_matches('_').contains('_');
    NGINX_WORDS.contains(&name) || is_snake_case && starts_with_name(name)
}

/// Whether this is written like an environment variable.
fn is_upper_case(name: &str) -> bool {
    let is_allowed = |letter: char| is_name_char(letter) && !letter.is_ascii_lowercase();
    name.len() > 1 && starts_with_name(name) && name.chars().all(is_allowed)
}

fn starts_with_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}

const fn is_name_char(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

#[cfg(test)]
mod tests;
