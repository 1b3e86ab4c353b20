//! Validated settings of the decision service: responses, reservations, API keys, roles and readiness.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::role::Role;
use tollgate_auth::Peppers;
use tollgate_core::decision::Modes;
use tollgate_core::limit::HeaderStyle;
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::tally::NEAR_LIMIT_RATIO;
use tollgate_listen::tls::San;
use tollgate_proto::ratelimit::HeaderNames;

/// How answers are made, for every domain.
#[derive(Clone, Debug, PartialEq)]
pub struct Answers {
    /// Modes of combining.
    pub modes: Modes,
    /// Headers, for domains that do not say.
    pub headers: HeaderStyle,
    /// What the headers of [`HeaderStyle::RateLimit`] are called.
    pub header_names: HeaderNames,
    /// Answers carry the domain, the descriptors and the limits' metadata.
    pub dynamic_metadata: bool,
    /// The part of a limit from which hits count as near it.
    pub near_limit_ratio: f32,
}

impl Default for Answers {
    fn default() -> Self {
        Self {
            modes: Modes::default(),
            headers: HeaderStyle::default(),
            header_names: HeaderNames::default(),
            dynamic_metadata: false,
            near_limit_ratio: NEAR_LIMIT_RATIO,
        }
    }
}

/// What callers without credentials may reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginBounds {
    /// Of all reservations that may be open, those of one address. With 100 there is no bound.
    pub percent: u8,
    /// The longest time until one ends by itself.
    pub hold_max: Duration,
}

impl Default for OriginBounds {
    fn default() -> Self {
        Self { percent: 80, hold_max: HOLD_MAX }
    }
}

/// What keys are made with, as the configuration says.
#[derive(Clone, Debug)]
pub struct Issuing {
    /// What their texts begin with.
    pub prefix: Arc<str>,
    /// What their secrets are kept under.
    pub peppers: Arc<Peppers>,
}

impl Default for Issuing {
    fn default() -> Self {
        Self { prefix: "tg".into(), peppers: Arc::default() }
    }
}

/// A role that a client's certificate gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateRole {
    /// The name that the certificate must have.
    pub san: San,
    /// The role.
    pub role: Role,
}

/// When health checks are told that traffic may come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HealthRule {
    /// From the start.
    #[default]
    Always,
    /// When a configuration was right once.
    OnceLoaded,
}
