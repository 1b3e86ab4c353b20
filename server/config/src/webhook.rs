//! A receiver of events.

use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use tollgate_auth::jwks::FetchPolicy;

/// A valid webhook.
#[derive(Clone)]
pub struct Webhook {
    /// The webhook's name in the file.
    pub name: Arc<str>,
    /// Where events are posted. It may hold a secret.
    pub url: Uri,
    /// The keys of the signatures.
    pub secrets: Vec<Box<[u8]>>,
    /// The events that it gets.
    pub events: Vec<WebhookEvent>,
    /// The addresses that it may have.
    pub reach: FetchPolicy,
    /// The CAs that verify it.
    pub tls: Arc<ClientConfig>,
    /// The time for one attempt.
    pub timeout: Duration,
}

/// A kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub enum WebhookEvent {
    /// A counter has reached 80% or 100% of a calendar, credit or metered quota.
    #[serde(rename = "quota.threshold_reached")]
    ThresholdReached,
    /// A window of a metered limit has ended. The webhook also gets `usage.corrected` if a late refund
    /// or cost takes hits back from it.
    #[serde(rename = "usage.window_closed")]
    WindowClosed,
    /// A rollout was promoted or rolled back.
    #[serde(rename = "rollout.ended")]
    RolloutEnded,
}

impl WebhookEvent {
    pub(crate) const ALL: [Self; 3] =
        [Self::ThresholdReached, Self::WindowClosed, Self::RolloutEnded];
}

// Omits the URL and the secrets.
tollgate_core::partial_debug!(Webhook { name, .. });
