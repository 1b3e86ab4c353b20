//! The intended differences between deployments, and the manual's table of them.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::deployment::Kind;
use super::scenario::{Scenario, data_dir, read};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Differences {
    introduction: String,
    deployments: BTreeMap<Kind, String>,
    features: Vec<Feature>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Feature {
    id: String,
    title: String,
    /// The observations that a deployment without the feature lacks, in every step.
    #[serde(default)]
    observations: Vec<String>,
    #[serde(default)]
    except: BTreeMap<Kind, Exception>,
}

/// A deployment's intended difference in one feature.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Exception {
    text: String,
    /// Replaces the expectation of a step that needs the feature; `None` skips the step.
    pub(super) expect: Option<Map<String, Value>>,
}

impl Differences {
    pub(super) fn load() -> anyhow::Result<Self> {
        read(&data_dir().join("differences.yaml"))
    }

    pub(super) fn exception(
        &self,
        needs: Option<&str>,
        kind: Kind,
    ) -> anyhow::Result<Option<&Exception>> {
        let Some(id) = needs else { return Ok(None) };
        let feature = self.features.iter().find(|feature| feature.id == id);
        Ok(feature.with_context(|| format!("unknown feature `{id}`"))?.except.get(&kind))
    }

    pub(super) fn lacks(&self, kind: Kind, observation: &str) -> bool {
        let lacking = self.features.iter().filter(|feature| feature.except.contains_key(&kind));
        lacking.flat_map(|feature| &feature.observations).any(|name| name == observation)
    }

    fn to_page(&self) -> String {
        let titles: Vec<_> = self.deployments.values().map(String::as_str).collect();
        let mut lines = vec![
            self.introduction.clone(),
            format!("| feature | {} |", titles.join(" | ")),
            format!("|---|{}", "---|".repeat(titles.len())),
        ];
        for feature in &self.features {
            let cell = |kind| feature.except.get(kind).map_or("yes", |it| it.text.as_str());
            let cells: Vec<_> = self.deployments.keys().map(cell).collect();
            lines.push(format!("| {} | {} |", feature.title, cells.join(" | ")));
        }
        lines.join("\n") + "\n"
    }
}

#[test]
fn generated_file_is_current() -> anyhow::Result<()> {
    let page = Differences::load()?.to_page();
    tollgate_testing::generated::assert_current("docs/reference/deployments.md", &page);
    Ok(())
}

#[test]
fn every_feature_has_a_scenario() -> anyhow::Result<()> {
    let mut needed = Vec::new();
    for scenario in Scenario::load_all()?.into_values() {
        needed.extend(scenario.needs);
        needed.extend(scenario.steps.into_iter().filter_map(|step| step.needs));
    }
    for Feature { id, observations, .. } in Differences::load()?.features {
        ensure!(needed.contains(&id) || !observations.is_empty(), "no scenario needs `{id}`");
    }
    Ok(())
}
