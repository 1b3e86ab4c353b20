//! Imported routes guard the handler that FastAPI runs, and admit that handler's callers.
//!
//! The applications are generated, and each writes its own document. Their handlers check nothing,
//! and name the keys that they would demand. `TOLLGATE_CASES` sets the number of applications.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use serde_json::Value;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::{binary, http, python};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The keys with which each request is sent.
const CALLERS: [&[&str]; 4] = [&[], &["staff"], &["partner"], &["staff", "partner"]];

/// A node with the imported routes of one application.
struct Gateway {
    node: Tollgate,
    /// The header and the value of each kind of key.
    keys: Vec<(String, String)>,
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn fastapi_handlers_keep_their_guards() -> anyhow::Result<()> {
    let name = "config::openapi_routing::fastapi_handlers_keep_their_guards";
    let Some(python) = python::or_skip(name, "fastapi, uvicorn") else { return Ok(()) };
    let count: usize = std::env::var("TOLLGATE_CASES").map_or(Ok(4), |count| count.parse())?;
    let seed = std::env::var("TOLLGATE_SEED").unwrap_or_else(|_| "1".to_owned());
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/config/openapi_routing/apps.py");
    let mut command = Command::new(python);
    let mut server =
        Process::start("fastapi", command.arg(script).args([seed, count.to_string()]))?;
    let upstream = server.wait_port(TIMEOUT).await?;

    let mut handled = 0;
    let mut ambiguous = 0;
    for app in 0..count {
        let document = http::get(upstream, &format!("/app{app}/openapi.json"), &[]).await?;
        let gateway = Gateway::start(&document.text(), upstream).await?;
        let requests = http::get(upstream, &format!("/requests/{app}"), &[]).await?;
        for request in serde_json::from_str::<Vec<Value>>(&requests.text())? {
            let method = request["method"].as_str().context("no method")?;
            let path = format!("/app{app}{}", request["path"].as_str().context("no path")?);
            let direct = http::send(upstream, method.parse()?, &path, &[], Bytes::new()).await?;
            let Some(guard) = direct.header("x-guard") else { continue };
            let is_ambiguous = request["is_ambiguous"] == true;
            let compared = gateway.compare(method, &path, guard, is_ambiguous).await;
            compared.with_context(|| format!("{method} {path} in {}", document.text()))?;
            handled += 1;
            ambiguous += usize::from(is_ambiguous);
        }
    }
    eprintln!("{name}: {handled} requests reach a handler, and {ambiguous} match several paths");
    ensure!(ambiguous > handled / 10);
    Ok(())
}

impl Gateway {
    async fn start(document: &str, upstream: SocketAddr) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("openapi.json");
        let routes = dir.path().join("api.yaml");
        fs::write(&file, document)?;
        let mut import = binary::command()?;
        import.args(["import", "openapi"]).arg(file).arg("--into").arg(&routes);
        import.args(["--unsecured", "none", "--upstream", &format!("http://{upstream}")]);
        let output = import.output()?;
        ensure!(output.status.success(), "{}{document}", String::from_utf8(output.stderr)?);
        // The printed comments ask for this, because FastAPI reads no suffixes.
        let main = String::from_utf8(output.stdout)?;
        let main = main.replace("path_suffixes: true", "path_suffixes: false");
        let sections = main + &fs::read_to_string(routes)?;
        let node = Tollgate::builder().edge("").sections(&sections).start().await?;
        let mut keys = Vec::new();
        for kind in ["staff", "partner"] {
            let mut create = node.command_line()?;
            create.args(["keys", "create", "--client", "acme", "-o", "name"]);
            let key = create.args(["--scope", &format!("api.{kind}")]).output()?.stdout;
            keys.push((format!("x-{kind}"), String::from_utf8(key)?.trim().to_owned()));
        }
        Ok(Self { node, keys })
    }

    /// Sends a request with each set of keys. Any one key of `guard` suffices for its handler.
    async fn compare(
        &self,
        method: &str,
        path: &str,
        guard: &str,
        is_ambiguous: bool,
    ) -> anyhow::Result<()> {
        let mut is_reachable = false;
        for kinds in CALLERS {
            let keys = self.keys.iter().filter(|key| kinds.iter().any(|it| key.0.ends_with(it)));
            let headers: Vec<_> = keys.map(|(header, key)| (&**header, &**key)).collect();
            let edge = self.node.edge_addr()?;
            let response = http::send(edge, method.parse()?, path, &headers, Bytes::new()).await?;
            let has_passed = response.header("x-handler").is_some();
            let is_entitled = guard.is_empty() || kinds.iter().any(|kind| guard.contains(kind));
            ensure!(is_entitled || !has_passed, "{kinds:?} passes without `{guard}`");
            // A route that takes either of two keys rejects a request with both.
            if is_entitled && !is_ambiguous && kinds.len() < 2 {
                ensure!(has_passed, "{kinds:?} gets {} for `{guard}`", response.status);
            }
            is_reachable |= has_passed;
        }
        ensure!(is_reachable, "no caller reaches the handler");
        Ok(())
    }
}
