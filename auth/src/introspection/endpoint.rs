//! Calls an issuer's introspection endpoint (RFC 7662 §2.1), and finds it by discovery.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, StatusCode, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::OnceCell;
use tollgate_http::{FetchError, HttpFetcher};

use super::call_log::CallError;
use super::response::Response;
use super::{Answer, Introspect};
use crate::jwks::{Discovery, DiscoveryError};
use crate::jwt::{self, strict_json};

/// Bytes of a response, or of a discovery document.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;

/// Encodes all but the unreserved characters (RFC 3986 §2.3).
pub(super) const FORM: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The errors with which issuers reject a token itself, instead of calling it inactive.
const TOKEN_ERRORS: [&str; 2] = ["unsupported_token_type", "invalid_token"];

/// Where and as whom a provider calls its issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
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
pub(super) struct Endpoint {
    settings: EndpointSettings,
    id: u64,
    http: HttpFetcher,
    url: OnceCell<Uri>,
}

impl Endpoint {
    pub(super) fn new(settings: EndpointSettings, http: HttpFetcher) -> Self {
        let url = OnceCell::new_with(settings.url.clone());
        let place = settings.url.as_ref().map(Uri::to_string).unwrap_or_default();
        let id = endpoint_id(&format!("{} {place} {}", settings.issuer, settings.client_id));
        Self { settings, id, http, url }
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
                let invalid = "the response is not a JSON object with a boolean `active`";
                let (claims, bytes) =
                    parsed.filter(has_active).ok_or(CallError::Response(invalid))?;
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
}

impl Introspect for Endpoint {
    fn introspect<'a>(
        &'a self,
        token: &'a str,
        claims: &'a jwt::Settings,
    ) -> BoxFuture<'a, Result<Answer, CallError>> {
        Box::pin(async move { Ok(self.call(token).await?.into_answer(claims)) })
    }

    fn id(&self) -> u64 {
        self.id
    }
}

/// The value of [`Introspect::id`] for an endpoint of this description.
pub(super) fn endpoint_id(description: &str) -> u64 {
    let hash = digest(&SHA256, description.as_bytes());
    u64::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default())
}
