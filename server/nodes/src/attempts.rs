//! The rules of a call: when it is sent again, to which node, and for how long.

use std::time::Duration;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::NodeState;

use crate::error::NodeError;
use crate::node::Node;
use crate::nodes::Nodes;
use crate::settings::ATTEMPTS_PER_TIMEOUT;

/// Attempts that a node may execute. A hedge can go to the frozen leader that delays the first.
const ATTEMPTS_MAX: usize = 3;

/// Resends of a call that no node has processed: enough to pass a minority of dead members.
const RESENDS_MAX: usize = 10;

/// The silence after which a second node gets the call, on a fast network. Slow decisions lengthen
/// it up to the maximum, and both grow by some round trips.
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(100);
const HEDGE_DELAY_MAX: Duration = Duration::from_millis(400);
const HEDGE_ROUND_TRIPS: u32 = 4;

/// A retry needs this part of the call's time. With less it would only make the outcome unknown.
const RETRY_TIME_DIVISOR: u32 = 4;

/// The options of one call.
#[derive(Clone, Default)]
pub struct CallRules {
    /// The node to begin with, unless another is in a better state.
    pub first: Option<Node>,
    /// The time for all attempts, in place of the upstream's `timeout`.
    pub timeout: Option<Duration>,
    /// Whether the call may be sent again after a node may have executed it.
    pub repeat: Repeat,
    /// Whether the call's duration shows how long the node needs to decide.
    pub is_decision: bool,
    /// How long a node may hold the call back for a slot, in addition to its timeouts.
    pub wait: Duration,
}

/// Whether a call whose outcome is unknown may be sent again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Repeat {
    /// The call is never repeated.
    #[default]
    Never,
    /// The call may be repeated, because it has a decision's tag or a second execution changes nothing.
    Always,
}

/// What a node's response means for the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response is the result.
    Final,
    /// A limit denies the request. That is final, except from a first attempt whose retry may count.
    Denied,
    /// The response is the result, unless an attempt in flight brings a final one.
    Tentative,
    /// The node is well and has executed nothing, but each other reachable node should be asked.
    Declined,
    /// The node has a problem, and has not executed the call.
    Failed,
    /// The node has a problem, and may have executed the call.
    Unknown,
}

/// One send of a call.
pub struct Attempt {
    /// The node to send to.
    pub node: Node,
    /// Whether an earlier attempt may have reached a node.
    pub is_retry: bool,
    /// How long the caller waits for this attempt.
    pub timeout: Duration,
    /// The part of that time for which the node may hold the call back.
    pub wait: Duration,
}

/// The attempts of one call so far.
pub(crate) struct Attempts<'a> {
    nodes: &'a Nodes,
    repeat: Repeat,
    is_decision: bool,
    /// The caller allows less time than the node may need, so a timeout is no fault of the node.
    is_hurried: bool,
    time_max: Duration,
    deadline: Monotonic,
    /// Until when a node may hold the call back, if at all.
    waits_until: Option<Monotonic>,
    pub(crate) hedge_delay: Duration,
    all: Vec<Sent>,
}

struct Sent {
    node: Node,
    at: Monotonic,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    InFlight,
    Unprocessed,
    Lost,
    Responded(Outcome),
}

impl Outcome {
    /// The outcome of a decision that a node has failed with this error code, if another node may
    /// not have that problem.
    pub fn of_failure(reason: &str) -> Option<Self> {
        match reason {
            "timed_out" | "disk_fault" => Some(Self::Unknown),
            "no_leader" | "not_loaded" | "removed" | "overloaded" => Some(Self::Failed),
            "route_mismatch" => Some(Self::Declined),
            _ => None,
        }
    }
}

impl<'a> Attempts<'a> {
    pub(crate) fn new(nodes: &'a Nodes, rules: &CallRules, first: &Node, now: Monotonic) -> Self {
        nodes.earn_retry();
        let attempt_timeout = first.attempt_timeout();
        let time_max = rules.timeout.unwrap_or(attempt_timeout * ATTEMPTS_PER_TIMEOUT);
        let hedge_delay_max = first.health().timeout(HEDGE_DELAY_MAX, HEDGE_ROUND_TRIPS);
        Self {
            nodes,
            repeat: rules.repeat,
            is_decision: rules.is_decision && rules.wait.is_zero(),
            is_hurried: time_max < attempt_timeout,
            time_max,
            deadline: now.plus(time_max).plus(rules.wait),
            waits_until: (!rules.wait.is_zero()).then(|| now.plus(rules.wait)),
            hedge_delay: first.health().call_timeout(HEDGE_DELAY_MIN).min(hedge_delay_max),
            all: Vec::new(),
        }
    }

    /// Begins an attempt, and returns its index.
    pub(crate) fn start(&mut self, node: Node, now: Monotonic) -> (usize, Attempt) {
        let is_retry = self.count(|stage| stage != Stage::Unprocessed) > 0;
        let wait = self.waits_until.map_or(Duration::ZERO, |until| until.since(now));
        let timeout = (node.attempt_timeout() + wait).min(self.deadline.since(now));
        self.all.push(Sent { node: node.clone(), at: now, stage: Stage::InFlight });
        (self.all.len() - 1, Attempt { node, is_retry, timeout, wait })
    }

    /// Records a response, and returns the node of a further attempt.
    pub(crate) fn on_response(
        &mut self,
        index: usize,
        outcome: Outcome,
        now: Monotonic,
    ) -> Option<Node> {
        self.all[index].stage = Stage::Responded(outcome);
        let Sent { node, at, .. } = &self.all[index];
        node.record_response(now);
        match outcome {
            Outcome::Final | Outcome::Denied => {
                if self.is_decision {
                    node.health().record_call(now.since(*at));
                }
                for overtaken in self.all[..index].iter().filter(|it| self.is_silent(it, now)) {
                    overtaken.node.mark_silent();
                }
                None
            }
            Outcome::Tentative => None,
            Outcome::Declined => {
                self.untried(now).filter(|next| next.health().state() != NodeState::Unreachable)
            }
            Outcome::Failed | Outcome::Unknown => {
                if outcome == Outcome::Failed || !self.is_hurried {
                    node.health().set_failing(true);
                }
                let next = self.untried(now).filter(|_| self.may_retry(now))?;
                let responds = next.health().state() != NodeState::Unreachable;
                (responds && self.can_afford(node, &next)).then_some(next)
            }
        }
    }

    /// Records an error, and returns the node of a further attempt.
    pub(crate) fn on_error(
        &mut self,
        index: usize,
        error: &NodeError,
        now: Monotonic,
    ) -> Option<Node> {
        let node = self.all[index].node.clone();
        match error {
            // A client can cause this, for example with a large request.
            NodeError::Rejected(_) => self.on_response(index, Outcome::Tentative, now),
            NodeError::Unprocessed(_) => {
                self.all[index].stage = Stage::Unprocessed;
                if self.count(|stage| stage == Stage::Unprocessed) > RESENDS_MAX {
                    return None;
                }
                // A node that closes a connection may take a new one, but gets one such resend
                // before the others (gRFC A6).
                let is_first = self.all[..index].iter().all(|sent| sent.node != node);
                if is_first && !error.is_connect_failure() {
                    return Some(node);
                }
                node.health().set_failing(true);
                self.untried(now).or((!error.is_connect_failure()).then_some(node))
            }
            NodeError::Lost(_) => {
                self.all[index].stage = Stage::Lost;
                if !self.is_hurried {
                    node.mark_silent();
                }
                let is_first = self.count(Stage::is_attempt) == 1;
                let same = (is_first && self.may_send_again()).then_some(node);
                let other = self.untried(now).filter(|other| {
                    same.is_none() || other.health().state() != NodeState::Unreachable
                });
                other.or(same).filter(|_| self.may_retry(now))
            }
        }
    }

    /// The node for an attempt beside those in flight. A node that answers other calls is busy or
    /// waits for an issuer, so only silence counts.
    pub(crate) fn hedge(&self, now: Monotonic) -> Option<Node> {
        let last = self.in_flight().last()?;
        if !self.in_flight().all(|sent| self.is_silent(sent, now)) || !self.may_retry(now) {
            return None;
        }
        let next = self.untried(now).filter(|it| it.health().state() == NodeState::Serving)?;
        self.can_afford(&last.node, &next).then_some(next)
    }

    /// Whether an attempt is in flight at a node that responds to health checks.
    pub(crate) fn expects_response(&self) -> bool {
        self.in_flight().any(|sent| sent.node.health().state() != NodeState::Unreachable)
    }

    /// Whether this is the first attempt, and a retry may count. The node may then deny it from its
    /// cache, for the very hit that the retry has taken.
    pub(crate) fn is_overtaken(&self, index: usize) -> bool {
        self.all[..index].iter().all(|sent| sent.stage == Stage::Unprocessed)
            && self.all[index + 1..].iter().any(|sent| sent.stage.is_unknown())
    }

    /// Whether the outcome of any attempt is unknown.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.count(Stage::is_unknown) > 0
    }

    fn count(&self, matches: impl Fn(Stage) -> bool) -> usize {
        self.all.iter().filter(|sent| matches(sent.stage)).count()
    }

    fn in_flight(&self) -> impl Iterator<Item = &Sent> {
        self.all.iter().filter(|sent| sent.stage == Stage::InFlight)
    }

    fn is_silent(&self, sent: &Sent, now: Monotonic) -> bool {
        // Only its health check shows whether a node that may hold the call back is well.
        let may_wait =
            self.waits_until.is_some() && sent.node.health().state() == NodeState::Serving;
        sent.stage == Stage::InFlight && !may_wait && sent.node.silence(now) >= self.hedge_delay / 2
    }

    fn may_retry(&self, now: Monotonic) -> bool {
        self.count(Stage::is_attempt) < ATTEMPTS_MAX
            && self.count(|stage| stage == Stage::Responded(Outcome::Tentative)) == 0
            && self.deadline.since(now) >= self.time_max / RETRY_TIME_DIVISOR
    }

    /// A move to a node in a better state needs no budget: in an overload, there is none.
    fn can_afford(&self, from: &Node, to: &Node) -> bool {
        to.health().state() < from.health().state() || self.nodes.spend_retry()
    }

    fn untried(&self, now: Monotonic) -> Option<Node> {
        self.nodes.choose(&self.nodes.current(), now, |node| {
            now < self.deadline
                && self.all.iter().all(|sent| sent.node != *node)
                && self.may_send_again()
        })
    }

    fn may_send_again(&self) -> bool {
        self.repeat == Repeat::Always || !self.is_in_doubt()
    }
}

impl Stage {
    const fn is_attempt(self) -> bool {
        !matches!(self, Self::Unprocessed | Self::Responded(Outcome::Declined))
    }

    const fn is_unknown(self) -> bool {
        matches!(self, Self::InFlight | Self::Lost | Self::Responded(Outcome::Unknown))
    }
}
