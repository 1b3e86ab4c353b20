//! Tracks whether an admin connection's certificate is still valid and still grants its role.
//!
//! A call is authorized when its head arrives and again when it is complete: in between, a
//! certificate may expire, or a role or token be revoked.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tollgate_admin_api::endpoint::Endpoint;
use tollgate_admin_api::role::Role;
use tollgate_listen::tls::PeerCertificate;
use tollgate_registry::access::{AccessControl, AccessError, Caller, ForbiddenError, PeerIdentity};

use crate::endpoints;

/// How long an idle connection may outlive its credentials. Requests are checked on arrival.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials of a connection's peer.
pub(super) struct ConnectionAuth {
    access: Arc<AccessControl>,
    identity: PeerIdentity,
    /// `None` if the peer presented none or is identified otherwise.
    certificate: Option<PeerCertificate>,
    /// Whether the peer's names gave it a role when it came.
    had_role: bool,
}

impl ConnectionAuth {
    pub(super) fn new(
        access: Arc<AccessControl>,
        identity: PeerIdentity,
        certificate: Option<PeerCertificate>,
    ) -> Self {
        let had_role = access.has_role(&identity);
        Self { access, identity, certificate, had_role }
    }

    /// Authenticates a call with these headers; the caller must have some role.
    pub(super) fn caller(&self, headers: &HeaderMap) -> Result<Caller, AccessError> {
        let caller = self.access.authenticate_admin(headers, self.identity())?;
        if caller.role.is_none() {
            let reason = ForbiddenError::Role(Role::Viewer);
            self.access.log_forbidden(Some(&caller.actor), self.listener(), &reason);
            return Err(reason.into());
        }
        Ok(caller)
    }

    /// The caller, if it may read everything. Any other is no failure to count or log.
    pub(super) fn identify(&self, headers: &HeaderMap) -> Option<Caller> {
        let caller = self.access.identify_admin(headers, self.identity());
        caller.ok().filter(|caller| caller.require_role(Role::Viewer).is_ok())
    }

    /// Like [`Self::caller`], but requires the endpoint's role.
    pub(super) fn caller_of(
        &self,
        endpoint: &Endpoint,
        headers: &HeaderMap,
    ) -> Result<Caller, AccessError> {
        let caller = self.caller(headers)?;
        endpoints::authorize(endpoint, &caller)?;
        Ok(caller)
    }

    /// The listener's name.
    pub(super) const fn listener(&self) -> &'static str {
        self.identity.listener()
    }

    /// Waits until the certificate is invalid or has lost its role, and returns which.
    ///
    /// It polls, because a wall clock may be set, and files and roles change at any time.
    pub(super) async fn revoked(&self) -> &'static str {
        let has_names = matches!(&self.identity, PeerIdentity::Names(names) if !names.is_empty());
        if self.certificate.is_none() && !has_names {
            return std::future::pending().await;
        }
        let mut had_role = self.had_role;
        loop {
            if !self.is_certificate_valid() {
                return "certificate";
            }
            let has_role = self.access.has_role(&self.identity);
            if had_role && !has_role {
                return "role";
            }
            had_role = has_role;
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }

    fn identity(&self) -> &PeerIdentity {
        if self.is_certificate_valid() { &self.identity } else { &PeerIdentity::Expired }
    }

    fn is_certificate_valid(&self) -> bool {
        let now = || self.access.now();
        self.certificate.as_ref().is_none_or(|certificate| certificate.is_valid(now()))
    }
}
