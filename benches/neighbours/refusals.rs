//! The CPU time that the edge spends on refusing a stranger or a blocked address.
//!
//! Each request goes to a route that reads its body or query, and to one that reads neither. The
//! second figure is what it costs to receive those bytes at all.

use std::time::Duration;

use tollgate_tests::flood::{self, ADDRESS, Backends, Flood, Sender, Site};

use super::affinity::CpuAffinity;
use crate::load::report::Report;
use crate::load::usage;

const TITLE: &str = "the node's CPU time for a refusal, µs";

const TIME: Duration = Duration::from_secs(2);

const CONNECTIONS: usize = 4;

/// A request, and the route that would read it.
struct Case {
    name: &'static str,
    route: &'static str,
    query: String,
    headers: &'static [(&'static str, &'static str)],
    body: Vec<u8>,
}

fn cases() -> anyhow::Result<Vec<Case>> {
    let body =
        |name, headers, body| Case { name, route: "chat", query: String::new(), headers, body };
    let query = |name, query: String| Case {
        name,
        route: "search",
        query: format!("?{query}"),
        headers: &[],
        body: Vec::new(),
    };
    Ok(vec![
        body("body of 2 KB", &[], flood::chat_body().into()),
        body("gzip bomb of 19 KB", &[("content-encoding", "gzip")], flood::gzip_bomb()?),
        body("body of 10 MiB", &[], vec![b' '; 10 << 20]),
        query("query of 2 KB", flood::query(2_000)),
        query("query of 30 KB", flood::query(30_000)),
        query("30 KB in one value", format!("q={}", "x".repeat(30_000))),
        query("2 KB of letters", letters(2_000)),
        query("30 KB of letters", letters(30_000)),
    ])
}

/// The costliest query known: as many names as fit, out of order, and read in two syntaxes.
fn letters(bytes: usize) -> String {
    "q;w;e;r;t;y;u;i;o;p;a;s;d;f;g;h;j;k;l;z;x;c;v;b;n;".repeat(bytes / 50)
}

pub(super) async fn measure(report: &mut Report) -> anyhow::Result<()> {
    let mut site = Site::start(Backends::start().await?).await?;
    let pid = site.node.process().pid();
    CpuAffinity::assign(pid, "edge-");
    let edge = site.edge;
    let cost = async |route: &str, headers: &[(&str, &str)], body: &[u8]| {
        let request = flood::request(&Sender::Stranger, route, headers, body);
        let flood = Flood::repeat(edge, &request, CONNECTIONS)?;
        let answered = async {
            tokio::time::sleep(TIME).await;
            Ok(flood.answered())
        };
        let (answered, cpu) = usage::cpu_during(&[pid], answered).await?;
        anyhow::Ok(cpu[0] * 1e6 / answered as f64)
    };
    let plain = cost("plain", &[], &[]).await?;
    report.row(TITLE, &[("from", "a stranger"), ("request", "plain")]).median("µs", plain);
    for from in ["a stranger", "a blocked address"] {
        for Case { name, route, query, headers, body } in cases()? {
            let read = cost(&format!("{route}{query}"), headers, &body).await?;
            let unread = cost(&format!("plain{query}"), headers, &body).await?;
            let row = report.row(TITLE, &[("from", from), ("request", name)]);
            row.median("µs", read).median("÷ plain", read / plain);
            row.median("÷ on a route that reads nothing", read / unread);
        }
        site.node.run_json(&[
            "blocks",
            "create",
            "--ip",
            &ADDRESS.to_string(),
            "--reason",
            from,
        ])?;
    }
    Ok(())
}
