//! Removes Tollgate's own API keys on the routes that do not check them.
//!
//! Clients send their key with every request. Only Tollgate can verify it, so no upstream needs it,
//! and whoever reads that upstream's log could use it.

use super::{Authorizer, Provider, ProviderKind, RouteAccess, Rule};
use crate::api_key::basic;
use crate::credential::parameters;
use crate::{ApiKeys, AuthRequest, Carrier, CredentialSource, cookies};

/// The places in which some provider reads API keys without forwarding them.
#[derive(Default)]
pub(super) struct KeyPlaces(Vec<CredentialSource>);

impl KeyPlaces {
    pub(super) fn new(providers: &[Provider]) -> Self {
        let mut places = Vec::new();
        for provider in providers {
            let ProviderKind::ApiKey { sources, is_forwarded: false, .. } = &provider.kind else {
                continue;
            };
            for source in sources {
                if !places.contains(source) {
                    places.push(source.clone());
                }
            }
        }
        Self(places)
    }
}

impl Provider {
    /// Its verifier, if it accepts API keys. All such providers accept the same keys.
    pub const fn api_keys(&self) -> Option<&ApiKeys> {
        if let ProviderKind::ApiKey { keys, .. } = &self.kind { Some(keys) } else { None }
    }
}

impl Authorizer {
    /// HOT PATH: adds the carriers of API keys to those that the route's providers strip.
    #[inline]
    pub(super) fn strip_own_keys<'a>(
        &self,
        newer: &'a Self,
        rule: &Rule,
        request: &AuthRequest<'a>,
        stripped: &mut Vec<Carrier<'a>>,
    ) {
        for place in &newer.key_places.0 {
            if let CredentialSource::Header { name, .. } = place
                && (stripped.contains(&Carrier::Header(name))
                    || request.headers.all(name).next().is_none())
            {
                continue;
            }
            if !self.forwards_keys(rule, place) {
                newer.strip_keys_at(place, request, stripped);
            }
        }
    }

    /// Whether one of the route's own providers forwards the keys in this place.
    fn forwards_keys(&self, rule: &Rule, place: &CredentialSource) -> bool {
        let RouteAccess::Required { providers, .. } = &rule.access else { return false };
        let mut own = providers.iter().filter_map(|index| self.providers.get(*index));
        own.any(|provider| match &provider.kind {
            ProviderKind::ApiKey { sources, is_forwarded: true, .. } => sources.contains(place),
            _ => false,
        })
    }

    /// Unlike a provider, this examines every value: the request passes even if they differ.
    #[inline(never)]
    fn strip_keys_at<'a>(
        &self,
        place: &'a CredentialSource,
        request: &AuthRequest<'a>,
        stripped: &mut Vec<Carrier<'a>>,
    ) {
        let Some(keys) = self.providers.iter().find_map(Provider::api_keys) else { return };
        let is_key = |value: &[u8]| str::from_utf8(value).is_ok_and(|text| keys.is_own(text));
        let mut strip = |carrier| {
            if !stripped.contains(&carrier) {
                stripped.push(carrier);
            }
        };
        match place {
            CredentialSource::Header { name, scheme } => {
                let lines = request.headers.all(name);
                let mut values = lines.flat_map(|line| line.split(|byte| *byte == b','));
                if values.any(|value| has_key(keys, value, scheme.as_deref())) {
                    strip(Carrier::Header(name));
                }
            }
            CredentialSource::Cookie(name) => {
                if cookies::values_of(&request.headers, name).any(is_key) {
                    strip(Carrier::Cookie(name));
                }
            }
            CredentialSource::Query(name) => {
                for (spelling, value) in parameters(request, name) {
                    if keys.is_own(&percent_encoding::percent_decode_str(value).decode_utf8_lossy())
                    {
                        strip(Carrier::Query(spelling));
                    }
                }
            }
        }
    }
}

/// Whether a header's value ends in a key. A key after a wrong scheme is as secret as any other.
fn has_key(keys: &ApiKeys, value: &[u8], scheme: Option<&str>) -> bool {
    let Ok(value) = str::from_utf8(value) else { return false };
    let Some(text) = value.split_ascii_whitespace().next_back() else { return false };
    if keys.is_own(text) {
        return true;
    }
    let is_basic = scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case("Basic"));
    is_basic && basic::key(text).is_some_and(|key| keys.is_own(&key))
}
