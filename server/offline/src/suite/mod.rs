//! Runs files of tests. Each test has an evaluator of its own.

mod callers;
mod compare;
mod format;
mod junit;
mod load;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_config::{Document, Issues, KeyPath, Report, decode_file, decode_text};
use tollgate_core::time::Wall;

use self::compare::{Difference, Found, compare};
use self::format::{Expected, RawTest};
pub use self::junit::junit;
use self::load::Loader;
use crate::clients::Clients;
use crate::evaluator::{Evaluator, Event, Exchange, OfflineConfig, Outcome, Request};

/// The valid tests of one file.
pub struct Suite {
    config: Rc<OfflineConfig>,
    file: String,
    document: Document,
    tests: Vec<Test>,
}

struct Test {
    name: String,
    /// The test's position in the file.
    index: usize,
    start: Wall,
    clients: Clients,
    steps: Vec<Step>,
}

struct Step {
    time: Wall,
    clients: Option<Clients>,
    action: Option<Action>,
    repeat: u32,
    expected: Expected,
}

enum Action {
    Request(Rc<Request>),
    /// The body of a call of the decision API.
    Check(String),
}

/// The result of one test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TestResult {
    /// The test's name.
    pub name: String,
    /// The test's file.
    pub file: String,
    /// The line on which it starts.
    pub line: u32,
    /// The differences of its first request that has any; empty if it passed.
    pub failures: Vec<Failure>,
}

/// One difference from an expectation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// The line of the expected value.
    pub line: u32,
    /// The expected and the actual value.
    pub message: String,
}

impl Suite {
    /// Reads a file of tests for this configuration.
    ///
    /// # Errors
    /// The file cannot be read, or everything that is wrong in it.
    pub fn load(config: &Rc<OfflineConfig>, path: &Path) -> Result<Self, Report> {
        let (raw, document) = decode_file(path)?;
        Self::new(config, path.display().to_string(), raw, document)
    }

    /// Parses the text of such a file.
    ///
    /// # Errors
    /// Everything that is wrong in it.
    pub fn parse(config: &Rc<OfflineConfig>, file: &str, text: &str) -> Result<Self, Report> {
        let (raw, document) = decode_text(file, text)?;
        Self::new(config, file.to_owned(), raw, document)
    }

    fn new(
        config: &Rc<OfflineConfig>,
        file: String,
        raw: Vec<RawTest>,
        document: Document,
    ) -> Result<Self, Report> {
        let mut loader = Loader {
            document: &document,
            config: &config.config,
            domains: &config.domains,
            issues: Issues::default(),
        };
        let tests = loader.tests(raw);
        match loader.issues.into_report() {
            Some(report) => Err(report),
            None => Ok(Self { config: Rc::clone(config), file, document, tests }),
        }
    }

    /// The requests and checks of all tests.
    pub fn request_count(&self) -> u64 {
        self.tests.iter().flat_map(|test| &test.steps).map(|step| u64::from(step.repeat)).sum()
    }

    /// Runs the tests whose names contain `filter`, and adds the routes that they reach.
    pub fn run(&self, filter: &str, reached: &mut BTreeSet<Arc<str>>) -> Vec<TestResult> {
        let selected = self.tests.iter().filter(|test| test.name.contains(filter));
        let run = |test: &Test| {
            let at = KeyPath::Root.index(test.index);
            let failures = match self.config.block_on(self.send(test, &at)) {
                Ok(found) => {
                    reached.extend(found.iter().filter_map(|one| one.outcome.route.clone()));
                    self.first_failures(test, &at, &found)
                }
                Err(failure) => vec![failure],
            };
            let line = self.document.locate(&at).line;
            TestResult { name: test.name.clone(), file: self.file.clone(), line, failures }
        };
        selected.map(run).collect()
    }

    /// Sends a test's requests, and lets them end. Fails if the node refuses a record or a check.
    async fn send(&self, test: &Test, at: &KeyPath<'_>) -> Result<Vec<Found>, Failure> {
        let failure =
            |at: &KeyPath<'_>, message| Failure { line: self.document.locate(at).line, message };
        let mut evaluator = Evaluator::new(&self.config, test.start).with_responses();
        test.clients.apply(&mut evaluator).await.map_err(|it| failure(&at.key("clients"), it))?;
        let (steps, mut all) = (at.key("steps"), Vec::new());
        for (index, step) in test.steps.iter().enumerate() {
            let at = steps.index(index);
            evaluator.advance_to(step.time).await;
            if let Some(clients) = &step.clients {
                clients
                    .apply(&mut evaluator)
                    .await
                    .map_err(|it| failure(&at.key("clients"), it))?;
            }
            for action in step.action.iter().cycle().take(step.repeat as usize) {
                evaluator.advance_to(step.time).await;
                all.push(match action {
                    Action::Request(request) => {
                        evaluator.submit(all.len() as u64, Rc::clone(request)).await;
                        Found::default()
                    }
                    Action::Check(body) => {
                        let response = evaluator.check(body.as_bytes()).await;
                        read_check(response.map_err(|it| failure(&at.key("check"), it))?)
                    }
                });
            }
        }
        evaluator.finish().await;
        while let Some(event) = evaluator.next_event() {
            match event {
                Event::Decided(id, _, outcome) => all[id as usize].set_outcome(outcome),
                Event::Settled(id, settlement) => all[id as usize].settlement = settlement,
                Event::Waiting(..) => {}
            }
        }
        Ok(all)
    }

    /// Later differences are mostly consequences of the first.
    fn first_failures(&self, test: &Test, at: &KeyPath<'_>, found: &[Found]) -> Vec<Failure> {
        let mut found = found.iter();
        for (index, step) in test.steps.iter().enumerate().filter(|(_, it)| it.action.is_some()) {
            for (number, found) in (1..=step.repeat).zip(&mut found) {
                let describe = |Difference { keys, mut message }| {
                    if step.repeat > 1 {
                        message.push_str(&format!(" (request {number} of {})", step.repeat));
                    }
                    let line = self.line(&at.key("steps").index(index).key("expect"), &keys);
                    Failure { line, message }
                };
                let differences = compare(&step.expected, found);
                if !differences.is_empty() {
                    return differences.into_iter().map(describe).collect();
                }
            }
        }
        Vec::new()
    }

    fn line(&self, at: &KeyPath<'_>, keys: &[String]) -> u32 {
        match keys.split_first() {
            Some((key, rest)) => self.line(&at.key(key), rest),
            None => self.document.locate(at).line,
        }
    }
}

/// Reads the response of the decision API.
fn read_check(response: http::Response<bytes::Bytes>) -> Found {
    let (head, body) = response.into_parts();
    let (json, mut found) =
        (serde_json::from_slice::<Value>(&body).unwrap_or_default(), Found::default());
    for status in json["statuses"].as_array().into_iter().flatten() {
        let name = status["limit"]["name"].as_str().unwrap_or_default();
        let remaining = status["remaining_64"].as_u64().or(status["remaining"].as_u64());
        found.remaining.extend(remaining.map(|hits| (name.to_owned(), hits)));
        if status["verdict"] == "denied" {
            found.exceeded.push(name.to_owned());
        }
    }
    let exchange = Some(Box::new(Exchange { headers: head.headers, body, forwarded: Vec::new() }));
    let (is_allowed, status) = (head.status.is_success(), head.status.as_u16());
    Found { outcome: Outcome { is_allowed, status, exchange, ..Outcome::default() }, ..found }
}
