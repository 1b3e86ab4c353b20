//! Chooses the protocol to which a request may switch. Any other `Upgrade` is ignored, as RFC 9110
//! §7.8 allows.

use http::{Extensions, HeaderValue, Method};
use http_body::Body as _;
use hyper::upgrade::OnUpgrade;

use crate::client_body::ClientBody;
use crate::header_value::value;
use crate::route_table::Action;
use crate::routing::RoutedRequest;

pub(crate) const WEBSOCKET: &str = "websocket";

/// A client's pending upgrade, which its route allows.
pub(crate) struct UpgradeRequest {
    pub(crate) client: OnUpgrade,
    pub(crate) protocol: HeaderValue,
}

impl UpgradeRequest {
    #[cold]
    pub(crate) fn new<'a>(
        mut offered: impl Iterator<Item = &'a str>,
        ctx: &RoutedRequest<'_>,
        body: &ClientBody,
        extensions: &mut Extensions,
    ) -> Option<Box<Self>> {
        let Action::Forward(forward) = &ctx.route.action else { return None };
        let protocol = offered.find_map(|name| {
            if name.eq_ignore_ascii_case(WEBSOCKET) {
                // RFC 6455 §4.1.
                return (ctx.method == Method::GET && body.is_end_stream()).then_some(WEBSOCKET);
            }
            forward.upgrades.iter().any(|listed| listed.eq_ignore_ascii_case(name)).then_some(name)
        })?;
        Some(Box::new(Self { client: extensions.remove()?, protocol: value(protocol) }))
    }
}
