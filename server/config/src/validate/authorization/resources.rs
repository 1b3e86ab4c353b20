//! Protected-resource metadata (RFC 9728): each `resource` becomes a public route with a fixed
//! response.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::Uri;
use serde_json::json;
use tollgate_auth::{RouteAccess, Rule, jwt};
use tollgate_core::route::{HostPattern, Match, PathPattern, Routes};
use tollgate_edge::{Action, DirectResponse, Route};

use super::Field;
use crate::authorization::Provider;
use crate::raw::{RawConfig, RawCors};
use crate::report::excerpt;
use crate::validate::cors;

const WELL_KNOWN: &str = "/.well-known/oauth-protected-resource";

/// A protected resource, merged from the routes that name it.
struct Resource<'a> {
    /// The first route's position in the file, and its rule.
    index: usize,
    rule: &'a Rule,
    url: Uri,
    /// The hosts of its routes; an empty list stands for all.
    hosts: Vec<&'a [HostPattern]>,
    issuers: Vec<String>,
    scopes: Vec<&'a str>,
}

/// The URL of a resource's metadata (RFC 9728 §3.1); `None` without a valid resource.
pub(super) fn metadata_url(field: &Field<'_>, resource: &str) -> Option<Box<str>> {
    if resource.is_empty() {
        return None;
    }
    let url = resource.parse::<Uri>().ok().filter(|url| {
        matches!(url.scheme_str(), Some("https" | "http"))
            && !resource.contains(['?', '#', '"', '\\', '@', '*'])
            && url.host().and_then(HostPattern::parse).is_some()
            && PathPattern::parse(&metadata_path(url)).is_ok()
    });
    // An error hides the warning that names the reference.
    if url.is_none() && resource.contains("${") {
        field.reject(
            format!("a reference in `{}` has no value", excerpt(resource)),
            "provide the variable or file, or replace the reference with its value",
        );
        return None;
    }
    let Some(url) = url else {
        field.expected("a URL without a query, such as `https://api.example.com/mcp`", resource);
        return None;
    };
    Some(format!("{}://{}{}", url.scheme_str()?, url.authority()?, metadata_path(&url)).into())
}

fn metadata_path(resource: &Uri) -> String {
    format!("{WELL_KNOWN}{}", if resource.path() == "/" { "" } else { resource.path() })
}

/// Adds the rules of the routes that publish metadata, and returns their edge routes.
pub(super) fn publish(
    root: &Field<'_>,
    raw: &RawConfig,
    providers: &[Provider],
    routes: &mut Vec<(Match, Arc<Rule>)>,
) -> Vec<Route> {
    let (section, own) = (root.key("routes"), routes.clone());
    let mut published = Vec::new();
    let priority = own.iter().map(|(matches, _)| matches.priority).max().unwrap_or(0);
    for (resource, found) in collect(&section, raw, providers, &own) {
        let field = section.index(found.index);
        let field = field.key("resource");
        let mut rule = Rule::public(
            format!("{}/resource", found.rule.id).into(),
            found.rule.header_policy.clone(),
        );
        rule.edge_guards.responds = true;
        let rule = Arc::new(rule);
        let mut hosts = found.hosts.clone();
        let host = Vec::from_iter(found.url.host().and_then(HostPattern::parse));
        hosts.insert(0, &host);
        let path = PathPattern::parse(&metadata_path(&found.url)).unwrap_or_default();
        if let Some((_, hidden)) = own.iter().find(|(it, _)| it.path == path && it.hosts.is_empty())
        {
            let message =
                format!("the published metadata replaces route `{}`", excerpt(&hidden.id));
            field.warn(message, "remove that route");
        }
        for (at, hosts) in hosts.into_iter().enumerate() {
            let methods = ["GET", "HEAD"].map(Into::into).into();
            let matches = Match {
                hosts: hosts.to_vec(),
                path: path.clone(),
                methods,
                priority,
                ..Match::default()
            };
            let rivals = routes.iter().filter(|(other, _)| other.path == path);
            let rivals =
                rivals.map(|(other, _)| (other.clone(), ())).chain([(matches.clone(), ())]);
            if Routes::new(rivals.collect()).is_ok() {
                routes.push((matches, Arc::clone(&rule)));
            } else if at == 0 {
                field.reject(
                    format!("another route or resource already serves `{path}` on this host"),
                    "remove that route, or use exactly the same `resource` on both",
                );
            }
        }
        published.push(edge_route(&field, &rule.id, resource, &found));
    }
    if let (Some(first), "") =
        (raw.routes.iter().position(|it| !it.resource.is_empty()), &*raw.listeners.edge.address)
    {
        section.index(first).key("resource").warn(
            "challenges name the resource's metadata, but only the edge publishes it",
            format!(
                "set `listeners.edge.address`, and let your proxy forward `{WELL_KNOWN}` there"
            ),
        );
    }
    published
}

fn collect<'a>(
    section: &Field<'_>,
    raw: &'a RawConfig,
    providers: &[Provider],
    routes: &'a [(Match, Arc<Rule>)],
) -> BTreeMap<&'a str, Resource<'a>> {
    let mut all = BTreeMap::new();
    for (index, route) in raw.routes.iter().enumerate().filter(|(_, it)| !it.resource.is_empty()) {
        let found = routes.iter().find(|(_, it)| *it.id == route.id && it.metadata_url.is_some());
        let (Some((matches, rule)), Ok(url)) = (found, route.resource.parse()) else { continue };
        let (hosts, issuers, scopes) = Default::default();
        let new = Resource { index, rule, url, hosts, issuers, scopes };
        let resource: &mut Resource<'_> = all.entry(&*route.resource).or_insert(new);
        resource.hosts.push(&matches.hosts);
        add_new(&mut resource.scopes, route.scopes.iter().map(String::as_str));
        let used = match &rule.access {
            RouteAccess::Required { providers, .. } => &**providers,
            RouteAccess::Public | RouteAccess::Deny => &[],
        };
        let tokens: Vec<_> = used.iter().filter_map(|at| providers.get(*at)?.claims()).collect();
        let field = section.index(index);
        let field = field.key("resource");
        if tokens.is_empty() {
            let help = "set `auth` to a provider with `jwt` or `introspection`";
            field.reject("`resource` requires a route that accepts OAuth tokens", help);
        }
        for settings in tokens {
            add_new(&mut resource.issuers, issuers_for(&field, &route.resource, settings));
        }
    }
    all
}

/// The issuers at which clients get a provider's tokens.
fn issuers_for(field: &Field<'_>, resource: &str, settings: &jwt::Settings) -> Vec<String> {
    let jwt::Settings { name, issuer, tenants, audiences, .. } = settings;
    if !audiences.iter().any(|audience| **audience == *resource) {
        field.warn(
            format!("the `audiences` of provider `{name}` lack `{}`", excerpt(resource)),
            "add it: clients ask for tokens with this audience (RFC 8707)",
        );
    }
    if !issuer.is_named() {
        let message = format!("the metadata omits provider `{name}`, which has no `issuer`");
        field.warn(message, "set the provider's `issuer`");
        return Vec::new();
    }
    if !issuer.has_tenants() {
        return vec![issuer.to_string()];
    }
    if tenants.is_empty() {
        let message = format!("the metadata omits provider `{name}`, whose issuer has no one URL");
        field.warn(message, "list the provider's `tenants`");
    }
    tenants.iter().map(|tenant| issuer.for_tenant(tenant)).collect()
}

fn add_new<T: PartialEq>(list: &mut Vec<T>, more: impl IntoIterator<Item = T>) {
    for item in more {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

fn edge_route(field: &Field<'_>, id: &Arc<str>, resource: &str, found: &Resource<'_>) -> Route {
    let mut metadata = json!({"resource": resource, "bearer_methods_supported": ["header"]});
    // Members without values are omitted (RFC 9728 §3.2).
    if !found.issuers.is_empty() {
        metadata["authorization_servers"] = json!(found.issuers);
    }
    if !found.scopes.is_empty() {
        metadata["scopes_supported"] = json!(found.scopes);
    }
    let any = || vec!["*".to_owned()];
    let cors = RawCors { origins: any(), headers: any(), ..RawCors::default() };
    let reply = DirectResponse { status: http::StatusCode::OK, body: metadata.to_string().into() };
    Route {
        id: Arc::clone(id),
        // Nothing that a decision reads can differ between two such routes.
        hash: "resource".into(),
        action: Action::Reply(reply),
        cors: Some(cors::validate(field, &cors)),
        ..Route::default()
    }
}
