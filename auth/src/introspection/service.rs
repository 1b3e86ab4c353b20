//! Calls the session or policy service of an `http` provider.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, CONTENT_TYPE, COOKIE, SET_COOKIE};
use http::request::Builder;
use http::{Request, Uri};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tollgate_http::HttpFetcher;

use super::call_log::CallError;
use super::endpoint::{BODY_BYTES_MAX, FORM, endpoint_id};
use super::question::{Caller, Question, SentPart};
use super::{Answer, Introspect, service_answer};
use crate::events::{self, log};
use crate::{CredentialSource, jwt};

/// Encoded in a header's list of names, beside all that is not ASCII.
const LISTED: &AsciiSet = &CONTROLS.add(b'%').add(b',');

/// Where a provider calls its service, and with what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceSettings {
    /// The service.
    pub url: Uri,
    /// The form of calls and answers.
    pub protocol: Protocol,
    /// The credential's possible locations in a request. Without any, the service is always asked.
    pub sources: Vec<CredentialSource>,
    /// The parts of a request that the service gets beside the credential.
    pub sent: Vec<SentPart>,
    /// Connections to keep open.
    pub pooled_max: usize,
}

/// How a service is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// A `GET` with headers. The status decides, as with nginx's `auth_request`.
    ForwardAuth,
    /// A `POST` to OPA's data API. The body decides.
    Opa,
}

/// The service of an `http` provider.
pub(super) struct Service {
    settings: ServiceSettings,
    id: u64,
    http: HttpFetcher,
    has_dropped_cookie: AtomicBool,
}

impl Service {
    pub(super) fn new(settings: ServiceSettings, http: HttpFetcher) -> Self {
        // `Question::from` is an index of the sources.
        let names = settings.sources.iter().map(|source| match source {
            CredentialSource::Header { name, .. }
            | CredentialSource::Query(name)
            | CredentialSource::Cookie(name) => &**name,
        });
        let id = endpoint_id(&format!("http {} {}", settings.url, Vec::from_iter(names).join(" ")));
        Self { settings, id, http, has_dropped_cookie: AtomicBool::new(false) }
    }

    async fn call(&self, text: &str, claims: &jwt::Settings) -> Result<Answer, CallError> {
        let question: Question = serde_json::from_str(text)
            .map_err(|_| CallError::Response("an edge's copy of the request is unreadable"))?;
        let request = self.settings.request(text, &question);
        let request = request.map_err(|_| CallError::Response("a value does not fit a header"))?;
        let response = self.http.call(&request, BODY_BYTES_MAX, self.settings.pooled_max).await?;
        let has_credential = question.credential.is_some();
        let answer =
            service_answer::read(&response, self.settings.protocol, has_credential, claims)?;
        if self.settings.protocol == Protocol::ForwardAuth
            && answer.result.as_ref().is_ok_and(|token| token.cookies.is_empty())
            && response.headers().contains_key(SET_COOKIE)
        {
            self.report_dropped_cookie(&claims.name);
        }
        Ok(answer)
    }

    fn report_dropped_cookie(&self, provider: &Arc<str>) {
        if !self.has_dropped_cookie.swap(true, Ordering::Relaxed) {
            log!(
                events::SERVICE_COOKIE_DROPPED, %provider,
                "the client gets none of the service's cookies, because they exceed 16 cookies or \
                 16 KiB, or are not UTF-8"
            );
        }
    }
}

impl Introspect for Service {
    fn introspect<'a>(
        &'a self,
        text: &'a str,
        claims: &'a jwt::Settings,
    ) -> BoxFuture<'a, Result<Answer, CallError>> {
        Box::pin(self.call(text, claims))
    }

    fn id(&self) -> u64 {
        self.id
    }
}

impl ServiceSettings {
    /// `text` is the question as JSON.
    pub(super) fn request(&self, text: &str, question: &Question) -> http::Result<Request<Bytes>> {
        if self.protocol == Protocol::Opa {
            let request = Request::post(&self.url).header(CONTENT_TYPE, "application/json");
            return request.body(format!(r#"{{"input":{text}}}"#).into());
        }
        let mut request = Request::get(&self.url);
        let mut cookies = Vec::new();
        match question.credential.as_ref().zip(self.sources.get(question.from)) {
            Some((text, CredentialSource::Header { name, scheme: Some(scheme) })) => {
                request = request.header(&**name, format!("{scheme} {text}"));
            }
            Some((text, CredentialSource::Header { name, .. })) => {
                request = request.header(&**name, text);
            }
            Some((text, CredentialSource::Cookie(name))) => cookies.push(format!("{name}={text}")),
            Some((text, CredentialSource::Query(name))) => {
                let (url, text) = (&self.url, utf8_percent_encode(text, FORM));
                let separator = if url.query().is_some() { '&' } else { '?' };
                request = request.uri(format!("{url}{separator}{name}={text}"));
            }
            None => {}
        }
        for part in &self.sent {
            match part {
                SentPart::Header(name) if let Some(value) = question.headers.get(name) => {
                    request = request.header(&**name, value);
                }
                SentPart::Cookie(name) if let Some(value) = question.cookies.get(name) => {
                    cookies.push(format!("{name}={value}"));
                }
                _ => {}
            }
        }
        if !cookies.is_empty() {
            request = request.header(COOKIE, cookies.join("; "));
        }
        // Some services redirect only those who accept HTML, so the client's own may be sent.
        if !request.headers_ref().is_some_and(|headers| headers.contains_key(ACCEPT)) {
            request = request.header(ACCEPT, "application/json, */*;q=0.1");
        }
        if let Some(caller) = &question.identity {
            request = describe_caller(request, caller);
        }
        describe_request(request, question).body(Bytes::new())
    }
}

/// Adds the headers that services know from Traefik and Caddy.
fn describe_request(mut request: Builder, question: &Question) -> Builder {
    let target = match (&question.path, question.query.as_deref()) {
        (Some(path), Some(query)) if !query.is_empty() => Some(format!("{path}?{query}")),
        (path, _) => path.clone(),
    };
    for (name, value) in [
        ("x-forwarded-method", &question.method),
        ("x-forwarded-proto", &question.scheme),
        ("x-forwarded-host", &question.host),
        ("x-forwarded-uri", &target),
        ("x-forwarded-for", &question.ip.map(|ip| ip.to_string())),
    ] {
        if let Some(value) = value {
            request = request.header(name, value);
        }
    }
    request
}

fn describe_caller(mut request: Builder, caller: &Caller) -> Builder {
    for (name, values) in [
        ("x-user-id", caller.user.as_slice()),
        ("x-user-email", caller.email.as_slice()),
        ("x-user-role", &caller.roles),
        ("x-user-scope", &caller.scopes),
        ("x-client-id", caller.client.as_slice()),
        ("x-client-tier", caller.tier.as_slice()),
    ] {
        let encoded = values.iter().map(|value| utf8_percent_encode(value, LISTED).to_string());
        if !values.is_empty() {
            request = request.header(name, Vec::from_iter(encoded).join(","));
        }
    }
    request
}
