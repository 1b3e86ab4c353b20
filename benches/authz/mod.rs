//! `bench authz`: the cost of an authorization, relative to a no-op server.
//!
//! All servers run as child processes on loopback, in one run, interleaved.

mod api_keys;
mod cases;
mod cold_jwt;
mod from_code;
mod in_process;

use anyhow::ensure;
use clap::Parser;
use clap::builder::PossibleValuesParser;
use prost::Message as _;
use tokio::runtime::Handle;
use tollgate_proto::authorization::{CheckResponse, HttpResponse, OkHttpResponse, Status};
use tollgate_proto::message;
use tollgate_tests::issuer::Issuer;

use self::cases::{CASES, Case, LIMITED_CASES, sections};
use self::in_process::AuthzFixture;
use crate::floor;
use crate::load::method::{CHECK, code_of};
use crate::load::node::{DECIDE, NodeSpec};
use crate::load::pair::{self, Pair};
use crate::load::report::Report;
use crate::load::runner::is_selected;
use crate::load::workload::{Settings, Side, Workload};

/// Measures ext_authz decisions of Tollgate beside the answers of a server that decides nothing.
///
/// `floor` returns a minimal allow, and `writer` returns Tollgate's response. Their difference is
/// the cost of encoding headers and metadata; Tollgate's cost above `writer` is that of deciding.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    pair: pair::Options,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
    /// API keys that are kept at once, to know what one takes.
    #[arg(long, default_value = "1000000", value_name = "COUNT")]
    keys: u32,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    if arguments.pair.against.is_some() {
        return measure_pair(arguments, report).await;
    }
    let Arguments { settings, cases, keys, .. } = arguments;
    report.note(settings.describe());
    report.note("goal over gRPC: at most 1.3 times the floor's CPU");
    let issuer = Issuer::rsa("bench")?;
    for case in CASES.iter().filter(|case| is_selected(cases, case.name)) {
        settings.compare(case.name, &sides(case, &issuer, settings).await?, report).await?;
    }
    if is_selected(cases, from_code::NAME) {
        from_code::measure(&issuer, settings, report).await?;
    }
    // As in a node, whose counters are real ones.
    tollgate_telemetry::metrics::install();
    let service = AuthzFixture::new(&issuer, Handle::current())?;
    let has_all = is_selected(cases, in_process::NAME);
    let limited = LIMITED_CASES.iter().filter(|case| has_all || is_selected(cases, case.name));
    for case in CASES.iter().filter(|_| has_all).chain(limited) {
        in_process::measure(case, &service, &issuer, report)?;
    }
    if is_selected(cases, cold_jwt::NAME) {
        cold_jwt::measure(&service, &issuer, report)?;
    }
    if is_selected(cases, api_keys::NAME) {
        api_keys::measure(*keys, report)?;
    }
    Ok(())
}

/// Runs the same cases against two Tollgate binaries.
async fn measure_pair(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { settings, pair: options, cases, .. } = arguments;
    let chosen: Vec<_> = CASES.iter().filter(|case| is_selected(cases, case.name)).collect();
    let paired = CASES.map(|case| case.name);
    ensure!(!chosen.is_empty(), "only these cases can be paired: {paired:?}");
    let issuer = Issuer::rsa("bench")?;
    let node = NodeSpec::new(settings.workers, DECIDE, &sections(&issuer)?);
    let pair = Pair::new(&settings.binary.path, node, options, report)?;
    for case in chosen {
        let workload = Workload::new(CHECK, [case.request(&issuer, "")?], case.expected);
        pair.measure_calls(case.name, &workload, settings, report).await?;
    }
    Ok(())
}

/// Starts the three servers for one case.
async fn sides(case: &Case, issuer: &Issuer, settings: &Settings) -> anyhow::Result<[Side; 3]> {
    let workload = Workload::new(CHECK, [case.request(issuer, "")?], case.expected);
    let node = NodeSpec::new(settings.workers, DECIDE, &sections(issuer)?);
    let tollgate = node.start(&settings.binary.path)?;
    let response: CheckResponse = workload.response(&tollgate).await?;
    ensure!(code_of(&response) == case.expected, "{}: {response:?}", case.name);
    let floor = |response: &CheckResponse| {
        // The floor reads the file before it is ready.
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, response.encode_to_vec())?;
        floor::start(settings.workers, Some(file.path()))
    };
    // The shortest response that Envoy treats as an allow.
    let allow = message!(CheckResponse {
        status: Some(Status::default()),
        http_response: Some(HttpResponse::OkResponse(OkHttpResponse::default())),
        dynamic_metadata: None,
    });
    Ok([
        Side { name: "floor", server: floor(&allow)?, workload: workload.allowed() },
        Side { name: "writer", server: floor(&response)?, workload: workload.clone() },
        Side { name: "tollgate", server: tollgate, workload },
    ])
}

fn names() -> impl Iterator<Item = &'static str> {
    CASES.iter().chain(&LIMITED_CASES).map(|case| case.name).chain([
        from_code::NAME,
        in_process::NAME,
        cold_jwt::NAME,
        api_keys::NAME,
    ])
}
