//! The conformance tables of Gateway API's HTTPRoute, run against a real node.
//!
//! `tests/httproute/` has a file for each of them: its routes as Tollgate has them, its requests,
//! and what has to come of each. Where we differ on purpose, the file says so. What is only about
//! Kubernetes (listeners, references, statuses) is not there.

mod table;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ::http::header::{HOST, LOCATION};
use ::http::request::Parts;
use ::http::{HeaderMap, HeaderName};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use self::table::{Request, Table};

/// The timeout for a request to reach its upstream, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(5);

struct Fixture {
    edge: SocketAddr,
    upstreams: BTreeMap<String, Upstream>,
    _node: Tollgate,
}

impl Fixture {
    async fn start(table: &Table) -> anyhow::Result<Self> {
        let mut upstreams = BTreeMap::new();
        let mut sections = String::from("upstreams:\n");
        for service in table.services() {
            let upstream = Upstream::start().await?;
            let mut keys = table.upstreams.get(service).cloned().unwrap_or_default();
            keys.insert("endpoints".to_owned(), json!([upstream.address().to_string()]));
            sections.push_str(&format!("  {service}: {}\n", Value::from(keys)));
            upstreams.insert(service.to_owned(), upstream);
        }
        sections.push_str("authorization: {path_suffixes: false, form_methods: false}\nroutes:\n");
        for route in &table.routes {
            sections.push_str(&format!("  - {route}\n"));
        }
        let node = Tollgate::builder().edge("").sections(&sections).start().await?;
        Ok(Self { edge: node.edge_addr()?, upstreams, _node: node })
    }

    async fn send(&self, request: &Request) -> anyhow::Result<HttpResponse> {
        let Request { method, path, host, headers, .. } = request;
        let headers = headers.iter().map(|(name, value)| (&**name, &**value));
        let headers: Vec<_> = headers.chain([("host", &**host)]).collect();
        http::send(self.edge, method.parse()?, path, &headers, "".into()).await
    }

    /// Sends a request and returns every mismatch with its expectations.
    async fn verify(&self, request: &Request) -> anyhow::Result<Vec<String>> {
        if let Some(other) = &request.outlasts {
            return self.verify_timeout(request, other).await;
        }
        for upstream in self.upstreams.values() {
            // What an earlier request left there.
            let _ = upstream.take_last();
            upstream.set_headers(HeaderMap::try_from(&request.upstream.gives)?);
        }
        let response = self.send(request).await?;
        let mut mismatches = Mismatches::default();
        mismatches.check("status", &json!(request.status), Some(response.status.as_str()));
        for (name, expected) in &request.answer {
            mismatches.check(name, expected, lines(&response.headers, name)?.as_deref());
        }
        let to =
            lines(&response.headers, LOCATION.as_str())?.map(|to| match to.strip_prefix('/') {
                Some(path) => format!("http://{}/{path}", request.host),
                None => to,
            });
        mismatches.check("leads to", &json!(request.to), to.as_deref());
        let newest = self.upstreams.iter().map(|(name, upstream)| (name, upstream.take_last()));
        let reached: Vec<_> = newest.filter_map(|(name, head)| Some((name, head.ok()?))).collect();
        let names: Vec<_> = reached.iter().map(|(name, _)| name.as_str()).collect();
        let names = (!names.is_empty()).then(|| names.join(" and "));
        mismatches.check("reaches", &json!(request.by), names.as_deref());
        if let [(_, received)] = &*reached {
            mismatches.check_upstream(request, received)?;
        }
        Ok(mismatches.0)
    }

    /// The upstream holds both requests until the node times out the other one.
    async fn verify_timeout(&self, request: &Request, other: &str) -> anyhow::Result<Vec<String>> {
        let by = request.by.as_ref().context("no `by`")?;
        let upstream = self.upstreams.get(by).context("no such upstream")?;
        let _ = upstream.take_last();
        upstream.hold(true);
        let arrives = async || match upstream.take_last() {
            Ok(_) => Probe::Ready(()),
            Err(error) => Probe::NotYet(error.to_string()),
        };
        let timed_out = async {
            let received = wait::until("the longer wait", TIMEOUT, arrives).await;
            let response = http::get(self.edge, other, &[]).await;
            upstream.hold(false);
            received.and(response)
        };
        let (response, timed_out) = tokio::join!(self.send(request), timed_out);
        let mut mismatches = Mismatches::default();
        mismatches.check(other, &json!(504), Some(timed_out?.status.as_str()));
        mismatches.check("status", &json!(request.status), Some(response?.status.as_str()));
        Ok(mismatches.0)
    }
}

/// Failed expectations, each with the actual value.
#[derive(Default)]
struct Mismatches(Vec<String>);

impl Mismatches {
    fn check(&mut self, what: &str, expected: &Value, actual: Option<&str>) {
        if !is_match(expected, actual) {
            self.0.push(format!("{what}: expected {expected}, came {}", json!(actual)));
        }
    }

    fn check_upstream(&mut self, sent: &Request, received: &Parts) -> anyhow::Result<()> {
        let expected = &sent.upstream;
        let target = received.uri.to_string();
        let path = expected.path.as_ref().unwrap_or(&sent.path);
        let host = expected.host.as_ref().unwrap_or(&sent.host);
        self.check("method upstream", &json!(sent.method), Some(received.method.as_str()));
        self.check("target upstream", &json!(path), Some(&target));
        let mut headers = table::Headers::new();
        headers.extend(sent.headers.iter().map(|(name, value)| (name.clone(), json!(value))));
        headers.insert(HOST.to_string(), json!(host));
        headers.extend(expected.headers.clone());
        for (name, expected) in &headers {
            let actual = lines(&received.headers, name)?;
            self.check(&format!("{name} upstream"), expected, actual.as_deref());
        }
        Ok(())
    }
}

/// A list holds alternatives; `null` means absent.
fn is_match(expected: &Value, actual: Option<&str>) -> bool {
    match (expected, actual) {
        (Value::Array(several), _) => several.iter().any(|one| is_match(one, actual)),
        (Value::String(text), Some(actual)) => without_spaces(text) == without_spaces(actual),
        (Value::Null, actual) => actual.is_none(),
        (other, actual) => actual == Some(&*other.to_string()),
    }
}

/// A list in a header is the same with and without spaces behind its commas (RFC 9110 §5.6.1).
fn without_spaces(text: &str) -> String {
    text.split(',').map(str::trim).collect::<Vec<_>>().join(",")
}

/// All lines of a header, as one.
fn lines(headers: &HeaderMap, name: &str) -> anyhow::Result<Option<String>> {
    let lines = headers.get_all(name.parse::<HeaderName>()?).iter();
    let lines: Vec<_> = lines.map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
    Ok((!lines.is_empty()).then(|| lines.join(",")))
}

/// Runs a table and reports all mismatches at once.
async fn run_table(name: &str) -> anyhow::Result<()> {
    let table = Table::read(name)?;
    let fixture = Fixture::start(&table).await?;
    let mut failures = String::new();
    for request in &table.requests {
        let mismatches =
            fixture.verify(request).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
        let Request { method, host, path, headers, .. } = request;
        for mismatch in mismatches {
            failures.push_str(&format!("\n{method} {host}{path} {headers:?}: {mismatch}"));
        }
    }
    ensure!(failures.is_empty(), "{name}.yaml:{failures}");
    Ok(())
}

#[tokio::test]
async fn routes_match_by_path_or_header() -> anyhow::Result<()> {
    run_table("matching").await
}

#[tokio::test]
async fn routes_are_scoped_by_host() -> anyhow::Result<()> {
    run_table("matching-across-routes").await
}

#[tokio::test]
async fn exact_then_longer_paths_win() -> anyhow::Result<()> {
    run_table("path-match-order").await
}

#[tokio::test]
async fn all_route_headers_must_match() -> anyhow::Result<()> {
    run_table("header-matching").await
}

#[tokio::test]
async fn query_ranks_below_path_and_header() -> anyhow::Result<()> {
    run_table("query-param-matching").await
}

#[tokio::test]
async fn method_ranks_between_path_and_header() -> anyhow::Result<()> {
    run_table("method-matching").await
}

#[tokio::test]
async fn wildcard_host_matches_on_any_port() -> anyhow::Result<()> {
    run_table("hostname-intersection").await
}

#[tokio::test]
async fn exact_path_excludes_subpaths() -> anyhow::Result<()> {
    run_table("exact-path-matching").await
}

#[tokio::test]
async fn redirect_sets_host_and_status() -> anyhow::Result<()> {
    run_table("redirect-host-and-status").await
}

#[tokio::test]
async fn redirect_replaces_path_or_prefix() -> anyhow::Result<()> {
    run_table("redirect-path").await
}

#[tokio::test]
async fn a_redirect_names_another_port() -> anyhow::Result<()> {
    run_table("redirect-port").await
}

#[tokio::test]
async fn a_redirect_names_another_scheme() -> anyhow::Result<()> {
    run_table("redirect-scheme").await
}

#[tokio::test]
async fn request_headers_are_modified() -> anyhow::Result<()> {
    run_table("request-header-modifier").await
}

#[tokio::test]
async fn response_headers_are_modified() -> anyhow::Result<()> {
    run_table("response-header-modifier").await
}

#[tokio::test]
async fn upstream_host_is_rewritten() -> anyhow::Result<()> {
    run_table("rewrite-host").await
}

#[tokio::test]
async fn upstream_path_is_rewritten() -> anyhow::Result<()> {
    run_table("rewrite-path").await
}

#[tokio::test]
async fn route_can_shorten_upstream_timeout() -> anyhow::Result<()> {
    run_table("timeout-request").await
}

#[tokio::test]
async fn route_can_extend_upstream_timeout() -> anyhow::Result<()> {
    run_table("timeout-backend-request").await
}

#[tokio::test]
async fn cors_handles_preflights_and_responses() -> anyhow::Result<()> {
    run_table("cors").await
}
