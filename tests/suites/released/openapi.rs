//! Compatibility of the HTTP API, as `openapi.yaml` describes it.

use anyhow::Context as _;
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::released::versions;

use super::responses::breaking_changes;
use super::schema::newly_rejected;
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
        let mut broken = Vec::new();
        for (path, operations) in old["paths"].as_object().context("no paths")? {
            for (method, operation) in operations.as_object().context("no operations")? {
                let location = format!("{} {path}", method.to_uppercase());
                match new["paths"][path].get(method) {
                    None => broken.push(format!("{location} is gone")),
                    Some(current) => {
                        documents.compare(&location, operation, current, &mut broken)?;
                    }
                }
            }
        }
        version.expect_compatible(file, &broken)?;
    }
    Ok(())
}

impl Documents<'_> {
    fn compare(
        self,
        location: &str,
        old: &Value,
        new: &Value,
        broken: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let Self { old: old_doc, new: new_doc } = self;
        let mut check_input = |location: String, old: &Value, new: &Value| {
            let refused = newly_rejected(old, old_doc, new, new_doc)?;
            broken.extend(refused.into_iter().map(|reason| format!("{location}{reason}")));
            anyhow::Ok(())
        };
        let parameters_of =
            |operation: &Value| operation["parameters"].as_array().cloned().unwrap_or_default();
        let (earlier, current) = (parameters_of(old), parameters_of(new));
        let is_same = |a: &Value, b: &Value| a["name"] == b["name"] && a["in"] == b["in"];
        let mut gone = Vec::new();
        for parameter in &earlier {
            let name = parameter["name"].as_str().unwrap_or_default();
            match current.iter().find(|one| is_same(one, parameter)) {
                Some(one) => {
                    check_input(
                        format!("{location} {name}"),
                        &parameter["schema"],
                        &one["schema"],
                    )?;
                }
                None => gone.push(format!("{location}: the parameter {name} is gone")),
            }
        }
        for (kind, body) in old["requestBody"]["content"].as_object().into_iter().flatten() {
            match new["requestBody"]["content"].get(kind) {
                Some(one) => {
                    check_input(format!("{location} {kind}"), &body["schema"], &one["schema"])?;
                }
                None => gone.push(format!("{location}: no {kind} is taken any more")),
            }
        }
        // Older callers omit parameters that are newly required.
        let needed = current.iter().filter(|one| one["required"] == true);
        let needed = needed
            .filter(|one| !earlier.iter().any(|own| own["required"] == true && is_same(own, one)));
        gone.extend(needed.map(|one| format!("{location}: {} has to be given now", one["name"])));
        for (status, response) in old["responses"].as_object().into_iter().flatten() {
            for (kind, body) in response["content"].as_object().into_iter().flatten() {
                let location = format!("{location} {status} {kind}");
                match new["responses"][status]["content"].get(kind) {
                    Some(one) => {
                        let problems =
                            breaking_changes(&body["schema"], old_doc, &one["schema"], new_doc);
                        gone.extend(problems.into_iter().map(|what| format!("{location}{what}")));
                    }
                    None => gone.push(format!("{location} is no answer any more")),
                }
            }
        }
        broken.extend(gone);
        Ok(())
    }
}
