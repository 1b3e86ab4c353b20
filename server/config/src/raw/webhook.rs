//! The raw entries of `webhooks`.

use serde::Deserialize;

use super::bounded::{Millis, SECOND};
use crate::webhook::WebhookEvent;

/// A receiver of signed events.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawWebhook {
    /// URL to which events are posted. It may contain `${env:NAME}` and `${file:PATH}`. Required.
    pub(crate) url: String,
    /// Key of the signatures, as `${file:PATH}` or `${env:NAME}`. Its value is `whsec_` and 24 to 64
    /// bytes in base64. Required.
    pub(crate) secret: String,
    /// A second key that also signs every event, while the receiver changes over. Default: none.
    #[serde(default)]
    pub(crate) previous_secret: String,
    /// Events that the receiver gets. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<WebhookEvent>"))]
    pub(crate) events: Option<Vec<WebhookEvent>>,
    /// Timeout for one attempt. Default: 15s.
    #[serde(default)]
    pub(crate) timeout: Millis<100, { 30 * SECOND }, { 15 * SECOND }>,
    /// PEM file with the CAs that verify the receiver. Default: the system's CAs.
    #[serde(default)]
    pub(crate) ca: String,
    /// Allows a receiver at a private or loopback address. Default: false.
    #[serde(default)]
    pub(crate) private_networks: bool,
    /// Allows a receiver without TLS. Default: false.
    #[serde(default)]
    pub(crate) insecure_http: bool,
}

impl RawWebhook {
    pub(crate) fn events(&self) -> &[WebhookEvent] {
        self.events.as_deref().unwrap_or(&WebhookEvent::ALL)
    }
}
