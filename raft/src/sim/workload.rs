//! The workload: callers on every node, and the recording of their calls.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::command::{
    Atomicity, Call, Combiner, Command, DescriptorMatch, HoldUpdate, Idempotency, UpdateResult,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{Fingerprint, ReservationId};
use tollgate_core::time::Clock as _;

use super::clock::{NodeClock, TrueTime, advance};
use super::history::{Op, SharedHistory, host_name};
use super::keys::{SimLimit, Usage, charge_tag};
use super::rng::SimRng;
use crate::gateway::{CallError, CallResponse, Gateway};

/// Calls that a caller makes at once, at most, so that batches have several.
const BURST_MAX: u64 = 5;

/// The longest pause of a caller.
const PAUSE_MILLIS_MAX: u64 = 160;

/// Percent of calls that carry an idempotency key.
const IDEMPOTENT_PERCENT: u64 = 12;

/// Open reservations that callers know of, at most.
const OPEN_MAX: usize = 32;

/// State shared by all callers, so that they can continue on any node.
#[derive(Debug, Default)]
pub(super) struct WorkloadState {
    /// Idempotent calls to retry on any node.
    retries: Vec<Call>,
    open: Vec<ReservationId>,
    key_count: u64,
    /// Updates of admissions to repeat on any node.
    pub(super) updates: Vec<HoldUpdate>,
    pub(super) edge: super::decisions::SimEdge,
}

/// A client of one node.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) host: usize,
    pub(super) gateway: Arc<Gateway>,
    pub(super) clock: Arc<NodeClock>,
    pub(super) true_time: TrueTime,
    /// The longest round trip of the run.
    pub(super) round_trip: Duration,
    /// The least time that a call is given.
    pub(super) deadline_min: Duration,
    /// Lengthens the pauses, so that many nodes together send as much as a few.
    pub(super) pause_factor: u64,
    pub(super) history: SharedHistory,
    pub(super) limits: Arc<Vec<SimLimit>>,
    pub(super) workload: Arc<Mutex<WorkloadState>>,
}

impl Caller {
    /// Sends calls for as long as it is polled.
    pub(super) async fn run(self, mut rng: SimRng) {
        loop {
            advance(Duration::from_millis(rng.between(1, PAUSE_MILLIS_MAX * self.pause_factor)))
                .await;
            if rng.percent(6) {
                drop(tokio::spawn(self.clone().exhaust_and_refund(rng.fork())));
            }
            if rng.percent(40) {
                drop(tokio::spawn(self.clone().run_request(rng.fork())));
            }
            if rng.percent(30) {
                drop(tokio::spawn(self.clone().run_decision(rng.fork())));
            }
            for _ in 0..rng.between(1, BURST_MAX) {
                let caller = self.clone();
                let mut rng = rng.fork();
                drop(tokio::spawn(async move {
                    let call = caller.next_call(&mut rng);
                    drop(caller.execute(call, &mut rng).await);
                }));
            }
        }
    }

    /// Executes a call and records it with its result.
    pub(super) async fn execute(
        &self,
        call: Call,
        rng: &mut SimRng,
    ) -> Result<CallResponse, CallError> {
        let op = {
            let mut history = self.history.lock();
            let op = history.ops.len();
            let call = tagged(call, op);
            history.event(format!("{op} at {}: {}", host_name(self.host), format_call(&call)));
            let invoked = self.true_time.now();
            history.ops.push(Op { call, invoked, response: None });
            op
        };
        let call = self.history.lock().ops[op].call.clone();
        let deadline = Duration::from_millis(rng.between(100, 1_500)) + self.round_trip * 3;
        let deadline = Some(self.clock.monotonic().plus(deadline.max(self.deadline_min)));
        let result = self.gateway.execute(call.clone(), deadline).await;
        let mut history = self.history.lock();
        history.event(format!("{op} is told {}", format_result(&result)));
        let at = self.true_time.now();
        history.ops[op].response = Some((at, result.clone()));
        drop(history);
        self.track(&call, &result, rng);
        result
    }

    fn track(&self, call: &Call, result: &Result<CallResponse, CallError>, rng: &mut SimRng) {
        let mut workload = self.workload.lock();
        if call.idempotency.is_some() && (result.is_err() || rng.percent(50)) {
            workload.retries.push(call.clone());
        }
        if let Ok(CallResponse {
            response: tollgate_core::command::Reply::Held { id, is_held: true, .. },
            ..
        }) = result
            && matches!(call.command, Command::Hold { .. })
            && workload.open.len() < OPEN_MAX
        {
            workload.open.push(*id);
        }
    }

    fn next_call(&self, rng: &mut SimRng) -> Call {
        let retry = {
            let mut workload = self.workload.lock();
            (!workload.retries.is_empty() && rng.percent(30)).then(|| {
                let position = rng.index(workload.retries.len());
                workload.retries.swap_remove(position)
            })
        };
        if let Some(call) = retry {
            return call;
        }
        let command = self.command(rng);
        let may_repeat = matches!(command, Command::Charge { .. } | Command::Hold { .. });
        let once = (may_repeat && rng.percent(IDEMPOTENT_PERCENT)).then(|| {
            let mut workload = self.workload.lock();
            workload.key_count += 1;
            let fingerprint = Fingerprint::from_halves(1, workload.key_count);
            Idempotency { key: format!("once-{}", workload.key_count).into(), fingerprint }
        });
        Call { bill: None, idempotency: once, decision: None, command }
    }

    fn command(&self, rng: &mut SimRng) -> Command {
        match rng.below(100) {
            0..50 => self.charge_one(rng),
            50..75 => self.plan(rng),
            75..80 => {
                let limit = self.pick_limit(Usage::Refunds, rng);
                Command::Reset { keys: vec![limit.key], keeps_refunds: true }
            }
            80..90 => self.hold(rng),
            _ => self.end_hold(rng),
        }
    }

    /// A limit of this use, a few of them more often than the others.
    fn pick_limit(&self, usage: Usage, rng: &mut SimRng) -> SimLimit {
        let all: Vec<_> = self.limits.iter().filter(|limit| limit.usage == usage).collect();
        let count = if rng.percent(60) { all.len().min(3) } else { all.len() };
        **rng.pick(&all[..count])
    }

    fn charge_one(&self, rng: &mut SimRng) -> Command {
        let usage = if rng.percent(70) { Usage::Hits } else { Usage::Refunds };
        let limit = self.pick_limit(usage, rng);
        let charge = match rng.below(10) {
            0 => Charge::Hits(0),
            1..4 if usage == Usage::Refunds => Charge::Refund(rng.between(1, limit.hits_max)),
            _ => Charge::Hits(rng.between(1, limit.hits_max)),
        };
        Command::Charge {
            charges: vec![limit.charging(charge, "".into())],
            atomicity: Atomicity::Independent,
        }
    }

    fn plan(&self, rng: &mut SimRng) -> Command {
        let mut charges = Vec::new();
        for _ in 0..rng.between(2, 3) {
            let limit = self.pick_limit(Usage::Plans, rng);
            if charges.iter().all(|other: &tollgate_core::command::ChargeOp| other.key != limit.key)
            {
                let hits = rng.between(1, limit.hits_max);
                charges.push(limit.charging(Charge::Hits(hits), "".into()));
            }
        }
        let rule = if rng.percent(70) {
            Atomicity::AllOrNone(each(charges.len()))
        } else {
            Atomicity::Independent
        };
        Command::Charge { charges, atomicity: rule }
    }

    fn hold(&self, rng: &mut SimRng) -> Command {
        let mut holdings = Vec::new();
        for _ in 0..rng.between(1, 2) {
            let limit = self.pick_limit(Usage::Holds, rng);
            if holdings
                .iter()
                .all(|other: &tollgate_core::command::HoldOp| other.op.key != limit.key)
            {
                holdings.push(limit.holding(rng.between(1, limit.hits_max), "".into()));
            }
        }
        let slots: Vec<_> = holdings.iter().map(|holding| holding.op.slot).collect();
        let combining = each(holdings.len());
        let hold_for = Duration::from_millis(rng.between(1_000, 4_000));
        Command::Hold {
            id: self.gateway.reservation_id(&slots),
            hold_for,
            holds: holdings,
            combiner: combining,
            accepts_late_commit: false,
        }
    }

    fn end_hold(&self, rng: &mut SimRng) -> Command {
        let mut workload = self.workload.lock();
        if workload.open.is_empty() {
            drop(workload);
            return self.hold(rng);
        }
        let position = rng.index(workload.open.len());
        let id = workload.open[position];
        match rng.below(10) {
            0 => Command::Describe { id },
            // Others may settle it too.
            1..7 => {
                if rng.percent(70) {
                    workload.open.swap_remove(position);
                }
                Command::Settle { id, hits: rng.between(0, 4), quotas: Vec::new() }
            }
            _ => {
                workload.open.swap_remove(position);
                Command::Release { id }
            }
        }
    }
}

/// Each charge is an item that refuses by itself.
pub(super) fn each(count: usize) -> Combiner {
    let items =
        (0..count).map(|position| DescriptorMatch::Counted(position..position + 1)).collect();
    Combiner { items, modes: Modes::default(), quota_groups: Vec::new() }
}

/// Tags the charges with the call's number. A retry keeps its tags.
fn tagged(mut call: Call, op: usize) -> Call {
    let name = |position: usize, of: &mut Box<str>| {
        if of.is_empty() {
            *of = charge_tag(op, position);
        }
    };
    match &mut call.command {
        Command::Charge { charges, .. } => {
            charges.iter_mut().enumerate().for_each(|(at, one)| name(at, &mut one.text));
        }
        Command::Hold { holds: holdings, .. } => {
            let all = holdings.iter_mut().enumerate();
            all.for_each(|(at, one)| name(at, &mut one.op.text));
        }
        Command::Admit { holds, charges, .. } => {
            let all = holds.iter_mut().map(|hold| &mut hold.op).chain(charges);
            all.enumerate().for_each(|(at, one)| name(at, &mut one.text));
        }
        _ => {}
    }
    call
}

fn format_call(call: &Call) -> String {
    let once = call.idempotency.as_ref().map_or("", |once| &once.key);
    let command = match &call.command {
        Command::Charge { charges, atomicity: rule } => {
            let rule = match rule {
                Atomicity::Independent => "each",
                Atomicity::All => "all",
                Atomicity::AllOrNone(_) => "all or none",
            };
            let charges = charges.iter();
            let charges =
                charges.map(|one| format!("{:?} of {} ({})", one.charge, one.key.low(), one.text));
            format!("{rule} {}", charges.collect::<Vec<_>>().join(", "))
        }
        Command::Hold { id, holds: holdings, .. } | Command::Admit { id, holds: holdings, .. } => {
            let keys: Vec<_> = holdings.iter().map(|one| one.op.key.low()).collect();
            format!("hold {id} of {keys:?}")
        }
        Command::Reset { keys, .. } => format!("forget {}", keys[0].low()),
        other => format!("{other:?}"),
    };
    format!("{command} {once}")
}

fn format_result(result: &Result<CallResponse, CallError>) -> String {
    use tollgate_core::command::Reply;
    match result {
        Err(error) => format!("{error:?}"),
        Ok(CallResponse { response: answer, index, .. }) => {
            let answer = match answer {
                Reply::Outcomes(all) => {
                    let all = all.iter().map(|one| (one.over, one.before, one.after));
                    format!("{:?}", all.collect::<Vec<_>>())
                }
                Reply::Held { is_held, .. } => format!("held {is_held}"),
                Reply::Settled { settled, .. } => format!("charged {}", settled.charged),
                Reply::Updated(all) => {
                    let word = |result: &UpdateResult| match result {
                        UpdateResult::Applied(_) => "applied",
                        UpdateResult::Unknown => "unknown",
                        UpdateResult::Failed => "failed",
                    };
                    all.iter().map(word).collect::<Vec<_>>().join(", ")
                }
                Reply::Reset(_) => "forgotten".to_owned(),
                other => format!("{other:?}"),
            };
            format!("{answer} at {index}")
        }
    }
}
