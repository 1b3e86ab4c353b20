//! How far the logs of other starts surely were, as one member knows it: a start that comes back with less
//! was given an old copy of its folder.
//!
//! A leader hears it from its followers with every entry. How far its own log is, it says when it is asked:
//! it sends entries while they are on their way to its own disk.

use std::time::Duration;

use super::resident::Resident;
use crate::birth;

/// Between two rounds of asking.
const ASK_PERIOD: Duration = Duration::from_secs(1);

/// Asks the others how far the logs are that they lead, as long as this node is a member.
pub(super) async fn keep_seen(resident: &Resident) {
    while let Some(running) = resident.running() {
        let heard = birth::hello(&resident.peers, &resident.own()).await;
        resident.note_members(&running, heard.values());
        for answer in heard.values().filter(|answer| answer.cluster == Some(running.cluster)) {
            for group in &running.groups {
                if let Some(last) = answer.own.get(&group.id()) {
                    group.note_log(answer.id, *last);
                }
            }
        }
        tokio::time::sleep(ASK_PERIOD).await;
    }
}
