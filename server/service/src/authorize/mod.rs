//! May this request go on? The question of Envoy's ext_authz and of forward-auth, whatever its wire.
//!
//! `envoy/` and `forward.rs` read what a proxy tells and write down the verdict; this decides, counts
//! and logs. Every answer comes from a [`Verdict`]: nothing else says that somebody may.

mod apart;
#[cfg(test)]
mod attacks_tests;
mod build;
mod counting;
mod envoy;
mod forward;
mod guesses;
mod log;
mod over_http;
#[cfg(test)]
mod path_tests;
mod sources;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{Asked, Authorizer, Charged, Denied, Kind, Verdict};
use tollgate_config::authorization::{DecisionLog, OnRouteMismatch, WrongKeysMax};
use tollgate_config::{Issuing, Rollout};
use tollgate_core::limit::headers::RETRY_AFTER;
use tollgate_core::time::Monotonic;
use tollgate_edge::Table;
use tollgate_telemetry::metrics::Authorizations;

use self::apart::Judging;
pub use self::apart::{EDGE_KEY, IDENTITY_KEY, ROUTE_HASH_KEY};
pub use self::build::authorization;
pub use self::counting::Met;
use self::counting::{Counted, Headers, Limits};
pub use self::envoy::{FIRST_KEY, identity_of};
pub(crate) use self::envoy::{asked as asked_by_envoy, denied as envoy_denial, response};
pub(crate) use self::forward::Form;
pub use self::guesses::Guesses;
use self::guesses::{Late, Patience};
use self::log::Log;
pub use self::over_http::OverHttp;
use self::over_http::Sends;
pub use self::sources::Sources;
use crate::decide::{Active, Decider};

/// What judges requests at the moment. Without a configuration nobody may do anything.
#[derive(Default)]
pub struct Authorization {
    /// The routes, and who vouches for clients.
    pub authorizer: Authorizer,
    /// The same routes, with where the edge sends their requests.
    pub table: Arc<Table>,
    /// What the configuration says of each route, as a digest, by its id.
    pub hashes: HashMap<Arc<str>, Arc<str>>,
    /// Limits of every request, charged before anybody looks at what it shows.
    pub before: Box<[Charged]>,
    /// Limits of credentials that do not count.
    pub failed: Box<[Charged]>,
    /// All that requests can be charged against.
    pub named: Box<[Charged]>,
    /// Those that count each client or user by itself, and so may have numbers of their own.
    pub personal: Box<[Charged]>,
    /// Tiers that have numbers; sorted.
    pub tiers: Arc<[Box<str>]>,
    /// How API keys are made.
    pub issuing: Issuing,
    /// How old may be what is known of API keys and revocations; nothing: whatever it is.
    pub staleness_max: Option<Duration>,
    /// Who has shown wrong ones, and how many an address may show before it is slowed; nothing: any number.
    pub wrong_keys: Option<(Arc<Guesses>, WrongKeysMax)>,
    /// What becomes of requests on a route of which an edge apart has a version that is not known here.
    pub on_route_mismatch: OnRouteMismatch,
    /// Which decisions are logged.
    pub log: DecisionLog,
    /// New versions of services that may take over.
    pub rollouts: Arc<[Rollout]>,
}

impl Authorization {
    /// Whether the route of this name has this hash.
    pub(crate) fn has_route(&self, route: &str, hash: &str) -> bool {
        self.hashes.get(route).is_some_and(|own| **own == *hash)
    }

    /// Whether `other` says the same of each of these routes.
    pub(crate) fn routes_are_in(&self, other: &Self) -> bool {
        self.hashes.iter().all(|(route, hash)| other.has_route(route, hash))
    }

    /// How many routes there are.
    pub(crate) fn route_count(&self) -> usize {
        self.hashes.len()
    }

    /// The limit of this name, as a route charges it; as it is everywhere, where the route does not.
    fn limit(&self, name: &str, route: &str) -> Option<&Charged> {
        let all = self.authorizer.limits(route).iter().chain(&self.named);
        all.into_iter().find(|limit| *limit.name == *name)
    }
}

/// A request that was judged, and what its client is told beside the verdict.
pub struct Answered<'a> {
    /// Whether the request is allowed or denied.
    pub verdict: Verdict<'a>,
    /// What is left of its limits.
    pub headers: Headers,
    pub(crate) id: DecisionId,
}

/// Without what it is made of: keys are among it.
impl std::fmt::Debug for Authorization {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authorization").field("log", &self.log).finish_non_exhaustive()
    }
}

/// Authorizes requests by what decides at the moment.
#[derive(Clone)]
pub struct Authorize {
    decider: Arc<Decider>,
    counted: Authorizations,
    log: Log,
    /// What whoever asks sends on as it came.
    sends: Sends,
    /// How long a denial may be held back.
    patience: Patience,
}

/// Names one decision, in the log and in what proxies are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecisionId(u64);

impl std::fmt::Display for DecisionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.to_text())
    }
}

impl DecisionId {
    /// Sixteen hexadecimal digits, without the cost of formatting.
    fn to_text(self) -> String {
        let digit = |at: u32| char::from_digit((self.0 >> (60 - 4 * at)) as u32 & 0xf, 16);
        let mut text = String::with_capacity(16);
        text.extend((0..16).filter_map(digit));
        text
    }
}

impl Authorize {
    /// One that counts its answers under `api`.
    pub fn new(decider: Arc<Decider>, api: &'static str) -> Self {
        let (counted, log) = (Authorizations::of(api), Log::new(api));
        Self { decider, counted, log, sends: Sends::Nothing, patience: Patience::ToDeadline }
    }

    /// For whoever refuses a request, or goes on waiting, as long as there is no answer.
    pub fn patient(self) -> Self {
        Self { patience: Patience::Enough, ..self }
    }

    /// For proxies that cannot take away everything that they are told to.
    fn sending(self, sends: Sends) -> Self {
        Self { sends, ..self }
    }

    /// What decides now, for an edge of this process: see [`Self::judge_by`].
    pub fn snapshot(&self) -> Arc<Active> {
        self.decider.snapshot()
    }

    /// Judges a request that a proxy asks about, and has `then` write the answer down. Its limits are charged, until
    /// `deadline` at the latest where they are kept by a cluster.
    pub(crate) async fn judge<R>(
        &self,
        asked: &Asked<'_>,
        deadline: Option<Monotonic>,
        then: impl FnOnce(Answered<'_>) -> R,
    ) -> R {
        let (answer, late) = {
            let active = self.decider.active();
            let judging = self.judging(&active, asked);
            self.judged(&active, judging, asked, deadline, then).await
        };
        given(answer, late).await
    }

    /// The same for a request that is forwarded by the routes of `active`.
    pub async fn judge_by<R>(
        &self,
        active: &Active,
        asked: &Asked<'_>,
        then: impl FnOnce(Answered<'_>) -> R,
    ) -> R {
        let (answer, late) = self.judged(active, Judging::Newest, asked, None, then).await;
        given(answer, late).await
    }

    async fn judged<R>(
        &self,
        active: &Active,
        judging: Judging,
        asked: &Asked<'_>,
        deadline: Option<Monotonic>,
        then: impl FnOnce(Answered<'_>) -> R,
    ) -> (R, Option<Late>) {
        let (now, earlier) = (self.decider.clock().wall(), judging.earlier());
        let limits = Limits { decider: &self.decider, active, earlier, asked, deadline };
        let (mut verdict, mut headers) = match (limits.before().await, judging.refused()) {
            (Some(Counted { headers, denied: Some(denied), .. }), _) => (unjudged(denied), headers),
            (_, Some(denied)) => (unjudged(denied), vec![("Retry-After", "1".to_owned())]),
            _ => {
                let newest = &active.authorization.authorizer;
                let routes = earlier.map_or(newest, |earlier| &earlier.authorization.authorizer);
                let verdict = routes.judge_with(newest, asked, now).await;
                limits.after(self.sends.judge(asked, verdict)).await
            }
        };
        let late = self.slow(&active.authorization, asked, deadline, &mut verdict, &mut headers);
        let id = self.log.id();
        self.counted.count(&verdict);
        self.log.tell(active.authorization.log, now, id, asked, &verdict, &headers);
        (then(Answered { verdict, headers, id }), late)
    }

    /// Refuses a wrong API key in another way if its address has shown too many, and says whether the answer is to
    /// come late. It touches nothing else.
    fn slow(
        &self,
        authorization: &Authorization,
        asked: &Asked<'_>,
        deadline: Option<Monotonic>,
        verdict: &mut Verdict<'_>,
        headers: &mut Headers,
    ) -> Option<Late> {
        let denied = verdict.outcome.as_mut().err().filter(|denied| denied.is_wrong_key)?;
        let (guesses, most) = authorization.wrong_keys.as_ref()?;
        let now = self.decider.clock().monotonic();
        let wait = guesses.count(asked.source, *most, now)?;
        self.counted.count_slowed();
        denied.kind = Kind::Limited;
        denied.challenges.clear();
        headers.push((RETRY_AFTER, wait.as_secs().saturating_add(1).to_string()));
        guesses.delay(self.patience, deadline, now)
    }

    /// Counts a request that nothing could be made of, and gives the denial.
    pub(crate) fn unreadable(&self, reason: &'static str) -> Denied {
        self.counted.count_denied(Kind::Invalid);
        Denied::new(Kind::Invalid, reason)
    }
}

/// The answer, when it is its time. By then nothing of the configuration is held.
async fn given<R>(answer: R, late: Option<Late>) -> R {
    if let Some(late) = late {
        // In a place of its own: hardly any request has one.
        Box::pin(late.wait()).await;
    }
    answer
}

/// What becomes of a request that nobody has looked at.
const fn unjudged(denied: Denied) -> Verdict<'static> {
    Verdict { route: None, identity: None, shadow: None, outcome: Err(denied) }
}
