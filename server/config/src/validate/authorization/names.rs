//! Keeps the users and clients of different providers apart.
//!
//! A name is unique only at its origin (RFC 7519 §4.1.2). Where names of two origins meet, equal ones
//! may be one caller or two, and only the file can say which: by a prefix, or by `""`. Choosing a
//! prefix unasked would rename callers, and so strand their credits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_auth::introspection::{SentPart, ServiceSettings};
use tollgate_auth::jwt::{ClaimMapping, Settings};
use tollgate_auth::{
    CertificateSettings, IdentityField, LimitAttribute, NamePart, NamePrefix, Requirement,
    RouteAccess, Rule,
};
use tollgate_core::route::Match;

use super::Field;
use crate::authorization::{NameKind, Provider, ProviderSettings, RetiredPrefix};
use crate::raw::RawRetiredPrefixes;
use crate::raw::lengths::ID_PREFIX_BYTES_MAX;

/// Who chooses a provider's names. Of two origins that meet, the later gets the error.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Origin<'a> {
    /// An API key's client, or a certificate's whole name.
    Operator,
    /// A part of the names that this certificate provider trusts.
    Suffix(&'a str),
    /// These claims of an issuer, a service, or the keys of a provider without `issuer`.
    Claims(String, &'a [Box<str>]),
}

/// The users or the clients of one provider.
struct Names<'a> {
    origin: Origin<'a>,
    /// `None` for API keys.
    prefix: Option<&'a NamePrefix>,
    /// Whether every caller has such a name.
    is_certain: bool,
    /// Whether they come from several tenants or trusted names, which can meet too.
    is_mixed: bool,
}

/// Where names meet.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Meeting<'a> {
    /// In a limit's counters; those of one provider, if the limit also counts by that.
    Limit(&'a str, Option<usize>),
    /// In identity headers. All upstreams count as one, because they pass names on to each other.
    Upstreams,
}

/// Validates a `user_prefix` or `client_prefix`.
pub(super) fn prefix(field: &Field<'_>, raw: Option<&str>, has_tenants: bool) -> NamePrefix {
    let text = raw.unwrap_or_default();
    if text.len() > ID_PREFIX_BYTES_MAX || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        field.expected("at most 64 printable ASCII characters, such as `corp:`", text);
    }
    if let Some((_, rest)) = text.split_once(NamePrefix::TENANT) {
        // Otherwise the user `bc` of the tenant `a` would be the user `c` of the tenant `ab`.
        let is_separator = |letter: char| letter.is_ascii_punctuation() && !"-._{".contains(letter);
        if !has_tenants {
            field.reject("`{tenantid}` in a prefix requires `{tenantid}` in `issuer`", "remove it");
        } else if !rest.starts_with(is_separator) {
            field.reject(
                "`{tenantid}` must be followed by a character that no tenant's name has",
                "write `{tenantid}:`",
            );
        }
    }
    NamePrefix::new(raw)
}

/// The entries of `retired_prefixes`. Their providers may be gone.
pub(super) fn retired(raw: &BTreeMap<String, RawRetiredPrefixes>) -> Vec<RetiredPrefix> {
    let mut all = Vec::new();
    for (provider, prefixes) in raw {
        for (kind, text) in [(NameKind::User, &prefixes.user), (NameKind::Client, &prefixes.client)]
        {
            if let Some(text) = text {
                all.push(RetiredPrefix { provider: provider.clone(), kind, text: text.clone() });
            }
        }
    }
    all
}

/// The texts with which the prefixed names of providers start.
pub(super) fn prefixes(providers: &[Provider], kind: NameKind) -> Vec<Box<str>> {
    let all = providers.iter().filter_map(|provider| Names::of(provider, kind)?.prefix);
    all.map(NamePrefix::start).filter(|start| !start.is_empty()).map(Into::into).collect()
}

/// Keeps each issuer and service from producing a name that has another provider's prefix.
pub(super) fn reserve_prefixes(providers: &mut [Provider]) {
    let of_users = prefixes(providers, NameKind::User);
    let of_clients = prefixes(providers, NameKind::Client);
    for provider in providers {
        let mapping = match &mut provider.kind {
            ProviderSettings::Token { settings, .. } => &mut settings.mapping,
            ProviderSettings::Introspection { issuer: calls, .. }
            | ProviderSettings::Http { calls, .. } => &mut calls.settings.claims.mapping,
            ProviderSettings::ApiKey { .. } | ProviderSettings::Certificate { .. } => continue,
        };
        for other in &of_users {
            mapping.user_prefix.yield_to(other);
        }
        for other in &of_clients {
            mapping.client_prefix.yield_to(other);
        }
    }
}

/// Refuses each provider without a prefix whose names meet those of another origin without one.
pub(super) fn refuse_shared(
    root: &Field<'_>,
    providers: &[Provider],
    routes: &[(Match, Arc<Rule>)],
) {
    for kind in [NameKind::User, NameKind::Client] {
        let all = Namespace::new(providers, kind);
        let mut reported = BTreeSet::new();
        for (meeting, members) in all.meetings(routes) {
            let mut bare: Vec<_> =
                members.into_iter().filter_map(|index| all.bare(index)).collect();
            bare.sort_by_key(|(_, names)| &names.origin);
            let Some((first, kept)) = bare.first() else { continue };
            for (provider, names) in &bare {
                let rival = if names.origin == kept.origin { None } else { Some(*first) };
                if (rival.is_some() || names.is_mixed) && reported.insert(&provider.name) {
                    refuse(root, provider, rival, kind, &meeting);
                }
            }
        }
    }
}

fn refuse(
    root: &Field<'_>,
    provider: &Provider,
    rival: Option<&Provider>,
    kind: NameKind,
    meeting: &Meeting<'_>,
) {
    let name = &provider.name;
    let noun = if kind == NameKind::User { "user" } else { "client" };
    let key = format!("{noun}_prefix");
    let method = match &provider.kind {
        ProviderSettings::Token { .. } => "jwt",
        ProviderSettings::Introspection { .. } => "introspection",
        ProviderSettings::Http { .. } => "http",
        ProviderSettings::ApiKey { .. } => "api_key",
        ProviderSettings::Certificate { .. } => "certificate",
    };
    let is_certificate = matches!(provider.kind, ProviderSettings::Certificate { .. });
    let parent = if is_certificate { "" } else { ".claims" };
    let line = |prefix: &str| format!("`{key}: \"{prefix}\"`");
    let sources = match rival {
        Some(rival) => format!("providers `{}` and `{name}`", rival.name),
        None if is_certificate => format!("different entries in the `trust` of provider `{name}`"),
        None => format!("different tenants of provider `{name}`"),
    };
    let apart = if provider.claims().is_some_and(|settings| settings.issuer.has_tenants()) {
        format!("add {}", line(&format!("{name}:{}:", NamePrefix::TENANT)))
    } else if rival.is_some() {
        format!("add {}", line(&format!("{name}:")))
    } else {
        format!("write `{noun}: full`")
    };
    let shared = match meeting {
        Meeting::Limit(limit, _) => format!("share their counters in limit `{limit}`"),
        Meeting::Upstreams => "look the same to upstreams".to_owned(),
    };
    let section = root.key("providers");
    section.key(name).key(method).reject_if_decoded(
        format!("{noun}s with the same name from {sources} would {shared}"),
        format!(
            "to keep the names, and treat equal ones as one {noun}, add {} under \
             `providers.{name}.{method}{parent}`; to keep them apart, {apart} there, which renames \
             this provider's {noun}s: first repeat their blocks, records and credits under the new \
             names, because those of the old names no longer apply",
            line("")
        ),
    );
}

/// The users, or the clients, of all providers.
struct Namespace<'a> {
    providers: &'a [Provider],
    kind: NameKind,
    /// By the provider's index.
    names: Vec<Option<Names<'a>>>,
    /// The same index; whether a limit by the other kind of name may count these instead.
    may_stand_in: Vec<bool>,
}

impl<'a> Namespace<'a> {
    fn new(providers: &'a [Provider], kind: NameKind) -> Self {
        let other = if kind == NameKind::User { NameKind::Client } else { NameKind::User };
        let may_lack_other = |provider| !Names::of(provider, other).is_some_and(|it| it.is_certain);
        Self {
            providers,
            kind,
            names: providers.iter().map(|provider| Names::of(provider, kind)).collect(),
            may_stand_in: providers.iter().map(may_lack_other).collect(),
        }
    }

    /// A provider and its names, unless the file gives them a prefix or shares them.
    fn bare(&self, index: usize) -> Option<(&Provider, &Names<'a>)> {
        let names = self.names[index].as_ref()?;
        if names.prefix.is_some_and(NamePrefix::is_set) {
            return None;
        }
        Some((&self.providers[index], names))
    }

    /// The providers whose names arrive at each place.
    fn meetings<'r>(
        &self,
        routes: &'r [(Match, Arc<Rule>)],
    ) -> BTreeMap<Meeting<'r>, BTreeSet<usize>> {
        let [own, other] = match self.kind {
            NameKind::User => [LimitAttribute::User, LimitAttribute::Client],
            NameKind::Client => [LimitAttribute::Client, LimitAttribute::User],
        };
        let mut meetings = BTreeMap::<_, BTreeSet<_>>::new();
        for (_, rule) in routes {
            let RouteAccess::Required { requirement, .. } = &rule.access else { continue };
            let mut suppliers = Vec::new();
            self.add_suppliers(requirement, &mut suppliers);
            for index in suppliers {
                let stands_in = self.may_stand_in[index];
                for limit in &rule.limits {
                    if limit.is_keyed_by(&own) || stands_in && limit.is_keyed_by(&other) {
                        let apart = limit.is_keyed_by(&LimitAttribute::Provider).then_some(index);
                        meetings
                            .entry(Meeting::Limit(&limit.name, apart))
                            .or_default()
                            .insert(index);
                    }
                }
                if !rule.edge_guards.responds && !rule.shows_quotas {
                    meetings.entry(Meeting::Upstreams).or_default().insert(index);
                }
            }
        }
        meetings
    }

    /// Adds the providers that can name a requirement's caller. Returns whether one always does.
    fn add_suppliers(&self, requirement: &Requirement, suppliers: &mut Vec<usize>) -> bool {
        let wanted = match self.kind {
            NameKind::User => IdentityField::User,
            NameKind::Client => IdentityField::Client,
        };
        match requirement {
            Requirement::Provider(index) => {
                let Some(Some(names)) = self.names.get(*index) else { return false };
                suppliers.push(*index);
                names.is_certain
            }
            Requirement::Any(each) => {
                let mut is_certain = true;
                for one in each {
                    is_certain &= self.add_suppliers(one, suppliers);
                }
                is_certain
            }
            Requirement::AllFrom(each, sources)
                if let Some((_, at)) = sources.iter().find(|(field, _)| *field == wanted) =>
            {
                self.add_suppliers(&each[*at], suppliers)
            }
            // Later entries only fill in what the earlier ones lack.
            Requirement::All(each) | Requirement::AllFrom(each, _) => {
                each.iter().any(|one| self.add_suppliers(one, suppliers))
            }
            Requirement::Scoped(inner, _) => self.add_suppliers(inner, suppliers),
            Requirement::Optional(inner, _) => {
                self.add_suppliers(inner, suppliers);
                false
            }
        }
    }
}

impl<'a> Names<'a> {
    /// `None` if the provider has no such names of its own.
    fn of(provider: &'a Provider, kind: NameKind) -> Option<Self> {
        match &provider.kind {
            // The operator who gives a key a user means the user whom other providers call so.
            ProviderSettings::ApiKey { .. } if kind == NameKind::User => None,
            ProviderSettings::ApiKey { .. } => Some(Self {
                origin: Origin::Operator,
                prefix: None,
                is_certain: true,
                is_mixed: false,
            }),
            ProviderSettings::Certificate { certificates, .. } => {
                Self::of_certificates(certificates.settings(), kind)
            }
            ProviderSettings::Token { settings, .. } => Self::of_issuer(settings, kind),
            ProviderSettings::Introspection { issuer, .. } => {
                Self::of_issuer(&issuer.settings.claims, kind)
            }
            ProviderSettings::Http { service, calls, .. } => {
                let mapping = &calls.settings.claims.mapping;
                if !names_callers(service, mapping) {
                    return None;
                }
                Self::of_claims(service.url.to_string(), &calls.settings.claims, kind)
                    .map(|names| Self { is_certain: false, ..names })
            }
        }
    }

    fn of_certificates(settings: &'a CertificateSettings, kind: NameKind) -> Option<Self> {
        let (part, prefix) = match kind {
            NameKind::User => (settings.user, &settings.user_prefix),
            NameKind::Client => (settings.client, &settings.client_prefix),
        };
        let origin = match part {
            NamePart::Nothing => return None,
            NamePart::Whole => Origin::Operator,
            NamePart::Rest => Origin::Suffix(&settings.provider),
        };
        let patterns =
            settings.trusted.iter().filter(|name| name.contains('*') || name.ends_with('/'));
        let is_mixed = part == NamePart::Rest && patterns.count() > 1;
        Some(Self { origin, prefix: Some(prefix), is_certain: true, is_mixed })
    }

    fn of_issuer(settings: &'a Settings, kind: NameKind) -> Option<Self> {
        let issuer = match &*settings.tenants {
            _ if !settings.issuer.is_named() => settings.name.to_string(),
            [tenant] => settings.issuer.for_tenant(tenant),
            _ => settings.issuer.to_string(),
        };
        Self::of_claims(issuer, settings, kind)
    }

    fn of_claims(source: String, settings: &'a Settings, kind: NameKind) -> Option<Self> {
        let (paths, prefix) = match kind {
            NameKind::User => (&settings.mapping.user, &settings.mapping.user_prefix),
            NameKind::Client => (&settings.mapping.client, &settings.mapping.client_prefix),
        };
        if paths.is_empty() {
            return None;
        }
        let is_required = |path: &str| settings.required.iter().any(|claim| **claim == *path);
        Some(Self {
            origin: Origin::Claims(source, paths),
            prefix: Some(prefix),
            is_certain: paths.iter().any(|path| is_required(path)),
            is_mixed: settings.issuer.has_tenants() && settings.tenants.len() != 1,
        })
    }
}

/// Whether a service can know the caller by itself, or is expected to. Otherwise it only judges the
/// caller that other providers have named.
fn names_callers(service: &ServiceSettings, mapping: &ClaimMapping) -> bool {
    let default = ClaimMapping::default();
    !service.sources.is_empty()
        || service.sent.iter().any(|part| matches!(part, SentPart::Header(_) | SentPart::Cookie(_)))
        || mapping.user != default.user
        || mapping.client != default.client
}
