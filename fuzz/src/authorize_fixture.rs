//! An ext_authz service with the routes of `fuzz/rules/authorization.yaml`.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use tollgate_auth::jwt::{self, RevocationList, TokenCache};
use tollgate_auth::{ApiKeys, Authorizer, Provider, ProviderKind};
use tollgate_config::authorization::{self, DecisionLog, KeySource, ProviderSettings};
use tollgate_config::{Config, Domains, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_registry::Registry;
use tollgate_service::authorize::{Authorization, AuthzService};
use tollgate_service::decide::Decider;
use tollgate_service::grpc::ExtAuthz;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::Api;

const ROUTES: &str = include_str!("../rules/authorization.yaml");

/// Within the life of [`TOKEN`].
const NOW: Wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);

const LEDGER: store::ShardBounds = store::ShardBounds { keys_max: 1 << 10, bytes_max: 1 << 20 };

/// The only valid token, for the writer `ann`. The fuzzer cannot forge another by chance.
pub(crate) const TOKEN: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.\
    eyJpc3MiOiJodHRwczovL2lkcC5leGFtcGxlIiwiYXVkIjoiYXBpIiwic3ViIjoiYW5uIiwianRpIjoidDEiLCJpYXQiOj\
    E3MDAwMDAwMDAsImV4cCI6MTcwMDAwMzYwMCwicm9sZXMiOlsid3JpdGVyIl19.\
    y_sN5GZb-T0oGrVo6ahE7lVnoyOrXscP7ld5fPUupnU";

/// The service under test.
pub(crate) static EXT_AUTHZ: LazyLock<ExtAuthz> = LazyLock::new(|| {
    let secret = KeySecret::new([3; 16]);
    let authorization = Authorization {
        authorizer: authorizer(),
        log: DecisionLog::None,
        ..Authorization::default()
    };
    let active = ActiveConfig::new(Domains::new(), ResponseOptions::default(), &secret);
    let active = active.with_authorization(Arc::new(authorization));
    let clock = Arc::new(ManualClock::starting_at(NOW));
    let decider = Arc::new(Decider::new(active, secret, LEDGER, clock));
    ExtAuthz::new(AuthzService::new(decider, Api::ExtAuthz))
});

#[expect(clippy::expect_used, reason = "constant text; the first input of any corpus proves it")]
fn authorizer() -> Authorizer {
    let config = Config::parse("authorization.yaml", ROUTES, Path::new("")).expect("routes");
    authorizer_of(&config)
}

pub(crate) fn authorizer_of(config: &Config) -> Authorizer {
    let config = &config.authorization;
    let providers = config.providers.iter().map(provider).collect();
    Authorizer::new(config.rules.clone(), providers, config.tolerated)
}

fn provider(provider: &authorization::Provider) -> Provider {
    let by = match &provider.kind {
        ProviderSettings::Certificate { certificates, proxies: vouchers } => {
            ProviderKind::Certificate {
                certificates: certificates.clone(),
                trusted_proxies: vouchers.clone(),
            }
        }
        ProviderSettings::ApiKey { locations: places, is_forwarded, settings } => {
            ProviderKind::ApiKey {
                sources: places.clone(),
                is_forwarded: *is_forwarded,
                keys: ApiKeys::new(settings.clone(), Registry::none()),
            }
        }
        ProviderSettings::Introspection { .. } | ProviderSettings::Http { .. } => {
            unreachable!("the rules call no issuer")
        }
        ProviderSettings::Token { locations: places, is_forwarded, settings, keys } => {
            let KeySource::Local(keys) = keys else { unreachable!("the rules have their keys") };
            let (keys, revoked) = (Arc::new(keys.clone()), Arc::new(RevocationList::default()));
            let verifier =
                jwt::Verifier::new(settings.clone(), keys, revoked, Arc::new(TokenCache::new(0)));
            ProviderKind::Token { sources: places.clone(), is_forwarded: *is_forwarded, verifier }
        }
    };
    Provider { name: Arc::clone(&provider.name), kind: by }
}
