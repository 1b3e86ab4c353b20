//! Tests `docs/reference/openapi.yaml` against a real node: schemathesis sends conforming and non-conforming
//! requests and checks every response.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use tollgate_tests::http;
use tollgate_tests::python;
use tollgate_tests::tollgate::Tollgate;

/// The timeout for one run; it takes a few seconds.
const RUN_TIMEOUT: Duration = Duration::from_secs(120);

/// Requests for each operation in its random phase. Its other phase tries each bound of a schema.
const EXAMPLES: &str = "10";

const LIMITS: &str =
    "limits: {demo: {by: [client], limit: 5, window: 365d, algorithm: sliding_window}}\n";

/// Every check holds but these.
///
/// A request that fits the schema may still be wrong: a burst beside a window, a value for a key
/// that the limit does not count by, neither of which a schema says. The others are of things that
/// are made and deleted over an API, which here only tokens are, and those are left alone.
const EXCLUDED: &str = "positive_data_acceptance,use_after_free,ensure_resource_availability,object_level_authorization";

/// Per-operation exceptions.
const SETTINGS: &str = r#"
[generation]
database = "none"

# A check that nobody waits for any more (`timeout_seconds: 0`) is told so, with a status that its
# caller asked for. Nothing else may end in 5xx.
[[operations]]
include-path = "/v1/check"
checks.not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", 504]

# Of several checks each is decided by itself: one that is wrong is told in the answer of the others.
# The same types are refused as a whole by /v1/check.
[[operations]]
include-path = "/v1/check/batch"
checks.negative_data_rejection.expected-statuses = [200, 400, 401, 403, 404, 503]
"#;

/// A run of schemathesis against one listener.
struct Run<'a> {
    python: &'a Path,
    /// Selects the operations with this tag.
    tag: &'a str,
    address: SocketAddr,
    token: Option<&'a str>,
    /// The schemathesis phases to run.
    phases: &'a str,
}

impl Run<'_> {
    /// Fails with all that was found.
    async fn pass(&self) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let settings = dir.path().join("schemathesis.toml");
        fs::write(&settings, SETTINGS)?;
        let mut command = interpreter(self.python);
        command.arg("-m").arg("schemathesis.cli").arg("--config-file").arg(&settings);
        command.arg("run").arg(document()?);
        command.args(["--url", &format!("http://{}", self.address), "--include-tag", self.tag]);
        command.args(["--phases", self.phases, "--seed", "1", "--max-examples", EXAMPLES]);
        command.args(["--exclude-checks", EXCLUDED, "--continue-on-failure", "--no-color"]);
        command.args(["--warnings", "off", "--output-sanitize", "false"]);
        if let Some(token) = self.token {
            command.args(["--header", &format!("Authorization: Bearer {token}")]);
        }
        command.current_dir(dir.path());
        let output = tokio::time::timeout(RUN_TIMEOUT, command.output()).await;
        let output = output.context("schemathesis was not done in time")??;
        let printed = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        let auth = if self.token.is_some() { "a token" } else { "no token" };
        ensure!(output.status.success(), "{} with {auth}: {printed}{errors}", self.tag);
        // Nothing selected would be a success, too.
        let tested = printed.lines().find_map(|line| line.trim().strip_prefix("Tested: "));
        let tested: u32 = tested.context("it tested nothing")?.parse()?;
        ensure!(tested >= 10, "only {tested} operations: {printed}");
        Ok(())
    }
}

/// The document.
fn document() -> anyhow::Result<PathBuf> {
    let document = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/openapi.yaml");
    Ok(document.canonicalize()?)
}

/// A Python that dies with its test.
fn interpreter(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.kill_on_drop(true).stdin(Stdio::null());
    command
}

/// A new token.
fn token(node: &Tollgate, arguments: &[&str]) -> anyhow::Result<String> {
    let create = ["admin", "token", "create", "--name", "t"];
    let created = node.run_json(&[&create[..], arguments].concat())?;
    created["token"].as_str().map(str::to_owned).context("no token")
}

#[tokio::test]
async fn both_listeners_serve_openapi_publicly() -> anyhow::Result<()> {
    let node = Tollgate::builder().start().await?;
    let document = fs::read_to_string(document()?)?;
    for address in [node.http_addr(), node.admin_addr()] {
        let response = http::get(address, "/openapi.yaml", &[]).await?;
        ensure!(
            response.status == 200 && response.text() == document,
            "{address}: {}",
            response.status
        );
        let kind = response.headers.get("content-type").context("no type")?;
        ensure!(kind == "text/yaml; charset=utf-8", "{kind:?}");
        let response = http::post(address, "/openapi.yaml", &[], "").await?;
        ensure!(response.status == 405, "{response:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn http_listener_conforms_to_openapi() -> anyhow::Result<()> {
    let name = "admin::schemathesis::http_listener_conforms_to_openapi";
    let Some(python) = python::or_skip(name, "schemathesis") else { return Ok(()) };
    let node = Tollgate::builder().sections(LIMITS).start().await?;
    let permissions =
        ["inline_limits", "refund", "reset", "authorize"].map(|one| ["--permission", one]);
    let all = [&["--role", "caller"], permissions.as_flattened()].concat();
    let all = token(&node, &all)?;
    for token in [None, Some(&*all)] {
        let address = node.http_addr();
        // Chains of calls, too: what is reserved is committed or cancelled.
        let phases = "coverage,fuzzing,stateful";
        Run { python: &python, tag: "decisions", address, token, phases }.pass().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn admin_listener_conforms_to_openapi() -> anyhow::Result<()> {
    let name = "admin::schemathesis::admin_listener_conforms_to_openapi";
    let Some(python) = python::or_skip(name, "schemathesis") else { return Ok(()) };
    let node = Tollgate::builder().sections(LIMITS).start().await?;
    // Counters to be found.
    let call = r#"{"subject": {"limit": {"name": "demo", "values": {"client": "alice"}}}}"#;
    let check = http::post(node.http_addr(), "/v1/check", &[], call).await?;
    ensure!(check.status == 200, "{check:?}");
    let [admin, viewer] = ["admin", "viewer"].map(|role| token(&node, &["--role", role]));
    let (admin, viewer) = (admin?, viewer?);
    for token in [Some(&*admin), Some(&*viewer), None] {
        let address = node.admin_addr();
        // No chains of calls: they would find this test's own tokens in a list and revoke them.
        let phases = "coverage,fuzzing";
        Run { python: &python, tag: "admin", address, token, phases }.pass().await?;
    }
    Ok(())
}
