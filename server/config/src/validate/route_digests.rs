//! Computes a [`RoutesVersion`].
//!
//! A route's hash has a released format, which omits settings that a decision depends on. These
//! digests add them. Settings that only the edge applies stay out, so that an edge can change them
//! alone. Processes that disagree on `whole` or `id` fall back on `basic`, which must never change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_edge::RouteTable;

use super::Field;
use crate::raw::{RawConfig, RawLimit, RawLimitUse, RawRoute};
use crate::routes_version::{RouteDigests, RoutesVersion};

pub(super) fn routes_version(
    root: &Field<'_>,
    raw: &RawConfig,
    table: &RouteTable,
) -> RoutesVersion {
    let mut routes = BTreeMap::new();
    for (_, route) in table.routes.iter() {
        let basic = digest_of(&json!([&*route.id, &*route.hash]));
        routes.insert(Arc::clone(&route.id), RouteDigests { basic, whole: basic });
    }
    let limits: BTreeMap<_, _> =
        raw.limits.iter().map(|(name, limit)| (&**name, limit_digest(limit))).collect();
    let mut requirements = HashMap::new();
    let mut in_order = Vec::new();
    for route in &raw.routes {
        let Some(digests) = routes.get_mut(&*route.id) else { continue };
        let auth = requirements.entry(&route.auth).or_insert_with(|| auth_digest(raw, &route.auth));
        let used: BTreeMap<_, _> = route
            .limits
            .iter()
            .flat_map(RawLimitUse::names)
            .map(|it| (it, limits.get(&**it)))
            .collect();
        digests.basic = digest_of(&json!([digests.basic, auth]));
        digests.whole = digest_of(&json!([digests.basic, used, unhashed_keys(route)]));
        in_order.push(digests.whole);
    }
    let all = &raw.authorization;
    let spellings =
        json!([all.allow_path_forms, all.case_sensitive, all.path_suffixes, all.form_methods]);
    // The routes that publish metadata are not in the file.
    let basic: Vec<_> = routes.values().map(|route| route.basic).collect();
    let id = digest_of(&json!([in_order, basic, limits, spellings]));
    let document = root.document();
    RoutesVersion { id, routes, text: document.text(), included: document.included_texts() }
}

fn unhashed_keys(route: &RawRoute) -> Value {
    let legs = route.compose.iter().flat_map(|compose| &compose.requests);
    let composed: Vec<_> = legs.map(|leg| &leg.service).collect();
    let rejects = route.direct_response.as_ref().map(|reply| reply.status.unchecked >= 400);
    let action = json!([composed, rejects, route.redirect.is_some()]);
    json!([action, route.priority, route.identity_headers, route.on_unavailable])
}

/// The settings of a limit for which the edge supplies values or holds the request.
fn limit_digest(limit: &RawLimit) -> u64 {
    let digest = digest_of(&json!([limit.by, limit.concurrent.is_some(), limit.wait.is_some()]));
    let reads_body = limit.when.split_whitespace().collect::<String>().contains(".body");
    if reads_body { digest_of(&json!([digest, limit.when])) } else { digest }
}

/// The requirements that the name in `auth` leads to.
fn auth_digest(raw: &RawConfig, name: &str) -> u64 {
    let mut found = BTreeMap::new();
    let mut open = vec![name];
    while let Some(name) = open.pop() {
        if let Some(one) = raw.requirements.get(name)
            && found.insert(name, (&one.any, &one.all, one.allow_missing)).is_none()
        {
            open.extend(one.any.iter().chain(&one.all).map(String::as_str));
        }
    }
    digest_of(&json!(found))
}

fn digest_of(value: &Value) -> u64 {
    let hash = digest(&SHA256, value.to_string().as_bytes());
    hash.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}
