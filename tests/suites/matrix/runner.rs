//! Runs the steps of one scenario in one deployment, and collects the mismatches.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use serde_json::{Map, Value, json};
use tollgate_client::{Check, Decide as _, Transport};
use tollgate_core::reservation::HOLD_TERM;
use tollgate_tests::wait::{self, Probe};

use super::compare::mismatches;
use super::deployment::{Deployment, Kind, TIMEOUT};
use super::differences::Differences;
use super::ending::{self, Ending, Then};
use super::request::{PreparedRequest, call};
use super::scenario::{Action, Request, Scenario, Step, Suite, merge};
use crate::client::lease_fixture::builder;
use crate::client::transcript::run_suite_at;

pub(super) struct Runner<'a> {
    deployment: &'a mut Deployment,
    differences: &'a Differences,
    variables: BTreeMap<String, String>,
    /// The output of `keys create`, by its saved name.
    keys: Value,
    /// The number of the running step, from 1.
    step: usize,
    /// The access log is written in batches, so its lines are compared at the end.
    expected_lines: Vec<ExpectedLine>,
    /// The hits of each limit after the latest [`Ending`].
    spent: Value,
    mismatches: Vec<String>,
}

struct ExpectedLine {
    step: usize,
    request_id: String,
    fields: Value,
}

impl<'a> Runner<'a> {
    pub(super) fn new(deployment: &'a mut Deployment, differences: &'a Differences) -> Self {
        Self {
            deployment,
            differences,
            variables: BTreeMap::new(),
            keys: json!({}),
            step: 0,
            spent: json!({}),
            expected_lines: Vec::new(),
            mismatches: Vec::new(),
        }
    }

    pub(super) async fn run(mut self, scenario: &Scenario) -> anyhow::Result<Vec<String>> {
        if self.differences.exception(scenario.needs.as_deref(), self.deployment.kind)?.is_some() {
            return Ok(Vec::new());
        }
        for step in &scenario.steps {
            self.step += 1;
            if let Err(error) = self.run_step(step).await {
                self.mismatches.push(format!("step {}: {error:#}", self.step));
            }
        }
        if let Err(error) = self.compare_access_log().await {
            self.mismatches.push(format!("{error:#}"));
        }
        self.mismatches.dedup();
        Ok(self.mismatches)
    }

    async fn run_step(&mut self, step: &Step) -> anyhow::Result<()> {
        let exception = self.differences.exception(step.needs.as_deref(), self.deployment.kind)?;
        let Some(expect) = exception.map_or(Some(&step.expect), |it| it.expect.as_ref()) else {
            return Ok(());
        };
        for (index, item) in step.items().into_iter().enumerate() {
            self.variables.insert("it".to_owned(), item);
            self.variables.insert("n".to_owned(), (index + 1).to_string());
            let expected = self.substitute(expect)?;
            let action = serde_json::from_value(self.substitute(&step.action)?);
            match action.context("an unknown or invalid key")? {
                Action::Request(request) => {
                    let is_explained = index == 0 && exception.is_none();
                    self.request(&request, expected, is_explained).await?;
                }
                Action::Ending(ending) => self.ending(&ending, expected).await?,
                Action::Call { call: verb, limit, with, at_once } => {
                    let mut body = with.unwrap_or_else(|| json!({}));
                    if let Some(limit) = limit {
                        body["subject"] = json!({"limit": limit});
                    }
                    let seen = self.call(&verb, &body, at_once.unwrap_or(1)).await?;
                    self.compare(&verb, &expected, &seen);
                }
                Action::Stream { stream, values } => {
                    let seen = self.stream(&stream, &values).await?;
                    self.compare("stream", &expected, &seen);
                }
                Action::Show { show } => self.show(&show, &expected).await?,
                Action::Event { event } => self.deployment.webhooks.wait(&event, &expected).await?,
                Action::Change { change, save } => self.change(&change, save, &expected).await?,
                Action::Reload { reload } => self.reload(&reload).await?,
                Action::Suite { suite: Suite::RustClient } => {
                    Box::pin(run_suite_at(self.deployment.api_addresses(0).decide)).await?;
                }
            }
        }
        Ok(())
    }

    fn substitute(&self, members: &Map<String, Value>) -> anyhow::Result<Value> {
        let mut text = serde_json::to_string(members)?;
        for (name, value) in &self.variables {
            let quoted = serde_json::to_string(value)?;
            text = text.replace(&format!("${{{name}}}"), &quoted[1..quoted.len() - 1]);
        }
        Ok(serde_json::from_str(&text)?)
    }

    fn compare(&mut self, what: &str, expected: &Value, seen: &Value) {
        self.mismatches.extend(mismatches(&format!("step {}: {what}", self.step), expected, seen));
    }

    /// Holds `explain`, the response, the upstream and the access log to one expectation.
    async fn request(
        &mut self,
        request: &Request,
        mut expected: Value,
        is_explained: bool,
    ) -> anyhow::Result<()> {
        ensure!(expected["status"].is_u64(), "a request must expect a status");
        let kind = self.deployment.kind;
        let turn = self.deployment.next_turn();
        let request = PreparedRequest::new(request, self.deployment, &self.keys)?;
        if is_explained {
            let explained = request.explain(self.deployment, turn).await?;
            let mut shared = pick(&expected, &["status", "reason", "left", "quota"]);
            if let Some(own) = expected.get("explain") {
                merge(&mut shared, own);
            }
            self.compare("explain", &shared, &explained);
        }
        let received = self.deployment.upstream.received();
        let mut seen = request.send(self.deployment, turn).await?;
        seen["forwarded"] = (self.deployment.upstream.received() > received).into();
        if kind == Kind::Agent {
            // Its proxy would copy them from the response.
            seen["upstream"] = seen.clone();
        } else if let Ok(head) = self.deployment.upstream.take_last() {
            let headers = head.headers.iter().map(|(name, it)| (name.as_str(), it.to_str().ok()));
            seen["upstream"] = headers.collect();
        }
        if !self.differences.lacks(kind, "log") {
            let mut fields = expected["log"].take();
            merge(&mut fields, &pick(&expected, &["status", "reason"]));
            let request_id = seen["x-request-id"].as_str().context("no request ID")?.to_owned();
            self.expected_lines.push(ExpectedLine { step: self.step, request_id, fields });
        }
        let is_allowed = expected["status"] == 200;
        let members = expected.as_object_mut().context("no mapping")?;
        members.entry("forwarded").or_insert(Value::Bool(is_allowed));
        members.retain(|name, _| {
            !["explain", "log", "reason"].contains(&name.as_str())
                && !self.differences.lacks(kind, name)
        });
        self.compare("response", &expected, &seen);
        Ok(())
    }

    /// Ends a request, and waits until it holds nothing and is charged as expected.
    async fn ending(&mut self, ending: &Ending, mut expected: Value) -> anyhow::Result<()> {
        let turn = self.deployment.next_turn();
        let request_id = format!("ending-{turn}-id");
        if self.deployment.kind == Kind::Authorize {
            self.end_in_service(ending, turn).await?;
        } else {
            self.end_at_proxy(ending, turn, &request_id).await?;
        }
        let expires = matches!(ending.then, Then::KillProxy);
        let bound = if expires { HOLD_TERM + 2 * TIMEOUT } else { TIMEOUT };
        let settled = expected["settled"].take();
        if !settled.is_null() && !self.differences.lacks(self.deployment.kind, "log") {
            let fields = json!({"settled": settled});
            self.expected_lines.push(ExpectedLine { step: self.step, request_id, fields });
        }
        expected["held"] = 0.into();
        let before = self.spent.clone();
        let charged = async || {
            let path = format!("/v1/usage?client={}", ending::CLIENT);
            match self.deployment.admin(turn + 1, &path, None).await {
                Ok(usage) => {
                    self.spent = ending::charges(&usage, &Value::Null);
                    probe(&expected, Ok(ending::charges(&usage, &before)))
                }
                Err(error) => Probe::NotYet(format!("{error:#}")),
            }
        };
        wait::until("the charges", bound, charged).await
    }

    async fn end_in_service(&mut self, ending: &Ending, turn: usize) -> anyhow::Result<()> {
        let call = ending.authorize(self.deployment, turn).await?;
        match &ending.then {
            Then::KillProxy => return Ok(()),
            Then::Reload(patch) => self.reload(patch).await?,
            Then::Leave | Then::Finish | Then::LeaveAndFinish => {}
        }
        call.end(self.deployment.api_addresses(turn + 2).http, ending.report()).await
    }

    async fn end_at_proxy(&mut self, ending: &Ending, turn: usize, id: &str) -> anyhow::Result<()> {
        let stream = ending.send(self.deployment, turn, id).await?;
        match &ending.then {
            Then::Leave => drop(stream),
            Then::LeaveAndFinish => {
                drop(stream);
                if !matches!(self.deployment.kind, Kind::Envoy | Kind::ExtProc) {
                    self.deployment.models.model.finish();
                }
            }
            Then::Finish | Then::Reload(_) => {
                if let Then::Reload(patch) = &ending.then {
                    self.reload(patch).await?;
                }
                self.deployment.models.model.finish();
                crate::holds::read_until(&mut stream.context("no stream")?, None).await?;
            }
            Then::KillProxy => {
                let step = self.step;
                self.compare_access_log().await?;
                self.step = step;
                self.deployment.kill_proxy(turn).await?;
            }
        }
        Ok(())
    }

    /// Sends concurrent calls. Returns the last response, and under `statuses` the count of each.
    async fn call(&mut self, verb: &str, body: &Value, count: usize) -> anyhow::Result<Value> {
        let mut calls = Vec::new();
        for number in 1..=count {
            let turn = self.deployment.next_turn();
            let text = body.to_string().replace("${call}", &number.to_string());
            calls.push(call(self.deployment.api_addresses(turn).http, verb, text));
        }
        let mut responses = try_join_all(calls).await?;
        let mut statuses = BTreeMap::<String, usize>::new();
        for response in &responses {
            *statuses.entry(response["status"].to_string()).or_default() += 1;
        }
        let mut seen = responses.pop().context("no call")?;
        seen["statuses"] = json!(statuses);
        if let Some(id) = seen["body"]["reservation"].as_str() {
            self.variables.insert("reservation".to_owned(), id.to_owned());
        }
        Ok(seen)
    }

    /// Checks a limit over a gRPC stream, which has its own decoder.
    async fn stream(
        &self,
        limit: &str,
        values: &BTreeMap<String, String>,
    ) -> anyhow::Result<Value> {
        let address = self.deployment.api_addresses(0).decide;
        let client = builder(&[address]).transport(Transport::Stream).build()?;
        let check =
            values.iter().fold(Check::limit(limit), |check, (key, it)| check.value(key, it));
        Ok(json!({"left": {limit: client.check(&check).await?.remaining()}}))
    }

    /// Waits until a node prints what is expected: a rollback can follow its response.
    async fn show(&mut self, command: &str, expected: &Value) -> anyhow::Result<()> {
        let arguments: Vec<_> = command.split(' ').collect();
        let expected = with_exit_code(expected);
        let turn = self.deployment.next_turn();
        let printed = async || probe(&expected, self.deployment.run(turn, &arguments));
        wait::until(command, TIMEOUT, printed).await?;
        // A report brings the other members up to date too, which ends their cached denials.
        for other in 1..self.deployment.node_count() {
            self.deployment.admin(turn + other, "/v1/counters?limit=1", None).await?;
        }
        Ok(())
    }

    async fn change(
        &mut self,
        command: &str,
        save: Option<String>,
        expected: &Value,
    ) -> anyhow::Result<()> {
        let turn = self.deployment.next_turn();
        let printed = self.deployment.run(turn, &command.split(' ').collect::<Vec<_>>())?;
        ensure!(printed["exit"] == with_exit_code(expected)["exit"], "{command}: {printed}");
        self.compare(command, expected, &printed);
        if let Some(name) = save {
            let id = printed["issued"]["id"].as_str().context("only keys are saved")?;
            self.variables.insert(name.clone(), id.to_owned());
            self.keys[name] = printed;
        }
        if self.deployment.node_count() == 1 {
            return Ok(());
        }
        // Records arrive in order, so whoever enforces a later block has the change too.
        let address = format!("198.18.{}.{}", turn / 256, turn % 256);
        let block = json!({"ip": address, "reason": "marker"});
        self.deployment.admin(turn, "/v1/blocks", Some(block)).await?;
        let marker = serde_json::from_value(json!({"request": "/marker", "from": address}))?;
        self.wait_nodes(&marker, 403).await?;
        self.wait_front(&marker, 403).await
    }

    /// Changes the nodes' files and then the others. A new route shows who has the change.
    async fn reload(&mut self, patch: &Value) -> anyhow::Result<()> {
        let id = format!("marker-{}", self.deployment.next_turn());
        let marker = serde_json::from_value(json!({"request": format!("/{id}")}))?;
        merge(&mut self.deployment.config, patch);
        self.deployment.config["routes"][id] = json!({});
        self.deployment.write_node_files()?;
        self.wait_nodes(&marker, 200).await?;
        self.deployment.write_front_file()?;
        self.wait_front(&marker, 200).await
    }

    async fn wait_nodes(&self, marker: &Request, status: u16) -> anyhow::Result<()> {
        let request = PreparedRequest::new(marker, self.deployment, &self.keys)?;
        let expected = json!({"status": status});
        for node in 0..self.deployment.node_count() {
            let explained = async || probe(&expected, request.explain(self.deployment, node).await);
            wait::until("the change on a node", TIMEOUT, explained).await?;
        }
        Ok(())
    }

    async fn wait_front(&self, marker: &Request, status: u16) -> anyhow::Result<()> {
        if !matches!(self.deployment.kind, Kind::Edge | Kind::Agent) {
            return Ok(());
        }
        let request = PreparedRequest::new(marker, self.deployment, &self.keys)?;
        let expected = json!({"status": status});
        let answered = async || probe(&expected, request.send(self.deployment, 0).await);
        wait::until("the change at the edge or agent", TIMEOUT, answered).await
    }

    async fn compare_access_log(&mut self) -> anyhow::Result<()> {
        for ExpectedLine { step, request_id, fields } in std::mem::take(&mut self.expected_lines) {
            let logged = async || match self
                .deployment
                .access_log()
                .into_iter()
                .find(|it| it.contains(&request_id))
            {
                Some(line) => Probe::Ready(line),
                None => Probe::NotYet(format!("none for step {step}")),
            };
            let line = wait::until("a line in the access log", TIMEOUT, logged).await?;
            self.step = step;
            self.compare("log", &fields, &serde_json::from_str(&line)?);
        }
        Ok(())
    }
}

fn pick(object: &Value, names: &[&str]) -> Value {
    names.iter().filter_map(|name| Some((*name, object.get(name)?.clone()))).collect()
}

/// A command succeeds, unless its step expects another exit code.
fn with_exit_code(expected: &Value) -> Value {
    let mut expected = expected.clone();
    expected["exit"] = expected["exit"].as_u64().unwrap_or(0).into();
    expected
}

fn probe(expected: &Value, seen: anyhow::Result<Value>) -> Probe<()> {
    match seen.map(|seen| mismatches("", expected, &seen)) {
        Ok(lines) if lines.is_empty() => Probe::Ready(()),
        Ok(lines) => Probe::NotYet(lines.join("; ")),
        Err(error) => Probe::Never(format!("{error:#}")),
    }
}
