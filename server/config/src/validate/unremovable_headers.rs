//! Finds the headers that a file relies on Tollgate to remove or set, although a proxy would not let
//! it. Envoy skips such an edit of ext_proc without failing the request.

use tollgate_auth::{is_envoy_header, is_removable_header};

use super::Field;
use crate::raw::{RawConfig, RawCredentialSource, RawProvider};
use crate::report::excerpt;

/// Refuses credentials that would reach the upstream.
pub(super) fn refuse_credentials(root: &Field<'_>, raw: &RawConfig) {
    let section = root.key("providers");
    for (name, provider) in &raw.providers {
        let Some((kind, sources)) = removed_credentials(provider) else { continue };
        for (index, source) in sources.iter().enumerate() {
            let header = &source.header;
            let provider = section.key(name);
            let settings = provider.key(kind);
            let from = settings.key("from");
            if !is_removable_header(header) && !from.has_errors() {
                from.index(index).key("header").reject(
                    format!(
                        "the credential in `{}` could reach the upstream, because that header \
                         belongs to the proxy, which may not let Tollgate remove it",
                        excerpt(header)
                    ),
                    "use another header, or set `forward: true` if the upstream may see it",
                );
            }
        }
    }
}

/// The key of a provider's settings and the places of its credential, unless that is forwarded.
fn removed_credentials(provider: &RawProvider) -> Option<(&'static str, &[RawCredentialSource])> {
    match provider {
        RawProvider { jwt: Some(it), .. } if !it.forward => Some(("jwt", &it.from)),
        RawProvider { api_key: Some(it), .. } if !it.forward => Some(("api_key", &it.from)),
        RawProvider { introspection: Some(it), .. } if !it.forward => {
            Some(("introspection", &it.from))
        }
        RawProvider { http: Some(it), .. } if !it.forward => Some(("http", it.from.as_deref()?)),
        _ => None,
    }
}

/// Warns of other edits of Envoy's headers. They are valid, because the edge and ext_authz make them.
pub(super) fn warn_of_edits(root: &Field<'_>, raw: &RawConfig) {
    let section = root.key("authorization");
    let reserved = section.key("reserved_headers");
    for (field, name) in reserved.items(&raw.authorization.reserved_headers) {
        warn(&field, name);
    }
    let routes = root.key("routes");
    for (field, route) in routes.items(&raw.routes) {
        let edits = field.key("request_headers");
        for (field, name) in edits.key("remove").items(&route.request_headers.remove) {
            warn(&field, name);
        }
        for name in route.request_headers.set.keys() {
            warn(&edits.key("set").key(name), name);
        }
    }
}

fn warn(field: &Field<'_>, name: &str) {
    if is_envoy_header(name) {
        field.warn(
            format!("with ext_proc, Envoy passes on `{}` as it is", excerpt(name)),
            "set `mutation_rules: {allow_envoy: true}` in that filter, or use another header",
        );
    }
}
