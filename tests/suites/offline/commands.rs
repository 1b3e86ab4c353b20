//! The commands as a CI job runs them: with the files of a repository, and without secrets.

use std::fs::{self, File};
use std::path::Path;
use std::process::Output;

use serde_json::json;
use tollgate_tests::binary;

fn run(dir: &Path, arguments: &str) -> anyhow::Result<(Option<i32>, String)> {
    let Output { status, stdout, stderr } =
        binary::command()?.current_dir(dir).args(arguments.split(' ')).output()?;
    Ok((status.code(), String::from_utf8([stdout, stderr].concat())?))
}

#[test]
fn first_tests_pass_without_secrets() -> anyhow::Result<()> {
    for template in ["edge", "proxy", "service", "api"] {
        let dir = tempfile::tempdir()?;
        run(dir.path(), &format!("init {template}"))?;
        fs::remove_dir_all(dir.path().join(".tollgate"))?;
        let (code, printed) = run(dir.path(), "test")?;
        assert!(
            code == Some(0) && printed.ends_with(" passed, 0 failed\n"),
            "{template}: {printed}"
        );
        assert_eq!(fs::read_dir(dir.path())?.count(), 2, "{template} leaves a file behind");
    }
    Ok(())
}

#[test]
fn exit_codes_tell_failures_apart() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let write = |name, text: &str| fs::write(dir.path().join(name), text);
    let main = "include: [team.yaml]\nauthorization: {path_suffixes: false}\n";
    write("tollgate.yaml", &format!("{main}routes: [{{id: api, auth: none}}]"))?;
    write("team.yaml", "routes: [{id: admin, match: {path: /admin}, auth: deny}]")?;
    write("fails.yaml", "\u{feff}- name: a\r\n  steps:\r\n  - {request: /, expect: 403}")?;
    write("invalid.yaml", "- name: a\n  steps:\n  - {request: /, expct: 200}")?;
    write("empty.yaml", "# none yet\n")?;
    for (arguments, code, text) in [
        ("test fails.yaml --junit junit.xml", 1, "fails.yaml:3: status: expected 403, found 200"),
        ("test fails.yaml", 1, "no test reached 1 route: admin"),
        ("test fails.yaml --run b", 1, "no test ran"),
        ("test fails.yaml --junit team.yaml", 2, "overwrite"),
        ("test empty.yaml", 1, "no test ran"),
        ("test invalid.yaml", 3, "invalid.yaml:3:"),
        ("test", 3, "tollgate.test.yaml"),
        ("explain --config tollgate.yaml --url http://a/admin --exit-code", 6, "route     admin"),
        ("replay empty.yaml", 1, "empty.yaml:1: not in a known format"),
    ] {
        let (found, printed) = run(dir.path(), arguments)?;
        assert!(found == Some(code) && printed.contains(text), "{arguments}: {found:?}\n{printed}");
    }
    assert!(fs::read_to_string(dir.path().join("junit.xml"))?.contains("<failure "));
    Ok(())
}

/// The numbers are those of an independent model of the three algorithms.
#[test]
fn real_log_gives_the_models_denials() -> anyhow::Result<()> {
    let test = "offline::commands::real_log_gives_the_models_denials";
    let Some(traffic) = tollgate_testing::test_vectors::dir("traffic", test) else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    for (quota, denied, callers) in [
        ("rate: 60/min", 93, 4),
        ("rate: 30/min", 356, 10),
        ("limit: 60, window: 1m", 198, 4),
        ("limit: 30, window: 1m", 476, 13),
        ("limit: 60, window: 1m, algorithm: sliding_window", 297, 6),
        ("limit: 30, window: 1m, algorithm: sliding_window", 652, 13),
    ] {
        let file = format!(
            "limits: {{ip: {{by: [ip], {quota}}}}}
routes: [{{id: all, auth: none, limits: [ip], direct_response: {{body: ok}}}}]"
        );
        fs::write(dir.path().join("tollgate.yaml"), file)?;
        let mut command = binary::command()?;
        command.current_dir(&dir).stdin(File::open(traffic.join("wordpress.access.log"))?);
        let report = binary::run_json(&mut command, &["replay"])?;
        let limit = &report["limits"][0];
        let found = json!([report["requests"], limit["denied"], limit["denied_callers"]]);
        assert_eq!(found, json!([4_558, denied, callers]), "{quota}");
        assert!(report["warnings"].to_string().contains("198.19.0.0/16"), "{}", report["warnings"]);
    }
    Ok(())
}
