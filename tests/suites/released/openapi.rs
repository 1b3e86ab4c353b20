//! Compatibility of the HTTP API, as `openapi.yaml` describes it.

use anyhow::Context as _;
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::released::versions;

use super::responses::breaking_changes;
use super::schema::newly_rejected;
use super::upgrade_steps::{Break, expect_steps};
use crate::yaml;

/// The old and the current document, which their schemas refer to.
#[derive(Clone, Copy)]
struct Documents<'a> {
    old: &'a Value,
    new: &'a Value,
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_route_stays_backward_compatible() -> anyhow::Result<()> {
    let output = binary::command()?.arg("openapi").output()?;
    let new = yaml::document(&String::from_utf8(output.stdout)?)?;
    for version in versions()? {
        let file = "openapi.yaml";
        let old = yaml::document(&version.text(file)?)?;
        let documents = Documents { old: &old, new: &new };
        let mut breaks = Vec::new();
        for (path, operations) in old["paths"].as_object().context("no paths")? {
            for (method, operation) in operations.as_object().context("no operations")? {
                let route = format!("{} {path}", method.to_uppercase());
                let Some(current) = new["paths"][path].get(method) else {
                    breaks.push(Break::of(&route, "the route is gone".to_owned()));
                    continue;
                };
                let mut found = documents.compare_parameters(operation, current)?;
                found.extend(documents.compare_bodies(&route, operation, current)?);
                for Break { names, description } in found {
                    breaks.push(Break { names, description: format!("{route}: {description}") });
                }
            }
        }
        expect_steps(&version, file, &breaks)?;
    }
    Ok(())
}

impl Documents<'_> {
    fn compare_parameters(self, old: &Value, new: &Value) -> anyhow::Result<Vec<Break>> {
        let earlier = old["parameters"].as_array().cloned().unwrap_or_default();
        let current = new["parameters"].as_array().cloned().unwrap_or_default();
        let is_same = |a: &Value, b: &Value| a["name"] == b["name"] && a["in"] == b["in"];
        let mut breaks = Vec::new();
        for parameter in &earlier {
            let name = parameter["name"].as_str().unwrap_or_default();
            match current.iter().find(|one| is_same(one, parameter)) {
                Some(one) => breaks.extend(self.compare_input(name, parameter, one)?),
                None => breaks.push(Break::of(name, "the parameter is gone".to_owned())),
            }
        }
        // Older callers omit parameters that are newly required.
        for parameter in &current {
            let was_required =
                earlier.iter().any(|own| own["required"] == true && is_same(own, parameter));
            if parameter["required"] == true && !was_required {
                let name = parameter["name"].as_str().unwrap_or_default();
                breaks.push(Break::of(name, "the parameter is required now".to_owned()));
            }
        }
        Ok(breaks)
    }

    fn compare_bodies(self, route: &str, old: &Value, new: &Value) -> anyhow::Result<Vec<Break>> {
        let mut breaks = Vec::new();
        for (kind, body) in old["requestBody"]["content"].as_object().into_iter().flatten() {
            match new["requestBody"]["content"].get(kind) {
                Some(one) => breaks.extend(self.compare_input("", body, one)?),
                None => breaks.push(Break::of(route, format!("{kind} is refused"))),
            }
        }
        for (status, response) in old["responses"].as_object().into_iter().flatten() {
            for (kind, body) in response["content"].as_object().into_iter().flatten() {
                let Some(one) = new["responses"][status]["content"].get(kind) else {
                    breaks.push(Break::of(route, format!("the response {status} {kind} is gone")));
                    continue;
                };
                breaks.extend(breaking_changes(
                    &body["schema"],
                    self.old,
                    &one["schema"],
                    self.new,
                ));
            }
        }
        Ok(breaks)
    }

    fn compare_input(self, name: &str, old: &Value, new: &Value) -> anyhow::Result<Vec<Break>> {
        newly_rejected(name, &old["schema"], self.old, &new["schema"], self.new)
    }
}
