//! Middleware for any `tower` HTTP service, such as axum, hyper or tonic.
//!
//! [`AuthorizeLayer`] verifies credentials and applies a route. The rest of this page describes
//! [`RateLimitLayer`], which limits callers that are already known.
//!
//! ```
//! use std::time::Duration;
//! use axum::{Router, routing::get};
//! use tollgate_client::{Check, layer::RateLimitLayer};
//!
//! # let client = tollgate_client::testing::Fake::new().limit("api", 100, Duration::from_secs(60));
//! let limited = RateLimitLayer::new(client, |request: &http::request::Parts| {
//!     let client = request.headers.get("x-client").and_then(|name| name.to_str().ok());
//!     // Requests without the header share one counter. `None` would exempt them.
//!     Some(Check::limit("api").value("client", client.unwrap_or("")))
//! });
//! let app: Router = Router::new().route("/", get(|| async { "hello" })).layer(limited);
//! ```
//!
//! A gateway that authenticates the caller must set the header. Callers that can set it themselves
//! get a new counter with every new name.
//!
//! # Responses
//!
//! | case | response |
//! |---|---|
//! | the key function returns `None` | the inner service's, without a check |
//! | allowed | the inner service's, with [rate-limit headers](HeaderStyle) |
//! | denied | 429 with rate-limit headers and `Retry-After` |
//! | denied, with more hits than the limit ever allows | 429 with rate-limit headers only |
//! | `bad_request`: the request's key is malformed or too long | 400 |
//! | `idempotency_conflict`: the idempotency key was used for another request | 409 |
//! | `address_full` | 429 with `Retry-After` |
//! | an [outage](Error::is_outage), by default | 503 with `Retry-After` |
//! | an outage, with [`OnError::Pass`] | the inner service's |
//! | any other error, such as overload or an unknown limit | 503 with `Retry-After` |
//!
//! `Retry-After` is in whole seconds, rounded up, and at least 1. If the wait is above a minute, or
//! if no wait helps, the response has `x-should-retry: false`. A rejection has the body
//! `{"error": CODE, "message": TEXT}`. The code is `over_limit` for a denial, and otherwise the
//! [error code](Error::word).
//!
//! A fallback denial ([`OnUnavailable::Deny`](crate::OnUnavailable::Deny)) gets the default
//! response for its error, even with [`OnError::Pass`].
//!
//! Responses keep the service's body type, which must implement `From<Bytes>`, as
//! `axum::body::Body` does. Use [`RateLimitLayer::any_body`] for other bodies, such as those of
//! tonic, compression or tracing, and boxed bodies.

mod authorize;
mod body;
pub(crate) mod headers;
mod rejection;

use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

pub use authorize::{AuthorizeLayer, Authorized, AuthorizedBody};
pub use body::{AnyBody, LimitedBody, ResponseBody, SameBody};
pub use headers::HeaderStyle;
use http::request::Parts;
use http::{Request, Response};
use tower::{Layer, Service};

use crate::{Check, Decide, Error};

/// The response during an [outage](Error::is_outage). The layer rejects a request after any other
/// error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnError {
    /// 503 with `Retry-After`.
    #[default]
    Refuse,
    /// The inner service's response.
    Pass,
}

/// Applies a rate limit to a service; see the [module](self). `M` selects the response body type.
#[derive(Debug)]
#[must_use]
pub struct RateLimitLayer<D, F, M = SameBody> {
    decider: D,
    key: Arc<F>,
    style: HeaderStyle,
    on_error: OnError,
    body: PhantomData<fn() -> M>,
}

impl<D: Decide, F: Fn(&Parts) -> Option<Check>> RateLimitLayer<D, F> {
    /// Checks each request with `decider`, using the check that `key` builds; `None` skips the
    /// check.
    pub fn new(decider: D, key: F) -> Self {
        let (style, on_error) = (HeaderStyle::default(), OnError::default());
        Self { decider, key: Arc::new(key), style, on_error, body: PhantomData }
    }

    /// Accepts services with any response body. Responses then have a [`LimitedBody`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// use axum::Router;
    /// use tollgate_client::{Check, layer::RateLimitLayer};
    /// use tower_http::compression::CompressionLayer;
    ///
    /// # let fake = tollgate_client::testing::Fake::new();
    /// # let client = fake.limit("api", 100, Duration::from_secs(60));
    /// let key = |_: &http::request::Parts| Some(Check::limit("api"));
    /// let limited = RateLimitLayer::new(client, key).any_body();
    /// let app: Router = Router::new().layer((limited, CompressionLayer::new()));
    /// ```
    pub fn any_body(self) -> RateLimitLayer<D, F, AnyBody> {
        let Self { decider, key, style, on_error, body: _ } = self;
        RateLimitLayer { decider, key, style, on_error, body: PhantomData }
    }
}

impl<D: Decide, F: Fn(&Parts) -> Option<Check>, M> RateLimitLayer<D, F, M> {
    /// Sets the rate-limit headers of responses. Default: `RateLimit` and `RateLimit-Policy`.
    pub fn headers(mut self, style: HeaderStyle) -> Self {
        self.style = style;
        self
    }

    /// Sets the response during an outage. Default: 503.
    pub fn on_error(mut self, on_error: OnError) -> Self {
        self.on_error = on_error;
        self
    }
}

impl<D: Clone, F, M> Clone for RateLimitLayer<D, F, M> {
    fn clone(&self) -> Self {
        let (decider, key) = (self.decider.clone(), Arc::clone(&self.key));
        Self { decider, key, style: self.style, on_error: self.on_error, body: PhantomData }
    }
}

impl<D, F, M> RateLimitLayer<D, F, M> {
    fn passes(&self, error: &Error) -> bool {
        self.on_error == OnError::Pass && error.is_outage()
    }
}

impl<S, D: Clone, F, M> Layer<S> for RateLimitLayer<D, F, M> {
    type Service = RateLimit<S, D, F, M>;

    fn layer(&self, inner: S) -> Self::Service {
        RateLimit { inner, rules: self.clone() }
    }
}

/// A rate-limited service; made by [`RateLimitLayer`].
#[derive(Debug)]
pub struct RateLimit<S, D, F, M = SameBody> {
    inner: S,
    rules: RateLimitLayer<D, F, M>,
}

impl<S: Clone, D: Clone, F, M> Clone for RateLimit<S, D, F, M> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), rules: self.rules.clone() }
    }
}

type ResponseFuture<R, E> = Pin<Box<dyn Future<Output = Result<R, E>> + Send>>;

impl<S, D, F, M, A, B> Service<Request<A>> for RateLimit<S, D, F, M>
where
    S: Service<Request<A>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    D: Decide,
    F: Fn(&Parts) -> Option<Check> + Send + Sync + 'static,
    M: ResponseBody<B> + 'static,
    A: Send + 'static,
{
    type Response = Response<M::Body>;
    type Error = S::Error;
    type Future = ResponseFuture<Response<M::Body>, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        // The one that was found ready has to be the one that is called.
        let fresh = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, fresh);
        let (parts, body) = request.into_parts();
        let check = (self.rules.key)(&parts);
        let request = Request::from_parts(parts, body);
        let forwarded = |response: Response<B>| response.map(M::forwarded);
        let Some(check) = check else {
            let response = inner.call(request);
            return Box::pin(async move { response.await.map(forwarded) });
        };
        let rules = self.rules.clone();
        Box::pin(async move {
            let decision = match rules.decider.check(&check).await {
                Ok(decision) => decision,
                Err(error) if rules.passes(&error) => {
                    return inner.call(request).await.map(forwarded);
                }
                Err(error) => return Ok(rejection::undecided(&error).map(M::refusal)),
            };
            if !decision.allowed() {
                let response = match decision.unavailable() {
                    Some(error) => rejection::undecided(error),
                    None => rejection::denied(&decision, rules.style),
                };
                return Ok(response.map(M::refusal));
            }
            if !decision.delay().is_zero() {
                tokio::time::sleep(decision.delay()).await;
            }
            let mut response = inner.call(request).await?;
            headers::add(response.headers_mut(), &decision, rules.style);
            Ok(forwarded(response))
        })
    }
}
