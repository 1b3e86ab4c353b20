//! `bench edge --envoy`: the manual's two recipes for slots and budgets behind Envoy, beside the edge.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

use tempfile::TempDir;
use tollgate_tests::proxy::{Proxy, file};

use super::case::{Case, Scenario};
use super::servers::origin;
use super::{Options, envoy, load};
use crate::load::callers::{Pace, RunLength};
use crate::load::node::{DECIDE, NodeSpec};
use crate::load::report::Report;
use crate::load::runner;

const TITLE: &str = "CPU µs/request, of Envoy and the node";

const RECIPES: [(&str, &str); 2] = [
    ("ext_proc", include_str!("../../deploy/examples/envoy-ext-proc/envoy.yaml")),
    ("Lua", include_str!("../../deploy/examples/envoy-budgets/envoy.yaml")),
];

/// The name of each load, and its path.
const LOADS: [[&str; 2]; 5] = [
    ["a rate", "/rate/"],
    ["a slot", "/slots/"],
    ["tokens, 1 KiB of JSON", "/usage/json"],
    ["tokens, 200 events, one a ms", "/usage/paced"],
    ["tokens, 200 events, no pauses", "/usage/events"],
];

pub(super) async fn measure(options: &Options, report: &mut Report) -> anyhow::Result<()> {
    let program = envoy::PROGRAM.find(None).map_err(anyhow::Error::msg)?;
    let upstream = origin().await?;
    let sections = format!(
        "upstreams: {{origin: {{endpoints: ['{}']}}}}
limits:
  rate: {{by: [ip], rate: 1000000000/s}}
  slots: {{by: [ip], concurrent: 1000000}}
route_defaults: {{auth: none}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: a, match: {{path: /rate/*}}, upstream: origin, limits: [rate]}}
  - {{id: b, match: {{path: /slots/*}}, upstream: origin, limits: [slots]}}
  - {{id: c, match: {{path: /usage/*}}, upstream: origin, limits: [{{name: rate, usage: openai_chat, reserve: 4096}}]}}
  - {{id: probe, upstream: origin}}
",
        upstream.address()
    );
    let listeners = format!("{DECIDE}, edge: {{address: '127.0.0.1:0'}}");
    let spec = NodeSpec::new(NonZeroUsize::MIN, &listeners, &sections);
    let node = spec.start(&options.binary.path)?;
    let edge = NodeSpec { listener: "edge", ..spec }.start(&options.binary.path)?;
    let mut proxies = Vec::new();
    for (name, recipe) in RECIPES {
        let ports = [(8081, node.address()), (3_000, upstream.address())];
        let prepare = |dir: &TempDir, at| arguments(dir, recipe, at, ports);
        proxies.push((name, Proxy::start(&program, prepare).await?));
    }
    for [name, path] in LOADS {
        let scenario = Scenario { request: request(path), ..Scenario::allowed(name, path, "") };
        let mut cases = vec![("the edge", Case::for_node(&edge, &scenario))];
        for (recipe, proxy) in &proxies {
            let case = Case::new(proxy.address(), proxy.pid(), &scenario);
            cases.push((recipe, Case { pids: vec![proxy.pid(), node.pid()], ..case }));
        }
        for _ in runner::rounds(name, options.rounds) {
            for (heading, case) in &cases {
                let pace = Pace::ClosedLoop(RunLength::Time(options.seconds));
                let sample = load::measure(case, options.connections, pace).await?;
                report.row(TITLE, &[("limit", name)]).median(heading, sample.cpu_us);
            }
        }
    }
    Ok(())
}

fn arguments(
    dir: &TempDir,
    recipe: &str,
    at: SocketAddr,
    ports: [(u16, SocketAddr); 2],
) -> anyhow::Result<Vec<String>> {
    let mut text = recipe.replace("key: authorization", "key: unused");
    for (written, address) in ports.into_iter().chain([(10_000, at)]) {
        let port = |number| format!("port_value: {number}}}");
        text = text.replace(&port(written), &port(address.port()));
    }
    Ok(envoy::arguments_for(&file(dir, "envoy.yaml", &text)?))
}

/// The request asks for the usage, because the Lua recipe cannot.
fn request(path: &str) -> Vec<u8> {
    let body = r#"{"stream":true,"stream_options":{"include_usage":true}}"#;
    format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        .into()
}
