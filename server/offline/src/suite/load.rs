//! Turns a file of tests into requests, and refuses what could have no effect or would not be
//! compared.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, EXPECT, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use serde_json::Value;
use tollgate_config::{Config, Document, Domains, Issues, KeyPath, did_you_mean, excerpt};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::format::{Expected, RawStep, RawTest, RawUpstream, Short};
use super::{Action, Step, Test};
use crate::evaluator::{Request, Upstream, UpstreamResponse};
use crate::timestamp;

/// When a test without `at` starts: 2026-01-01T00:00:00Z, with which most windows start too.
const START: Wall = Wall::from_nanos(1_767_225_600 * NANOS_PER_SECOND);

/// The address of a request without `from`, from a network for documentation (RFC 5737).
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1));

/// Requests of one test. Each keeps its response until the test ends.
const REQUESTS_MAX: u64 = 200_000;

const TAKES_MAX: Duration = Duration::from_secs(24 * 3_600);

/// As many as the edge accepts.
const HEADERS_MAX: usize = 100;

/// Checks the tests of one file against a configuration.
pub(super) struct Loader<'a> {
    pub(super) document: &'a Document,
    pub(super) config: &'a Config,
    pub(super) domains: &'a Domains,
    pub(super) issues: Issues,
}

impl Loader<'_> {
    pub(super) fn tests(&mut self, raw: Vec<RawTest>) -> Vec<Test> {
        let mut names = BTreeSet::new();
        let mut tests = Vec::new();
        for (index, test) in raw.into_iter().enumerate() {
            let at = KeyPath::Root.index(index);
            if !names.insert(test.name.clone()) {
                self.error(
                    &at.key("name"),
                    format!("another test is named `{}`", excerpt(&test.name)),
                );
            }
            tests.push(self.test(&at, index, test));
        }
        tests
    }

    fn test(&mut self, at: &KeyPath<'_>, index: usize, raw: RawTest) -> Test {
        if raw.steps.iter().all(|step| step.expect.is_none()) {
            self.error(&at.key("steps"), "the test checks nothing; add `expect` to a step");
        }
        let requests =
            raw.steps.iter().map(|step| u64::from(step.repeat.unwrap_or(1))).sum::<u64>();
        if requests > REQUESTS_MAX {
            let message = format!(
                "a test can send at most {REQUESTS_MAX} requests, found {requests}; give the caller \
                 a smaller quota with `limits`"
            );
            self.error(&at.key("steps"), message);
        }
        self.check_clients(&at.key("clients"), &raw.clients);
        let start = raw.at.and_then(|text| self.time(&at.key("at"), &text)).unwrap_or(START);
        let (mut now, mut steps) = (start, Vec::new());
        for (index, step) in raw.steps.into_iter().enumerate() {
            let step = self.step(&at.key("steps").index(index), step, now);
            now = step.time;
            steps.push(step);
        }
        Test { name: raw.name, index, start, clients: raw.clients, steps }
    }

    fn step(&mut self, at: &KeyPath<'_>, mut raw: RawStep, now: Wall) -> Step {
        let time = self.step_time(at, &raw, now);
        if raw.repeat == Some(0) {
            self.error(&at.key("repeat"), "`repeat` must be at least 1");
        }
        let expected = raw.expect.take().map(|Short(expected)| expected);
        match &expected {
            Some(expected) => self.expectation(&at.key("expect"), expected, raw.check.is_some()),
            None if self.document.has(&at.key("expect")) => {
                self.error(&at.key("expect"), "`expect` has no value");
            }
            None => {}
        }
        let (repeat, clients) = (raw.repeat.unwrap_or(1), raw.clients.take());
        clients.iter().for_each(|all| self.check_clients(&at.key("clients"), all));
        let action = match (raw.request.take(), raw.check.take()) {
            (Some(line), None) => Some(Action::Request(Rc::new(self.request(at, &line, raw)))),
            (line, check) => {
                let of_request =
                    ["headers", "body", "from", "as", "upstream", "upstreams", "takes"];
                self.refuse_keys(at, &of_request, "needs `request`");
                if line.is_some() {
                    self.error(&at.key("check"), "a step cannot have both `request` and `check`");
                } else if check.is_none() {
                    self.refuse_keys(at, &["repeat", "expect"], "needs `request` or `check`");
                }
                if let Some(domain) = check.as_ref().and_then(|it| it.get("domain")?.as_str()) {
                    let known = self.domains.iter().map(|(name, ..)| &**name);
                    self.name(&at.key("check").key("domain"), "domain", domain, known);
                }
                check.map(|body| Action::Check(Value::Object(body).to_string()))
            }
        };
        Step { time, clients, action, repeat, expected: expected.unwrap_or_default() }
    }

    fn step_time(&mut self, at: &KeyPath<'_>, raw: &RawStep, now: Wall) -> Wall {
        let time = match (&raw.at, raw.after) {
            (Some(_), Some(_)) => {
                self.error(&at.key("after"), "a step cannot have both `at` and `after`");
                return now;
            }
            (Some(text), None) => self.time(&at.key("at"), text).unwrap_or(now),
            (None, after) => now.plus(after.map(|it| it.0).unwrap_or_default()),
        };
        if time < now {
            let now = tollgate_telemetry::time_format::rfc3339(now);
            let message = format!("the clock cannot go back from {now}; set the test's own `at`");
            self.error(&at.key("at"), message);
        } else if time.as_nanos() / NANOS_PER_SECOND >= timestamp::SECONDS_MAX {
            self.error(&at.key("after"), "the test must end before the year 2200");
        }
        time
    }

    fn time(&mut self, at: &KeyPath<'_>, text: &str) -> Option<Wall> {
        let expected = "a time such as `2026-01-31T23:59:00Z`, or a date, from 1970 to 2199";
        self.parsed(at, timestamp::parse(text), expected, text)
    }

    fn request(&mut self, at: &KeyPath<'_>, line: &str, raw: RawStep) -> Request {
        let expected =
            "`METHOD PATH` or `METHOD URL`, such as `GET /orders`, with percent-encoding";
        let listeners = &self.config.listeners;
        let has_tls = listeners.edges().any(|(_, settings)| settings.tls.is_some());
        let parsed = parse_request_line(line, has_tls || listeners.edge.is_none());
        let parsed = self.parsed(&at.key("request"), parsed, expected, line);
        let mut request = parsed.unwrap_or_default();
        (request.headers, request.body) = self.message(at, &raw.headers, raw.body.as_ref());
        if let Some(host) = request.headers.remove(HOST) {
            request.host = String::from_utf8_lossy(host.as_bytes()).into();
        }
        let address =
            |text: String| self.parsed(&at.key("from"), text.parse().ok(), "an IP address", &text);
        request.peer = raw.from.map_or(Some(ADDRESS), address);
        if let Some(credentials) = raw.credentials {
            request.credentials = self.credentials(&at.key("as"), credentials);
        }
        if let Some(Short(upstream)) = &raw.upstream {
            request.upstream = self.upstream(&at.key("upstream"), upstream);
        }
        for (name, Short(upstream)) in &raw.upstreams {
            let section = at.key("upstreams");
            self.upstream_name(&section.key(name), name);
            request.upstreams.insert(name.clone(), self.upstream(&section.key(name), upstream));
        }
        request.duration = raw.takes.map(|it| it.0).unwrap_or_default();
        if request.duration > TAKES_MAX {
            self.error(&at.key("takes"), "`takes` must be at most 24h");
        }
        request
    }

    /// A string is sent as it is, and any other body as JSON.
    fn message(
        &mut self,
        at: &KeyPath<'_>,
        headers: &BTreeMap<String, String>,
        body: Option<&Value>,
    ) -> (HeaderMap, Bytes) {
        let (section, mut all) = (at.key("headers"), HeaderMap::new());
        if headers.len() > HEADERS_MAX {
            self.error(&section, format!("there can be at most {HEADERS_MAX} headers"));
        }
        for (name, value) in headers.iter().take(HEADERS_MAX) {
            let name_ok = self.header_name(&section.key(name), name);
            match (name_ok, HeaderValue::from_bytes(value.as_bytes())) {
                (Some(header), _)
                    if [CONTENT_LENGTH, TRANSFER_ENCODING, EXPECT].contains(&header) =>
                {
                    let message =
                        format!("a test cannot set `{header}`; it sends its `body` whole");
                    self.error(&section.key(name), message);
                }
                (Some(name), Ok(value)) => drop(all.append(name, value)),
                (_, Err(_)) => {
                    self.error(&section.key(name), "a header cannot have a control character");
                }
                (None, Ok(_)) => {}
            }
        }
        let text = match body {
            None => return (all, Bytes::new()),
            Some(Value::String(text)) => text.clone(),
            Some(json) => {
                all.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
                json.to_string()
            }
        };
        all.insert(CONTENT_LENGTH, text.len().into());
        (all, text.into())
    }

    fn upstream(&mut self, at: &KeyPath<'_>, raw: &RawUpstream) -> Upstream {
        if let Some(failure) = raw.failure {
            return Upstream(Err(failure));
        }
        let number = raw.status.unwrap_or(200);
        let status = StatusCode::from_u16(number).ok().filter(|it| !it.is_informational());
        let status =
            self.parsed(&at.key("status"), status, "a status from 200 to 999", &number.to_string());
        let (headers, body) = self.message(at, &raw.headers, raw.body.as_ref());
        Upstream(Ok(UpstreamResponse { status: status.unwrap_or_default(), headers, body }))
    }

    fn expectation(&mut self, at: &KeyPath<'_>, expected: &Expected, is_check: bool) {
        if *expected == Expected::default() {
            self.error(
                at,
                "`expect` compares nothing; name a status, or another part of the outcome",
            );
        }
        self.refuse_nulls(
            at,
            &["verdict", "status", "reason", "route", "limit", "delay", "body", "upstream"],
        );
        for name in expected.headers.keys() {
            self.header_name(&at.key("headers").key(name), name);
        }
        if is_check {
            let of_request = ["reason", "route", "charge", "delay", "upstream"];
            return self.refuse_keys(at, &of_request, "needs `request`");
        }
        for (key, by_limit) in [("charge", &expected.charge), ("remaining", &expected.remaining)] {
            by_limit.keys().for_each(|name| self.limit_name(&at.key(key).key(name), name));
        }
        if let Some(Short(upstream)) = &expected.upstream {
            let section = at.key("upstream");
            self.refuse_nulls(&section, &["name", "method", "path", "body"]);
            for name in upstream.headers.keys() {
                self.header_name(&section.key("headers").key(name), name);
            }
        }
    }

    /// A key without a value would compare nothing, where its author may mean "none".
    fn refuse_nulls(&mut self, at: &KeyPath<'_>, keys: &[&str]) {
        for key in keys.iter().filter(|key| self.document.is_null(&at.key(key))).collect::<Vec<_>>()
        {
            let fix = match *key {
                "reason" | "route" | "limit" | "upstream" => "to expect none, write `none`",
                "body" => "to expect an empty one, write `''`",
                _ => "add one, or remove the key",
            };
            self.error(&at.key(key), format!("`{key}` has no value; {fix}"));
        }
    }

    fn refuse_keys(&mut self, at: &KeyPath<'_>, keys: &[&str], why: &str) {
        for key in keys {
            if self.document.has(&at.key(key)) {
                self.error(&at.key(key), format!("`{key}` {why}"));
            }
        }
    }

    fn header_name(&mut self, at: &KeyPath<'_>, name: &str) -> Option<HeaderName> {
        self.parsed(at, name.parse().ok(), "a header's name", name)
    }

    pub(super) fn limit_name(&mut self, at: &KeyPath<'_>, name: &str) {
        self.name(at, "limit", name, self.config.authorization.named.iter().map(|it| &*it.name));
    }

    fn upstream_name(&mut self, at: &KeyPath<'_>, name: &str) {
        self.name(
            at,
            "upstream",
            name,
            self.config.authorization.table.services.iter().map(|it| &*it.name),
        );
    }

    pub(super) fn name<'n>(
        &mut self,
        at: &KeyPath<'_>,
        kind: &str,
        name: &str,
        known: impl Iterator<Item = &'n str> + Clone,
    ) {
        if known.clone().all(|it| it != name) {
            let message = format!("the configuration has no {kind} `{}`", excerpt(name));
            let mut issue = self.document.issue_at(self.document.locate(at), at, message);
            issue.help = did_you_mean(name, known);
            self.issues.push(issue);
        }
    }

    fn parsed<T>(
        &mut self,
        at: &KeyPath<'_>,
        value: Option<T>,
        expected: &str,
        text: &str,
    ) -> Option<T> {
        if value.is_none() {
            self.error(at, format!("expected {expected}, found `{}`", excerpt(text)));
        }
        value
    }

    pub(super) fn error(&mut self, at: &KeyPath<'_>, message: impl Into<String>) {
        self.issues.push(self.document.issue_at(self.document.locate(at), at, message));
    }
}

/// Parses `[METHOD] PATH` or `[METHOD] URL`. A path gets the scheme of `has_tls`.
fn parse_request_line(line: &str, has_tls: bool) -> Option<Request> {
    let (method, url) = line.trim().split_once(' ').unwrap_or(("GET", line.trim()));
    let uri: Uri = url.trim_start().parse().ok().filter(|_| !url.contains('#'))?;
    let is_secure = match uri.scheme_str() {
        Some("http") => false,
        Some("https") => true,
        None if uri.path().starts_with('/') => has_tls,
        _ => return None,
    };
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Some(Request {
        method: Method::from_bytes(method.as_bytes()).ok()?,
        is_secure,
        host: uri.authority().map_or("localhost", |it| it.as_str()).into(),
        target: format!("{}{query}", uri.path()).into(),
        ..Request::default()
    })
}
