//! No allowed body is read differently by a policy and by Python, Go or Node.
//!
//! Each parser prints a line for each body: `refused`, or its three members as `none`, `other`, a
//! number, or `s` and the escaped text. The policy allows a readable body, and then compares its own
//! reading with the one in the query. `TOLLGATE_CASES` sets the number of bodies.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::ensure;
use tollgate_core::hex;
use tollgate_tests::http::post;
use tollgate_tests::seed::Seed;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{python, tool};

use super::{Gateways, JSON, generate, source};

const ROUTES: &str = "authorization: {log: none}
routes:
  - id: api
    auth: none
    upstream: shop
    allow: >
      !('a' in request.query) ||
      request.query['a'] == [!('/task' in request.body) || request.body['/task'] == null ? 'none' :
        request.body['/task'] == '' ? 's' : 's' + request.body['/task']] &&
      request.query['b'] == [!('/params/name' in request.body) ||
        request.body['/params/name'] == null ? 'none' :
        request.body['/params/name'] == '' ? 's' : 's' + request.body['/params/name']] &&
      (!('/max_tokens' in request.body) || request.body['/max_tokens'] == null ?
        request.query['c'] == ['none'] : request.body['/max_tokens'] != 0.5 &&
        request.query['c'].all(it, double(it) == double(request.body['/max_tokens'])))";

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn allowed_bodies_are_read_alike() -> anyhow::Result<()> {
    let name = "auth::bodies::parsers::allowed_bodies_are_read_alike";
    let Some(python) = python::or_skip(name, "json") else { return Ok(()) };
    let Some(go) = tool::or_skip(name, "TOLLGATE_GO") else { return Ok(()) };
    let Some(_) = tool::or_skip(name, "TOLLGATE_NODE_MODULES") else { return Ok(()) };
    let upstream = Upstream::start().await?;
    let Some(all) = Gateways::start(name, upstream.address(), ROUTES).await? else { return Ok(()) };

    let count = std::env::var("TOLLGATE_CASES").map_or(Ok(500), |count| count.parse())?;
    let (mut seed, file) = (Seed::new(88), all.node.dir().join("bodies.txt"));
    let bodies: Vec<_> = (0..count).map(|_| generate::body(&mut seed)).collect();
    fs::write(&file, bodies.iter().map(|body| hex::encode(body) + "\n").collect::<String>())?;
    let run_go =
        |target| lines(Command::new(&go).arg("run").arg(source("read.go")).arg(target).arg(&file));
    let parsers = [
        lines(Command::new(python).arg(source("read.py")).arg(&file))?,
        lines(Command::new("node").arg(source("read.cjs")).arg(&file))?,
        run_go("map")?,
        run_go("struct")?,
    ];
    ensure!(parsers.iter().all(|lines| lines.len() == count));

    let fronts = all.fronts()?;
    let (mut disputed, mut allowed) = (0, 0);
    for (index, body) in bodies.iter().enumerate() {
        let readings: BTreeSet<_> = parsers.iter().filter_map(|it| query(&it[index])).collect();
        let (shown, mut statuses) = (body.escape_ascii(), BTreeSet::new());
        disputed += usize::from(readings.len() > 1);
        for front in fronts {
            let status = post(front, "/", &[JSON], body.clone()).await?.status;
            statuses.insert(status.as_u16());
            for target in readings.iter().filter(|_| status == 200) {
                ensure!(upstream.take_last_with_body()?.1 == body, "{shown}");
                let response = post(front, target, &[JSON], body.clone()).await?;
                ensure!(response.status == 200, "{shown} is not read as {target}: {response:?}");
            }
        }
        ensure!(statuses == [200].into() || statuses == [400].into(), "{shown}: {statuses:?}");
        allowed += usize::from(statuses.contains(&200));
    }
    eprintln!(
        "{name}: of {count} bodies, the parsers dispute {disputed}, and {allowed} are allowed"
    );
    ensure!(disputed > count / 20 && allowed > count / 10);
    let wrong = post(all.envoy.address(), "/?a=sx&b=none&c=none", &[JSON], "{}").await?;
    ensure!(wrong.status == 403, "the policy compares nothing");
    Ok(())
}

/// The target that has a parser's reading; `None` if the parser refuses the body.
fn query(line: &str) -> Option<String> {
    let [task, name, number] = *line.split(' ').collect::<Vec<_>>() else { return None };
    let number = number.parse::<f64>().map_or(number.to_owned(), |it| format!("{:e}", it + 0.0));
    Some(format!("/?a={task}&b={name}&c={number}"))
}

fn lines(command: &mut Command) -> anyhow::Result<Vec<String>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
}
