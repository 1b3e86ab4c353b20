//! A request as limits read it.

use std::borrow::Cow;

use tollgate_core::path::{NormalizedPath, PathOptions, normalize};
use tollgate_core::route::{Spellings, normalize_host};
use tollgate_core::time::Wall;

use crate::{AuthRequest, Identity, Policy, PolicyContext, PolicyResult};

/// A request, its caller and its route.
#[derive(Clone, Copy, Debug)]
pub struct LimitInput<'a> {
    /// The request.
    pub request: &'a AuthRequest<'a>,
    /// The caller; empty before authentication.
    pub identity: &'a Identity,
    /// The route's ID; empty before routing.
    pub route: &'a str,
    /// When the request arrived.
    pub now: Wall,
}

impl<'a> LimitInput<'a> {
    /// The normalized path; `None` if it is invalid, which is possible only before routing.
    pub(super) fn path(&self) -> Option<Cow<'a, NormalizedPath<'a>>> {
        match self.request.normalized {
            Some(target) => Some(Cow::Borrowed(target.path)),
            None => {
                // The proxy forwards the path as it is.
                let forms = PathOptions { dot_segments: true, ..PathOptions::ALL };
                normalize(self.request.target, forms).ok().map(Cow::Owned)
            }
        }
    }

    /// Whether a condition is also false for the other spellings of the request that it names. For
    /// a route's limits, the authorizer tries those.
    pub(super) fn is_false_when_respelled(&self, condition: &Policy) -> bool {
        let Some(path) = self.path() else { return false };
        let spellings = Spellings { path_suffixes: true, ..Spellings::default() };
        let terms = condition.terms();
        terms.respell(path.matched(), self.request.query(), spellings).iter().all(|target| {
            let request = &AuthRequest { target, normalized: None, ..self.request.clone() };
            let results = LimitInput { request, ..*self }.evaluate(|it| condition.evaluate(it));
            results.iter().all(|result| *result == PolicyResult::Deny)
        })
    }

    /// The results of an expression for each way in which an upstream may read the path, the usual
    /// one first. Empty if the path is invalid.
    pub(super) fn evaluate<T>(&self, evaluate: impl Fn(&PolicyContext<'_>) -> T) -> Vec<T> {
        let Self { request, identity, route, now } = *self;
        let Some(path) = self.path() else { return Vec::new() };
        let host = &*normalize_host(request.host).unwrap_or_default();
        let others = path.alternatives().unwrap_or_default();
        let paths = std::iter::once(path.matched()).chain(others.iter().map(String::as_str));
        let context = |path| PolicyContext { request, host, path, identity, route, now };
        paths.map(|path| evaluate(&context(path))).collect()
    }
}
