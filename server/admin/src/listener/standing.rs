//! Whether an operator's connection may go on: its certificate is valid, and still gives the role
//! that it gave.
//!
//! Who makes a call is judged when its head comes, and again when it is whole: in the time between, a certificate may
//! end, a role be taken away and a token be revoked.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tollgate_api::role::Role;
use tollgate_listen::tls::PeerCertificate;
use tollgate_registry::access::{Access, Caller, Refusal, Shown};

/// How long an idle connection outlasts what it was let in for. A request is judged when it comes.
const LOOK: Duration = Duration::from_secs(1);

/// What a connection shows of its peer, for as long as it lives.
pub(super) struct Standing {
    access: Arc<Access>,
    shown: Shown,
    /// Nothing, if the peer has shown none or is known otherwise.
    certificate: Option<PeerCertificate>,
    /// Whether the peer's names gave it a role when it came.
    had_role: bool,
}

impl Standing {
    pub(super) fn new(
        access: Arc<Access>,
        shown: Shown,
        certificate: Option<PeerCertificate>,
    ) -> Self {
        let had_role = access.gives_role(&shown);
        Self { access, shown, certificate, had_role }
    }

    /// Who makes a call with these headers now, if it has any role.
    pub(super) fn caller(&self, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let shown = if self.is_certificate_valid() { &self.shown } else { &Shown::Ended };
        let caller = self.access.operator(headers, shown)?;
        caller.expect_role(Role::Viewer).inspect_err(|why| {
            self.access.log_forbidden(Some(&caller.who), self.listener(), why);
        })?;
        Ok(caller)
    }

    /// The same for a call that takes `role`.
    pub(super) fn caller_as(&self, role: Role, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let caller = self.caller(headers)?;
        caller.expect_role(role)?;
        Ok(caller)
    }

    /// The listener's name.
    pub(super) const fn listener(&self) -> &'static str {
        self.shown.listener()
    }

    /// Waits until the certificate is invalid, or gives no role any more though it did. Says which.
    ///
    /// It looks again and again, because a wall clock may be set, and files and roles change at any time.
    pub(super) async fn lost(&self) -> &'static str {
        let is_known_by_it = matches!(&self.shown, Shown::Names(names) if !names.is_empty());
        if self.certificate.is_none() && !is_known_by_it {
            return std::future::pending().await;
        }
        let mut had_role = self.had_role;
        loop {
            if !self.is_certificate_valid() {
                return "certificate";
            }
            let has_role = self.access.gives_role(&self.shown);
            if had_role && !has_role {
                return "role";
            }
            had_role = has_role;
            tokio::time::sleep(LOOK).await;
        }
    }

    fn is_certificate_valid(&self) -> bool {
        let now = || self.access.now();
        self.certificate.as_ref().is_none_or(|certificate| certificate.is_valid(now()))
    }
}
