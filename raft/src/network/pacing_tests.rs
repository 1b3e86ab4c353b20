//! Tests of which requests wait, and for how long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::stream::{self, BoxStream};
use openraft::entry::RaftEntry as _;
use tokio::sync::mpsc;
use tokio::time::advance;

use super::*;
use crate::network::Peer;
use crate::network::followers::Followers;
use crate::network::wire_tests::peers;
use crate::types::{Entry, Member, Membership, RaftVote, log_id};

const MS: Duration = Duration::from_millis(1);

/// The followers of leader 1 in these configurations.
fn followers(configs: &[&[u64]]) -> Arc<Followers> {
    let configs = configs.iter().map(|voters| BTreeSet::from_iter(voters.iter().copied()));
    let nodes: BTreeMap<_, _> = (1..=5).map(|id| (id, Member::default())).collect();
    let members = openraft::Membership::new(configs.collect(), nodes).unwrap();
    let members = Membership::new(Some(log_id(1, 0)), members);
    Followers::new(1, Arc::default(), Box::new(move || members.clone()))
}

/// A follower that takes this long to acknowledge.
fn join(all: &Arc<Followers>, id: u64, time: Duration) -> Follower {
    let peer: Arc<Peer> = peers(1).named("peer", "peer:1");
    (0..100).for_each(|_| peer.record_ack_time(time));
    let follower = all.follower(id);
    follower.on_acked(&peer, None);
    follower
}

struct Fixture {
    sender: mpsc::Sender<Request>,
    paced: Paced<BoxStream<'static, Request>>,
    last: u64,
}

impl Fixture {
    fn new(follower: Option<Follower>) -> Self {
        let (sender, mut receiver) = mpsc::channel(8);
        let input = stream::poll_fn(move |cx| receiver.poll_recv(cx)).boxed();
        Self { sender, paced: Paced::new(input, follower), last: 0 }
    }

    /// Offers more entries and a commit, and polls.
    fn offer(&mut self, entries: u64, commit: u64) -> Option<(Vec<u64>, u64)> {
        let request = Request {
            vote: RaftVote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, self.last)),
            entries: (1..=entries).map(|n| Entry::new_blank(log_id(1, self.last + n))).collect(),
            leader_commit: Some(log_id(1, commit)),
        };
        self.last += entries;
        self.sender.try_send(request).unwrap();
        self.poll()
    }

    /// The entries and the commit of the request that leaves now.
    fn poll(&mut self) -> Option<(Vec<u64>, u64)> {
        let request = self.paced.next().now_or_never()??;
        let indexes: Vec<_> = request.entries.iter().map(|entry| entry.log_id.index).collect();
        assert!(indexes.first().is_none_or(|it| *it == request.prev_log_id.unwrap().index + 1));
        Some((indexes, request.leader_commit.unwrap().index))
    }
}

fn needed() -> Fixture {
    Fixture::new(Some(join(&followers(&[&[1, 2, 3]]), 2, MS)))
}

#[tokio::test(start_paused = true)]
async fn entries_leave_at_once_and_commits_once_a_period() {
    let mut stream = needed();
    assert_eq!(stream.offer(1, 0), Some((vec![1], 0)));
    assert_eq!(stream.offer(0, 1), None);
    assert_eq!(stream.offer(1, 1), Some((vec![2], 0)));
    advance(PERIOD).await;
    assert_eq!(stream.offer(1, 2), Some((vec![3], 2)));
    // Another follower has acknowledged this one, so no request follows it.
    assert_eq!(stream.offer(1, 4), Some((vec![4], 4)));
}

#[tokio::test(start_paused = true)]
async fn later_commits_keep_first_deadline() {
    let mut stream = needed();
    for commit in 1..=5 {
        assert_eq!(stream.offer(0, commit), None);
        advance(PERIOD / 5).await;
    }
    assert_eq!(stream.poll(), Some((vec![], 5)));
}

#[tokio::test(start_paused = true)]
async fn last_commit_is_not_lost() {
    let mut stream = needed();
    assert_eq!(stream.offer(0, 1), None);
    stream.sender = mpsc::channel(1).0;
    assert_eq!(stream.poll(), Some((vec![], 1)));
}

#[tokio::test(start_paused = true)]
async fn commits_of_records_never_wait() {
    assert_eq!(Fixture::new(None).offer(0, 1), Some((vec![], 1)));
}

#[tokio::test(start_paused = true)]
async fn spare_follower_gets_one_request_a_period() {
    let all = followers(&[&[1, 2, 3]]);
    let (_needed, mut spare) = (join(&all, 3, MS), Fixture::new(Some(join(&all, 2, MS * 2))));
    assert_eq!((spare.offer(1, 0), spare.offer(2, 3)), (None, None));
    advance(PERIOD).await;
    assert_eq!(spare.poll(), Some((vec![1, 2, 3], 3)));
}

#[tokio::test(start_paused = true)]
async fn late_or_lost_follower_is_replaced() {
    let all = followers(&[&[1, 2, 3]]);
    let (fast, slow) = (join(&all, 2, MS), join(&all, 3, MS * 2));
    assert_eq!([&fast, &slow].map(|it| it.period().is_spare), [false, true]);
    fast.on_sent(timing::now());
    advance(PERIOD).await;
    assert_eq!([&fast, &slow].map(|it| it.period().is_spare), [true, false]);
    drop(slow);
    assert!(!fast.period().is_spare);
}

#[tokio::test(start_paused = true)]
async fn every_configuration_keeps_a_prompt_majority() {
    for (configs, millis, expected) in [
        (&[&[1, 2, 3, 4, 5][..]][..], [4, 3, 2, 1], &[2, 3][..]),
        // Learners do not count.
        (&[&[1, 4, 5]], [1, 2, 3, 4], &[5]),
        (&[&[1, 2, 3], &[3, 4, 5]], [1, 2, 3, 4], &[5]),
        // At a distance, a lost packet must not add to a round trip.
        (&[&[1, 2, 3, 4, 5]], [1, 10, 10, 10], &[]),
    ] {
        let all = followers(configs);
        let joined: Vec<_> =
            (2..).zip(millis).map(|(id, it)| (id, join(&all, id, MS * it))).collect();
        let spare = joined.iter().filter(|(_, it)| it.period().is_spare).map(|(id, _)| *id);
        assert_eq!(spare.collect::<Vec<_>>(), expected, "{configs:?}");
    }
}
