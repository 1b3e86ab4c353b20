//! Runs the scenarios of `tests/matrix/` in every deployment, which must all answer alike.
//!
//! Each test starts one deployment for all scenarios, and reports every mismatch. Faults of
//! processes and networks belong to other suites.

mod compare;
mod deployment;
mod differences;
mod ending;
mod request;
mod runner;
mod scenario;
mod service;

use anyhow::ensure;
use tollgate_tests::envoy::binary_or_skip;

use self::deployment::{Deployment, Kind};
use self::differences::Differences;
use self::runner::Runner;
use self::scenario::Scenario;

/// Names the scenarios to run, separated by commas.
const SELECTION_VARIABLE: &str = "TOLLGATE_SCENARIO";

async fn run(kind: Kind) -> anyhow::Result<()> {
    let mut scenarios = Scenario::load_all()?;
    if let Ok(names) = std::env::var(SELECTION_VARIABLE) {
        let names: Vec<_> = names.split(',').collect();
        scenarios.retain(|name, _| names.contains(&name.as_str()));
        ensure!(scenarios.len() == names.len(), "not all of {names:?} are scenarios");
    }
    scenarios.retain(|_, it| it.only.as_ref().is_none_or(|kinds| kinds.contains(&kind)));
    let differences = Differences::load()?;
    let mut deployment = Deployment::start(kind, scenario::configuration(&scenarios)?).await?;
    let mut mismatches = Vec::new();
    let mut scenarios = Vec::from_iter(scenarios);
    scenarios.sort_by_key(|(_, scenario)| scenario.last);
    for (name, scenario) in &scenarios {
        let found = Runner::new(&mut deployment, &differences).run(scenario).await?;
        mismatches.extend(found.iter().map(|line| format!("{kind:?}: {name}: {line}")));
    }
    ensure!(mismatches.is_empty(), "{} mismatches:\n{}", mismatches.len(), mismatches.join("\n"));
    Ok(())
}

#[tokio::test]
async fn single_node_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Node).await
}

#[tokio::test]
async fn cluster_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Cluster).await
}

#[tokio::test]
async fn standalone_edge_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Edge).await
}

#[tokio::test]
async fn envoy_passes_every_scenario() -> anyhow::Result<()> {
    if binary_or_skip("matrix::envoy_passes_every_scenario")?.is_none() {
        return Ok(());
    }
    run(Kind::Envoy).await
}

#[tokio::test]
async fn ext_proc_passes_every_scenario() -> anyhow::Result<()> {
    if binary_or_skip("matrix::ext_proc_passes_every_scenario")?.is_none() {
        return Ok(());
    }
    run(Kind::ExtProc).await
}

#[tokio::test]
async fn agent_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Agent).await
}

#[tokio::test]
async fn decision_api_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Api).await
}

#[tokio::test]
async fn authorize_passes_every_scenario() -> anyhow::Result<()> {
    run(Kind::Authorize).await
}
