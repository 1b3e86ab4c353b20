//! Where the call comes from that is being answered, for the log: who was refused, and who wrote.
//!
//! Connections say it once; it goes with the call, beside its arguments, so that no verb can forget to
//! hand it on. Nothing is decided by it.

use std::future::Future;

use tollgate_runtime::stream::Peer;

tokio::task_local! {
    static SOURCE: Peer;
}

/// Answers a call that comes from `peer`.
pub fn answering<F: Future>(peer: Peer, answer: F) -> impl Future<Output = F::Output> {
    SOURCE.scope(peer, answer)
}

/// Takes one step of such an answer.
pub fn within<T>(peer: Option<Peer>, step: impl FnOnce() -> T) -> T {
    match peer {
        Some(peer) => SOURCE.sync_scope(peer, step),
        None => step(),
    }
}

/// Where the call comes from; nothing for one that no connection brought.
pub fn current() -> Option<Peer> {
    SOURCE.try_with(|peer| *peer).ok()
}

#[cfg(test)]
mod tests {
    use tollgate_testing::done::Done as _;

    use super::*;

    #[test]
    fn a_call_knows_its_source_and_the_next_one_does_not() {
        let peer = Peer::Address(([192, 0, 2, 1], 9).into());
        assert_eq!(answering(peer, async { current() }).done(), Some(peer));
        assert_eq!(within(Some(peer), current), Some(peer));
        assert_eq!((current(), within(None, current)), (None, None));
    }
}
