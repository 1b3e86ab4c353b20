//! Calls an issuer's introspection endpoint (RFC 7662 §2.1), and finds it by discovery.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, StatusCode, Uri};
use metrics::counter;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::OnceCell;
use tollgate_http::{FetchError, HttpFetcher};
use tollgate_runtime::log_throttle::LogThrottle;

use super::response::Response;
use crate::events::{self, log};
use crate::jwks::{Discovery, DiscoveryError};
use crate::jwt::strict_json;

const CALLS: &str = "tollgate_auth_introspections_total";

/// Bytes of a response, or of a discovery document.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Encodes all but the unreserved characters (RFC 3986 §2.3).
const FORM: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The errors with which issuers reject a token itself, instead of calling it inactive.
const TOKEN_ERRORS: [&str; 2] = ["unsupported_token_type", "invalid_token"];

/// Asks an issuer about tokens. A trait so that tests can count calls and fake responses.
pub trait Introspect: Send + Sync {
    /// Makes one call; `None` if it failed. The caller applies the timeout.
    fn introspect<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Option<Response>>;

    /// Records that the caller gave up on a call.
    fn report_timeout(&self) {}

    /// Equal for providers that call one URL as one client, in any process.
    fn id(&self) -> u64 {
        0
    }
}

/// Where and as whom a provider calls its issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
    /// The provider's name.
    pub provider: Arc<str>,
    /// The issuer, whose metadata names the endpoint unless `url` does.
    pub issuer: Box<str>,
    /// The endpoint.
    pub url: Option<Uri>,
    /// Our client ID at the issuer.
    pub client_id: Box<str>,
    /// That client's secret.
    pub client_secret: ClientSecret,
    /// How both are sent.
    pub auth: ClientAuth,
    /// Connections to keep open.
    pub pooled_max: usize,
}

/// A client secret, which debug output omits.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientSecret(pub Box<str>);

tollgate_core::partial_debug!(ClientSecret, "ClientSecret");

/// How a client authenticates (RFC 6749 §2.3.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// `client_secret_basic`.
    Basic,
    /// `client_secret_post`.
    Post,
}

/// An issuer's introspection endpoint.
pub struct Endpoint {
    settings: EndpointSettings,
    id: u64,
    http: HttpFetcher,
    url: OnceCell<Uri>,
    /// Counts the failures since the last success.
    failures: Mutex<LogThrottle>,
}

/// Why a call has no result. No variant holds text from the response, which may repeat the token.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{}", .0.describe("introspection"))]
    Fetch(#[from] FetchError),
    #[error("the call timed out")]
    Timeout,
    #[error("the issuer refuses `client.id` and `client.secret` with status {0}")]
    Client(u16),
    #[error("the response is not a JSON object with a boolean `active`")]
    Response,
    #[error("the issuer's metadata does not exist; correct `issuer`, or set `url`")]
    NoMetadata,
    #[error("{0}; correct `issuer`, or set `url`")]
    Discovery(DiscoveryError),
}

impl Endpoint {
    /// Calls through `http`.
    pub fn new(settings: EndpointSettings, http: HttpFetcher) -> Self {
        let url = OnceCell::new_with(settings.url.clone());
        let place = settings.url.as_ref().map(Uri::to_string).unwrap_or_default();
        let hash = digest(
            &SHA256,
            format!("{} {place} {}", settings.issuer, settings.client_id).as_bytes(),
        );
        let id = u64::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default());
        Self { settings, id, http, url, failures: Mutex::default() }
    }

    async fn call(&self, token: &str) -> Result<Response, CallError> {
        let url = self.url.get_or_try_init(|| self.discover()).await?;
        let (request, pooled_max) = (self.request(url, token)?, self.settings.pooled_max);
        let response = self.http.call(&request, BODY_BYTES_MAX, pooled_max).await?;
        let parsed = strict_json::parse_object(response.body()).ok();
        let error = parsed.as_ref().and_then(|(members, _)| members.get("error")?.as_str());
        match response.status() {
            StatusCode::OK => {
                let has_active = |(members, _): &(crate::Claims, _)| {
                    members.get("active").is_some_and(Value::is_boolean)
                };
                let (claims, bytes) = parsed.filter(has_active).ok_or(CallError::Response)?;
                Ok(Response { claims, bytes })
            }
            StatusCode::BAD_REQUEST if error.is_some_and(|it| TOKEN_ERRORS.contains(&it)) => {
                Ok(Response::default())
            }
            status if matches!(status.as_u16(), 401 | 403) || error == Some("invalid_client") => {
                Err(CallError::Client(status.as_u16()))
            }
            status => Err(FetchError::Status(status.as_u16()).into()),
        }
    }

    fn request(&self, url: &Uri, token: &str) -> Result<Request<Bytes>, FetchError> {
        let EndpointSettings { client_id, client_secret, auth, .. } = &self.settings;
        let [token, id, secret] =
            [token, client_id, &client_secret.0].map(|text| utf8_percent_encode(text, FORM));
        let mut body = format!("token={token}&token_type_hint=access_token");
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json");
        match auth {
            ClientAuth::Post => body += &format!("&client_id={id}&client_secret={secret}"),
            ClientAuth::Basic => {
                let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
                let mut basic = HeaderValue::try_from(basic).map_err(http::Error::from)?;
                basic.set_sensitive(true);
                request = request.header(AUTHORIZATION, basic);
            }
        }
        Ok(request.body(body.into())?)
    }

    async fn discover(&self) -> Result<Uri, CallError> {
        let discovery = Discovery::new(&self.settings.issuer.as_ref().into())?;
        let found = discovery.find(&self.http, "introspection_endpoint", BODY_BYTES_MAX).await;
        found.map_err(|error| match error {
            DiscoveryError::Fetch(FetchError::Status(404)) => CallError::NoMetadata,
            DiscoveryError::Fetch(error) => error.into(),
            error => CallError::Discovery(error),
        })
    }

    fn report_failure(&self, error: &CallError) {
        let provider = &self.settings.provider;
        count_call(provider, error.name());
        if let Some(failures) = self.failures.lock().count() {
            log!(
                events::INTROSPECTION_FAILED, %provider, %error, failures,
                "cannot introspect a token; requests with uncached tokens get 503"
            );
        }
    }
}

impl Introspect for Endpoint {
    fn introspect<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Option<Response>> {
        Box::pin(async move {
            let response = self.call(token).await.inspect_err(|it| self.report_failure(it)).ok()?;
            let is_active = response.claims.get("active") == Some(&Value::Bool(true));
            count_call(&self.settings.provider, if is_active { "active" } else { "inactive" });
            if is_active {
                *self.failures.lock() = LogThrottle::default();
            }
            Some(response)
        })
    }

    fn report_timeout(&self) {
        self.report_failure(&CallError::Timeout);
    }

    fn id(&self) -> u64 {
        self.id
    }
}

/// A standalone edge has no endpoint: it lacks the secret, and leaves tokens to its nodes.
impl Introspect for Option<Endpoint> {
    fn introspect<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Option<Response>> {
        Box::pin(async move { self.as_ref()?.introspect(token).await })
    }

    fn report_timeout(&self) {
        self.iter().for_each(Endpoint::report_timeout);
    }

    fn id(&self) -> u64 {
        self.as_ref().map_or(0, Endpoint::id)
    }
}

impl CallError {
    /// The metric label.
    const fn name(&self) -> &'static str {
        match self {
            Self::Fetch(error) => error.name(),
            Self::Timeout => "late",
            Self::Client(_) => "client",
            Self::Response => "response",
            Self::NoMetadata | Self::Discovery(_) => "discovery",
        }
    }
}

pub(super) fn count_call(provider: &Arc<str>, result: &'static str) {
    counter!(CALLS, "provider" => Arc::clone(provider), "result" => result).increment(1);
}
