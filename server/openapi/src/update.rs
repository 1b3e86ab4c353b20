//! Decides what a new import changes in one existing route.
//!
//! It compares three versions, as a merge in Git does: what the last import wrote, what the file
//! has now, and what the document asks for. A hand-written value stays while the document's does.

use tollgate_config::Issue;

use crate::access::Access;
use crate::node::Node;
use crate::options::Settings;
use crate::route::Route;
use crate::security::Security;
use crate::target::Target;

/// The keys that replace `upstream`.
const ACTIONS: [&str; 4] = ["compose", "redirect", "direct_response", "show_quotas"];

pub(crate) struct Update {
    /// The keys to set or remove.
    pub(crate) changes: Vec<(&'static str, Option<Node>)>,
    /// The route that the next import compares with.
    pub(crate) record: Route,
}

impl Update {
    pub(crate) fn new(
        node: &Node,
        last: &Route,
        new: &Route,
        settings: &Settings<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Issue> {
        let (mut record, mut changes) = (new.clone(), Vec::new());
        if last.target.each().map(|it| it.shape()).eq(new.target.each().map(|it| it.shape())) {
            // Limits and rewrites may use the parameters' old names.
            record.target = last.target.clone();
        } else {
            changes.push(("match", Some(moved_match(node, &last.target, &new.target)?)));
        }
        let current = Access::read(node, "auth");
        let access = match new.security {
            // Only the flag opens a route, and never one that had security or is hand-written.
            Security::Absent if last.security != Security::Absent => {
                (record.security, record.access) = (Security::Lost, last.access.clone());
                current.clone()
            }
            Security::Absent if settings.flags.unsecured.is_none() => {
                record.access = last.access.clone();
                current.clone()
            }
            Security::Absent if current.auth != last.access.auth => current.clone(),
            _ if last.access == new.access && last.security == Security::Required => {
                current.clone()
            }
            _ => merged_access(node, &last.access, &current, &new.access)?,
        };
        let entries = access.entries("auth").into_iter().zip(current.entries("auth"));
        changes.extend(entries.filter(|(new, old)| new != old).map(|(new, _)| new));
        changes.extend(new.missing_guards(node));
        let id = node.str_at("id").unwrap_or_default();
        if let (Some(old), Some(new)) = (&last.operation_id, &new.operation_id)
            && old != new
        {
            notes.push(format!("route `{id}` now serves the operation `{new}` instead of `{old}`"));
        }
        if last.upstream != new.upstream {
            let is_own = node.get("upstream") != last.upstream.as_deref().map(Node::text).as_ref()
                || ACTIONS.iter().any(|key| node.get(key).is_some());
            if is_own {
                notes.push(format!("route `{id}` keeps its hand-written upstream or action"));
            } else {
                changes.push(("upstream", new.upstream.as_deref().map(Node::text)));
            }
        }
        for (key, value) in &changes {
            let show = |it: Option<&Node>| it.map_or("nothing".to_owned(), |it| format!("`{it}`"));
            let (old, new) = (show(node.get(key)), show(value.as_ref()));
            notes.push(format!("route `{id}`: changed `{key}` from {old} to {new}"));
        }
        Ok(Self { changes, record })
    }
}

/// The route's `match` for an operation that has moved, with its hand-written conditions.
fn moved_match(node: &Node, last: &Target, new: &Target) -> Result<Node, Issue> {
    let matches = node.get("match").cloned().unwrap_or_default();
    let mut changes = Vec::new();
    let last_path = last.path_node();
    let new_path = new.path_node();
    if last_path != new_path {
        if ![&last_path, &new_path].into_iter().any(|it| matches.get("path") == Some(it)) {
            let message = format!("the operation moved to {new}, but this route's path is edited");
            let help = format!("set `path` to `{new_path}`, import again, and repeat your edit");
            return Err(node.get("match").unwrap_or(node).error(message, help));
        }
        changes.push(("path", Some(new_path)));
    }
    let mut methods = matches.strings_at("methods");
    if last.method != new.method && !methods.is_empty() {
        methods.retain(|method| ![&last.method, &new.method].contains(&method));
        methods.insert(0, new.method.clone());
        changes.push(("methods", Some(Node::texts(&methods))));
    }
    if last.query != new.query {
        let removed: Vec<_> = last.query.keys().map(|name| (&**name, None)).collect();
        let added: Vec<_> =
            new.query.iter().map(|(key, it)| (&**key, Some(Node::text(it)))).collect();
        let query = matches.get("query").cloned().unwrap_or_default().with(&removed).with(&added);
        changes.push(("query", Some(query).filter(|query| !query.entries().is_empty())));
    }
    Ok(matches.with(&changes))
}

/// The access after the document's security has changed.
fn merged_access(
    node: &Node,
    last: &Access,
    current: &Access,
    new: &Access,
) -> Result<Access, Issue> {
    let conflict = |key: &str, value: Option<&str>| {
        let id = node.str_at("id").unwrap_or_default();
        let message = format!(
            "the document has new security for route `{id}`, whose `{key}` is hand-written"
        );
        let remedy = match value {
            Some(value) => format!("set it to `{}`", Node::text(value)),
            None => "remove it".to_owned(),
        };
        let help = format!("{remedy} and import again; then repeat your edit if it still applies");
        node.get(key).unwrap_or(node).error(message, help)
    };
    let auth = match current.auth.as_deref() {
        _ if current.auth == last.auth || current.auth == new.auth => &new.auth,
        // An open route must not hide the security that the document has gained.
        None | Some("none") => &new.auth,
        Some("deny") => &current.auth,
        _ if last.auth == new.auth => &current.auth,
        // Either of the two may be the stricter one.
        _ => return Err(conflict("auth", new.auth.as_deref())),
    };
    let is_own = |scope: &&String| !last.scopes.contains(scope) && !new.scopes.contains(scope);
    let scopes = new.scopes.iter().chain(current.scopes.iter().filter(is_own)).cloned().collect();
    let allow = match (&last.allow, &current.allow, &new.allow) {
        (_, None, _) => new.allow.clone(),
        _ if current.allow == last.allow || current.allow == new.allow => new.allow.clone(),
        _ if last.allow == new.allow => current.allow.clone(),
        (None, Some(own), Some(new)) => Some(format!("({new}) && ({own})")),
        (last, Some(both), _) => {
            let start = format!("({}) && ", last.as_deref().unwrap_or_default());
            let own =
                both.strip_prefix(&start).ok_or_else(|| conflict("allow", new.allow.as_deref()))?;
            Some(new.allow.as_ref().map_or(own.to_owned(), |new| format!("({new}) && {own}")))
        }
    };
    Ok(Access { auth: auth.clone(), scopes, allow })
}
