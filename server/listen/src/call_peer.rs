//! The current call's peer address as a task-local, for logs and `lease_from`.
//!
//! Connections set it once, so no handler can forget to pass it on. No verdict depends on it.

use std::future::Future;

use tollgate_runtime::stream::Peer;

tokio::task_local! {
    static SOURCE: Peer;
}

/// Runs a call from `peer`.
pub fn scope<F: Future>(peer: Peer, call: F) -> impl Future<Output = F::Output> {
    SOURCE.scope(peer, call)
}

/// Runs one synchronous step of such a call.
pub fn sync_scope<T>(peer: Option<Peer>, step: impl FnOnce() -> T) -> T {
    match peer {
        Some(peer) => SOURCE.sync_scope(peer, step),
        None => step(),
    }
}

/// The current call's peer; `None` outside a connection.
pub fn current() -> Option<Peer> {
    SOURCE.try_with(|peer| *peer).ok()
}

#[cfg(test)]
mod tests {
    use tollgate_testing::block_on::BlockOn as _;

    use super::*;

    #[test]
    fn peer_is_scoped_to_one_call() {
        let peer = Peer::Address(([192, 0, 2, 1], 9).into());
        assert_eq!(scope(peer, async { current() }).block_on(), Some(peer));
        assert_eq!(sync_scope(Some(peer), current), Some(peer));
        assert_eq!((current(), sync_scope(None, current)), (None, None));
    }
}
