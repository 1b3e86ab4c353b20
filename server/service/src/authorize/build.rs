//! Builds the authorization state from a configuration.

use std::sync::Arc;

use tollgate_auth::jwks::{KeyStore, log_skipped_key};
use tollgate_auth::jwt::{self, RevocationKey, RevocationList, Revocations};
use tollgate_auth::{ApiKeys, Authorizer, HttpProvider, Provider, ProviderKind};
use tollgate_config::WebhookEvent;
use tollgate_config::authorization::{KeySource, ProviderSettings};
use tollgate_config::stranded::Definitions;
use tollgate_core::path::PathOptions;
use tollgate_edge::{DenialFormats, EdgeRules, Route};
use tollgate_registry::Registry;

use super::{Authorization, SharedAuthState};
use crate::events::{self, log};
use crate::snapshot::ValueSources;

/// Builds the state for `config`; keys come from `sources`.
pub fn authorization(
    config: &tollgate_config::Authorization,
    sources: &SharedAuthState,
) -> Authorization {
    if let Err(error) = sources.revoked.replace(config.revoked.clone()) {
        log!(
            events::REVOCATIONS_REFUSED,
            %error,
            "cannot apply `authorization.revoked`; the previous revocations stay active"
        );
    }
    let revoked: Arc<dyn Revocations> = Arc::new(CombinedRevocations {
        listed: Arc::clone(&sources.revoked),
        registry: Arc::clone(&sources.registry),
    });
    let providers = config
        .providers
        .iter()
        .map(|one| provider(one, config.tolerated, sources, &revoked))
        .collect();
    let authorizer = Authorizer::new(Arc::clone(&config.rules), providers, config.tolerated);
    let authorizer = authorizer.with_clients(Arc::clone(&sources.registry) as _);
    let authorizer = authorizer.with_renames(Arc::clone(&config.renames));
    let authorizer = authorizer.with_client_labels(config.reads_labels);
    let mut events = config.webhooks.iter().flat_map(|webhook| &webhook.events);
    sources.registry.report_ended_rollouts(events.any(|it| *it == WebhookEvent::RolloutEnded));
    let (before, failed) = (config.before.clone(), config.failed.clone());
    let table = Arc::clone(&config.table);
    sources.resume(&table);
    sources.registry.set_renames(Arc::clone(&config.renames));
    sources.registry.set_token_providers(config.token_providers());
    let issuers = config.token_providers().into_iter().map(|(_, issuer)| issuer);
    let hash = |route: &Route| (Arc::clone(&route.id), Arc::clone(&route.hash));
    let reader =
        |route: &Route| Some((Arc::clone(&route.id), route.admission.as_ref()?.body.clone()?));
    Authorization {
        authorizer,
        body_readers: table.routes.iter().filter_map(|(_, route)| reader(route)).collect(),
        hashes: table.routes.iter().map(|(_, route)| hash(route)).collect(),
        settings: table.routes.iter().map(|(_, it)| (Arc::clone(&it.id), it.into())).collect(),
        denial_formats: DenialFormats::new(&table),
        edge_rules: EdgeRules::by_route(&table),
        table,
        version: Arc::clone(&config.version),
        all_proxies: config.all_proxies.clone(),
        trusted_proxies: config.trusted_proxies.clone(),
        blocks: Arc::clone(sources.registry.blocks()),
        clients: Some(Arc::clone(&sources.registry)),
        revocations: Some(revoked),
        before,
        failed,
        personal: config.named.iter().filter(|limit| limit.is_per_identity()).cloned().collect(),
        named: config.named.clone(),
        value_sources: value_sources(config),
        tiers: Arc::clone(&config.tiers),
        issuers: issuers.collect(),
        issuing: config.issuing.clone(),
        billing_grants: Arc::clone(&config.billing_grants),
        staleness_max: config.staleness_max,
        wrong_keys: config.wrong_keys_max.map(|max| (Arc::clone(&sources.key_throttle), max)),
        on_route_mismatch: config.on_route_mismatch,
        log: config.log,
        rollouts: Arc::clone(&config.rollouts),
        webhooks: Arc::clone(&config.webhooks),
        acme: config.acme.clone(),
        renames: Arc::clone(&config.renames),
        definitions: Arc::new(Definitions::new(config)),
        retired_limits: Arc::clone(&config.retired_limits),
    }
}

fn value_sources(config: &tollgate_config::authorization::Authorization) -> ValueSources {
    let of_routes = config.routes.iter().flat_map(|(_, rule)| &rule.limits);
    ValueSources::new(of_routes.chain(&config.before).chain(&config.failed), &config.renames)
}

/// Builds one authentication provider.
fn provider(
    provider: &tollgate_config::authorization::Provider,
    tolerated: PathOptions,
    sources: &SharedAuthState,
    revoked: &Arc<dyn Revocations>,
) -> Provider {
    let kind = match &provider.kind {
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
                keys: ApiKeys::new(settings.clone(), Arc::clone(&sources.registry) as _),
            }
        }
        ProviderSettings::Introspection { locations, is_forwarded, issuer } => {
            ProviderKind::Introspection {
                sources: locations.clone(),
                is_forwarded: *is_forwarded,
                introspector: sources.introspector(issuer),
                revocations: Arc::clone(revoked),
            }
        }
        ProviderSettings::Http { service, is_forwarded, calls } => {
            let (calls, revoked) = (sources.introspector(calls), Arc::clone(revoked));
            ProviderKind::Http(HttpProvider::new(
                service.clone(),
                *is_forwarded,
                tolerated,
                calls,
                revoked,
            ))
        }
        ProviderSettings::Token { locations: places, is_forwarded, settings, keys } => {
            let keys: Arc<dyn KeyStore> = match keys {
                KeySource::Local(keys) => {
                    let set = keys.current().ok();
                    let skipped = set.iter().flat_map(|set| set.skipped());
                    skipped.for_each(|key| log_skipped_key(&provider.name, key));
                    Arc::new(keys.clone())
                }
                KeySource::Remote(fetched) => sources.keys(fetched),
            };
            let (revoked, cache) = (Arc::clone(revoked), Arc::clone(&sources.tokens));
            ProviderKind::Token {
                sources: places.clone(),
                is_forwarded: *is_forwarded,
                verifier: jwt::Verifier::new(settings.clone(), keys, revoked, cache),
            }
        }
    };
    Provider { name: Arc::clone(&provider.name), kind }
}

/// JWT revocations from the configuration and from operators.
struct CombinedRevocations {
    listed: Arc<RevocationList>,
    registry: Arc<Registry>,
}

impl Revocations for CombinedRevocations {
    fn is_revoked(&self, token: RevocationKey<'_>) -> bool {
        self.listed.is_revoked(token) || self.registry.is_revoked(token)
    }

    fn is_cut_off(&self) -> bool {
        self.registry.is_removed()
    }
}
