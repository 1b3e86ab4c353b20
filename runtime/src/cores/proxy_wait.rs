//! Lets a trusted proxy wait for a connection, instead of refusing it.
//!
//! Its connections carry many clients, and a refusal would hit any of them. One client can keep only a
//! share of them busy for long, but a burst of its requests can fill the rest for a moment. Meanwhile,
//! the kernel's queue holds the new ones.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::sleep;

use crate::stream::Peer;

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Polls after which the listener counts as full for good. Every other peer waits meanwhile.
const POLLS_MAX: u32 = 250;

/// Says whether a peer is a trusted proxy.
pub type IsProxy = Box<dyn Fn(Peer) -> bool + Send + Sync>;

/// The waits of one listener.
#[derive(Default)]
pub(super) struct ProxyWait {
    pub(super) is_proxy: OnceLock<IsProxy>,
    /// Whether a wait was in vain, and no proxy has found room since.
    is_full: AtomicBool,
}

impl ProxyWait {
    /// Returns once there is room, or at once if waiting is of no use.
    pub(super) async fn wait(&self, peer: Peer, has_room: impl Fn() -> bool) {
        if !self.is_proxy.get().is_some_and(|is_proxy| is_proxy(peer)) {
            return;
        }
        let mut polls = if self.is_full.load(Relaxed) { 0 } else { POLLS_MAX };
        while !has_room() {
            if polls == 0 {
                return self.is_full.store(true, Relaxed);
            }
            polls -= 1;
            sleep(POLL_INTERVAL).await;
        }
        self.is_full.store(false, Relaxed);
    }
}

tollgate_core::partial_debug!(ProxyWait { is_full, .. });

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_proxies_wait_and_only_while_it_helps() {
        let waits = ProxyWait::default();
        waits.is_proxy.get_or_init(|| Box::new(|peer| matches!(peer, Peer::Local)));
        let looks = async |peer, room_at| {
            let looks = Cell::new(0);
            waits.wait(peer, || looks.replace(looks.get() + 1) >= room_at).await;
            looks.get()
        };
        assert_eq!(looks(Peer::Address(([192, 0, 2, 1], 1).into()), 9).await, 0);
        assert_eq!(looks(Peer::Local, 9).await, 10);
        assert_eq!(looks(Peer::Local, u32::MAX).await, POLLS_MAX + 1);
        assert_eq!(looks(Peer::Local, 9).await, 1);
        assert_eq!(looks(Peer::Local, 0).await, 1);
        assert_eq!(looks(Peer::Local, 9).await, 10);
    }
}
