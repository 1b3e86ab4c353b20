//! Aborts the task of a request whose access was withdrawn.
//!
//! That ends it in any state, even if its client does not read, through the destructors that run
//! when a client leaves. Those take a client's departure as a sign of a slow upstream, so they must
//! be able to tell the two apart.

use std::cell::RefCell;
use std::collections::HashSet;

use tokio::task::{self, AbortHandle};

thread_local! {
    /// The tasks of this core that the latest recheck has aborted.
    static ABORTED: RefCell<HashSet<task::Id>> = RefCell::default();
}

/// Aborts a task of this core.
pub(crate) fn abort(task: &AbortHandle) {
    ABORTED.with_borrow_mut(|all| all.insert(task.id()));
    task.abort();
}

/// Whether the calling destructor runs because of [`abort`].
#[cold]
pub(crate) fn is_cut_off() -> bool {
    task::try_id().is_some_and(|id| ABORTED.with_borrow(|all| all.contains(&id)))
}

/// Forgets the aborted tasks, once they are gone.
pub(crate) fn forget_aborted() {
    ABORTED.take();
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use tokio::task::JoinSet;

    use super::*;

    struct Reporter(Sender<bool>);

    impl Drop for Reporter {
        fn drop(&mut self) {
            self.0.send(is_cut_off()).unwrap();
        }
    }

    #[tokio::test]
    async fn destructor_knows_why_it_runs() {
        for (end, expected) in [(abort as fn(&AbortHandle), true), (AbortHandle::abort, false)] {
            let (sender, receiver) = channel();
            let reporter = Reporter(sender);
            let mut tasks = JoinSet::new();
            end(&tasks.spawn(async move {
                let _reporter = reporter;
                std::future::pending::<()>().await;
            }));
            tasks.join_next().await;
            assert_eq!(receiver.try_recv(), Ok(expected));
        }
    }
}
