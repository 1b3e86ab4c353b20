//! The query and the cookies of a request, for one search of a table.

use std::cell::OnceCell;

use super::RouteRequest;
use crate::pairs::Pairs;
use crate::query::Syntax;

/// Express and PHP ignore the parameters after this many.
const PARAMETERS_READ: usize = 1000;

/// Parses each of them when the first condition reads it.
pub(super) struct Sent<'a> {
    pub(super) request: &'a RouteRequest<'a>,
    query: OnceCell<Box<Pairs>>,
    cookies: OnceCell<Box<Pairs>>,
    is_query_read: OnceCell<bool>,
}

impl<'a> Sent<'a> {
    #[inline]
    pub(super) const fn new(request: &'a RouteRequest<'a>) -> Self {
        Self {
            request,
            query: OnceCell::new(),
            cookies: OnceCell::new(),
            is_query_read: OnceCell::new(),
        }
    }

    pub(super) fn query(&self) -> &Pairs {
        self.query.get_or_init(|| Box::new(Pairs::from_query(self.request.query)))
    }

    pub(super) fn cookies(&self) -> &Pairs {
        self.cookies.get_or_init(|| {
            let line = self.request.headers.header_value("cookie");
            Box::new(Pairs::from_cookies(line.iter().map(|line| line.as_bytes())))
        })
    }

    /// The first value of a query parameter, decoded.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query().values(name, Syntax::Strict).next()
    }

    /// The first cookie of a name, in the joined lines that the request's headers return.
    pub(super) fn cookie(&self, name: &str, syntax: Syntax) -> Option<&str> {
        self.cookies().values(name, syntax).next()
    }

    /// Whether every server reads all parameters.
    pub(super) fn is_query_read(&self) -> bool {
        *self
            .is_query_read
            .get_or_init(|| self.request.query.matches('&').count() < PARAMETERS_READ)
    }
}
