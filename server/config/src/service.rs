//! Validated settings of the decision service: responses, reservations, API keys, roles and
//! readiness.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_admin_api::role::Role;
use tollgate_auth::Peppers;
use tollgate_core::decision::Modes;
use tollgate_core::hit_stats::NEAR_LIMIT_RATIO;
use tollgate_core::limit::{Calendar, HeaderStyle, Unit};
use tollgate_core::reservation::HOLD_MAX;
use tollgate_listen::tls::San;
use tollgate_proto::ratelimit::{ExtraHeaders, HeaderNames};

use crate::calendar::ZonedCalendar;

/// How responses are built, for every domain.
#[derive(Clone, Debug, PartialEq)]
pub struct ResponseOptions {
    /// Modes of combining.
    pub modes: Modes,
    /// A month of envoyproxy/ratelimit's rules is one of the calendar.
    pub calendar_month: bool,
    /// The weeks of those rules, unless they start on Thursday.
    pub calendar_week: Option<ZonedCalendar>,
    /// The years of those rules, unless they have 365 days.
    pub calendar_year: Option<ZonedCalendar>,
    /// The header style for domains that set none.
    pub headers: HeaderStyle,
    /// The header names of [`HeaderStyle::RateLimit`].
    pub header_names: HeaderNames,
    /// Further headers, which only envoyproxy/ratelimit's variables ask for.
    pub extra_headers: ExtraHeaders,
    /// Answers carry the domain, the descriptors and the limits' metadata.
    pub dynamic_metadata: bool,
    /// Dots in a request's keys and values become underscores in the names of statistics.
    pub sanitizes_metric_dots: bool,
    /// The part of a limit from which hits count as near it.
    pub near_limit_ratio: f32,
    /// The callers that get `unit_multiplier`.
    pub unit_multiplier: UnitMultiplier,
}

/// Callers whose responses have `unit_multiplier`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub enum UnitMultiplier {
    /// Every caller except Envoy, whose calls do not show its version, unless the call itself has a
    /// multiplier.
    Auto,
    /// Every caller. Use this if every Envoy is version 1.40 or newer.
    Always,
    /// No caller.
    Never,
}

impl ResponseOptions {
    /// Whether any unit of envoyproxy/ratelimit's rules follows a calendar.
    pub const fn has_calendars(&self) -> bool {
        self.calendar_month || self.calendar_week.is_some() || self.calendar_year.is_some()
    }

    /// The calendar that this unit follows in those rules.
    pub fn calendar(&self, unit: Unit) -> Option<&(dyn Calendar + 'static)> {
        match unit {
            Unit::Week => Some(self.calendar_week.as_ref()?),
            Unit::Month if self.calendar_month => Some(ZonedCalendar::utc_months()),
            Unit::Year => Some(self.calendar_year.as_ref()?),
            _ => None,
        }
    }
}

impl Default for ResponseOptions {
    fn default() -> Self {
        Self {
            modes: Modes::default(),
            calendar_month: false,
            calendar_week: None,
            calendar_year: None,
            headers: HeaderStyle::default(),
            header_names: HeaderNames::default(),
            extra_headers: ExtraHeaders::default(),
            dynamic_metadata: false,
            sanitizes_metric_dots: false,
            near_limit_ratio: NEAR_LIMIT_RATIO,
            unit_multiplier: UnitMultiplier::Auto,
        }
    }
}

/// The reservation bounds for anonymous callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginBounds {
    /// One address's share of all open reservations; 100 means no bound.
    pub percent: u8,
    /// The maximum time until one expires.
    pub hold_max: Duration,
}

impl Default for OriginBounds {
    fn default() -> Self {
        Self { percent: 80, hold_max: HOLD_MAX }
    }
}

/// The configured settings for issuing keys.
#[derive(Clone, Debug)]
pub struct IssueSettings {
    /// The prefix of each key.
    pub prefix: Arc<str>,
    /// The peppers that secrets are hashed with.
    pub peppers: Arc<Peppers>,
}

impl Default for IssueSettings {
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

/// When health checks report serving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HealthPolicy {
    /// From the start.
    #[default]
    Always,
    /// After the first successful load.
    OnceLoaded,
}
