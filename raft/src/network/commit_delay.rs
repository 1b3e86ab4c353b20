//! Lets a commit travel with the next entries.
//!
//! openraft follows every commit with a request that only announces it, which doubles the messages.
//! Such a request waits a moment here, since the next one with entries announces the commit too.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{Stream, StreamExt as _};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Sleep, sleep};

use crate::meta::META_GROUP;
use crate::types::TypeConfig;

/// How long a commit of counters waits for entries. No caller waits for that: a follower only
/// applies it later.
const DELAY: Duration = Duration::from_millis(3);

type Request = AppendEntriesRequest<TypeConfig>;

/// A group's requests to one follower, without the commits that a later request replaces.
pub(super) struct CommitDelay<S> {
    /// `None` once the stream has ended.
    input: Option<S>,
    /// When `commit` is due; `None` if commits are not delayed.
    timer: Option<Pin<Box<Sleep>>>,
    /// A request without entries that is not sent yet.
    commit: Option<Request>,
}

impl<S> CommitDelay<S> {
    pub(super) fn new(input: S, group: u32) -> Self {
        // Records, such as revocations, take effect on every node at once.
        let timer = (group != META_GROUP).then(|| Box::pin(sleep(DELAY)));
        Self { input: Some(input), timer, commit: None }
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for CommitDelay<S> {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        let this = self.get_mut();
        while let Some(input) = &mut this.input {
            match (input.poll_next_unpin(cx), &mut this.timer) {
                (Poll::Ready(Some(request)), Some(timer)) if request.entries.is_empty() => {
                    if this.commit.replace(request).is_none() {
                        timer.as_mut().reset(sleep(DELAY).deadline());
                    }
                }
                (Poll::Ready(Some(request)), _) => {
                    this.commit = None;
                    return Poll::Ready(Some(request));
                }
                (Poll::Ready(None), _) => this.input = None,
                (Poll::Pending, Some(timer)) if this.commit.is_some() => {
                    return timer.as_mut().poll(cx).map(|()| this.commit.take());
                }
                (Poll::Pending, _) => return Poll::Pending,
            }
        }
        Poll::Ready(this.commit.take())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, stream};
    use openraft::entry::RaftEntry as _;
    use tokio::sync::mpsc;

    use super::*;
    use crate::types::{Entry, RaftVote, log_id};

    /// Announces a commit up to this index, with so many entries.
    fn request(commit: u64, entries: u64) -> Request {
        Request {
            vote: RaftVote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, commit)),
            entries: (1..=entries).map(|n| Entry::new_blank(log_id(1, commit + n))).collect(),
            leader_commit: Some(log_id(1, commit)),
        }
    }

    fn start(group: u32) -> (mpsc::Sender<Request>, impl Stream<Item = u64> + Unpin) {
        let (sender, mut receiver) = mpsc::channel(8);
        let delayed = CommitDelay::new(stream::poll_fn(move |cx| receiver.poll_recv(cx)), group);
        (sender, delayed.map(|request| request.leader_commit.unwrap().index))
    }

    #[tokio::test(start_paused = true)]
    async fn entries_replace_a_waiting_commit() {
        let (sender, mut commits) = start(1);
        sender.try_send(request(1, 0)).unwrap();
        assert_eq!(commits.next().now_or_never(), None);
        sender.try_send(request(2, 1)).unwrap();
        assert_eq!(commits.next().now_or_never(), Some(Some(2)));
        drop(sender);
        assert_eq!(commits.next().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn later_commits_keep_first_deadline() {
        let (sender, mut commits) = start(1);
        for commit in 1..=3 {
            sender.try_send(request(commit, 0)).unwrap();
            assert_eq!(commits.next().now_or_never(), None);
            tokio::time::advance(DELAY / 3).await;
        }
        assert_eq!(commits.next().now_or_never(), Some(Some(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn last_commit_is_not_lost() {
        let (sender, commits) = start(1);
        sender.try_send(request(1, 0)).unwrap();
        drop(sender);
        assert_eq!(commits.collect::<Vec<_>>().now_or_never(), Some(vec![1]));
    }

    #[tokio::test(start_paused = true)]
    async fn commits_of_records_never_wait() {
        let (sender, mut commits) = start(META_GROUP);
        sender.try_send(request(1, 0)).unwrap();
        assert_eq!(commits.next().now_or_never(), Some(Some(1)));
    }
}
