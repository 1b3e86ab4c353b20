//! Conflicts of names, addresses and data that other nodes' calls reveal: logged once, and shown to
//! operators for a while.
//!
//! The refused node reports its own error. This is the report on the healthy side.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_proto::peer as message;

use crate::bootstrap::LocalNode;
use crate::events::{self, log};
use crate::meta::{MEMBERS_MAX, is_valid_name};

/// How long after its last occurrence a conflict is displayed and not logged again.
const RETENTION: Duration = Duration::from_secs(600);

/// Like [`RETENTION`], for a call that is repeated every five seconds or sooner while its cause
/// lasts. Outdated DNS causes a few calls that are meant for another node, too.
const REPEATED_RETENTION: Duration = Duration::from_secs(12);

/// Maximum reported address length; no node accepts a longer one.
const ADDRESS_CHARS_MAX: usize = 300;

/// Conflict messages and when each expires, capped at the member limit.
#[derive(Debug, Default)]
pub(super) struct IdentityConflicts(Mutex<BTreeMap<String, Monotonic>>);

impl IdentityConflicts {
    /// Records any conflict between `request` and the node `local`.
    pub(super) fn observe(
        &self,
        local: &LocalNode,
        request: &message::HelloRequest,
        now: Monotonic,
    ) {
        let Some(text) = detect_conflict(local, request) else { return };
        let is_misaddressed = request.expected_name != local.name;
        self.insert(text, now, if is_misaddressed { REPEATED_RETENTION } else { RETENTION });
    }

    /// Records why a node that keeps trying may not join.
    pub(super) fn report_refusal(&self, text: String, now: Monotonic) {
        self.insert(text, now, REPEATED_RETENTION);
    }

    fn insert(&self, text: String, now: Monotonic, retention: Duration) {
        let mut all = self.0.lock();
        all.retain(|_, expiry| now < *expiry);
        let expiry = now.plus(retention);
        if let Some(earlier) = all.get_mut(&text) {
            *earlier = expiry;
        } else if all.len() < MEMBERS_MAX {
            log!(events::PEER_COMPLAINS, "{text}");
            all.insert(text, expiry);
        }
    }

    /// The recent conflicts.
    pub(super) fn recent(&self, now: Monotonic) -> Vec<String> {
        let all = self.0.lock();
        let active = all.iter().filter(|(_, expiry)| now < **expiry);
        active.map(|(text, _)| text.clone()).collect()
    }
}

fn detect_conflict(local: &LocalNode, request: &message::HelloRequest) -> Option<String> {
    let (name, caller) = (&local.name, &request.name);
    if let Some(rival) = &request.rival {
        // Another node may now have an earlier incarnation's address.
        let is_rival = rival.name == *name && rival.id != local.id;
        let address = rival.address.chars().filter(|c| !c.is_control());
        let address: String = address.take(ADDRESS_CHARS_MAX).collect();
        return is_rival.then(|| {
            format!(
                "another process at {address} uses this node's name `{name}` and was \
                     rejected; stop or rename that process"
            )
        });
    }
    if caller == name && request.expected_name == *name && request.id != local.id {
        return Some(format!(
            "another process uses this node's name `{name}` and was rejected; stop or rename that \
             process"
        ));
    }
    (request.expected_name != *name
        && is_valid_name(caller)
        && is_valid_name(&request.expected_name))
    .then(|| {
        format!(
            "member `{caller}` expects member `{}` at this address, but this node is `{name}`; if \
             this persists, correct DNS or `cluster.members` on `{caller}`",
            request.expected_name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> LocalNode {
        let peers = ["a", "b"].map(|name| (name.to_owned(), format!("{name}:7600")));
        LocalNode { name: "b".to_owned(), id: 2, peers: peers.into(), stored_origin: None }
    }

    fn hello(name: &str, id: u64, expected_name: &str) -> message::HelloRequest {
        let (name, expected_name) = (name.to_owned(), expected_name.to_owned());
        message::HelloRequest { name, id, expected_name, ..message::HelloRequest::default() }
    }

    #[test]
    fn duplicate_node_name_is_reported() {
        let rival = |id| message::Member { id, name: "b".to_owned(), address: "c:1".to_owned() };
        let with_rival =
            |id| message::HelloRequest { rival: Some(rival(id)), ..hello("a", 1, "b") };
        assert!(detect_conflict(&own(), &with_rival(3)).unwrap().contains("c:1"));
        assert!(detect_conflict(&own(), &hello("b", 3, "b")).unwrap().contains("`b`"));
        assert!(detect_conflict(&own(), &hello("a", 1, "c")).unwrap().contains("`c`"));
        // This node itself, and correctly addressed callers.
        let elsewhere = message::HelloRequest { expected_name: "a".to_owned(), ..with_rival(2) };
        for fine in [with_rival(2), elsewhere, hello("b", 2, "b"), hello("a", 1, "b")] {
            assert_eq!(detect_conflict(&own(), &fine), None);
        }
    }

    #[test]
    fn conflicts_expire_and_are_bounded() {
        let (conflicts, request) = (IdentityConflicts::default(), hello("b", 3, "b"));
        let at = |seconds| Monotonic::default().plus(Duration::from_secs(seconds));
        conflicts.observe(&own(), &request, at(0));
        conflicts.observe(&own(), &request, at(300));
        assert_eq!(conflicts.recent(at(899)).len(), 1);
        assert!(conflicts.recent(at(900)).is_empty());
        for caller in 0..100 {
            conflicts.observe(&own(), &hello(&format!("x{caller}"), 1, "c"), at(900));
        }
        assert_eq!(conflicts.recent(at(900)).len(), MEMBERS_MAX);
        assert!(conflicts.recent(at(912)).is_empty(), "the callers found the right node");
    }
}
