//! Builds the reader of each route whose decision depends on the request's body.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_auth::{ResponseCost, RouteLimit, Rule, RuleTable};
use tollgate_core::request_body::FORM_METHODS_KEY;
use tollgate_edge::BodyReader;

use super::Field;
use crate::raw::{RawConfig, RawRoute};

/// Values that one route reads. Each takes up to 4 KiB of a standalone edge's call.
const KEYS_MAX: usize = 32;

/// The keys of the entries that the route at `field` needs.
pub(super) fn body_keys<'a>(
    field: &Field<'_>,
    raw: &RawConfig,
    route: &RawRoute,
    rule: &'a Rule,
    table: &RuleTable,
) -> BTreeSet<&'a str> {
    let mut keys: BTreeSet<_> = rule.body_keys().collect();
    if keys.len() > KEYS_MAX {
        let found = keys.len();
        field.error(format!(
            "a route may read at most {KEYS_MAX} members of the body, found {found}"
        ));
    }
    let is_at_edge = route.has_action() && raw.has_edge();
    if !keys.is_empty() && raw.has_forward_auth() && !is_at_edge && route.auth != "deny" {
        field.warn(
            "the route's rules read the request body, which forward auth never sends; such requests \
             get 503",
            "use Tollgate's edge, or Envoy's ext_authz with `with_request_body`",
        );
    }
    if raw.authorization.form_methods && table.is_open_to_forms(&rule.id) {
        keys.insert(FORM_METHODS_KEY);
    }
    keys
}

/// The reader of these entries, for a route with these limits and this `max_body_size`.
pub(super) fn body_reader(
    keys: BTreeSet<&str>,
    limits: &[RouteLimit],
    bytes_max: Option<u64>,
) -> Option<Arc<BodyReader>> {
    let usage = ResponseCost::selection(limits.iter().filter_map(RouteLimit::response_cost)).usage;
    BodyReader::new(keys, usage, bytes_max).map(Arc::new)
}
