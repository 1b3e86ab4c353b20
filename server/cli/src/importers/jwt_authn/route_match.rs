//! Reads Envoy's `RouteMatch`, and the domains of its virtual hosts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tollgate_core::route::HostPattern;

use super::Field;
use super::requests::Requests;
use super::rewrites::Rewrites;
use super::text_set::TextSet;

const CONVERTED_FIELDS: [&str; 9] = [
    "prefix",
    "path",
    "safe_regex",
    "path_separated_prefix",
    "path_match_policy",
    "connect_matcher",
    "case_sensitive",
    "headers",
    "query_parameters",
];

/// Conditions that Envoy's routes evaluate, and the filter's rules accept but ignore.
const ROUTE_ONLY_FIELDS: [&str; 6] =
    ["runtime_fraction", "cookies", "grpc", "tls_context", "dynamic_metadata", "filter_state"];

/// The kind of entry in Envoy's file that has the match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Rule,
    Route,
}

/// The requests that a match selects. Tollgate has no negated conditions, so those are exceptions.
#[derive(Default)]
pub(super) struct Selector {
    pub(super) requests: Requests,
    pub(super) exceptions: Vec<Requests>,
}

/// Reads a `RouteMatch`; `None` if it matches nothing.
pub(super) fn read(source: Field<'_>, owner: Owner, rewrites: &Rewrites) -> Option<Selector> {
    let unknown = source.others(&[&CONVERTED_FIELDS[..], &ROUTE_ONLY_FIELDS].concat());
    if let Some(name) = unknown.first() {
        // It could widen the match, so even the known conditions say nothing.
        return Some(Requests::unknown(format!("the unknown field `{name}` of its match")).into());
    }
    let mut conditions = vec![Selector::from(path_condition(source))];
    for header in source.get("headers").repeated() {
        let name = header.get("name").scalar().to_ascii_lowercase();
        if let Some(doubt) = rewrites.doubt(&name) {
            let condition = format!("the condition on the header `{name}`, {doubt},");
            conditions.push(Requests::unknown(condition).into());
            continue;
        }
        let unknown = || Requests::unknown(format!("the condition on the header `{name}`")).into();
        conditions.push(header_condition(&name, header).unwrap_or_else(unknown));
    }
    for parameter in source.get("query_parameters").repeated() {
        let name = parameter.get("name").scalar();
        let unknown = || Requests::unknown(format!("the condition on the parameter `{name}`"));
        if rewrites.changes_query {
            conditions.push(unknown().into());
            continue;
        }
        conditions.push(query_condition(&name, parameter).unwrap_or_else(|| unknown().into()));
    }
    if owner == Owner::Route
        && let Some(name) = source.others(&CONVERTED_FIELDS).first()
    {
        conditions.push(Requests::unknown(format!("the condition `{name}`")).into());
    }
    let mut selector = Selector::default();
    for condition in conditions {
        selector.requests = selector.requests.intersect(&condition.requests)?;
        selector.exceptions.extend(condition.exceptions);
    }
    Some(selector)
}

impl From<Requests> for Selector {
    fn from(requests: Requests) -> Self {
        Self { requests, exceptions: Vec::new() }
    }
}

fn path_condition(source: Field<'_>) -> Requests {
    let regex = source.get("safe_regex").get("regex").text();
    let template = source.get("path_match_policy").get("typed_config").get("path_template").text();
    let path = if let Some(regex) = regex {
        TextSet::regex(regex).ok_or_else(|| format!("the regular expression `{regex}`"))
    } else if let Some(template) = template {
        TextSet::regex(&template_regex(template)).ok_or_else(|| format!("the path `{template}`"))
    } else if source.get("connect_matcher").is_present() {
        return Requests { methods: vec!["CONNECT".to_owned()], ..Requests::default() };
    } else {
        literal_path(source).ok_or_else(|| "its path".to_owned())
    };
    match path {
        Ok(path) => Requests { path, ..Requests::default() },
        Err(condition) => Requests::unknown(condition),
    }
}

fn literal_path(source: Field<'_>) -> Option<TextSet> {
    let set = match source.get("prefix").text() {
        Some("" | "/") => return Some(TextSet::Any),
        Some(prefix) => TextSet::Prefix(prefix.to_owned()),
        None => match source.get("path").text() {
            Some(path) => TextSet::Exact(path.to_owned()),
            None => TextSet::Below(source.get("path_separated_prefix").text()?.to_owned()),
        },
    };
    let case_sensitive = source.get("case_sensitive");
    if !case_sensitive.is_present() || case_sensitive.boolean()? {
        return Some(set);
    }
    set.ignoring_case()
}

/// The expression for a URI template such as `/videos/{id}/{rest=**}`.
fn template_regex(template: &str) -> String {
    let mut globs = String::new();
    for part in template.split('{') {
        match part.split_once('}') {
            Some((variable, after)) => {
                globs.push_str(variable.split_once('=').map_or("*", |(_, pattern)| pattern));
                globs.push_str(after);
            }
            None => globs.push_str(part),
        }
    }
    // The escaped `*` is `\*`.
    regex::escape(&globs).replace(r"\*\*", ".*").replace(r"\*", "[^/]+")
}

fn header_condition(name: &str, header: Field<'_>) -> Option<Selector> {
    if !name.starts_with(':') && expects_comma(header) {
        return None;
    }
    let is_inverted = header.get("invert_match").boolean() == Some(true);
    let missing_is_empty = header.get("treat_missing_header_as_empty").boolean() == Some(true);
    let modifiers = ["name", "invert_match", "treat_missing_header_as_empty"];
    let values = match header.others(&modifiers)[..] {
        [] | ["present_match" | "presentMatch"] if !missing_is_empty => {
            let present = with_header(name, TextSet::Any)?;
            let is_wanted = header.get("present_match").boolean() != Some(false);
            if is_wanted == is_inverted {
                return Some(Selector { requests: Requests::default(), exceptions: vec![present] });
            }
            return Some(present.into());
        }
        [key @ ("string_match" | "stringMatch")] => TextSet::from_matcher(header.get(key))?,
        [key] => {
            let kind = key.strip_suffix("_match").or(key.strip_suffix("Match"))?;
            TextSet::from_kind(kind, header.get(key))?
        }
        _ => return None,
    };
    let matches_missing = missing_is_empty && values.contains("") != is_inverted;
    let matching = with_header(name, values)?;
    match (is_inverted, matches_missing) {
        (false, false) => Some(matching.into()),
        (false, true) => None,
        // Even an inverted condition needs the header.
        (true, false) => Some(Selector {
            requests: with_header(name, TextSet::Any)?,
            exceptions: vec![matching],
        }),
        (true, true) => {
            Some(Selector { requests: Requests::default(), exceptions: vec![matching] })
        }
    }
}

/// Tollgate joins the lines of a repeated header with commas, and Envoy compares each by itself.
fn expects_comma(header: Field<'_>) -> bool {
    for kind in ["exact", "prefix", "suffix", "contains"] {
        let texts = [header.get("string_match").get(kind), header.get(&format!("{kind}_match"))];
        if texts.iter().any(|text| text.scalar().contains(',')) {
            return true;
        }
    }
    false
}

/// The requests whose header has one of these values.
fn with_header(name: &str, values: TextSet) -> Option<Requests> {
    let mut requests = Requests::default();
    match (name, values) {
        (":method" | ":authority" | "host" | ":path", TextSet::Any) => {}
        (":method", values) => requests.methods = methods(&values)?,
        (":authority" | "host", TextSet::Exact(host)) if !host.starts_with('*') => {
            requests.hosts.push(HostPattern::parse(&host)?);
        }
        // This header includes the query.
        (":path", TextSet::Prefix(start)) if !start.contains('?') => {
            requests.path = TextSet::Prefix(start);
        }
        _ if name.starts_with(':') || name == "host" => return None,
        (_, values) => {
            requests.headers.insert(name.to_owned(), values);
        }
    }
    Some(requests)
}

/// The members of a set such as `GET` or `^(GET|POST)$`.
fn methods(values: &TextSet) -> Option<Vec<String>> {
    let regex = values.to_regex();
    let list = regex.trim_start_matches(['^', '(']).trim_end_matches(['$', ')']);
    let mut methods = Vec::new();
    for method in list.trim_start_matches("?:").split('|') {
        if method.is_empty() || !method.bytes().all(|byte| byte.is_ascii_uppercase()) {
            return None;
        }
        methods.push(method.to_owned());
    }
    Some(methods)
}

fn query_condition(name: &str, parameter: Field<'_>) -> Option<Selector> {
    let values = match parameter.others(&["name"])[..] {
        [] => TextSet::Any,
        // The meaning of `false` depends on Envoy's version and runtime flags.
        [key @ ("present_match" | "presentMatch")] if parameter.get(key).boolean()? => TextSet::Any,
        [key @ ("string_match" | "stringMatch")] => TextSet::from_matcher(parameter.get(key))?,
        _ => return None,
    };
    if name.contains(['%', '+']) || depends_on_encoding(&values) {
        return None;
    }
    let mut requests = Requests::default();
    requests.query.insert(name.to_owned(), values);
    Some(requests.into())
}

/// Envoy compares a parameter as it is sent, and Tollgate decodes it first.
fn depends_on_encoding(values: &TextSet) -> bool {
    let mut rest = values.to_regex();
    for neutral in [".*", ".+", r"\d+", r"\w+", r"\d", r"\w", r"\.", r"\-", "]+", ")+"] {
        rest = rest.replace(neutral, "");
    }
    rest.contains(['%', '.', '\\', ' ', '+']) || rest.contains("[^")
}

/// The requests of each virtual host, with its index, in the order in which Envoy tries them.
pub(super) fn domains(virtual_hosts: &[Field<'_>]) -> Vec<(Requests, usize)> {
    let mut ranked = Vec::new();
    for (index, virtual_host) in virtual_hosts.iter().enumerate() {
        let domains = virtual_host.get("domains").repeated();
        let domains: BTreeSet<_> = domains.into_iter().map(Field::scalar).collect();
        let mut exact = Requests::default();
        for domain in &domains {
            let name = without_port(domain);
            let has_port = name != domain;
            if has_port && domains.contains(name) {
                continue;
            }
            let mut requests = Requests::unknown(format!("the domain `{domain}`"));
            let rank = match HostPattern::parse(name) {
                None if domain == "*" => {
                    requests = Requests::default();
                    Rank::Default
                }
                // Tollgate ignores ports, so it cannot tell this domain from any other.
                pattern if has_port && virtual_hosts.len() > 1 => {
                    requests.hosts.extend(pattern);
                    Rank::Port
                }
                Some(pattern @ HostPattern::Exact(_)) => {
                    exact.hosts.push(pattern);
                    continue;
                }
                Some(pattern) => {
                    requests = Requests { hosts: vec![pattern], ..Requests::default() };
                    Rank::Suffix(Reverse(domain.len()))
                }
                None if domain.starts_with('*') => {
                    let parent = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
                    requests.hosts.extend(parent.as_deref().and_then(HostPattern::parse));
                    Rank::Suffix(Reverse(domain.len()))
                }
                None => Rank::Prefix,
            };
            ranked.push((rank, requests, index));
        }
        exact.hosts.sort();
        exact.hosts.dedup();
        if !exact.hosts.is_empty() {
            ranked.push((Rank::Exact, exact, index));
        }
    }
    ranked.sort_by_key(|(rank, ..)| *rank);
    ranked.into_iter().map(|(_, requests, index)| (requests, index)).collect()
}

/// The kinds of domains, by precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Port,
    Exact,
    Suffix(Reverse<usize>),
    Prefix,
    Default,
}

fn without_port(domain: &str) -> &str {
    match domain.rsplit_once(':') {
        Some((name, _)) if !domain.ends_with(']') => name,
        _ => domain,
    }
}
