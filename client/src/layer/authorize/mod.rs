//! Middleware that applies a route of `tollgate.yaml` to each request.

mod applied;
mod body;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Request, Response};
use http_body::Body;
use tower::{Layer, Service};

use self::applied::Applied;
pub use self::body::AuthorizedBody;
use super::ResponseFuture;
use crate::Error;
use crate::auth::{self, Admission, Authorize, Outage, Verdict};

type Describe = dyn Fn(&Parts, auth::Request) -> auth::Request + Send + Sync;

/// Authenticates, authorizes and limits the requests of an axum, tonic or hyper service.
///
/// | verdict | result |
/// |---|---|
/// | allowed | the service runs, and its response gets the rate-limit headers |
/// | denied | Tollgate's response |
/// | unavailable, or an error | 503 or `UNAVAILABLE`, and [`on_error`](crate::Builder::on_error) |
///
/// An allowed request has the extensions [`Identity`](auth::Identity) and [`Admission`]. Its slots
/// stay taken until the response body ends, the service fails, or the client leaves. A WebSocket
/// holds them only during its handshake.
///
/// In axum, enable the feature `axum`, and serve with `into_make_service_with_connect_info`; see
/// [`auth::Request::http`].
///
/// ```
/// use tollgate_client::{auth::Identity, layer::AuthorizeLayer};
///
/// # let client = tollgate_client::testing::Fake::new();
/// let server = tonic::transport::Server::builder().layer(AuthorizeLayer::new(client, "api"));
///
/// fn client_of<T>(request: &tonic::Request<T>) -> Option<&str> {
///     request.extensions().get::<Identity>()?.client.as_deref()
/// }
/// ```
#[derive(Clone)]
#[must_use]
pub struct AuthorizeLayer<A> {
    authorizer: A,
    route: Arc<str>,
    describe: Option<Arc<Describe>>,
    has_warned: Arc<AtomicBool>,
}

impl<A: Authorize> AuthorizeLayer<A> {
    /// Applies the route with this ID to every request.
    pub fn new(authorizer: A, route: &str) -> Self {
        Self { authorizer, route: route.into(), describe: None, has_warned: Arc::default() }
    }

    /// Applies the route that matches each request; see [`auth::Request::by_request_line`].
    pub fn by_request_line(authorizer: A) -> Self {
        Self::new(authorizer, "")
    }

    /// Sets a function that completes what Tollgate learns of a request, such as the client's
    /// address behind a proxy.
    ///
    /// ```
    /// # let client = tollgate_client::testing::Fake::new();
    /// let layer = tollgate_client::layer::AuthorizeLayer::new(client, "api")
    ///     .describe(|_parts, request| request.value("context:region", "eu").include_claims());
    /// ```
    pub fn describe(
        mut self,
        describe: impl Fn(&Parts, auth::Request) -> auth::Request + Send + Sync + 'static,
    ) -> Self {
        self.describe = Some(Arc::new(describe));
        self
    }

    fn request(&self, parts: &Parts) -> auth::Request {
        let mut request = auth::Request::route(&*self.route).http(parts);
        if let Some(describe) = &self.describe {
            request = describe(parts, request);
        }
        let ip = &request.message.ip;
        if !self.has_warned.load(Ordering::Relaxed)
            && is_proxy_address(ip, &parts.headers)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            let why = format!(
                "a forwarded request has the address {ip}, so all clients of that proxy share \
                 their limits by address; set the client's address in `AuthorizeLayer::describe`"
            );
            self.authorizer.report_error(&Error::Misconfigured { what: "ip".to_owned(), why });
        }
        request
    }
}

impl<A> fmt::Debug for AuthorizeLayer<A> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AuthorizeLayer").field("route", &self.route).finish_non_exhaustive()
    }
}

impl<S, A: Clone> Layer<S> for AuthorizeLayer<A> {
    type Service = Authorized<S, A>;

    fn layer(&self, inner: S) -> Self::Service {
        Authorized { inner, layer: self.clone() }
    }
}

/// A protected service; made by [`AuthorizeLayer`].
#[derive(Clone, Debug)]
pub struct Authorized<S, A> {
    inner: S,
    layer: AuthorizeLayer<A>,
}

/// Lets each service of a tonic server have its own route.
impl<S: tonic::server::NamedService, A> tonic::server::NamedService for Authorized<S, A> {
    const NAME: &'static str = S::NAME;
}

impl<S, A, In, Out> Service<Request<In>> for Authorized<S, A>
where
    S: Service<Request<In>, Response = Response<Out>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    A: Authorize,
    In: Send + 'static,
    Out: Body<Data = Bytes> + Send,
{
    type Response = Response<AuthorizedBody<Out>>;
    type Error = S::Error;
    type Future = ResponseFuture<Self::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<In>) -> Self::Future {
        // The one that was found ready has to be the one that is called.
        let fresh = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, fresh);
        let (mut parts, body) = request.into_parts();
        let mut request = self.layer.request(&parts);
        let applied = Applied::new(self.layer.authorizer.clone(), &request.message);
        if applied.is_in(&parts.extensions) {
            let response = inner.call(Request::from_parts(parts, body));
            return Box::pin(async move { Ok(response.await?.map(AuthorizedBody::forwarded)) });
        }
        if !cfg!(feature = "axum") && is_of_axum::<In>() {
            // A nested router may have cut the path. Without one, Tollgate refuses if it matters.
            request.message.path.clear();
        }
        let authorizer = self.layer.authorizer.clone();
        Box::pin(async move {
            let is_grpc = auth::is_grpc(&request.message);
            let unavailable = |error| Verdict::Unavailable(Box::new(Outage::new(error, is_grpc)));
            let permit = match authorizer.authorize(request).await.unwrap_or_else(unavailable) {
                Verdict::Allowed(permit) => permit,
                Verdict::Denied(denial) => return Ok(denial.response.map(AuthorizedBody::from)),
                Verdict::Unavailable(outage) => {
                    authorizer.report_error(&outage.cause);
                    return Ok(outage.response.map(AuthorizedBody::from));
                }
            };
            applied.add_to(&mut parts.extensions, &permit);
            parts.extensions.insert(permit.identity().clone());
            if let Some(outer) = parts.extensions.insert(Admission::clone(&permit)) {
                permit.set_outer(outer);
            }
            let is_head = parts.method == http::Method::HEAD;
            match inner.call(Request::from_parts(parts, body)).await {
                Ok(mut response) => {
                    add_headers(response.headers_mut(), &permit.headers());
                    Ok(AuthorizedBody::attach(response, permit, is_head).await)
                }
                Err(error) => {
                    permit.fail().await;
                    Err(error)
                }
            }
        })
    }
}

fn is_of_axum<B>() -> bool {
    std::any::type_name::<B>().contains("axum")
}

/// Lists keep the service's own items.
fn add_headers(headers: &mut HeaderMap, added: &HeaderMap) {
    for name in added.keys() {
        match name.as_str() {
            // These describe the body of a route with `show_quotas`.
            "content-type" | "content-length" => continue,
            "ratelimit" | "ratelimit-policy" | "link" | "set-cookie" | "vary" => {}
            _ => drop(headers.remove(name)),
        }
        for value in added.get_all(name) {
            headers.append(name, value.clone());
        }
    }
}

/// Whether the request was forwarded by a private address that its headers do not name.
fn is_proxy_address(ip: &str, headers: &HeaderMap) -> bool {
    let lines = || headers.get_all("x-forwarded-for").iter().chain(headers.get_all("forwarded"));
    let is_private = |ip| match ip {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_private(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local(),
    };
    lines().next().is_some()
        && ip.parse().is_ok_and(is_private)
        && !lines().any(|line| line.to_str().is_ok_and(|line| line.contains(ip)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn axum_is_recognized_by_its_body() {
        assert!(super::is_of_axum::<axum::body::Body>());
        assert!(!super::is_of_axum::<tonic::body::Body>());
    }
}
