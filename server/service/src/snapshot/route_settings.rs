//! The settings of the edge's routes that also apply behind Envoy's ext_proc.

use tollgate_edge::{Action, BodyReader, Route};

/// How a request is followed to its end.
#[derive(Clone, Copy, Debug)]
pub struct RouteSettings {
    pub(crate) closes_on_expiry: Option<bool>,
    pub(crate) fails_open: bool,
    /// Whether a chat stream is made to report its usage.
    pub(crate) may_ask: bool,
    /// The longest prompt.
    pub(crate) body_bytes_max: u64,
}

impl Default for RouteSettings {
    fn default() -> Self {
        Self {
            closes_on_expiry: None,
            fails_open: false,
            may_ask: true,
            body_bytes_max: BodyReader::DEFAULT_BYTES,
        }
    }
}

impl From<&Route> for RouteSettings {
    fn from(route: &Route) -> Self {
        let mut settings = Self {
            closes_on_expiry: route.closes_on_expiry,
            fails_open: route.fails_open,
            ..Self::default()
        };
        if let Action::Forward(forward) = &route.action {
            settings.may_ask = forward.may_ask_for_usage();
            settings.body_bytes_max = forward.body_bytes_max;
        }
        settings
    }
}
