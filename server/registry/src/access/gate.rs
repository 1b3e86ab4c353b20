//! Admits the callers of a decision listener that has `anonymous: false`.
//!
//! Transports check every call here before they route it, so a new service is closed too. Nothing
//! is cached, so a revocation applies to the next call. Admission grants no permission.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_admin_api::role::{PermissionSet, Role};
use tollgate_core::time::Monotonic;
use tollgate_listen::call_peer;
use tollgate_listen::tls::{MaybeTlsStream, PeerCertificate, TlsAcceptor};
use tollgate_runtime::stream::Peer;

use super::{AccessControl, AccessError, AuthnError, ForbiddenError, bearer};

/// Carries the token of a proxy, an edge or an agent, whose `Authorization` may be its client's.
pub const TOKEN_HEADER: HeaderName = HeaderName::from_static("x-tollgate-token");

/// How long the status reports a refusal.
const WARNING_PERIOD: Duration = Duration::from_secs(5 * 60);

/// A listener's current `anonymous`. Its gates share it, so a reload reaches open connections.
#[derive(Clone, Debug, Default)]
pub struct AnonymousSwitch(Arc<AtomicBool>);

impl AnonymousSwitch {
    /// Sets whether callers without credentials are served, from their next call on.
    pub fn set(&self, serves_anonymous: bool) {
        self.0.store(serves_anonymous, Ordering::Relaxed);
    }
}

/// The admission check of a listener, or of one of its connections.
#[derive(Debug)]
pub struct Gate {
    access: Arc<AccessControl>,
    listener: &'static str,
    anonymous: AnonymousSwitch,
    edge_tokens: Arc<[HeaderValue]>,
    peer: Option<Peer>,
    certificate: Option<PeerCertificate>,
}

/// A call that a gate has refused.
#[derive(Clone, Copy)]
pub(super) struct Refusal {
    at: Monotonic,
    listener: &'static str,
    peer: Option<Peer>,
    error: AccessError,
}

impl Gate {
    /// A listener's gate. Besides admin tokens it accepts `edge_tokens`, which standalone edges
    /// derive from the cluster's secrets.
    pub fn new(
        access: Arc<AccessControl>,
        listener: &'static str,
        anonymous: AnonymousSwitch,
        edge_tokens: Arc<[HeaderValue]>,
    ) -> Arc<Self> {
        Arc::new(Self { access, listener, anonymous, edge_tokens, peer: None, certificate: None })
    }

    /// The gate of a connection, which also accepts its client certificate.
    pub fn for_connection(&self, tls: &TlsAcceptor, io: &MaybeTlsStream, peer: Peer) -> Arc<Self> {
        Arc::new(Self {
            access: Arc::clone(&self.access),
            listener: self.listener,
            anonymous: self.anonymous.clone(),
            edge_tokens: Arc::clone(&self.edge_tokens),
            peer: Some(peer),
            certificate: tls.peer_certificate(io, self.access.now()),
        })
    }

    /// Whether calls need [`Self::admit`] now.
    #[inline]
    pub fn is_closed(&self) -> bool {
        !self.anonymous.0.load(Ordering::Relaxed)
    }

    /// Whether `token` is a valid admin token. Nothing is logged.
    pub fn is_valid_token(&self, token: &HeaderValue) -> bool {
        let token = token.as_bytes();
        self.access.tokens.find(bearer(token).unwrap_or(token), self.access.now()).is_ok()
    }

    /// The token of any call but forward auth.
    pub fn token(headers: &HeaderMap) -> Option<&HeaderValue> {
        headers.get(TOKEN_HEADER).or_else(|| headers.get(AUTHORIZATION))
    }

    /// Admits a call by its connection's certificate, or else by its token. Returns the permissions
    /// that an admin token lists.
    ///
    /// # Errors
    /// [`AccessError`], which has been logged.
    pub fn admit(&self, token: Option<&HeaderValue>) -> Result<Option<PermissionSet>, AccessError> {
        let verified = self.verify(token);
        let Err(error) = verified else { return verified };
        let Self { listener, peer, .. } = *self;
        call_peer::sync_scope(peer, || match error {
            AccessError::Unauthenticated(error) => {
                self.access.refuse(error, listener);
            }
            AccessError::Forbidden(error) => self.access.log_forbidden(None, listener, &error),
        });
        let at = self.access.clock.monotonic();
        *self.access.last_refusal.lock() = Some(Refusal { at, listener, peer, error });
        Err(error)
    }

    fn verify(&self, token: Option<&HeaderValue>) -> Result<Option<PermissionSet>, AccessError> {
        let now = self.access.now();
        let missing = match &self.certificate {
            Some(certificate) if certificate.is_valid(now) => return Ok(None),
            Some(_) => AuthnError::CertificateExpired,
            None => AuthnError::Anonymous,
        };
        let token = token.ok_or(missing)?.as_bytes();
        let is_equal = |own: &HeaderValue| verify_slices_are_equal(own.as_bytes(), token).is_ok();
        if self.edge_tokens.iter().any(is_equal) {
            return Ok(None);
        }
        let record = self.access.tokens.find(bearer(token).unwrap_or(token), now)?;
        // A token that was given a permission is meant to call.
        if let Some(role @ (Role::Billing | Role::Viewer)) = record.role
            && record.permissions == PermissionSet::NONE
        {
            return Err(ForbiddenError::NoDecisions(role).into());
        }
        Ok(Some(record.permissions))
    }
}

impl AccessControl {
    /// A warning about a gate's recent refusal. Its proxy shows only a denial.
    pub fn refusal_warning(&self) -> Option<String> {
        let Refusal { at, listener, peer, error } = (*self.last_refusal.lock())?;
        let age = self.clock.monotonic().since(at);
        let listener = if listener == "decide" { "grpc" } else { listener };
        let source = peer.map(|peer| format!(" from {peer}")).unwrap_or_default();
        (age < WARNING_PERIOD).then(|| {
            format!(
                "the `{listener}` listener refused a call{source} {}s ago; {error}",
                age.as_secs()
            )
        })
    }
}
