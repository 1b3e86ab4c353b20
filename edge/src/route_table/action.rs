//! Route actions: forward, compose, redirect or respond.

use http::{HeaderMap, Method};

use super::{Composition, Forward};
use crate::protocol::Protocol;
use crate::{DirectResponse, Redirect};

/// A route's action for an allowed request.
#[derive(Clone, Debug, Default)]
pub enum Action {
    /// Nothing: another proxy forwards this route.
    #[default]
    None,
    /// Forward to an upstream.
    Forward(Forward),
    /// Call several upstreams and merge their responses.
    Compose(Box<Composition>),
    /// Redirect the client.
    Redirect(Redirect),
    /// Send a direct response.
    Reply(DirectResponse),
    /// Send the caller's quotas, which the decider supplies.
    Quotas,
}

impl Action {
    /// The maximum request body size, if the body is forwarded.
    pub fn body_bytes_max(&self) -> Option<u64> {
        match self {
            Self::Forward(forward) => Some(forward.body_bytes_max),
            Self::Compose(compose) => Some(compose.body_bytes_max),
            Self::None | Self::Redirect(_) | Self::Reply(_) | Self::Quotas => None,
        }
    }

    /// Whether a request's length alone exceeds the bound.
    #[inline]
    pub(crate) fn refuses_length(&self, length: u64, method: &Method, headers: &HeaderMap) -> bool {
        self.body_bytes_max().is_some_and(|max| length > max)
            && !matches!(self, Self::Forward(forward) if forward.limits_messages(method, headers))
    }

    /// The action's destinations: one, or one for each leg.
    pub fn forwards(&self) -> impl Iterator<Item = &Forward> {
        let (forward, legs) = match self {
            Self::Forward(forward) => (Some(forward), &[][..]),
            Self::Compose(compose) => (None, &*compose.legs),
            _ => (None, &[][..]),
        };
        forward.into_iter().chain(legs.iter().map(|leg| &leg.forward))
    }

    /// How many of its destinations speak HTTP/1, and so need a connection for each request.
    #[inline]
    pub(crate) fn http1_requests(&self) -> usize {
        let is_http1 = |forward: &Forward| forward.service.protocol == Protocol::Http1;
        match self {
            Self::Forward(forward) => usize::from(is_http1(forward)),
            Self::Compose(it) => it.legs.iter().filter(|leg| is_http1(&leg.forward)).count(),
            Self::None | Self::Redirect(_) | Self::Reply(_) | Self::Quotas => 0,
        }
    }

    /// A readable description; `None` if another proxy forwards.
    pub fn describe(&self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Forward(forward) => Some(forward.describe()),
            Self::Compose(compose) => Some(compose.describe()),
            Self::Redirect(redirect) => Some(format!("redirect ({})", redirect.status.as_u16())),
            Self::Reply(reply) => Some(format!("direct response ({})", reply.status.as_u16())),
            Self::Quotas => Some("the caller's quotas".to_owned()),
        }
    }
}
