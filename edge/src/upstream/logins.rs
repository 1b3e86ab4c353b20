//! Keeps a connection that a client has authenticated away from other clients (RFC 4559 §6).
//!
//! NTLM and Negotiate authenticate a connection, on which later requests need no credential. Such a
//! connection is never in a shared pool. It stays with the client's connection only during the
//! handshake, because that client may be a proxy that gives no sign of serving several users.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, Response, StatusCode};

use super::attempt_error::AttemptError;
use super::endpoint::Endpoint;
use super::http1::Http1Connection;
use super::pool::{Pool, Reuse};
use super::{
    Attempt, Call, ReplayBody, RequestHead, UpgradeResponse, Upload, UpstreamBody, Upstreams,
};
use crate::protocol::Protocol;

/// The schemes of Windows authentication.
const SCHEMES: [&[u8]; 4] = [b"ntlm", b"negotiate", b"nego2", b"kerberos"];

/// Logins of one client connection, each with a socket: enough for every leg of a route.
const LOGINS_MAX: usize = 16;

/// The unfinished logins of one client connection, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    all: RefCell<Vec<Login>>,
}

/// One caller's connection to a service.
#[derive(Debug)]
struct Login {
    address: Option<IpAddr>,
    subject: Option<Arc<str>>,
    service: Arc<str>,
    endpoint: Arc<Endpoint>,
    pool: Rc<Pool>,
}

impl Logins {
    /// The position of the login that a request continues.
    #[inline]
    fn position(&self, call: &Call<'_>, head: &RequestHead) -> Option<usize> {
        let at = self.all.borrow().iter().rposition(|login| login.belongs_to(call))?;
        logs_in(&head.headers).then_some(at)
    }

    fn take(&self, call: &Call<'_>, head: &RequestHead) -> Option<Login> {
        let at = self.position(call, head)?;
        Some(self.all.borrow_mut().remove(at))
    }
}

impl Call<'_> {
    /// The token of the endpoint at which the caller is logging in.
    #[inline]
    pub(super) fn login_endpoint(&self, head: &RequestHead) -> Option<u64> {
        let logins = self.logins?;
        let at = logins.position(self, head)?;
        Some(logins.all.borrow()[at].endpoint.token)
    }
}

impl Login {
    #[cold]
    fn belongs_to(&self, call: &Call<'_>) -> bool {
        self.service == call.service.name
            && self.address == call.caller.address
            && self.subject.as_ref() == call.caller.subject
    }

    /// Leaves the login with the client's connection, if its next request may use it.
    fn keep(self, call: &Call<'_>, response: &Response<UpstreamBody>) {
        let Some(logins) = call.logins else { return };
        if !continues_handshake(response) {
            return;
        }
        let mut all = logins.all.borrow_mut();
        if all.len() == LOGINS_MAX {
            all.remove(0);
        }
        all.push(self);
    }
}

impl Upstreams {
    /// Like [`Self::send_once`], on the caller's own connection.
    pub(super) async fn send_private(
        &self,
        attempt: &Attempt<'_>,
        head: &RequestHead,
        body: ReplayBody,
    ) -> (Result<Response<UpstreamBody>, AttemptError>, bool) {
        let call = attempt.call;
        let login = self.login(call, attempt.endpoint, head);
        let (result, was_reused) = if call.service.protocol == Protocol::Http2 {
            self.send_http2(&login.pool, attempt, head, body).await
        } else {
            let mut conn = match self.private_connection(call, &login, attempt.reuse).await {
                Ok(conn) => conn,
                Err(error) => return (Err(error), false),
            };
            conn.no_timeout = attempt.no_timeout;
            let was_reused = conn.was_reused();
            (conn.send(head, body, Rc::clone(&login.pool), call.interim).await, was_reused)
        };
        if let Ok(response) = &result {
            login.keep(call, response);
        }
        (result, was_reused)
    }

    /// Requests an upgrade on the caller's own connection.
    pub(super) async fn upgrade_private(
        &self,
        call: &Call<'_>,
        endpoint: &Arc<Endpoint>,
        head: &RequestHead,
        body: &Upload,
    ) -> Result<UpgradeResponse, AttemptError> {
        let login = self.login(call, endpoint, head);
        let conn = self.private_connection(call, &login, Reuse::Any).await?;
        let pool = Rc::clone(&login.pool);
        let response = conn.upgrade(head, body.body(), pool, call.interim).await?;
        if let UpgradeResponse::Declined(response) = &response {
            login.keep(call, response);
        }
        Ok(response)
    }

    /// Takes the caller's login at this endpoint, or begins one.
    fn login(&self, call: &Call<'_>, endpoint: &Arc<Endpoint>, head: &RequestHead) -> Login {
        match call.logins.and_then(|logins| logins.take(call, head)) {
            Some(login) if Arc::ptr_eq(&login.endpoint, endpoint) => login,
            _ => Login {
                address: call.caller.address,
                subject: call.caller.subject.cloned(),
                service: Arc::clone(&call.service.name),
                endpoint: Arc::clone(endpoint),
                pool: self.pools.new_private(call.service.idle_max),
            },
        }
    }

    async fn private_connection(
        &self,
        call: &Call<'_>,
        login: &Login,
        reuse: Reuse,
    ) -> Result<Box<Http1Connection>, AttemptError> {
        let conn = match login.pool.take(self.clock.monotonic()) {
            Some(conn) if reuse == Reuse::Any => conn,
            // A later request may upgrade it, so it has a tunnel's timeouts.
            _ => Http1Connection::new(self.connect(call, &login.endpoint).await?, true),
        };
        call.note_connected();
        Ok(conn)
    }
}

/// Whether a request has a credential that authenticates its connection.
#[inline]
pub(super) fn logs_in(headers: &HeaderMap) -> bool {
    headers.contains_key(AUTHORIZATION)
        && headers.get_all(AUTHORIZATION).iter().any(|line| after_scheme(line.as_bytes()).is_some())
}

/// Whether a response has a challenge with a token, which the client answers on the same
/// connection. A bare scheme may also refuse a user who stays logged in.
fn continues_handshake(response: &Response<UpstreamBody>) -> bool {
    let lines = response.headers().get_all(WWW_AUTHENTICATE).iter();
    let challenges = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    response.status() == StatusCode::UNAUTHORIZED
        && challenges.filter_map(after_scheme).any(|token| !token.is_empty())
}

/// The rest of a value that begins with one of the [`SCHEMES`]. Lenient servers need no space.
fn after_scheme(value: &[u8]) -> Option<&[u8]> {
    let value = value.trim_ascii();
    SCHEMES.iter().find_map(|scheme| {
        let (start, rest) = value.split_at_checked(scheme.len())?;
        start.eq_ignore_ascii_case(scheme).then_some(rest)
    })
}
