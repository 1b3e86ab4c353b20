//! What is served over HTTP, as `openapi.yaml` describes it.

use anyhow::Context as _;
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::released::versions;

use super::answers::lacking;
use super::schema::refused;
use crate::yaml;

/// An earlier document and the one of today, which their schemas refer to.
#[derive(Clone, Copy)]
struct Documents<'a> {
    then: &'a Value,
    now: &'a Value,
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_route_takes_and_answers_what_it_did() -> anyhow::Result<()> {
    let output = binary::command()?.arg("openapi").output()?;
    let now = yaml::document(&String::from_utf8(output.stdout)?)?;
    for version in versions()? {
        let file = "openapi.yaml";
        let then = yaml::document(&version.text(file)?)?;
        let documents = Documents { then: &then, now: &now };
        let mut broken = Vec::new();
        for (path, operations) in then["paths"].as_object().context("no paths")? {
            for (method, operation) in operations.as_object().context("no operations")? {
                let place = format!("{} {path}", method.to_uppercase());
                match now["paths"][path].get(method) {
                    None => broken.push(format!("{place} is gone")),
                    Some(today) => documents.compare(&place, operation, today, &mut broken)?,
                }
            }
        }
        version.expect_kept(file, &broken)?;
    }
    Ok(())
}

impl Documents<'_> {
    fn compare(
        self,
        place: &str,
        then: &Value,
        now: &Value,
        broken: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let Self { then: in_then, now: in_now } = self;
        let mut takes = |place: String, then: &Value, now: &Value| {
            let refused = refused(then, in_then, now, in_now)?;
            broken.extend(refused.into_iter().map(|why| format!("{place}{why}")));
            anyhow::Ok(())
        };
        let of =
            |operation: &Value| operation["parameters"].as_array().cloned().unwrap_or_default();
        let (earlier, today) = (of(then), of(now));
        let is_same = |a: &Value, b: &Value| a["name"] == b["name"] && a["in"] == b["in"];
        let mut gone = Vec::new();
        for parameter in &earlier {
            let name = parameter["name"].as_str().unwrap_or_default();
            match today.iter().find(|one| is_same(one, parameter)) {
                Some(one) => {
                    takes(format!("{place} {name}"), &parameter["schema"], &one["schema"])?;
                }
                None => gone.push(format!("{place}: the parameter {name} is gone")),
            }
        }
        for (kind, body) in then["requestBody"]["content"].as_object().into_iter().flatten() {
            match now["requestBody"]["content"].get(kind) {
                Some(one) => takes(format!("{place} {kind}"), &body["schema"], &one["schema"])?,
                None => gone.push(format!("{place}: no {kind} is taken any more")),
            }
        }
        // A caller that does not know them leaves them out.
        let needed = today.iter().filter(|one| one["required"] == true);
        let needed = needed
            .filter(|one| !earlier.iter().any(|own| own["required"] == true && is_same(own, one)));
        gone.extend(needed.map(|one| format!("{place}: {} has to be given now", one["name"])));
        for (status, answer) in then["responses"].as_object().into_iter().flatten() {
            for (kind, body) in answer["content"].as_object().into_iter().flatten() {
                let place = format!("{place} {status} {kind}");
                match now["responses"][status]["content"].get(kind) {
                    Some(one) => {
                        let lacking = lacking(&body["schema"], in_then, &one["schema"], in_now);
                        gone.extend(lacking.into_iter().map(|what| format!("{place}{what}")));
                    }
                    None => gone.push(format!("{place} is no answer any more")),
                }
            }
        }
        broken.extend(gone);
        Ok(())
    }
}
