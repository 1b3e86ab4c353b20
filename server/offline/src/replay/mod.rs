//! Runs the requests of access logs through a configuration, on the logs' clock.

mod changes;
mod demand;
mod html;
mod limits;
pub mod report;
#[cfg(test)]
mod tests;
mod traffic;
mod warnings;

use std::rc::Rc;

use foldhash::HashMap;
use tollgate_auth::LoggedRequest;
use tollgate_core::text::counted;
use tollgate_core::time::Wall;
use tollgate_telemetry::time_format::rfc3339;

use self::changes::{ChangeTally, Side};
pub use self::html::html;
use self::limits::LimitTally;
use self::report::{LogDifferences, Report, SkippedLines};
use self::traffic::TrafficTally;
use crate::clients::Clients;
use crate::evaluator::{Evaluator, Event, OfflineConfig, Request};
use crate::log::{
    BUFFERED_LINES_MAX, FieldName, LastResponses, LinePosition, LogError, LogReader, SkipError,
    Source,
};

/// Requests between two reports of progress.
const PROGRESS_REQUESTS: u64 = 10_000;

/// Lines with another verdict than the logged one that a report names.
const DIFFERENCES_MAX: usize = 100;

/// The settings of a replay.
pub struct Replay {
    /// The configuration.
    pub config: Rc<OfflineConfig>,
    /// Another one to compare it with.
    pub against: Option<Rc<OfflineConfig>>,
    /// The clients that have records.
    pub clients: Clients,
    /// The host of the lines that name none.
    pub host: Option<String>,
    /// The names of fields in JSON lines.
    pub fields: Vec<FieldName>,
    /// The callers that each list shows.
    pub top: usize,
}

/// Why a replay has no result.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The logs have no request.
    #[error("{0}")]
    NoRequests(String),
    /// The configuration refuses a client's record.
    #[error("{0}")]
    Client(String),
}

/// A replay that has begun.
struct Run {
    evaluator: Evaluator,
    against: Option<(Evaluator, ChangeTally)>,
    traffic: TrafficTally,
    limits: LimitTally,
    /// The verdicts of Tollgate's own log, until the replay has its own.
    logged: HashMap<u64, (bool, LinePosition)>,
    differences: Option<(u64, Vec<LinePosition>)>,
    /// What the first line has, which stands for all in warnings.
    known: LoggedRequest,
    has_callers: bool,
    responses: LastResponses,
}

impl Replay {
    /// Replays the logs. `progress` gets the number of lines that were read.
    ///
    /// # Errors
    /// [`ReplayError`].
    pub fn run(
        &self,
        logs: Vec<Source>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Report, ReplayError> {
        let mut reader = LogReader::new(logs, &self.fields)?;
        let mut report = self.config.block_on(self.replay(&mut reader, progress))?;
        let stats = reader.stats();
        report.lines = stats.lines;
        report.unordered = stats.unordered;
        report.formats =
            stats.formats.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
        for (reason, &(lines, first)) in &stats.skipped {
            report.skipped.push(SkippedLines {
                reason: reason.to_string(),
                lines,
                first: reader.describe(first),
            });
        }
        if let Some((lines, _)) = stats.skipped.get(&SkipError::Late) {
            report.warnings.push(format!(
                "{} came more than {BUFFERED_LINES_MAX} lines too late; pass each log as a file of \
                 its own, or sort them by time",
                counted(lines, "request")
            ));
        }
        for field in reader.missing_fields() {
            report.warnings.push(format!("no line is JSON with the field `{field}`"));
        }
        Ok(report)
    }

    async fn replay(
        &self,
        reader: &mut LogReader,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Report, ReplayError> {
        let mut next = reader.next_entry()?;
        let Some(first) = next.as_ref().map(|(entry, _)| entry.time) else {
            return Err(ReplayError::NoRequests(reader.explain_no_requests()));
        };
        let (mut run, mut id, mut last) = (self.start(first).await?, 0, first);
        while let Some((mut entry, position)) = next {
            last = entry.time;
            run.responses.apply(&mut entry);
            run.logged.extend(entry.was_allowed().map(|was_allowed| (id, (was_allowed, position))));
            run.send(id, last, entry.into_request(self.host.as_deref())).await;
            id += 1;
            if id.is_multiple_of(PROGRESS_REQUESTS) {
                progress(reader.stats().lines);
            }
            next = reader.next_entry()?;
        }
        run.finish().await;
        let differs_from_log = run.differences.as_ref().map(|(requests, lines)| LogDifferences {
            requests: *requests,
            first: lines.iter().map(|line| reader.describe(*line)).collect(),
        });
        Ok(Report {
            requests: run.traffic.requests,
            denied: run.traffic.reasons.values().sum(),
            first: rfc3339(first),
            last: rfc3339(last),
            reasons: run
                .traffic
                .reasons
                .iter()
                .map(|(name, it)| ((*name).to_owned(), *it))
                .collect(),
            routes: run.traffic.routes(),
            limits: run.limits.reports(self.top),
            unevaluated: run.limits.unevaluated(),
            warnings: self.warnings(&run, last.since(first)),
            changes: run.against.map(|(_, changes)| changes.report(self.top)),
            differs_from_log,
            timeline: run.traffic.timeline,
            ..Report::default()
        })
    }

    async fn start(&self, time: Wall) -> Result<Run, ReplayError> {
        let start = async |config| {
            let mut evaluator = Evaluator::new(config, time);
            self.clients.apply(&mut evaluator).await.map_err(ReplayError::Client)?;
            Ok::<_, ReplayError>(evaluator)
        };
        let against = match &self.against {
            Some(config) => Some((start(config).await?, ChangeTally::default())),
            None => None,
        };
        Ok(Run {
            evaluator: start(&self.config).await?,
            against,
            traffic: TrafficTally::default(),
            limits: LimitTally::default(),
            logged: HashMap::default(),
            differences: None,
            known: LoggedRequest::default(),
            has_callers: false,
            responses: LastResponses::default(),
        })
    }

    fn warnings(&self, run: &Run, length: std::time::Duration) -> Vec<String> {
        let known = LoggedRequest { has_caller: run.has_callers, ..run.known.clone() };
        let mut all = warnings::of_routes(&self.config.config, &known, run.differences.is_some());
        all.extend(run.traffic.proxy_warning().filter(|_| run.limits.counts_addresses()));
        all.extend(run.limits.unevaluated_before().map(|(limit, missing)| {
            format!("the log has no {missing}, so the limit `{limit}` of `--against` was left out")
        }));
        all.extend(warnings::of_claims(&self.config.config));
        if run.differences.as_ref().is_some_and(|(count, _)| *count > 0) && self.against.is_none() {
            all.push(warnings::DIFFERING.to_owned());
        }
        let holding = run.limits.holding().filter(|_| run.responses.lent > 0);
        all.extend(warnings::list("limit", &Vec::from_iter(holding)).map(|limits| {
            format!(
                "the numbers of {limits} are estimates: {} had no response, and got the duration, \
                 status and costs of the caller's last one",
                counted(run.responses.lent, "denied request")
            )
        }));
        let quotas = run.limits.quotas();
        let limits = |test: &dyn Fn(&str, &tollgate_core::limit::Quota) -> bool| {
            let names =
                quotas.iter().filter(|(name, quota)| test(name, quota)).map(|(name, _)| *name);
            warnings::list("limit", &Vec::from_iter(names))
        };
        if let Some(limits) =
            limits(&|name, it| it.window.is_endless() && !self.clients.has_credits(name))
        {
            all.push(format!(
                "no client has a top-up for {limits}; add `credits` with `--clients`"
            ));
        }
        if let Some(limits) =
            limits(&|_, quota| quota.length().is_some_and(|window| window > length))
        {
            all.push(format!(
                "the log is shorter than one window of {limits}, so real peaks may be higher"
            ));
        }
        all
    }
}

impl Run {
    async fn send(&mut self, id: u64, time: Wall, request: Request) {
        if let Some(log) = &request.log {
            self.has_callers |= log.known.has_caller;
            if id == 0 {
                self.known = log.known.clone();
            }
        }
        let request = Rc::new(request);
        if let Some((evaluator, _)) = &mut self.against {
            evaluator.advance_to(time).await;
            evaluator.submit(id, Rc::clone(&request)).await;
        }
        self.evaluator.advance_to(time).await;
        self.evaluator.submit(id, request).await;
        self.count_events(time);
    }

    async fn finish(&mut self) {
        if let Some((evaluator, _)) = &mut self.against {
            evaluator.finish().await;
        }
        let last = self.evaluator.now();
        self.evaluator.finish().await;
        self.count_events(last);
        self.limits.finish();
    }

    fn count_events(&mut self, now: Wall) {
        while let Some(event) = self.evaluator.next_event() {
            let (id, request, outcome) = match event {
                Event::Decided(id, request, outcome) => (id, request, outcome),
                Event::Waiting(request, outcome) => {
                    self.limits.add_demand(now, &request, &outcome);
                    continue;
                }
                Event::Settled(..) => continue,
            };
            if !outcome.has_waited {
                self.limits.add_demand(now, &request, &outcome);
            }
            self.limits.add_denials(&outcome);
            let address = self.evaluator.client(&request);
            self.traffic.add(now, &outcome, address);
            if let Some((_, changes)) = &mut self.against {
                changes.add(Side::After, id, &request, &outcome, address);
            }
            if let Some((was_allowed, line)) = self.logged.remove(&id) {
                let (count, lines) = self.differences.get_or_insert_default();
                if was_allowed != outcome.is_allowed {
                    *count += 1;
                    lines.extend((lines.len() < DIFFERENCES_MAX).then_some(line));
                }
            }
        }
        let Some((evaluator, changes)) = &mut self.against else { return };
        while let Some(event) = evaluator.next_event() {
            if let Event::Decided(id, request, outcome) = event {
                self.limits.add_unevaluated_before(&outcome);
                changes.add(Side::Before, id, &request, &outcome, self.evaluator.client(&request));
            }
        }
    }
}
