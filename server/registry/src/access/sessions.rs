//! The dashboard's one-time links and sessions. They live in this process alone, as digests.
//!
//! A session's secret has two halves, and a call needs both. One is an `HttpOnly` cookie, which
//! scripts cannot read, but which browsers send to every port of the host. The other is a header,
//! which only the dashboard's own origin can read and set, so it also stops forged requests.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use http::header::COOKIE;
use parking_lot::Mutex;
use tollgate_admin_api::role::Role;
use tollgate_core::cookie::{Cookie, cookies};
use tollgate_core::query::Syntax;
use tollgate_core::time::Monotonic;

use super::token::Digest;

/// The header with one half of a session's secret.
pub const SESSION_HEADER: &str = "x-tollgate-session";

/// The name prefix of the cookies that hold the other half of a session's secret. Each port of a
/// host needs its own cookie.
pub const SESSION_COOKIE: &str = "tollgate_session";

/// How long a link can be opened.
pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);

/// How long a session lasts: a working day.
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3_600);

/// Links that are kept, and sessions.
const ENTRIES_MAX: usize = 256;

/// Cookies of one request that are tried: one for each node behind a port of the same host.
const COOKIES_MAX: usize = 32;

/// The access that a link or a session grants.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Grant {
    /// A role that the owner of the admin socket has handed out.
    Link { uid: u32, role: Role },
    /// A token, which every call verifies again, so that its end is the session's.
    Token { id: Arc<str>, digest: Digest },
}

/// The two halves of a new session's secret.
pub struct SessionSecret {
    /// The value of the cookie.
    pub cookie: String,
    /// The value of [`SESSION_HEADER`].
    pub header: String,
}

tollgate_core::partial_debug!(SessionSecret { .. });

/// Links that have not been opened, and sessions.
#[derive(Default)]
pub(super) struct Sessions {
    links: Mutex<Table>,
    sessions: Mutex<Table>,
}

/// The oldest first.
#[derive(Default)]
struct Table(Vec<Entry>);

struct Entry {
    digest: Digest,
    grant: Grant,
    end: Monotonic,
}

impl Sessions {
    /// Makes a link and returns its secret.
    pub(super) fn create_link(
        &self,
        grant: Grant,
        now: Monotonic,
    ) -> Result<String, getrandom::Error> {
        let secret = random_text()?;
        let digest = Digest::from_secret(secret.as_bytes());
        self.links.lock().insert(Entry { digest, grant, end: now.plus(LINK_TTL) }, now);
        Ok(secret)
    }

    /// Uses a link up.
    pub(super) fn take_link(&self, secret: &str, now: Monotonic) -> Option<Grant> {
        let mut links = self.links.lock();
        let index = links.position(&Digest::from_secret(secret.as_bytes()), now)?;
        Some(links.0.remove(index).grant)
    }

    /// Links that have not been opened.
    pub(super) fn link_count(&self) -> usize {
        self.links.lock().0.len()
    }

    pub(super) fn open(
        &self,
        grant: Grant,
        now: Monotonic,
    ) -> Result<SessionSecret, getrandom::Error> {
        let secret = SessionSecret { cookie: random_text()?, header: random_text()? };
        let digest = session_digest(secret.cookie.as_bytes(), secret.header.as_bytes());
        self.sessions.lock().insert(Entry { digest, grant, end: now.plus(SESSION_TTL) }, now);
        Ok(secret)
    }

    /// The grant of the session that these headers present.
    pub(super) fn find(&self, headers: &HeaderMap, now: Monotonic) -> Option<Grant> {
        let sessions = self.sessions.lock();
        let index = presented(headers).find_map(|digest| sessions.position(&digest, now))?;
        sessions.0.get(index).map(|session| session.grant.clone())
    }

    /// Ends the session that these headers present.
    pub(super) fn close(&self, headers: &HeaderMap) {
        let mut sessions = self.sessions.lock();
        presented(headers).for_each(|digest| sessions.0.retain(|session| session.digest != digest));
    }
}

impl Table {
    /// A full table makes room at the cost of the same grant if it can, so that one holder of a
    /// token does not end the sessions of others.
    fn insert(&mut self, entry: Entry, now: Monotonic) {
        self.0.retain(|other| other.end > now);
        if self.0.len() >= ENTRIES_MAX {
            self.0.remove(self.0.iter().position(|other| other.grant == entry.grant).unwrap_or(0));
        }
        self.0.push(entry);
    }

    fn position(&self, digest: &Digest, now: Monotonic) -> Option<usize> {
        self.0.iter().position(|entry| entry.digest == *digest && entry.end > now)
    }
}

/// The digest of the header with each of our cookies.
fn presented(headers: &HeaderMap) -> impl Iterator<Item = Digest> {
    let lines = headers.get_all(COOKIE).into_iter();
    let all = lines.flat_map(|line| cookies(line.as_bytes(), Syntax::Strict));
    let pairs = all.filter_map(Cookie::pair);
    let ours = pairs.filter(|(name, _)| name.starts_with(SESSION_COOKIE.as_bytes()));
    let header = headers.get(SESSION_HEADER);
    ours.take(COOKIES_MAX)
        .filter_map(move |(_, cookie)| Some(session_digest(cookie, header?.as_bytes())))
}

fn session_digest(cookie: &[u8], header: &[u8]) -> Digest {
    // No header holds a line feed, so neither half can take over a part of the other.
    Digest::from_secret(&[cookie, b"\n", header].concat())
}

/// 128 random bits as hexadecimal digits.
fn random_text() -> Result<String, getrandom::Error> {
    Ok(format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic::from_nanos(0);

    fn grant(uid: u32) -> Grant {
        Grant::Link { uid, role: Role::Viewer }
    }

    fn headers(cookies: &str, header: &str) -> HeaderMap {
        let pairs = [("cookie", cookies), (SESSION_HEADER, header)];
        pairs
            .into_iter()
            .map(|(name, text)| (name.parse().unwrap(), text.parse().unwrap()))
            .collect()
    }

    fn present(secret: &SessionSecret) -> HeaderMap {
        let cookies =
            format!("a=b; {SESSION_COOKIE}_1=other; {SESSION_COOKIE}_2={}", secret.cookie);
        headers(&cookies, &secret.header)
    }

    #[test]
    fn link_opens_once_and_expires() {
        let sessions = Sessions::default();
        let [first, second] = [1, 2].map(|uid| sessions.create_link(grant(uid), START).unwrap());
        assert!(sessions.take_link("", START).is_none());
        assert!(sessions.take_link(&first, START) == Some(grant(1)));
        assert!(sessions.take_link(&first, START).is_none());
        assert!(sessions.take_link(&second, START.plus(LINK_TTL)).is_none());
    }

    #[test]
    fn session_needs_both_halves_in_time() {
        let sessions = Sessions::default();
        let secret = sessions.open(grant(1), START).unwrap();
        let SessionSecret { cookie, header } = &secret;
        for partial in [
            headers(&format!("{SESSION_COOKIE}={cookie}"), ""),
            headers("", header),
            headers(&format!("{SESSION_COOKIE}="), &format!("{cookie}{header}")),
        ] {
            assert!(sessions.find(&partial, START).is_none(), "{partial:?}");
        }
        assert!(sessions.find(&present(&secret), START) == Some(grant(1)));
        assert!(sessions.find(&present(&secret), START.plus(SESSION_TTL)).is_none());
        sessions.close(&present(&secret));
        assert!(sessions.find(&present(&secret), START).is_none());
    }

    #[test]
    fn flood_of_sessions_spares_other_grants() {
        let sessions = Sessions::default();
        let other = sessions.open(grant(1), START).unwrap();
        (0..2 * ENTRIES_MAX).for_each(|_| drop(sessions.open(grant(2), START)));
        assert_eq!(sessions.sessions.lock().0.len(), ENTRIES_MAX);
        assert!(sessions.find(&present(&other), START).is_some());
    }
}
