//! Validated providers and routes, from which the authorizer is built.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use rustls::ClientConfig;
use tollgate_auth::jwks::{self, StaticKeys};
use tollgate_auth::jwt::{self, Revocation};
use tollgate_auth::{
    ApiKeySettings, Certificates, CredentialSource, Renames, RouteLimit, Rule, RuleTable,
    TrustedProxy, introspection,
};
use tollgate_core::path::PathOptions;
use tollgate_core::route::Match;
use tollgate_edge::{RouteTable, TrustedProxies};

use super::Rollout;
use crate::IssueSettings;

/// The authorization configuration.
#[derive(Clone, Debug, Default)]
pub struct Authorization {
    /// The providers, which rules refer to by index.
    pub providers: Vec<Provider>,
    /// No two are for the same requests.
    pub routes: Vec<(Match, Arc<Rule>)>,
    /// The authorizer's view of the routes.
    pub rules: Arc<RuleTable>,
    /// The edge's view of the routes: their actions and upstreams.
    pub table: Arc<RouteTable>,
    /// Identifies the routes to other processes.
    pub version: Arc<crate::RoutesVersion>,
    /// The trusted proxies in front of the proxies that ask for decisions.
    pub trusted_proxies: TrustedProxies,
    /// The networks of all proxies that are trusted to name their clients.
    pub all_proxies: Vec<IpNet>,
    /// Forms of paths that pass.
    pub tolerated: PathOptions,
    /// Whether an expression reads `identity.labels`.
    pub reads_labels: bool,
    /// Limits charged for every request before authentication.
    pub before: Box<[RouteLimit]>,
    /// Limits on failed authentications.
    pub failed: Box<[RouteLimit]>,
    /// All named limits, with their tier quotas.
    pub named: Box<[RouteLimit]>,
    /// What to do when a standalone edge uses an unknown route version.
    pub on_route_mismatch: OnRouteMismatch,
    /// Tiers that have quotas, everywhere or on a route; sorted.
    pub tiers: Arc<[Box<str>]>,
    /// How API keys are issued.
    pub issuing: IssueSettings,
    /// What the role `billing` may put into them.
    pub billing_grants: Arc<crate::BillingGrants>,
    /// The invalid keys allowed per address before throttling; `None` for unlimited.
    pub wrong_keys_max: Option<InvalidKeyLimit>,
    /// The staleness bound for API keys and revocations; `None` for unbounded.
    pub staleness_max: Option<Duration>,
    /// Revoked JWTs.
    pub revoked: Vec<Revocation>,
    /// Which decisions are logged.
    pub log: DecisionLog,
    /// New versions of services that may take over.
    pub rollouts: Arc<[Rollout]>,
    /// The receivers of events.
    pub webhooks: Arc<[crate::webhook::Webhook]>,
    /// The certificate that the edge obtains by ACME.
    pub acme: Option<Arc<crate::Acme>>,
    /// Limits whose balances and history a reload may orphan.
    pub retired_limits: Arc<[String]>,
    /// The IDs of peppers whose keys may stop working.
    pub retired_peppers: Vec<String>,
    /// Prefixes whose stored names may be left behind.
    pub retired_prefixes: Vec<RetiredPrefix>,
    /// The former names of limits, tiers and providers.
    pub renames: Arc<Renames>,
    /// The routes of included files without which a laxer route would get their requests.
    pub included_guards: Vec<IncludedGuard>,
    /// Files that keys were read from.
    pub files: Vec<PathBuf>,
}

impl Authorization {
    /// The stored name and the issuer of each provider of JWTs or opaque tokens.
    pub fn token_providers(&self) -> Vec<(Arc<str>, tollgate_auth::Issuer)> {
        let settings = self.providers.iter().filter_map(|provider| provider.claims());
        settings
            .map(|it| (self.renames.providers.stored(&it.name).into(), it.issuer.clone()))
            .collect()
    }
}

/// A prefix that a provider has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredPrefix {
    /// The provider's name.
    pub provider: String,
    /// Whether it was that of the users or of the clients.
    pub kind: NameKind,
    /// The prefix; empty if there was none.
    pub text: String,
}

/// The two names of a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum NameKind {
    /// The identity's user.
    User,
    /// The identity's client.
    Client,
}

/// A route that guards requests, and the included file that has it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct IncludedGuard {
    /// The file.
    pub file: PathBuf,
    /// The route's ID.
    pub route: String,
}

/// How many invalid API keys an address may send before it is throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidKeyLimit {
    /// The invalid keys allowed in each period.
    pub keys: NonZeroU32,
    /// In this time.
    pub per: Duration,
}

/// What to do when a standalone edge uses an unknown route version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnRouteMismatch {
    /// Use the newest route of that name.
    UseNewest,
    /// Refuse with a retryable error.
    #[default]
    Refuse,
}

/// Which decisions are logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DecisionLog {
    /// None.
    None,
    /// Denials, within a bound.
    #[default]
    Denied,
    /// All.
    All,
}

/// An authentication provider.
#[derive(Clone, Debug)]
pub struct Provider {
    /// The provider's name.
    pub name: Arc<str>,
    /// The provider's kind and settings.
    pub kind: ProviderSettings,
}

impl Provider {
    /// What the claims of its tokens must say, if it takes tokens.
    pub const fn claims(&self) -> Option<&jwt::Settings> {
        match &self.kind {
            ProviderSettings::Token { settings, .. } => Some(settings),
            ProviderSettings::Introspection { issuer, .. } => Some(&issuer.settings.claims),
            ProviderSettings::Http { .. }
            | ProviderSettings::ApiKey { .. }
            | ProviderSettings::Certificate { .. } => None,
        }
    }
}

/// How a provider authenticates clients.
#[derive(Clone, Debug)]
pub enum ProviderSettings {
    /// By JWTs.
    Token {
        /// The parts of a request that may hold the credential.
        locations: Vec<CredentialSource>,
        /// Whether upstreams get them, too.
        is_forwarded: bool,
        /// Validation settings.
        settings: jwt::Settings,
        /// Where the keys come from.
        keys: KeySource,
    },
    /// By tokens that their issuer is asked about.
    Introspection {
        /// The parts of a request that may hold the credential.
        locations: Vec<CredentialSource>,
        /// Whether upstreams get them, too.
        is_forwarded: bool,
        /// How the issuer is asked.
        issuer: Introspection,
    },
    /// By asking the operator's own service.
    Http {
        /// The URL, protocol and contents of each call.
        service: introspection::ServiceSettings,
        /// Whether upstreams get the credential, too.
        is_forwarded: bool,
        /// How the service is asked.
        calls: Introspection,
    },
    /// By API keys.
    ApiKey {
        /// The parts of a request that may hold the credential.
        locations: Vec<CredentialSource>,
        /// Whether upstreams get them, too.
        is_forwarded: bool,
        /// Validation settings.
        settings: ApiKeySettings,
    },
    /// By certificates.
    Certificate {
        /// Validation settings.
        certificates: Certificates,
        /// Proxies trusted to forward them in headers.
        proxies: Vec<TrustedProxy>,
    },
}

/// How an issuer or a service is asked.
#[derive(Clone, Debug)]
pub struct Introspection {
    /// Validation, caching and bounds.
    pub settings: introspection::Settings,
    /// The endpoint and our credentials for it.
    pub endpoint: introspection::Target,
    /// Which networks and schemes calls may use.
    pub reach: jwks::FetchPolicy,
    /// Whether calls go only to private addresses, and through no proxy.
    pub is_internal: bool,
    /// The TLS settings that verify the server.
    pub tls: Arc<ClientConfig>,
    /// Changes with `tls`.
    pub tls_fingerprint: u64,
}

impl Introspection {
    /// Whether the results of one hold for the other.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.settings, &self.endpoint) == (&other.settings, &other.endpoint)
            && self.is_internal == other.is_internal
            && (self.reach, self.tls_fingerprint) == (other.reach, other.tls_fingerprint)
    }
}

/// Where keys come from.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there are a few of them, and none moves")]
pub enum KeySource {
    /// From the configuration.
    Local(StaticKeys),
    /// From a server.
    Remote(RemoteJwks),
}

/// A remote JWKS.
#[derive(Clone, Debug)]
pub struct RemoteJwks {
    /// The JWKS location and its refresh schedule.
    pub settings: jwks::Settings,
    /// Which networks and schemes fetches may use.
    pub reach: jwks::FetchPolicy,
    /// The TLS settings that verify the server.
    pub tls: Arc<ClientConfig>,
    /// The file with the CAs of `tls`, if they are not the system's.
    pub ca: Option<PathBuf>,
}

impl RemoteJwks {
    /// Whether the same keys are fetched in the same way.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.settings, self.reach, &self.ca) == (&other.settings, other.reach, &other.ca)
    }
}
