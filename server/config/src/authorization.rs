//! Who vouches for clients, and which routes there are: valid, and ready to be made an authorizer of.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use tollgate_auth::jwt::{self, Revocation};
use tollgate_auth::keys::{self, Fixed};
use tollgate_auth::{ApiKeySettings, Certificates, Charged, Place, Rule, Voucher};
use tollgate_core::path::Tolerated;
use tollgate_core::route::Match;
use tollgate_edge::Table;

use super::Rollout;
use crate::Issuing;

/// What decides about requests that somebody wants authorized.
#[derive(Clone, Debug, Default)]
pub struct Authorization {
    /// In the order in which rules name them.
    pub providers: Vec<Provider>,
    /// No two are for the same requests.
    pub routes: Vec<(Match, Arc<Rule>)>,
    /// The same routes, with where the edge sends their requests.
    pub table: Arc<Table>,
    /// Forms of paths that pass.
    pub tolerated: Tolerated,
    /// Limits of every request, charged before anybody looks at what it shows.
    pub before: Box<[Charged]>,
    /// Limits of credentials that do not count.
    pub failed: Box<[Charged]>,
    /// All named limits that requests can be charged against, with the numbers of tiers.
    pub named: Box<[Charged]>,
    /// What becomes of requests on a route of which an edge apart has a version that is not known here.
    pub on_route_mismatch: OnRouteMismatch,
    /// Tiers that have numbers, everywhere or on a route; sorted.
    pub tiers: Arc<[Box<str>]>,
    /// How API keys are made.
    pub issuing: Issuing,
    /// How many wrong ones an address may show before it is slowed; nothing: any number.
    pub wrong_keys_max: Option<WrongKeysMax>,
    /// How old may be what is known of API keys and revocations; nothing: whatever it is.
    pub staleness_max: Option<Duration>,
    /// Tokens that do not count any more.
    pub revoked: Vec<Revocation>,
    /// Which decisions are logged.
    pub log: DecisionLog,
    /// New versions of services that may take over.
    pub rollouts: Arc<[Rollout]>,
    /// Files that keys were read from.
    pub files: Vec<PathBuf>,
}

/// How many wrong API keys an address may show before it is slowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongKeysMax {
    /// This number, at once or spread out.
    pub keys: NonZeroU32,
    /// In this time.
    pub per: Duration,
}

/// What becomes of a request on a route of which an edge apart has a version that is not known here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnRouteMismatch {
    /// The newest route of that name judges it.
    #[default]
    Judge,
    /// It is refused, and may come again.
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

/// Somebody who vouches for clients.
#[derive(Clone, Debug)]
pub struct Provider {
    /// Its name.
    pub name: Arc<str>,
    /// How it knows them.
    pub by: KnownBy,
}

/// How a provider knows clients.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there are a few of them, and none moves")]
pub enum KnownBy {
    /// By tokens.
    Token {
        /// Where they may stand.
        places: Vec<Place>,
        /// Whether upstreams get them, too.
        is_forwarded: bool,
        /// What is wanted of them.
        settings: jwt::Settings,
        /// Where the keys come from.
        keys: KeySource,
    },
    /// By API keys.
    ApiKey {
        /// Where they may stand.
        places: Vec<Place>,
        /// Whether upstreams get them, too.
        is_forwarded: bool,
        /// What is wanted of them.
        settings: ApiKeySettings,
    },
    /// By certificates.
    Certificate {
        /// What is wanted of them.
        certificates: Certificates,
        /// Proxies that may tell of them in headers.
        vouchers: Vec<Voucher>,
    },
}

/// Where keys come from.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there are a few of them, and none moves")]
pub enum KeySource {
    /// From here: they change with the configuration.
    Here(Fixed),
    /// From a server.
    Fetched(Fetched),
}

/// Keys that a server has.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// Which, and how often.
    pub settings: keys::Settings,
    /// How far fetching may go.
    pub reach: keys::Reach,
    /// Who vouches for the server.
    pub tls: Arc<ClientConfig>,
    /// The file with the authorities of `tls`, if they are not the system's.
    pub ca: Option<PathBuf>,
}

impl Fetched {
    /// Whether the same keys are fetched in the same way.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.settings, self.reach, &self.ca) == (&other.settings, other.reach, &other.ca)
    }
}
