//! Authorization in an agent, which has only the API keys and revocations that it has fetched.

use tollgate_auth::reasons;
use tollgate_auth::{AuthRequest, AuthVerdict, Authorized, Authorizer, Denial, SetCookies};
use tollgate_core::time::Monotonic;
use tollgate_registry::RecordCache;

use super::{AuthzService, screening};
use crate::ledger::NodeClient;

/// Evaluations of one request. An imported key takes two fetches, and a token beside it one more.
const ROUNDS_MAX: usize = 5;

impl AuthzService {
    /// Evaluates a request until no lookup misses the cache. A verdict that lacked a record never
    /// admits an authenticated caller, because a missing revocation would read as none.
    pub(super) async fn authorize_cached<'a>(
        &self,
        nodes: &NodeClient,
        routes: &'a Authorizer,
        newest: &'a Authorizer,
        request: &'a AuthRequest<'a>,
        deadline: Option<Monotonic>,
    ) -> AuthVerdict<'a> {
        // A later round finds a service's answer in the cache, which keeps no cookies.
        let mut cookies = SetCookies::default();
        for _ in 0..ROUNDS_MAX {
            let evaluation =
                routes.authorize_with(newest, request, self.decider.ledger().time_range());
            let (mut verdict, missing) = RecordCache::track_misses(evaluation).await;
            cookies.merge(std::mem::take(&mut verdict.cookies));
            if !missing.records.is_empty() {
                let fetched = nodes.read_records(&missing, nodes.timeout(deadline)).await;
                let cache = self.registry.as_ref().and_then(|it| it.record_cache());
                if let Some((response, cache)) = fetched.ok().zip(cache) {
                    cache.store(&missing, &response);
                    continue;
                }
                // An anonymous request has lost whatever may be an API key, and needs no record.
                let has_passed = verdict.outcome.is_ok() || screening::has_passed(&verdict);
                if !has_passed || !verdict.identity.as_ref().is_some_and(|it| it.is_anonymous) {
                    break;
                }
            }
            let lacks_blocks = self.registry.as_ref().is_some_and(|it| !it.blocks().is_loaded());
            if lacks_blocks && verdict.outcome.as_ref().is_ok_and(|it| !is_open(it)) {
                verdict.deny(Denial::new(reasons::NO_NODE));
            }
            return AuthVerdict { cookies, ..verdict };
        }
        AuthVerdict { cookies, ..AuthVerdict::denied(Denial::new(reasons::NO_NODE)) }
    }
}

/// Whether a request may pass without any record, as at a standalone edge without its nodes.
pub(super) fn is_open(allowed: &Authorized<'_>) -> bool {
    allowed.fails_open() && allowed.identity().is_anonymous
}
