//! Gives a request that Tollgate has denied the response of a similar one. Its own line has only
//! the denial, but under another limit it would have run.

use std::hash::BuildHasher as _;
use std::time::Duration;

use foldhash::HashMap;
use tollgate_auth::reasons;

use super::entry::Entry;

/// The last response of each route, and of each caller on it.
#[derive(Default)]
pub(crate) struct LastResponses {
    by_hash: HashMap<u64, Response>,
    /// The requests that got one of them.
    pub(crate) lent: u64,
}

/// The parts of a line that depend on the upstream.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Response {
    pub(super) status: Option<u16>,
    pub(super) duration: Option<Duration>,
    pub(super) settled: Box<str>,
}

impl LastResponses {
    /// Remembers the response of a request that was served, or lends one to a denied request.
    pub(crate) fn apply(&mut self, entry: &mut Entry) {
        let Some(own) = entry.own.as_deref_mut() else { return };
        let name = entry.caller.as_ref().and_then(|it| it.client.as_ref().or(it.user.as_ref()));
        let (hasher, address) = (self.by_hash.hasher(), entry.peer.filter(|_| name.is_none()));
        let keys = [hasher.hash_one((&own.route, name, address)), hasher.hash_one(&own.route)];
        if own.denial_reason.is_none() {
            let (status, duration, settled) = (entry.status, entry.duration, own.settled.clone());
            let response = Response { status, duration, settled };
            self.by_hash.extend(keys.map(|key| (key, response.clone())));
        } else if let Some(response) = keys.iter().find_map(|key| self.by_hash.get(key)) {
            own.lent = Some(response.clone());
            self.lent += u64::from(own.denial_reason.as_deref() == Some(reasons::LIMIT.name()));
        }
    }
}
