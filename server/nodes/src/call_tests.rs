//! The choice of nodes and the rules of a call, with scripted nodes and paused time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, Sleep, sleep};
use tollgate_core::time::{Clock, Monotonic, Wall};
use tollgate_core::traffic::{NodeCheck, NodeState};
use tollgate_edge::{Balance, ExplicitTimeouts, Service};

use self::Script::{Breaks, Hangs, Refuses, Says, Slow, SlowDenial};
use super::*;
use crate::Outcome::{Declined, Failed, Final, Tentative, Unknown};
use crate::{Node, Repeat, Settings};

fn after(delay: Duration) -> Sleep {
    sleep(delay) // tidy: virtual time
}

#[derive(Debug)]
struct PausedClock(Instant);

impl Clock for PausedClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::from_nanos(0).plus(after(Duration::ZERO).deadline() - self.0)
    }

    fn wall(&self) -> Wall {
        Wall::default()
    }
}

/// What happens to one attempt.
#[derive(Clone, Copy, Debug)]
enum Script {
    Says(Outcome),
    Slow,
    SlowDenial,
    Hangs,
    Breaks,
    Refuses,
}

fn respond(node: &Node, is_serving: bool, millis: u64) {
    let state = NodeState::reported(is_serving, false);
    node.health()
        .record_check(NodeCheck::Responded { state, elapsed: Duration::from_millis(millis) });
}

fn measured(round_trips: &[u64], edit: impl Fn(&mut Service, &mut ExplicitTimeouts)) -> Nodes {
    let endpoints = (1..=round_trips.len()).map(|port| format!("127.0.0.1:{port}").into());
    let mut service = Service::new("nodes", endpoints);
    let mut explicit = ExplicitTimeouts::default();
    edit(&mut service, &mut explicit);
    let settings = Settings { service: Arc::new(service), explicit };
    let clock = Arc::new(PausedClock(after(Duration::ZERO).deadline()));
    let nodes = Nodes::new(move || Some(settings.clone()), clock);
    for (node, millis) in nodes.all().iter().zip(round_trips) {
        respond(node, true, *millis);
    }
    nodes
}

fn five() -> Nodes {
    measured(&[1; 5], |_, _| ())
}

/// The result, with `?` if it is in doubt, and `is_retry` of each attempt.
async fn run(nodes: &Nodes, repeat: Repeat, script: &[Script]) -> (String, Vec<bool>) {
    let mut sent = Vec::new();
    let send = |attempt: Attempt| {
        let step = script[sent.len()];
        sent.push(attempt.is_retry);
        async move {
            match step {
                Says(outcome) => Ok(outcome),
                Slow => after(Duration::from_secs(1)).map(|()| Ok(Final)).await,
                SlowDenial => after(Duration::from_secs(1)).map(|()| Ok(Outcome::Denied)).await,
                Hangs => std::future::pending().await,
                Breaks => Err(Status::unavailable("").into()),
                Refuses => Err(Status::from_error(Box::new(tonic::ConnectError("".into()))).into()),
            }
        }
    };
    let text = match nodes.call(CallRules { repeat, ..CallRules::default() }, send, |it| *it).await
    {
        Ok(reply) => format!("{:?}{}", reply.response, if reply.is_in_doubt { "?" } else { "" }),
        Err(NodeError::Lost(_)) => "lost".to_owned(),
        Err(_) => "unprocessed".to_owned(),
    };
    (text, sent)
}

#[tokio::test(start_paused = true)]
async fn calls_repeat_only_where_allowed() {
    use Repeat::{Always, Never};
    let cases: [(_, &[_], _); 9] = [
        (Always, &[Breaks, Says(Final)], "Final?"),
        (Always, &[Says(Unknown), Says(Failed), Says(Failed)], "Failed?"),
        (Always, &[Breaks, Refuses, Refuses, Refuses, Refuses], "lost"),
        (Always, &[Slow, Says(Tentative)], "Final"),
        (Always, &[Hangs, Says(Tentative)], "Tentative?"),
        (Never, &[Hangs], "lost"),
        (Never, &[Refuses; 5], "unprocessed"),
        (Never, &[Says(Failed), Says(Final)], "Final"),
        (Never, &[Says(Unknown)], "Unknown?"),
    ];
    for (repeat, script, expected) in cases {
        let (result, sent) = run(&five(), repeat, script).await;
        assert_eq!((&*result, sent.len()), (expected, script.len()), "{repeat:?} {script:?}");
    }
    let (_, sent) = run(&five(), Always, &[Refuses, Breaks, Says(Final)]).await;
    assert_eq!(sent, [false, false, true]);
}

#[tokio::test(start_paused = true)]
async fn declined_call_visits_each_reachable_node() {
    let nodes = five();
    respond(&nodes.all()[0], false, 1);
    let (result, sent) = run(&nodes, Repeat::Always, &[Says(Declined); 5]).await;
    assert_eq!((&*result, sent.len(), nodes.preferred().len()), ("Declined", 5, 4));
}

#[tokio::test(start_paused = true)]
async fn all_calls_leave_a_frozen_node() {
    let nodes = five();
    let calls = (0..1_000).map(|_| run(&nodes, Repeat::Always, &[Hangs, Says(Final)]));
    let results = timeout(Duration::from_millis(250), join_all(calls)).await.unwrap();
    assert!(results.iter().all(|(result, _)| result == "Final?"));
    assert_eq!(nodes.preferred().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn overload_is_not_doubled() {
    for step in [Slow, Says(Failed)] {
        let nodes = five();
        let script = [step; 3];
        let results = join_all((0..1_000).map(|_| run(&nodes, Repeat::Always, &script))).await;
        let sent: usize = results.iter().map(|(_, sent)| sent.len()).sum();
        assert!(sent <= 1_210, "{step:?}: {sent}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_stay_at_one_node() {
    let (nodes, wait) = (five(), Duration::from_secs(30));
    let rules = CallRules { repeat: Repeat::Always, is_decision: true, wait, ..Default::default() };
    let (before, mut sent) = (nodes.all()[0].attempt_timeout(), Vec::new());
    for _ in 0..5 {
        let send = |attempt: Attempt| {
            sent.push(attempt.node);
            after(attempt.wait).map(Ok)
        };
        assert!(!nodes.call(rules.clone(), send, |()| Final).await.unwrap().is_in_doubt);
    }
    assert!(sent.len() == 5 && sent.iter().all(|node| *node == sent[0]));
    assert_eq!((sent[0].attempt_timeout(), nodes.preferred().len()), (before, 5));
    let send = |attempt: Attempt| {
        respond(&sent[0], false, 1);
        assert_eq!(attempt.wait < wait, attempt.is_retry);
        after(if attempt.is_retry { Duration::ZERO } else { wait }).map(Ok)
    };
    let hedged = timeout(Duration::from_secs(1), nodes.call(rules, send, |()| Final)).await;
    assert!(hedged.unwrap().unwrap().is_in_doubt);
}

#[tokio::test(start_paused = true)]
async fn only_decisions_lengthen_the_timeout() {
    let nodes = measured(&[1], |_, _| ());
    let before = nodes.all()[0].attempt_timeout();
    for is_decision in [false, true] {
        let rules = CallRules { is_decision, ..CallRules::default() };
        nodes.call(rules, |_| after(Duration::from_secs(1)).map(Ok), |()| Final).await.unwrap();
        assert_eq!(nodes.all()[0].attempt_timeout() > before, is_decision);
    }
}

#[tokio::test(start_paused = true)]
async fn callers_spread_again_after_restart() {
    let nodes = measured(&[1, 2, 1, 80], |_, _| ());
    let all = nodes.all();
    let callers = |node| (0..900).filter(|seed| &nodes.ranked(*seed)[0] == node).count();
    let shares = || all.iter().map(callers).collect::<Vec<_>>();
    let before = shares();
    assert!(before[..3].iter().all(|share| (250..350).contains(share)), "{before:?}");
    respond(&all[0], false, 1);
    assert!(matches!(shares()[..], [0, 400..500, 400..500, 0]), "{:?}", shares());
    respond(&all[0], true, 1);
    assert_eq!(shares(), before);
}

#[tokio::test(start_paused = true)]
async fn explicit_timeouts_win_and_warn() {
    for (is_set, millis, warnings) in [(false, [1_100, 1_700], 0), (true, [200, 500], 2)] {
        let nodes = measured(&[300], |service, explicit| {
            service.connect_timeout = Duration::from_millis(200);
            service.response_timeout = Duration::from_secs(1);
            *explicit = ExplicitTimeouts { connect: is_set, response: is_set };
        });
        let node = &nodes.all()[0];
        let connect = node.connector().settings.load().connect_timeout(node.health());
        assert_eq!([connect, node.attempt_timeout()].map(|it| it.as_millis()), millis);
        assert_eq!(nodes.timeout_warnings().len(), warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn explicit_policy_ignores_distance() {
    assert_eq!(measured(&[1, 80], |_, _| ()).preferred().len(), 1);
    let nodes = measured(&[1, 80], |service, _| service.balance = Balance::RoundRobin);
    let now = nodes.clock.monotonic();
    assert!(nodes.first(None, now) != nodes.first(None, now));
}

#[tokio::test(start_paused = true)]
async fn overtaken_denial_waits_for_the_retry() {
    let script = [SlowDenial, Slow, Hangs, Hangs];
    assert_eq!(run(&five(), Repeat::Always, &script).await.0, "Final?");
    assert_eq!(run(&five(), Repeat::Never, &script).await.0, "Denied");
}

#[tokio::test(start_paused = true)]
async fn too_old_nodes_get_no_calls() {
    for balance in [Balance::Fastest, Balance::RoundRobin] {
        let nodes = measured(&[1, 80], |service, _| service.balance = balance.clone());
        let [old, new] = &nodes.all()[..] else { panic!() };
        old.set_too_old(true);
        for first in [None, None, Some(old.clone())] {
            let rules = CallRules { first, ..CallRules::default() };
            let reply = nodes.call(rules, |it| async { Ok(it.node) }, |_| Declined).await;
            assert!(reply.unwrap().response == *new);
        }
        new.set_too_old(true);
        assert_eq!(run(&nodes, Repeat::Always, &[]).await.0, "unprocessed");
        old.set_too_old(false);
        assert_eq!(run(&nodes, Repeat::Always, &[Says(Final)]).await.0, "Final");
    }
}
