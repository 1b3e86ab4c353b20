//! Validates `providers`, `requirements`, `routes` and `authorization`.

mod api_keys;
mod certificate;
mod challenges;
mod claimed_limits;
mod expressions;
mod former_names;
mod http_provider;
mod introspection;
mod jwks;
mod jwt;
mod limit_costs;
mod limit_pairs;
mod limit_response;
mod limit_sources;
mod limit_tiers;
mod limit_warnings;
mod names;
mod overlaps;
mod protected_headers;
mod requirements;
mod resources;
mod route_limits;
mod route_rollouts;
mod routes;
mod shared_claims;
mod shared_headers;
mod takeovers;
mod tenants;

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use tollgate_auth::Renames;
use tollgate_auth::jwt::{REVOCATIONS_MAX, Revocation};
use tollgate_core::limit::Rules;
use tollgate_core::path::PathOptions;
use tollgate_core::time::Wall;
use tollgate_edge::{ClientFrom, KeptHeaders, RouteTable, TrustedProxies};

use self::expressions::Expressions;
pub(super) use self::jwt::check_claim_path;
use self::requirements::Requirements;
use self::route_limits::NamedLimits;
pub use self::tenants::public_issuer_claim;
use super::route_warnings::proxy_networks;
use super::{Field, Inputs, route_table};
use crate::authorization::{Authorization, DecisionLog, OnRouteMismatch};
use crate::listeners::Listeners;
use crate::raw::{self, RawDecisionLog, RawPathTolerance, RawRouteMismatch};
use crate::report::excerpt;

/// Names with a special meaning in `auth`.
const RESERVED_NAMES: [&str; 2] = ["none", "deny"];

/// Bytes of a provider's, a requirement's or a route's name: it stands in logs and metrics.
const NAME_BYTES_MAX: usize = 64;

/// The names of all tiers that the file sets quotas for.
fn tiers(raw: &raw::RawConfig) -> Arc<[Box<str>]> {
    let of_routes = raw.routes.iter().flat_map(|route| route.tiers.keys());
    let all: BTreeSet<Box<str>> =
        raw.tiers.keys().chain(of_routes).map(|tier| tier.as_str().into()).collect();
    all.into_iter().collect()
}

/// The proxies of the edge's addresses, those of forward auth, and those `in_front` of a proxy.
fn all_proxies(listeners: &Listeners, table: &RouteTable, in_front: &TrustedProxies) -> Vec<IpNet> {
    let others = listeners.edge_others.iter().flat_map(|(_, other)| &other.trusted_proxies);
    let listed = others.chain([&table.proxies, in_front]).flat_map(|proxies| &proxies.trusted);
    listed.chain(&listeners.authorizing_proxies).copied().collect()
}

fn path_forms(listed: &[RawPathTolerance]) -> PathOptions {
    PathOptions {
        encoded_slash: listed.contains(&RawPathTolerance::EncodedSlash),
        semicolon: listed.contains(&RawPathTolerance::Semicolon),
        double_encoding: listed.contains(&RawPathTolerance::DoubleEncoding),
        empty_segments: listed.contains(&RawPathTolerance::EmptySegments),
        dot_segments: listed.contains(&RawPathTolerance::DotSegments),
        control_characters: listed.contains(&RawPathTolerance::ControlCharacters),
    }
}

pub(super) fn validate(
    root: &Field<'_>,
    raw: &raw::RawConfig,
    limits: &Rules,
    renames: Arc<Renames>,
    listeners: &Listeners,
    inputs: &mut Inputs,
) -> Authorization {
    let (issuing, api_keys) = api_keys::validate(root, &raw.authorization, &inputs.base_dir);
    let providers = jwt::providers(root, &raw.providers, &api_keys, inputs);
    super::unremovable_headers::refuse_credentials(root, raw);
    let requirements = requirements::validate(root, &raw.requirements, &providers);
    let expressions = Expressions::new(Arc::clone(&renames));
    let named = NamedLimits::new(root, raw, limits, &renames, &expressions, &providers);
    limit_warnings::warn_of_unused(root, raw);
    claimed_limits::validate(root, raw, &named);
    let mut routes = routes::validate(root, raw, &named, &requirements, &providers, &expressions);
    names::refuse_shared(root, &providers, &routes);
    shared_claims::refuse(root, &providers, &routes);
    let published = resources::publish(root, raw, &providers, &mut routes);
    let section = root.key("authorization");
    let before = named.before_auth(&section.key("limits"), &raw.authorization.limits);
    let failed = named.before_auth(&section.key("failed_limits"), &raw.authorization.failed_limits);
    let named = named.into_list();
    let tolerated = path_forms(&raw.authorization.allow_path_forms);
    let protected_headers = protected_headers::collect(raw, &providers, &expressions);
    let rules = overlaps::rule_table(root, raw, &routes);
    let kept_headers = KeptHeaders::new(rules.deciding_headers());
    let included_guards = takeovers::check(root, raw, &routes, &rules);
    let (table, rollouts) =
        route_table::validate(root, raw, &routes, published, &before, &rules, inputs);
    let trusted_proxies = TrustedProxies {
        trusted: proxy_networks(
            &section.key("trusted_proxies"),
            &raw.authorization.trusted_proxies,
        ),
        client_from: ClientFrom::XForwardedFor,
    };
    Authorization {
        version: Arc::new(super::route_digests::routes_version(root, raw, &table)),
        all_proxies: all_proxies(listeners, &table, &trusted_proxies),
        trusted_proxies,
        table: Arc::new(RouteTable { tolerated, protected_headers, kept_headers, ..table }),
        rules: Arc::new(rules),
        rollouts,
        billing_grants: Arc::new(api_keys::billing_grants(root, &raw.authorization, &providers)),
        providers,
        routes,
        tolerated,
        reads_labels: expressions.reads_labels(),
        before,
        failed,
        named,
        on_route_mismatch: match raw.authorization.on_route_mismatch {
            RawRouteMismatch::UseLatest => OnRouteMismatch::UseNewest,
            RawRouteMismatch::Reject => OnRouteMismatch::Refuse,
        },
        tiers: tiers(raw),
        issuing,
        wrong_keys_max: api_keys::wrong_keys_max(root, raw.authorization.api_keys.invalid_key_rate),
        staleness_max: api_keys.staleness_max,
        revoked: revoked(root, &raw.authorization.revoked),
        log: match raw.authorization.log {
            RawDecisionLog::None => DecisionLog::None,
            RawDecisionLog::Denied => DecisionLog::Denied,
            RawDecisionLog::All => DecisionLog::All,
        },
        webhooks: super::webhooks::validate(root, raw, inputs),
        acme: super::acme::validate(root, raw, inputs),
        retired_limits: raw.retired_limits.as_slice().into(),
        retired_peppers: raw.authorization.api_keys.retired_peppers.clone(),
        retired_prefixes: names::retired(&raw.retired_prefixes),
        renames,
        included_guards,
        files: std::mem::take(&mut inputs.key_files),
    }
}

/// Whether this is a valid provider, requirement or route name; reports an error if not.
pub(super) fn check_name(field: &Field<'_>, name: &str) -> bool {
    let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(allowed);
    if !fits {
        field.reject(
            format!("invalid name `{}`", excerpt(name)),
            format!("use 1 to {NAME_BYTES_MAX} lower-case letters, digits, `.`, `_` and `-`"),
        );
    }
    fits
}

fn revoked(root: &Field<'_>, raw: &[raw::RawRevocation]) -> Vec<Revocation> {
    let section = root.key("authorization");
    let section = section.key("revoked");
    if !section.check_len(raw.len(), REVOCATIONS_MAX) {
        return Vec::new();
    }
    let mut revoked = Vec::with_capacity(raw.len());
    for (index, one) in raw.iter().enumerate() {
        let issuer = one.issuer.as_str().into();
        revoked.push(match (one.id.as_str(), one.user.as_str(), one.issued_before) {
            (id, "", 0) if !id.is_empty() => Revocation::Token { issuer, id: id.into() },
            ("", user, seconds) if !user.is_empty() && seconds > 0 => Revocation::User {
                issuer,
                user: user.into(),
                issued_before: Wall::from_nanos(seconds.saturating_mul(1_000_000_000)),
            },
            _ => {
                let message =
                    "a revocation must have either `id`, or both `user` and `issued_before`";
                section.index(index).error_if_decoded(message);
                continue;
            }
        });
    }
    revoked
}

#[cfg(test)]
mod http_provider_tests;
#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod names_tests;
#[cfg(test)]
mod tests;
