//! Finds out, again and again, whether this node has all of group 0: whoever decides by what that keeps
//! may want to refuse when it is out of date.
//!
//! A heartbeat does not tell: it may have been on its way for long, or come from a leader that nobody
//! else follows any more. So the leader is asked. It answers how far its group is, and how long ago a
//! majority followed it, before which nobody else can have committed anything.

use std::time::Duration;

use super::resident::Resident;
use super::running::{Fresh, Running};
use crate::birth;
use crate::group::Group;
use crate::progress::Led;

/// Between two looks.
const LOOK_PERIOD: Duration = Duration::from_millis(250);

/// Longest wait for an answer, and then for the entries that it tells of.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Looks as long as this node is a member.
pub(super) async fn keep_fresh(resident: &Resident) {
    while let Some(running) = resident.running() {
        if let Some(fresh) = look(resident, &running).await {
            *running.fresh.lock() = Some(fresh);
        }
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}

async fn look(resident: &Resident, running: &Running) -> Option<Fresh> {
    let meta = running.groups.first()?;
    let asked = resident.clock.monotonic();
    let Led { committed, elapsed: before } = match meta.leader()? {
        (leader, _) if leader == running.id => meta.led()?,
        (leader, _) => {
            let spec = running.roster.spec();
            let member = spec.member(leader)?;
            let own = resident.own();
            let answer = birth::hello_one(
                &resident.peers,
                &own,
                member.name.as_str(),
                member.address.as_str(),
                None,
            );
            let answer = tokio::time::timeout(TIMEOUT, answer).await.ok()?.ok()?;
            resident.note_members(running, [&answer]);
            answer.led.filter(|_| answer.id == leader)?
        }
    };
    has_index(meta, committed.index).await.then_some(Fresh { asked, before })
}

/// Waits until this node has applied an entry; false if that takes too long.
pub(super) async fn has_index(group: &Group, index: u64) -> bool {
    let waiting = group.raft().wait(Some(TIMEOUT));
    waiting.applied_index_at_least(Some(index), "an entry of group 0").await.is_ok()
}
