//! Generated `jwt_authn` filters in Envoy, against what `tollgate import jwt-authn` makes of them.
//!
//! The import never allows what Envoy denies, and its messages name each case in which it denies
//! what Envoy allows. Two harmless spellings are exempt, and counted. `TOLLGATE_CASES` sets the number of files.

mod calls;
mod files;

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::seed::Seed;
use tollgate_tests::{binary, http, issuer};

use self::calls::{Call, Tokens};

const CALLS_PER_FILE: usize = 40;

/// Each is a filter chain of one Envoy, which the client's address selects.
const FILES_PER_ENVOY: usize = 100;

const FAULTS_SHOWN: usize = 20;

/// The route and reason of Tollgate's denial of a call.
struct Denial {
    route: String,
    reason: String,
}

#[tokio::test]
async fn import_is_as_strict_as_envoy() -> anyhow::Result<()> {
    let name = "auth::jwt_import::import_is_as_strict_as_envoy";
    let Some(program) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let count: usize = std::env::var("TOLLGATE_CASES").map_or(Ok(30), |count| count.parse())?;
    let tokens = Tokens::new()?;
    let mut seed = Seed::new(125);
    let mut tally = BTreeMap::<&str, usize>::new();
    let mut faults = Vec::new();
    let managers: Vec<_> = (0..count).map(|_| files::manager(&mut seed, &tokens.keys)).collect();
    for batch in managers.chunks(FILES_PER_ENVOY) {
        let envoy = Envoy::start_text(&program, &bootstrap(batch).to_string(), &[]).await?;
        for (index, manager) in batch.iter().enumerate() {
            let dir = tempfile::tempdir()?;
            let (is_complete, messages) = import(dir.path(), manager)?;
            let kind = if is_complete { "complete files" } else { "incomplete files" };
            *tally.entry(kind).or_default() += 1;
            let calls: Vec<_> =
                (0..CALLS_PER_FILE).map(|_| calls::call(&mut seed, &tokens)).collect();
            let output = fs::read_to_string(dir.path().join("tollgate.yaml"))?;
            let context = || format!("{manager}\n{output}\n{messages}");
            let denials = decide(dir.path(), &calls).unwrap_or_else(|error| {
                faults.push(format!("the output is unusable: {error:#}\n{}", context()));
                Vec::new()
            });
            for (call, denial) in calls.iter().zip(denials) {
                let status = ask(&envoy, index, call).await?;
                let mut has_route = true;
                if call.host.contains(':') {
                    has_route = ask(&envoy, batch.len() + index, call).await? != 404;
                }
                match compare(call, status, has_route, denial, &messages) {
                    Ok(outcome) => *tally.entry(outcome).or_default() += 1,
                    Err(error) => faults.push(format!("{error}: {call:?}\n{}", context())),
                }
            }
        }
    }
    eprintln!("{name}: {tally:#?}");
    let shown = faults[..faults.len().min(FAULTS_SHOWN)].join("\n\n");
    ensure!(faults.is_empty(), "{} faults:\n{shown}", faults.len());
    // An import that denied everything would pass the comparison too.
    let calls = count * CALLS_PER_FILE;
    ensure!(tally["complete files"] > count / 2, "{tally:?}");
    ensure!(tally["both allow"] > calls / 4 && tally["both deny"] > calls / 8, "{tally:?}");
    Ok(())
}

/// The kind of agreement, or of a difference that the import's messages name.
fn compare(
    call: &Call,
    status: u16,
    has_route: bool,
    denial: Option<Denial>,
    messages: &str,
) -> anyhow::Result<&'static str> {
    let Denial { route, reason } = match (status, denial) {
        (200, None) => return Ok("both allow"),
        (200, Some(denial)) => denial,
        (401 | 403 | 404, Some(_)) => return Ok("both deny"),
        // The manual lists these two. Tollgate ignores the port, for which Envoy has no route.
        (_, None) if !has_route => return Ok("laxer: no route for the port"),
        (401, None) if call.repeats_token => return Ok("laxer: one JWT in two places"),
        (_, None) => bail!("Tollgate allows what Envoy answers with {status}"),
        (_, Some(_)) => bail!("Envoy answers with {status}"),
    };
    let names = |words: &str| messages.contains(words);
    if names(&format!("route `{route}` denies its requests")) {
        return Ok("named: a denied route");
    }
    if call.is_other_spelling() && names("another spelling") {
        return Ok("named: another spelling");
    }
    if call.tokens > 1 && names("several different JWTs") {
        return Ok("named: several JWTs");
    }
    if call.tokens == 1 {
        for (is_cause, words, outcome) in [
            (reason.contains("audience"), "until you set `audiences`", "named: no audiences"),
            (reason != "route", "denies an invalid JWT", "named: an invalid optional JWT"),
        ] {
            if is_cause && names(words) {
                return Ok(outcome);
            }
        }
    }
    bail!("no message names that route `{route}` denies for `{reason}` what Envoy allows")
}

fn client_address(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, 1 + index as u8)
}

/// Has each manager, and then each again without its filter, to show what has a route.
fn bootstrap(managers: &[Value]) -> Value {
    let mut routers = managers.to_vec();
    for manager in &mut routers {
        manager["http_filters"] = json!([manager["http_filters"][1]]);
    }
    let mut chains = Vec::new();
    for (index, manager) in managers.iter().chain(&routers).enumerate() {
        let range = json!({"address_prefix": client_address(index).to_string(), "prefix_len": 32});
        chains.push(json!({
            "filter_chain_match": {"source_prefix_ranges": [range]},
            "filters": [{"name": "http", "typed_config": manager}],
        }));
    }
    let address = json!({"socket_address": {"address": "127.0.0.1", "port_value": 0}});
    json!({
        "admin": {"address": address},
        "static_resources": {"listeners": [{"address": address, "filter_chains": chains}]},
    })
}

async fn ask(envoy: &Envoy, index: usize, call: &Call) -> anyhow::Result<u16> {
    let address = envoy.address();
    let stream = http::connect_from(client_address(index), address).await?;
    let mut headers = vec![("host", call.host)];
    headers.extend(call.headers.iter().map(|(name, value)| (*name, value.as_str())));
    let method = call.method.parse()?;
    let response = http::send_over(stream, address, method, &call.target, &headers, Bytes::new());
    Ok(response.await?.status.as_u16())
}

/// Writes `tollgate.yaml`, and returns whether the import is complete, and its messages.
fn import(dir: &Path, manager: &Value) -> anyhow::Result<(bool, String)> {
    fs::write(dir.join("envoy.json"), manager.to_string())?;
    let mut command = binary::command()?;
    let output = command.current_dir(dir).args(["import", "jwt-authn", "envoy.json"]).output()?;
    fs::write(dir.join("tollgate.yaml"), output.stdout)?;
    let messages = String::from_utf8(output.stderr)?;
    let messages = Vec::from_iter(messages.split_whitespace()).join(" ");
    let expected = i32::from(messages.contains("warning:"));
    ensure!(output.status.code() == Some(expected), "{}: {messages}\n{manager}", output.status);
    Ok((output.status.success(), messages))
}

/// Decides the calls with `tollgate test`. Its failures tell what each call got.
fn decide(dir: &Path, calls: &[Call]) -> anyhow::Result<Vec<Option<Denial>>> {
    // The clock of a test starts on this day, and Envoy's is the real one.
    const START: u64 = 1_767_225_600;
    let mut tests = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        tests.push(json!({"name": index.to_string(), "steps": [{
            "after": format!("{}s", issuer::now() - START),
            "request": format!("{} http://{}{}", call.method, call.host, call.target),
            "headers": call.headers,
            "expect": {"reason": "none", "route": "none"},
        }]}));
    }
    fs::write(dir.join("tollgate.test.yaml"), json!(tests).to_string())?;
    let output = binary::command()?.current_dir(dir).args(["test", "-o", "json"]).output()?;
    let errors = String::from_utf8(output.stderr)?;
    let results: Value = serde_json::from_slice(&output.stdout).context(errors)?;
    let mut denials = Vec::new();
    for test in results["tests"].as_array().context("no tests")? {
        let found = |key: &str| {
            let start = format!("{key}: expected `none`, found ");
            let mut failures = test["failures"].as_array()?.iter();
            let text = failures.find_map(|it| it["message"].as_str()?.strip_prefix(&start))?;
            Some(text.trim_matches('`').to_owned())
        };
        let route = found("route").with_context(|| format!("no route: {test}"))?;
        denials.push(found("reason").map(|reason| Denial { route, reason }));
    }
    ensure!(denials.len() == calls.len(), "{results}");
    Ok(denials)
}

fn pick<T: Clone>(seed: &mut Seed, choices: &[T]) -> T {
    choices[seed.below(choices.len())].clone()
}

fn one_in(seed: &mut Seed, count: usize) -> bool {
    seed.below(count) == 0
}
