//! Access control: bearer tokens, client certificates, the admin socket and the dashboard's
//! sessions; roles and permissions.
//!
//! It authenticates callers ([`AccessControl::authenticate`], `AccessControl::authenticate_admin`)
//! and authorizes them ([`Caller::require`], [`Caller::require_role`]). Adapters use it only for
//! calls that need a permission or a role, and on listeners with a [`Gate`].

mod caller;
mod cluster_tokens;
mod denial_throttle;
mod file_format;
mod gate;
mod sessions;
mod sign_in;
mod token;
mod token_set;
mod token_store;
mod tokens_file;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_config::CertificateRole;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::{Clock, NANOS_PER_SECOND};
use tollgate_core::time_range::TimeRange;
use tollgate_listen::call_peer;
use tollgate_listen::tls::San;
use tollgate_raft::node::WriteError;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;

pub use self::caller::{AccessError, Actor, AuthnError, Caller, ForbiddenError};
pub use self::cluster_tokens::ClusterTokens;
use self::denial_throttle::{DenialCounts, DenialThrottle};
pub use self::gate::{AnonymousSwitch, Gate, TOKEN_HEADER};
use self::sessions::Sessions;
pub use self::sessions::{LINK_TTL, SESSION_COOKIE, SESSION_HEADER, SESSION_TTL, SessionSecret};
pub use self::sign_in::{SignIn, SignInError};
pub use self::token::Token;
use self::token_store::TokenStore;
pub use self::token_store::{TTL_DEFAULT, TokenChangeError, TokenRecord, TokenSpec};
use self::tokens_file::TokensFile;
pub use self::tokens_file::TokensFileError;
use crate::events::{self, log};

/// The longest `Authorization` value that is parsed.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// How often tokens are synchronized with other processes and members.
const SYNC_PERIOD: Duration = Duration::from_secs(1);

/// The peer's identity at the connection level.
#[derive(Clone, Debug)]
pub enum PeerIdentity {
    /// The admin socket, with the admitted peer's user.
    Socket {
        /// The peer's user id.
        uid: u32,
    },
    /// The names in its verified certificate, if it presented one.
    Names(Arc<[San]>),
    /// A certificate that was accepted but is no longer valid.
    Expired,
}

impl PeerIdentity {
    /// The listener's name.
    pub const fn listener(&self) -> &'static str {
        match self {
            Self::Socket { .. } => "admin_socket",
            Self::Names(_) | Self::Expired => "admin",
        }
    }
}

/// Authenticates and authorizes privileged callers. Shared by all listeners.
pub struct AccessControl {
    tokens: TokenStore,
    /// From the latest valid configuration.
    roles: ArcSwap<Vec<CertificateRole>>,
    clock: Arc<dyn Clock>,
    denials: DenialThrottle,
    last_refusal: parking_lot::Mutex<Option<gate::Refusal>>,
    sessions: Sessions,
}

impl AccessControl {
    /// Loads the tokens of `tokens_file` (without one they are in memory only) and sets the
    /// certificate roles.
    ///
    /// # Errors
    /// If the file is invalid.
    pub fn open(
        tokens_file: Option<PathBuf>,
        roles: Vec<CertificateRole>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TokensFileError> {
        let tokens = TokenStore::open(tokens_file.map(TokensFile::new))?;
        Ok(Self { tokens, roles: ArcSwap::from_pointee(roles), ..Self::empty(clock) })
    }

    /// Shares the tokens with the other members of a cluster.
    #[must_use]
    pub fn with_cluster(self, shared: ClusterTokens) -> Self {
        Self { tokens: self.tokens.with_cluster(shared), ..self }
    }

    /// Synchronizes tokens and revocations with processes that have the same file, and with members
    /// of the same cluster, for as long as it is polled.
    pub async fn run_token_sync(self: Arc<Self>) {
        let throttle = LogThrottle::default();
        while self.tokens.is_shared() {
            let this = Arc::clone(&self);
            // A hung volume must not block other tasks.
            let synced =
                tokio::task::spawn_blocking(move || this.tokens.sync(this.earliest())).await;
            if let Ok(Err(error)) = synced
                && let Some(number) = throttle.count()
            {
                log!(
                    events::TOKENS_NOT_STORED,
                    number,
                    %error,
                    "cannot sync the admin tokens file; retrying"
                );
            }
            // Without a leader, the next round retries.
            let _ = self.publish_tokens().await;
            tokio::time::sleep(SYNC_PERIOD).await;
        }
    }

    /// Writes tokens and revocations that the cluster's records lack.
    pub async fn publish_tokens(&self) -> Result<(), WriteError> {
        self.tokens.publish(self.earliest()).await
    }

    /// No tokens, no roles and no persistence.
    pub fn empty(clock: Arc<dyn Clock>) -> Self {
        let (tokens, roles) = (TokenStore::in_memory(), ArcSwap::default());
        Self {
            tokens,
            roles,
            clock,
            denials: DenialThrottle::default(),
            last_refusal: parking_lot::Mutex::default(),
            sessions: Sessions::default(),
        }
    }

    /// Replaces the certificate roles from the next request on, also for open connections.
    pub fn replace_roles(&self, roles: &[CertificateRole]) {
        if **self.roles.load() != *roles {
            self.roles.store(Arc::new(roles.to_vec()));
            log!(
                events::CERTIFICATE_ROLES_CHANGED,
                roles = roles.len(),
                "reloaded the admin roles of client certificates"
            );
        }
    }

    /// Whether the certificate of a connection gives a role now.
    pub fn has_role(&self, peer: &PeerIdentity) -> bool {
        self.caller_from_peer(peer).is_some()
    }

    /// Authenticates a caller of the decision API; it gets the token's and the listener's public
    /// permissions. A missing header is anonymous; an invalid one is rejected, so that a typo does
    /// not silently downgrade the caller.
    ///
    /// Only for calls that need a permission: [`AccessControl::authorize`].
    ///
    /// # Errors
    /// [`AuthnError`], which has been counted and logged, to be answered with 401 or
    /// UNAUTHENTICATED.
    pub fn authenticate(
        &self,
        authorization: Option<&HeaderValue>,
        listener: ListenerPermissions,
    ) -> Result<Caller, AuthnError> {
        let ListenerPermissions { listener, public } = listener;
        let Some(credential) = authorization else {
            return Ok(Caller { actor: Actor::Anonymous, role: None, permissions: public });
        };
        let caller =
            self.caller_from_token(credential).map_err(|error| self.refuse(error, listener))?;
        Ok(Caller { permissions: caller.permissions.union(public), ..caller })
    }

    /// Whether the header holds a valid token. An invalid one is not counted as a failure: proxies
    /// forward headers meant for others.
    pub fn is_authenticated(&self, authorization: Option<&HeaderValue>) -> bool {
        authorization.is_some_and(|credential| self.caller_from_token(credential).is_ok())
    }

    /// Authenticates a caller of the decision API and requires `permission`.
    ///
    /// # Errors
    /// [`AccessError`]: an anonymous caller may retry with credentials, an authenticated one may
    /// not.
    pub fn authorize(
        &self,
        permission: Permission,
        authorization: Option<&HeaderValue>,
        listener: ListenerPermissions,
    ) -> Result<Caller, AccessError> {
        let caller = self.authenticate(authorization, listener)?;
        match caller.require(permission) {
            Ok(()) => Ok(caller),
            Err(_) if caller.actor == Actor::Anonymous => {
                Err(self.refuse(AuthnError::MissingFor(permission), listener.listener).into())
            }
            Err(forbidden) => {
                self.log_forbidden(Some(&caller.actor), listener.listener, &forbidden);
                Err(forbidden.into())
            }
        }
    }

    /// Authenticates a caller of the admin API by its token, else by its session, else by its
    /// connection.
    ///
    /// # Errors
    /// [`AuthnError`], as for [`AccessControl::authenticate`]; also if no credential grants a role,
    /// or the connection's certificate is no longer valid.
    pub fn authenticate_admin(
        &self,
        headers: &HeaderMap,
        peer: &PeerIdentity,
    ) -> Result<Caller, AuthnError> {
        self.identify_admin(headers, peer).map_err(|error| self.refuse(error, peer.listener()))
    }

    /// The same without counting or logging a failure.
    ///
    /// # Errors
    /// As of [`AccessControl::authenticate_admin`].
    pub fn identify_admin(
        &self,
        headers: &HeaderMap,
        peer: &PeerIdentity,
    ) -> Result<Caller, AuthnError> {
        if matches!(peer, PeerIdentity::Expired) {
            return Err(AuthnError::CertificateExpired);
        }
        let mut credentials = headers.get_all(AUTHORIZATION).iter();
        match (credentials.next(), credentials.next()) {
            (Some(credential), None) => self.caller_from_token(credential),
            (None, _) if headers.contains_key(SESSION_HEADER) => self.caller_from_session(headers),
            (None, _) => self.caller_from_peer(peer).ok_or(AuthnError::Missing),
            // Two headers are ambiguous.
            (Some(_), Some(_)) => Err(AuthnError::Malformed),
        }
    }

    /// All tokens, the oldest first.
    pub fn tokens(&self) -> Vec<TokenRecord> {
        self.tokens.list(self.earliest())
    }

    /// One token.
    pub fn token(&self, id: &str) -> Result<TokenRecord, TokenChangeError> {
        self.tokens.get(id, self.earliest())
    }

    /// Whether tokens outlive the node.
    pub fn persists_tokens(&self) -> bool {
        self.tokens.is_persistent()
    }

    /// Whether other members get the tokens.
    pub fn replicates_tokens(&self) -> bool {
        self.tokens.is_replicated()
    }

    /// A dry run of [`AccessControl::create_token`].
    pub fn plan_token(&self, spec: &TokenSpec) -> Result<TokenRecord, TokenChangeError> {
        Ok(self.tokens.plan(spec, self.earliest())?.1)
    }

    /// Creates a token, which other members accept after [`AccessControl::publish_tokens`]. Blocks
    /// on the disk.
    pub fn create_token(&self, spec: &TokenSpec) -> Result<(Token, TokenRecord), TokenChangeError> {
        self.tokens.create(spec, self.earliest())
    }

    /// Revokes a token, likewise.
    pub fn revoke_token(&self, id: &str) -> Result<TokenRecord, TokenChangeError> {
        self.tokens.revoke(id, self.earliest())
    }

    /// The time by which credentials expire, in whole seconds since the UNIX epoch.
    pub fn now(&self) -> u64 {
        self.time_range().latest.as_nanos() / NANOS_PER_SECOND
    }

    /// The time that dates new tokens and ends tombstones, so a fast clock prolongs no token.
    fn earliest(&self) -> u64 {
        self.time_range().earliest.as_nanos() / NANOS_PER_SECOND
    }

    fn time_range(&self) -> TimeRange {
        self.tokens.time_range().unwrap_or_else(|| self.clock.wall().into())
    }

    fn caller_from_token(&self, credential: &HeaderValue) -> Result<Caller, AuthnError> {
        let text = bearer(credential.as_bytes()).ok_or(AuthnError::Malformed)?;
        self.tokens.find(text, self.now()).map(Caller::from)
    }

    fn caller_from_peer(&self, peer: &PeerIdentity) -> Option<Caller> {
        let names = match peer {
            PeerIdentity::Socket { uid } => return Some(Caller::owner(*uid)),
            PeerIdentity::Names(names) => names,
            PeerIdentity::Expired => return None,
        };
        // A wildcard name is for servers and identifies no client.
        let named = names.iter().filter(|name| !name.is_wildcard());
        let roles = self.roles.load();
        let granted = named.flat_map(|name| {
            let matching = roles.iter().filter(|rule| rule.san.matches(name));
            matching.map(move |rule| (rule.role, name))
        });
        let (role, name) = granted.max_by_key(|(role, _)| *role)?;
        let actor = Actor::Certificate { san: name.to_string().into() };
        Some(Caller { actor, role: Some(role), permissions: role.permissions() })
    }

    /// Logs a 403; `message` says what is forbidden and has no caller input.
    pub fn log_forbidden(
        &self,
        actor: Option<&Actor>,
        listener: &'static str,
        message: &dyn fmt::Display,
    ) {
        self.log_denial(listener, "forbidden", actor, message);
    }

    fn refuse(&self, error: AuthnError, listener: &'static str) -> AuthnError {
        metrics::count_auth_failure(listener);
        self.log_denial(listener, error.reason(), None, &error);
        error
    }

    /// Logs a refusal unless it is throttled.
    fn log_denial(
        &self,
        listener: &'static str,
        reason: &'static str,
        actor: Option<&Actor>,
        message: &dyn fmt::Display,
    ) {
        let source = call_peer::current();
        let logged = self.denials.count(source, self.clock.monotonic());
        let Some(DenialCounts { number, suppressed }) = logged else { return };
        log!(
            events::AUTH_FAILED,
            listener,
            reason,
            source = source.map(tracing::field::display),
            // A certificate's name is whatever its CA signs.
            who = actor.map(|actor| actor.to_string().replace(is_unprintable, "\u{fffd}")),
            number,
            suppressed,
            "{message}"
        );
    }
}

// Omits tokens and roles.
tollgate_core::partial_debug!(AccessControl { .. });

/// The token after the scheme `Bearer` (RFC 6750 §2.1), whatever its case (RFC 9110 §11.1).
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
