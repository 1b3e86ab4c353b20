//! Lists what a limit needs of a request's body.

use tollgate_core::request_body::REQUEST_SIZE_KEY;

use super::{LimitAttribute, Location, RouteLimit};
use crate::Policy;

impl RouteLimit {
    /// The keys of the [entries](tollgate_core::request_body) that the limit reads.
    pub fn body_keys(&self) -> impl Iterator<Item = &str> {
        let counted = self.by.iter().filter_map(|(_, attribute)| match attribute {
            LimitAttribute::Value(source) if let Location::Body(key) = &source.location => {
                Some(&**key)
            }
            _ => None,
        });
        let size = self.response_cost().filter(|cost| cost.is_estimated_from_request());
        let named = self.all_expressions().flat_map(Policy::body_keys);
        counted.chain(named).chain(size.map(|_| REQUEST_SIZE_KEY))
    }

    /// Its conditions, its costs, and the expressions that it counts by.
    pub(crate) fn all_expressions(&self) -> impl Iterator<Item = &Policy> {
        let price = self.response_cost().map(|cost| &cost.expression.0);
        let keys = self.by.iter().filter_map(|(_, attribute)| attribute.expression());
        self.expressions().chain(price).chain(keys)
    }
}

impl LimitAttribute {
    /// The expression of a `cel:` key.
    pub(super) fn expression(&self) -> Option<&Policy> {
        match self {
            Self::Value(source) if let Location::Expression(key) = &source.location => Some(&key.0),
            _ => None,
        }
    }
}
