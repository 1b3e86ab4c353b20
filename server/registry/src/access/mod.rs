//! Who may call what: bearer tokens, client certificates, the admin socket; roles and permissions.
//!
//! It says who somebody is ([`Access::caller`], `Access::operator`) and what they may do
//! ([`Caller::expect`], [`Caller::expect_role`]). It does not know what is called; adapters ask it
//! only for what needs a permission or a role, so ordinary decisions cost nothing here.

mod caller;
mod cluster_tokens;
mod denials;
mod file;
mod file_format;
mod token;
mod token_set;
mod tokens;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use tollgate_api::role::{ListenerPermissions, Permission, PermissionSet, Role};
use tollgate_config::CertificateRole;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::{Clock, NANOS_PER_SECOND};
use tollgate_listen::source;
use tollgate_listen::tls::San;
use tollgate_raft::node::NotWritten;
use tollgate_runtime::seldom::Seldom;
use tollgate_telemetry::metrics;

pub use self::caller::{Caller, Forbidden, Refusal, Rejected, Who};
pub use self::cluster_tokens::ClusterTokens;
use self::denials::{Denials, Logged};
use self::file::TokensFile;
pub use self::file::TokensFileError;
pub use self::token::Token;
use self::tokens::Tokens;
pub use self::tokens::{ChangeError, LIFE, Record, Wanted};

/// Bytes of an `Authorization` that are looked at: its scheme and a token.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// Between two looks at what others made and revoked.
const SYNC_PERIOD: Duration = Duration::from_secs(1);

/// What a connection tells of its peer, before any request.
#[derive(Clone, Debug)]
pub enum Shown {
    /// The admin socket: the peer's user, who has been let in.
    Socket {
        /// The peer's user id.
        uid: u32,
    },
    /// The names in its verified certificate, if it showed one.
    Names(Arc<[San]>),
    /// A certificate that was let in, and would not be now.
    Ended,
}

impl Shown {
    /// The listener's name.
    pub const fn listener(&self) -> &'static str {
        match self {
            Self::Socket { .. } => "admin_socket",
            Self::Names(_) | Self::Ended => "admin",
        }
    }
}

/// Knows everybody who may do more than anybody. One for all listeners.
pub struct Access {
    tokens: Tokens,
    /// As the newest right configuration has them.
    roles: ArcSwap<Vec<CertificateRole>>,
    clock: Arc<dyn Clock>,
    denials: Denials,
}

impl Access {
    /// Knows the tokens of `tokens_file` (without one they end with the node) and the roles that
    /// certificates give.
    ///
    /// # Errors
    /// If what stands in the file is not what a node wrote there.
    pub fn open(
        tokens_file: Option<PathBuf>,
        roles: Vec<CertificateRole>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TokensFileError> {
        let tokens = Tokens::open(tokens_file.map(TokensFile::new))?;
        let roles = ArcSwap::from_pointee(roles);
        Ok(Self { tokens, roles, clock, denials: Denials::default() })
    }

    /// The same, whose tokens are also those of the other members of a cluster.
    #[must_use]
    pub fn sharing(self, shared: ClusterTokens) -> Self {
        Self { tokens: self.tokens.sharing(shared), ..self }
    }

    /// Synchronizes tokens and revocations with processes that have the same file, and with members
    /// of the same cluster, for as long as it is polled.
    pub async fn keep_tokens(self: Arc<Self>) {
        let failed = Seldom::default();
        while self.tokens.has_others() {
            let own = Arc::clone(&self);
            // A volume that hangs holds up nobody else.
            let synced = tokio::task::spawn_blocking(move || own.tokens.sync(own.now())).await;
            if let Ok(Err(error)) = synced
                && let Some(number) = failed.count()
            {
                tracing::error!(event = "tokens_not_stored", number, %error);
            }
            // Where nobody leads, the next round tries it again.
            let _ = self.share_tokens().await;
            tokio::time::sleep(SYNC_PERIOD).await;
        }
    }

    /// Writes tokens and revocations that the cluster's records lack.
    pub async fn share_tokens(&self) -> Result<(), NotWritten> {
        self.tokens.publish(self.now()).await
    }

    /// Knows nobody yet; its tokens end with it.
    pub fn of_nobody(clock: Arc<dyn Clock>) -> Self {
        let (tokens, roles) = (Tokens::none(), ArcSwap::default());
        Self { tokens, roles, clock, denials: Denials::default() }
    }

    /// Has certificates give these roles from the next request on, also over connections that are open.
    pub fn replace_roles(&self, roles: &[CertificateRole]) {
        if **self.roles.load() != *roles {
            self.roles.store(Arc::new(roles.to_vec()));
            tracing::info!(event = "certificate_roles_changed", roles = roles.len());
        }
    }

    /// Whether the certificate of a connection gives a role now.
    pub fn gives_role(&self, shown: &Shown) -> bool {
        self.shown(shown).is_some()
    }

    /// Who calls the decision API with this header, and with which permissions: those of the token
    /// and those that everybody has on the listener. Without the header it is anybody; with a wrong
    /// one it is nobody, so that a typing error is not taken for a lesser right.
    ///
    /// To be asked only for what needs a permission: [`Access::permitted`].
    ///
    /// # Errors
    /// [`Rejected`], which has been counted and logged, to be answered with 401 or UNAUTHENTICATED.
    pub fn caller(
        &self,
        authorization: Option<&HeaderValue>,
        listener: ListenerPermissions,
    ) -> Result<Caller, Rejected> {
        let ListenerPermissions { listener, everybody } = listener;
        let Some(credential) = authorization else {
            return Ok(Caller { who: Who::Anybody, role: None, permissions: everybody });
        };
        let known = self.known(credential).map_err(|error| self.refuse(error, listener))?;
        Ok(Caller { permissions: known.permissions.and(everybody), ..known })
    }

    /// Whether this header is of somebody who is known. Where it makes no difference to what is
    /// answered, a wrong one is no failure: proxies pass on headers that are not for this node.
    pub fn knows(&self, authorization: Option<&HeaderValue>) -> bool {
        authorization.is_some_and(|credential| self.known(credential).is_ok())
    }

    /// Who calls the decision API for what takes `permission`.
    ///
    /// # Errors
    /// [`Refusal`]: whoever shows nothing may come again with credentials, whoever is known may
    /// not.
    pub fn permitted(
        &self,
        permission: Permission,
        authorization: Option<&HeaderValue>,
        listener: ListenerPermissions,
    ) -> Result<Caller, Refusal> {
        let caller = self.caller(authorization, listener)?;
        match caller.expect(permission) {
            Ok(()) => Ok(caller),
            Err(_) if caller.who == Who::Anybody => {
                Err(self.refuse(Rejected::Needed(permission), listener.listener).into())
            }
            Err(forbidden) => {
                self.log_forbidden(Some(&caller.who), listener.listener, &forbidden);
                Err(forbidden.into())
            }
        }
    }

    /// Who calls the admin API: whoever the header's token is of, else whoever the connection shows.
    ///
    /// # Errors
    /// [`Rejected`], as of [`Access::caller`], also where nothing was shown that gives a role, and over a connection
    /// that would not be let in now.
    pub fn operator(&self, headers: &HeaderMap, shown: &Shown) -> Result<Caller, Rejected> {
        if matches!(shown, Shown::Ended) {
            return Err(self.refuse(Rejected::Ended, shown.listener()));
        }
        let mut credentials = headers.get_all(AUTHORIZATION).iter();
        let known = match (credentials.next(), credentials.next()) {
            (Some(credential), None) => self.known(credential),
            (None, _) => self.shown(shown).ok_or(Rejected::Missing),
            // Of two, nobody knows which is meant.
            (Some(_), Some(_)) => Err(Rejected::Malformed),
        };
        known.map_err(|error| self.refuse(error, shown.listener()))
    }

    /// All tokens, the oldest first.
    pub fn tokens(&self) -> Vec<Record> {
        self.tokens.list(self.now())
    }

    /// One token.
    pub fn token(&self, id: &str) -> Result<Record, ChangeError> {
        self.tokens.show(id, self.now())
    }

    /// Whether tokens outlive the node.
    pub fn keeps_tokens(&self) -> bool {
        self.tokens.is_kept()
    }

    /// What [`Access::create_token`] would make; nothing is changed.
    pub fn plan_token(&self, wanted: &Wanted) -> Result<Record, ChangeError> {
        Ok(self.tokens.plan(wanted, self.now())?.1)
    }

    /// Makes a token, which the other members take after [`Access::share_tokens`]. Waits for the
    /// disk.
    pub fn create_token(&self, wanted: &Wanted) -> Result<(Token, Record), ChangeError> {
        self.tokens.create(wanted, self.now())
    }

    /// Revokes a token, likewise.
    pub fn revoke_token(&self, id: &str) -> Result<Record, ChangeError> {
        self.tokens.revoke(id, self.now())
    }

    /// Whole seconds since the UNIX epoch.
    pub fn now(&self) -> u64 {
        self.clock.wall().as_nanos() / NANOS_PER_SECOND
    }

    fn known(&self, credential: &HeaderValue) -> Result<Caller, Rejected> {
        let text = bearer(credential.as_bytes()).ok_or(Rejected::Malformed)?;
        let Record { id, name, role, permissions, .. } = self.tokens.find(text, self.now())?;
        let of_role = role.map_or(PermissionSet::NONE, Role::permissions);
        Ok(Caller { who: Who::Token { id, name }, role, permissions: permissions.and(of_role) })
    }

    fn shown(&self, shown: &Shown) -> Option<Caller> {
        let names = match shown {
            Shown::Socket { uid } => return Some(Caller::owner(*uid)),
            Shown::Names(names) => names,
            Shown::Ended => return None,
        };
        // A wildcard in a certificate is a server's: it names nobody.
        let named = names.iter().filter(|name| !name.is_wildcard());
        let roles = self.roles.load();
        let given = named.flat_map(|name| {
            let fitting = roles.iter().filter(|rule| rule.san.admits(name));
            fitting.map(move |rule| (rule.role, name))
        });
        let (role, name) = given.max_by_key(|(role, _)| *role)?;
        let who = Who::Certificate { san: name.to_string().into() };
        Some(Caller { who, role: Some(role), permissions: role.permissions() })
    }

    /// Logs that somebody is answered 403; `why` says what they may not, and nothing that they sent.
    pub fn log_forbidden(&self, who: Option<&Who>, listener: &'static str, why: &dyn fmt::Display) {
        self.log_denial(listener, "forbidden", who, why);
    }

    fn refuse(&self, error: Rejected, listener: &'static str) -> Rejected {
        metrics::count_auth_failure(listener);
        self.log_denial(listener, error.reason(), None, &error);
        error
    }

    /// Logs a refusal, if it is one of those that have a line.
    fn log_denial(
        &self,
        listener: &'static str,
        reason: &'static str,
        who: Option<&Who>,
        why: &dyn fmt::Display,
    ) {
        let source = source::current();
        let logged = self.denials.count(source, self.clock.monotonic());
        let Some(Logged { number, suppressed }) = logged else { return };
        tracing::warn!(
            event = "auth_failed",
            listener,
            reason,
            source = source.map(tracing::field::display),
            // A certificate's name is whatever its authority signs.
            who = who.map(|who| who.to_string().replace(is_unprintable, "\u{fffd}")),
            number,
            suppressed,
            "{why}"
        );
    }
}

/// Without what it knows.
impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").finish_non_exhaustive()
    }
}

/// What stands behind the scheme `Bearer` (RFC 6750 §2.1), whatever its case (RFC 9110 §11.1).
fn bearer(credential: &[u8]) -> Option<&[u8]> {
    const SCHEME: &[u8] = b"bearer ";
    if credential.len() > CREDENTIAL_BYTES_MAX {
        return None;
    }
    let (scheme, token) = credential.split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then(|| token.trim_ascii())
}

#[cfg(test)]
#[path = "access_tests.rs"]
mod tests;
