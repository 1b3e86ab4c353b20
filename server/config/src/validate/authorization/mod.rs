//! Validates `providers`, `requirements`, `routes` and `authorization`.

mod api_keys;
mod certificate;
mod jwks;
mod jwt;
mod requirements;
mod route_limits;
mod routes;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use tollgate_auth::jwt::{REVOCATIONS_MAX, Revocation};
use tollgate_core::limit::Rules;
use tollgate_core::path::PathOptions;
use tollgate_core::time::Wall;

use self::requirements::Requirements;
use self::route_limits::all_named;
use super::Validator;
use crate::authorization::{Authorization, DecisionLog, OnRouteMismatch};
use crate::document::KeyPath;
use crate::raw::{self, RawDecisionLog, RawPathTolerance, RawRouteMismatch};

/// Names with a special meaning in `require`.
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

impl Validator<'_> {
    pub(super) fn authorization(
        &mut self,
        raw: &raw::RawConfig,
        limits: &Rules,
        base_dir: &Path,
    ) -> Authorization {
        let (issuing, api_keys) = self.api_keys(&raw.authorization, base_dir);
        let providers = self.providers(&raw.providers, &api_keys, base_dir);
        let requirements = self.requirements(&raw.requirements, &providers);
        let routes = self.routes(raw, limits, &requirements, &providers);
        let is_tolerated = |form| raw.authorization.tolerate.contains(&form);
        let tolerated = PathOptions {
            encoded_slash: is_tolerated(RawPathTolerance::EncodedSlash),
            semicolon: is_tolerated(RawPathTolerance::Semicolon),
            double_encoding: is_tolerated(RawPathTolerance::DoubleEncoding),
            empty_segments: is_tolerated(RawPathTolerance::EmptySegments),
        };
        let (table, rollouts) = self.route_table(raw, &routes, tolerated, base_dir);
        Authorization {
            table: Arc::new(table),
            rollouts,
            providers,
            routes,
            tolerated,
            before: self.pre_auth_limits("limits", &raw.authorization.limits, limits),
            failed: self.pre_auth_limits("failed_limits", &raw.authorization.failed_limits, limits),
            named: all_named(&raw.tiers, limits),
            on_route_mismatch: match raw.authorization.on_route_mismatch {
                RawRouteMismatch::Judge => OnRouteMismatch::UseNewest,
                RawRouteMismatch::Refuse => OnRouteMismatch::Refuse,
            },
            tiers: tiers(raw),
            issuing,
            wrong_keys_max: self.wrong_keys_max(raw.authorization.api_keys.wrong_keys_max),
            staleness_max: api_keys.staleness_max,
            revoked: self.revoked(&raw.authorization.revoked),
            log: match raw.authorization.log {
                RawDecisionLog::None => DecisionLog::None,
                RawDecisionLog::Denied => DecisionLog::Denied,
                RawDecisionLog::All => DecisionLog::All,
            },
            files: std::mem::take(&mut self.key_files),
        }
    }

    /// Whether this is a valid provider, requirement or route name; reports an error if not.
    pub(super) fn check_name(&mut self, key_path: &KeyPath<'_>, name: &str) -> bool {
        let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(allowed);
        if !fits {
            let message =
                format!("a name is 1 to {NAME_BYTES_MAX} of `a`-`z`, `0`-`9`, `.`, `_` and `-`");
            self.issues.push(self.document.issue(key_path, message));
        }
        fits
    }

    fn revoked(&mut self, raw: &[raw::RawRevocation]) -> Vec<Revocation> {
        let section = KeyPath::Root.key("authorization");
        let section = section.key("revoked");
        if raw.len() > REVOCATIONS_MAX {
            let message = format!("expected at most {REVOCATIONS_MAX}, found {}", raw.len());
            self.issues.push(self.document.issue(&section, message));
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
                    let message = "expected either `id`, or `user` and `issued_before`";
                    self.report_section(&section.index(index), message);
                    continue;
                }
            });
        }
        revoked
    }

    /// Whether a list is short enough; reports an error if not.
    pub(super) fn check_len(&mut self, key_path: &KeyPath<'_>, count: usize, max: usize) -> bool {
        if count > max {
            let message = format!("expected at most {max}, found {count}");
            self.issues.push(self.document.issue(key_path, message));
        }
        count <= max
    }
}
