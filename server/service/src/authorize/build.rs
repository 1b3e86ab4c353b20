//! From what a configuration says to what judges requests.

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::jwt::{self, Issued, Listed, Revocations};
use tollgate_auth::keys::{Keys, log_left_out};
use tollgate_auth::{ApiKeys, Authorizer, By, KnownKeys as _, Provider};
use tollgate_config::authorization::{KeySource, KnownBy};
use tollgate_edge::Route;
use tollgate_registry::Registry;

use super::{Authorization, Sources};

/// What judges requests by `config`; keys come from `sources`.
pub fn authorization(config: &tollgate_config::Authorization, sources: &Sources) -> Authorization {
    // Also for requests that an earlier configuration still judges.
    if let Err(error) = sources.revoked.replace(config.revoked.clone()) {
        tracing::error!(event = "revocations_refused", %error);
    }
    let (listed, registry) = (Arc::clone(&sources.revoked), Arc::clone(&sources.registry));
    let revoked: Arc<dyn Revocations> =
        Arc::new(Known { listed, registry, staleness_max: config.staleness_max });
    let provider = |provider: &tollgate_config::authorization::Provider| {
        let by = match &provider.by {
            KnownBy::Certificate { certificates, vouchers } => {
                By::Certificate { certificates: certificates.clone(), vouchers: vouchers.clone() }
            }
            KnownBy::ApiKey { places, is_forwarded, settings } => By::ApiKey {
                places: places.clone(),
                is_forwarded: *is_forwarded,
                keys: ApiKeys::new(settings.clone(), Arc::clone(&sources.registry) as _),
            },
            KnownBy::Token { places, is_forwarded, settings, keys } => {
                let keys: Arc<dyn Keys> = match keys {
                    KeySource::Here(keys) => {
                        let set = keys.now().ok();
                        let left_out = set.iter().flat_map(|set| set.left_out());
                        left_out.for_each(|key| log_left_out(&provider.name, key));
                        Arc::new(keys.clone())
                    }
                    KeySource::Fetched(fetched) => sources.keys(fetched),
                };
                let (revoked, cache) = (Arc::clone(&revoked), Arc::clone(&sources.tokens));
                By::Token {
                    places: places.clone(),
                    is_forwarded: *is_forwarded,
                    verifier: jwt::Provider::new(settings.clone(), keys, revoked, cache),
                }
            }
        };
        Provider { name: Arc::clone(&provider.name), by }
    };
    let providers = config.providers.iter().map(provider).collect();
    let authorizer = Authorizer::new(config.routes.clone(), providers, config.tolerated);
    let authorizer = authorizer.unwrap_or_else(|same| {
        // Configurations are judged before; nobody may do anything by one that was not.
        tracing::error!(event = "routes_refused", ?same);
        Authorizer::default()
    });
    let (before, failed) = (config.before.clone(), config.failed.clone());
    let table = Arc::clone(&config.table);
    sources.resume(&table);
    sources.note_tiers(&config.tiers);
    let hash = |route: &Route| (Arc::clone(&route.id), Arc::clone(&route.hash));
    Authorization {
        authorizer,
        hashes: table.routes.iter().map(|(_, route)| hash(route)).collect(),
        table,
        before,
        failed,
        personal: config.named.iter().filter(|limit| limit.is_personal()).cloned().collect(),
        named: config.named.clone(),
        tiers: Arc::clone(&config.tiers),
        issuing: config.issuing.clone(),
        staleness_max: config.staleness_max,
        wrong_keys: config.wrong_keys_max.map(|most| (Arc::clone(&sources.guesses), most)),
        on_route_mismatch: config.on_route_mismatch,
        log: config.log,
        rollouts: Arc::clone(&config.rollouts),
    }
}

/// Tokens that were taken back, in the file or by an operator.
struct Known {
    listed: Arc<Listed>,
    registry: Arc<Registry>,
    staleness_max: Option<Duration>,
}

impl Revocations for Known {
    fn is_revoked(&self, token: Issued<'_>) -> bool {
        self.listed.is_revoked(token) || self.registry.is_revoked(token)
    }

    fn is_stale(&self) -> bool {
        self.registry.is_older_than(self.staleness_max, self.registry.now())
    }

    fn is_cut_off(&self) -> bool {
        self.registry.is_removed()
    }
}
