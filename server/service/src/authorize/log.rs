//! The log of decisions: one line each, for whoever asks why somebody was refused.
//!
//! Nothing that a client shows of itself is in it, and no query: only its path, and what a provider says
//! of it.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_auth::{Asked, Judgement, Verdict};
use tollgate_config::authorization::DecisionLog;
use tollgate_core::limit::headers::{LEFT, POLICY};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::DecisionId;
use super::counting::Headers;
use crate::decide::Origin;

/// Characters that are logged of one text which somebody else chose.
const CHARS_MAX: usize = 256;

/// What begins another part of a target than its path: what stands there may be a secret
/// (`;jsessionid=…`, `?key=…`, `#access_token=…`).
const BEHIND_A_PATH: [char; 3] = [';', '?', '#'];

/// Denials logged in one second, at most: a flood of them must not be one of the log.
const DENIALS_A_SECOND: u64 = 100;

/// Those of one [`Origin`], at most: it leaves room for others.
const DENIALS_OF_ONE: u64 = DENIALS_A_SECOND / 2;

/// Places by which origins are counted. Those that fall on the same one share what one may have.
const PLACES: usize = 256;

/// What one API logs.
#[derive(Clone, Debug)]
pub(super) struct Log {
    api: &'static str,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    next: AtomicU64,
    denials: Lines,
    seeds: RandomState,
    by_origin: [Lines; PLACES],
    /// Denials without a line since the last one that has one.
    suppressed: AtomicU64,
}

/// Denials that were logged in one second: `second << 16 | count`.
#[derive(Debug, Default)]
struct Lines(AtomicU64);

impl Lines {
    /// Counts one more in this second, if there may be one more.
    fn take(&self, second: u64, most: u64) -> bool {
        let taken = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |last| {
            let count = if last >> 16 == second { last & 0xffff } else { 0 };
            (count < most).then_some(second << 16 | (count + 1))
        });
        taken.is_ok()
    }
}

impl Log {
    pub(super) fn new(api: &'static str) -> Self {
        // Without randomness ids begin at zero: they are names, no secrets.
        let next = getrandom::u64().unwrap_or_default();
        let shared = Shared {
            next: next.into(),
            denials: Lines::default(),
            seeds: RandomState::new(),
            by_origin: std::array::from_fn(|_| Lines::default()),
            suppressed: AtomicU64::new(0),
        };
        Self { api, shared: Arc::new(shared) }
    }

    /// An id that no other decision of this node has.
    pub(super) fn id(&self) -> DecisionId {
        DecisionId(self.shared.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Logs a decision, if it is one of those that are.
    pub(super) fn tell(
        &self,
        wanted: DecisionLog,
        now: Wall,
        id: DecisionId,
        asked: &Asked<'_>,
        verdict: &Verdict<'_>,
        headers: &Headers,
    ) {
        let is_shadowed =
            verdict.shadow.is_some_and(|judgement: Judgement| !judgement.is_allowed());
        let is_told = match (wanted, &verdict.outcome) {
            (DecisionLog::All, _) => true,
            (DecisionLog::Denied, Err(_)) => self.has_room(asked.source, now),
            (DecisionLog::Denied, Ok(_)) => is_shadowed && self.has_room(asked.source, now),
            (DecisionLog::None, _) => false,
        };
        if !is_told {
            return;
        }
        let suppressed = self.shared.suppressed.swap(0, Ordering::Relaxed);
        let denied = verdict.outcome.as_ref().err();
        let (result, reason) =
            denied.map_or(("allowed", ""), |denied| (denied.kind.word(), denied.reason));
        let token = denied.and_then(|denied| denied.token.as_ref());
        let path = asked.target.split(BEHIND_A_PATH).next().unwrap_or_default();
        let identity = verdict.identity.as_deref();
        tracing::info!(
            event = "decision",
            %id,
            api = self.api,
            result,
            reason,
            header = denied.and_then(|denied| denied.header.as_deref()).map(cut),
            // Which claim does not fit which setting.
            detail = token.map(|refused| refused.detail()).as_deref(),
            shadow_denied = is_shadowed,
            route = verdict.route.map(|route| &**route),
            method = cut(asked.method),
            host = cut(asked.host),
            path = cut(path),
            source = asked.source.map(tracing::field::display),
            suppressed = Some(suppressed).filter(|count| *count > 0),
            provider = identity.map(|identity| &*identity.provider),
            user = identity.and_then(|identity| identity.user.as_deref()).map(cut),
            client = identity.and_then(|identity| identity.client.as_deref()).map(cut),
            tier = identity.and_then(|identity| identity.tier.as_deref()).map(cut),
            // As the client is told.
            limits = value(headers, POLICY),
            left = value(headers, LEFT),
        );
    }

    /// Whether a denial has a line; counts it where it has none.
    fn has_room(&self, source: Option<IpAddr>, now: Wall) -> bool {
        let (shared, second) = (&self.shared, now.as_nanos() / NANOS_PER_SECOND);
        let place = (shared.seeds.hash_one(source.map(Origin::from)) % PLACES as u64) as usize;
        let of_one = shared.by_origin.get(place);
        let has_room = of_one.is_none_or(|lines| lines.take(second, DENIALS_OF_ONE))
            && shared.denials.take(second, DENIALS_A_SECOND);
        if !has_room {
            shared.suppressed.fetch_add(1, Ordering::Relaxed);
        }
        has_room
    }
}

fn value<'a>(headers: &'a Headers, wanted: &str) -> Option<&'a str> {
    headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| &**value)
}

/// The beginning of a text.
fn cut(text: &str) -> &str {
    let end = text.char_indices().nth(CHARS_MAX).map_or(text.len(), |(end, _)| end);
    &text[..end]
}

#[cfg(test)]
mod tests {
    use tollgate_auth::{Denied, Kind};
    use tollgate_testing::logs::logged;

    use super::*;
    use crate::authorize::unjudged;

    #[test]
    fn a_denial_names_its_address_and_how_many_went_before() {
        let log = Log::new("tested");
        let source = Some(IpAddr::from([192, 0, 2, 1]));
        let asked = Asked { method: "GET", target: "/x?key=hidden", source, ..Asked::default() };
        let verdict = unjudged(Denied::new(Kind::Unauthenticated, "unknown_key"));
        let deny = |second: u64| {
            let now = Wall::from_nanos(second * NANOS_PER_SECOND);
            log.tell(DecisionLog::Denied, now, log.id(), &asked, &verdict, &Vec::new());
        };
        let ((), lines) = logged(|| {
            (0..60).for_each(|_| deny(1));
            deny(2);
        });
        assert_eq!(lines.len(), 51);
        assert!(lines.iter().all(|line| line["source"] == "192.0.2.1"), "{}", lines[0]);
        assert!(lines[0].get("suppressed").is_none(), "{}", lines[0]);
        assert_eq!(lines[50]["suppressed"], 10);
        assert!(!format!("{lines:?}").contains("hidden"));
    }

    #[test]
    fn denials_of_one_address_leave_room_for_others() {
        let log = Log::new("tested");
        let now = Wall::from_nanos(5 * NANOS_PER_SECOND);
        let one = |last: u8| Some(IpAddr::from([192, 0, 2, last]));
        let lines = |source| (0..1_000).filter(|_| log.has_room(source, now)).count();
        assert_eq!(lines(one(1)) as u64, DENIALS_OF_ONE);
        // Some other has room, wherever it falls, and all of them no more than there is.
        let others: usize = (2..=50).map(|last| lines(one(last))).sum();
        assert_eq!(others as u64, DENIALS_A_SECOND - DENIALS_OF_ONE);
        let suppressed = log.shared.suppressed.load(Ordering::Relaxed);
        assert_eq!(suppressed, 50 * 1_000 - DENIALS_A_SECOND);
        let later = Wall::from_nanos(6 * NANOS_PER_SECOND);
        assert!(log.has_room(one(1), later));
    }

    #[test]
    fn denials_of_an_ipv6_network_share_its_lines() {
        let log = Log::new("tested");
        let now = Wall::from_nanos(5 * NANOS_PER_SECOND);
        let address = |last: u16| Some(IpAddr::from([0x2001, 0xdb8, 1, 2, 0, 0, 0, last]));
        let lines = (0..1_000_u16).filter(|last| log.has_room(address(*last), now)).count();
        assert_eq!(lines as u64, DENIALS_OF_ONE);
    }
}
