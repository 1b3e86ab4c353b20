//! Middleware that applies a route of `tollgate.yaml` to each request.

mod applied;
mod body;
#[cfg(feature = "axum")]
mod in_axum;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body::Body;
use tower::{Layer, Service};

use self::applied::{Nesting, Question};
pub use self::body::AuthorizedBody;
use super::ResponseFuture;
use crate::Error;
use crate::auth::{self, Admission, Authorize, End, Outage, Permit, Verdict};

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
/// or a spawned task needs [`Admission::keep`].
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
        #[cfg(feature = "axum")]
        let rewritten = in_axum::rewritten_target(&parts);
        #[cfg(not(feature = "axum"))]
        let rewritten = None::<String>;
        let authorizer = self.layer.authorizer.clone();
        let question = Question::new(authorizer.clone(), &request.message, rewritten.as_deref());
        let nesting = question.nest(&parts.extensions, &mut request.message);
        if let Nesting::Repeated(outer) = nesting {
            let response = inner.call(Request::from_parts(parts, body));
            return Box::pin(async move {
                let response = response.await;
                drop(outer);
                Ok(response?.map(AuthorizedBody::forwarded))
            });
        }
        if !cfg!(feature = "axum") && is_of_axum::<In>() {
            // A nested router may have cut the path. Without one, Tollgate refuses if it matters.
            request.message.path.clear();
        }
        Box::pin(async move {
            let (body, decision) = admit(&authorizer, request, rewritten, body).await;
            let mut permit = match decision {
                Ok(permit) => permit,
                Err(response) => return Ok(response.map(AuthorizedBody::from)),
            };
            question.add_to(&mut parts.extensions, &mut permit, nesting);
            parts.extensions.insert(permit.identity().clone());
            if let Some(outer) = parts.extensions.insert(Admission::clone(&permit)) {
                permit.set_outer(outer);
            }
            let method = parts.method.clone();
            match inner.call(Request::from_parts(parts, body)).await {
                Ok(response) => Ok(respond(&authorizer, &method, response, permit).await),
                Err(error) => {
                    permit.fail().await;
                    Err(error)
                }
            }
        })
    }
}

/// Returns the body, with the permit or the response to send.
#[cfg_attr(not(feature = "axum"), expect(unused_mut, reason = "only axum's body is read"))]
async fn admit<In: Send + 'static>(
    authorizer: &impl Authorize,
    request: auth::Request,
    rewritten: Option<String>,
    mut body: In,
) -> (In, Result<Permit, Response<Bytes>>) {
    let is_grpc = auth::is_grpc(&request.message);
    let decision = std::pin::pin!(decide(authorizer, request, rewritten));
    #[cfg(feature = "axum")]
    let Some(decision) = in_axum::unless_upload_breaks(&mut body, decision).await else {
        return (body, Err(auth::error_response(StatusCode::BAD_REQUEST, is_grpc)));
    };
    #[cfg(not(feature = "axum"))]
    let decision = decision.await;
    let outage = match decision {
        Ok(Verdict::Allowed(permit)) => return (body, Ok(permit)),
        Ok(Verdict::Denied(denial)) => return (body, Err(denial.response)),
        Ok(Verdict::Unavailable(outage)) => *outage,
        Err(error) => Outage::new(error, is_grpc),
    };
    authorizer.report_error(&outage.cause);
    (body, Err(outage.response))
}

/// The rules must hold for the path that the client sent, and for the one that selects the handler.
async fn decide(
    authorizer: &impl Authorize,
    request: auth::Request,
    rewritten: Option<String>,
) -> Result<Verdict, Error> {
    let again = rewritten.map(|path| (request.clone(), path));
    let (mut first, mut again, path) = match (authorizer.authorize(request).await?, again) {
        (Verdict::Allowed(first), Some((again, path))) => (first, again, path),
        (verdict, _) => return Ok(verdict),
    };
    first.end_on_drop = End::NotStarted;
    again.message.path = path;
    again.message.counted.push_str(&first.counted);
    match authorizer.authorize(again).await? {
        Verdict::Allowed(mut second) => {
            // An open route does not erase the sender.
            if !second.identity().is_anonymous {
                std::mem::swap(&mut first, &mut second);
            }
            first.merge(second);
        }
        Verdict::Denied(denial) if denial.reason == "no_route" => {}
        verdict => return Ok(verdict),
    }
    first.end_on_drop = End::Cancelled;
    Ok(Verdict::Allowed(first))
}

async fn respond<Out: Body<Data = Bytes>>(
    authorizer: &impl Authorize,
    method: &Method,
    mut response: Response<Out>,
    mut permit: Permit,
) -> Response<AuthorizedBody<Out>> {
    // RFC 9110, 7.8 and 9.3.6. The server tells no layer when such a connection closes.
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS
        || method == Method::CONNECT && response.status().is_success();
    if is_upgrade && permit.has_slots && !permit.is_kept() {
        let why = format!(
            "a WebSocket would escape the concurrency limit of route `{}`; move the guard from \
             `Admission::keep` into the socket's task",
            permit.route()
        );
        authorizer.report_error(&Error::Misconfigured { what: "keep".to_owned(), why });
        permit.end_on_drop = End::NotStarted;
        let refusal = auth::error_response(StatusCode::INTERNAL_SERVER_ERROR, false);
        return refusal.map(AuthorizedBody::from);
    }
    add_headers(response.headers_mut(), &permit.headers());
    AuthorizedBody::attach(response, permit, is_upgrade || method == Method::HEAD).await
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
            list if auth::is_list_header(list) => {}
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
