//! Finds the rules that need a part of the request, for callers that may leave it out.

use crate::introspection::SentPart;
use crate::{LimitAttribute, Location, Policy, RouteAccess, RouteLimit, Rule};

/// A part that every real request has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestPart {
    /// The method.
    Method,
    /// The host.
    Host,
    /// The path and the query.
    Target,
    /// The client's address.
    Address,
}

impl RequestPart {
    fn is_read_by(self, policy: &Policy) -> bool {
        match self {
            Self::Method => policy.reads("request.method"),
            Self::Host => policy.reads("request.host"),
            Self::Target => policy.reads("request.path") || policy.reads("request.query"),
            Self::Address => policy.reads("request.source_ip"),
        }
    }

    fn is_sent_as(self, sent: &SentPart) -> bool {
        match self {
            Self::Method => *sent == SentPart::Method,
            Self::Host => *sent == SentPart::Host,
            Self::Target => *sent == SentPart::Path,
            Self::Address => *sent == SentPart::Ip,
        }
    }

    fn is_counted_by(self, attribute: &LimitAttribute) -> bool {
        match attribute {
            LimitAttribute::Method => self == Self::Method,
            LimitAttribute::Host => self == Self::Host,
            LimitAttribute::Ip => self == Self::Address,
            LimitAttribute::Value(source) => match &source.location {
                Location::Path | Location::Query(_) | Location::Capture { .. } => {
                    self == Self::Target
                }
                Location::Expression(expression) => self.is_read_by(&expression.0),
                _ => false,
            },
            _ => false,
        }
    }
}

impl Rule {
    /// Whether this part can change the route's verdict or its charges.
    pub fn reads(&self, part: RequestPart) -> bool {
        // Anonymous callers count by their address.
        let counts_callers = |limit: &RouteLimit| {
            let is_caller = |by: &_| matches!(by, LimitAttribute::Client | LimitAttribute::User);
            !limit.is_shadow && limit.by.iter().any(|(_, by)| is_caller(by))
        };
        let needs_address = !self.allow_from.is_empty()
            || self.access == RouteAccess::Public && self.limits.iter().any(counts_callers);
        part == RequestPart::Address && needs_address
            || self.sent.iter().any(|sent| part.is_sent_as(sent))
            || self.allow.iter().any(|policy| part.is_read_by(policy))
            || self.limits.iter().any(|limit| limit.reads(part))
    }
}

impl RouteLimit {
    /// Whether the limit is enforced, and this part can change its counter or its cost.
    pub fn reads(&self, part: RequestPart) -> bool {
        let price = self.response_cost().map(|cost| &cost.expression.0);
        !self.is_shadow
            && (self.by.iter().any(|(_, attribute)| part.is_counted_by(attribute))
                || self.expressions().chain(price).any(|policy| part.is_read_by(policy)))
    }
}
