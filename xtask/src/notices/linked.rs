//! Lists the third-party crates that a workspace package links on the host platform.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::process;

/// A third-party crate.
#[derive(Debug, Default)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
    /// The SPDX expression from its manifest.
    pub(super) license: String,
    pub(super) authors: Vec<String>,
    /// The repository URL; may be empty.
    pub(super) source: String,
    /// The `license-file` from its manifest.
    pub(super) license_file: Option<String>,
    /// The local source directory.
    pub(super) folder: PathBuf,
}

impl Crate {
    pub(super) fn title(&self) -> String {
        format!("{} {}", self.name, self.version)
    }
}

/// The transitive normal dependencies of `program`, sorted by name and version.
pub(super) fn crates(program: &str) -> Result<Vec<Crate>> {
    let version = process::output(process::rustc().arg("-vV"))?;
    let host = version.lines().find_map(|line| line.strip_prefix("host: "));
    let host = host.context("`rustc -vV` printed no host")?;
    // Downloads only crates that are not cached.
    let args = ["metadata", "--format-version", "1", "--locked", "--filter-platform", host];
    from_metadata(&process::output(process::cargo().args(args))?, program)
}

fn from_metadata(text: &str, program: &str) -> Result<Vec<Crate>> {
    let metadata: Value = serde_json::from_str(text).context("cargo metadata: not JSON")?;
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let by_id = |all: &Value| -> BTreeMap<String, Value> {
        let id = |value: &Value| Some((value["id"].as_str()?.to_owned(), value.clone()));
        list(all).iter().filter_map(id).collect()
    };
    let packages = by_id(&metadata["packages"]);
    let nodes = by_id(&metadata["resolve"]["nodes"]);
    let root = packages.iter().find(|(_, package)| package["name"] == program);
    let (root, _) = root.with_context(|| format!("there is no package {program}"))?;
    let (mut visited, mut pending) = (BTreeSet::from([root.clone()]), vec![root.clone()]);
    while let Some(id) = pending.pop() {
        let node = nodes.get(&id).with_context(|| format!("cargo metadata lacks {id}"))?;
        for dependency in list(&node["deps"]) {
            let is_linked =
                list(&dependency["dep_kinds"]).iter().any(|kind| kind["kind"].is_null());
            let id = dependency["pkg"].as_str().unwrap_or_default();
            if is_linked && visited.insert(id.to_owned()) {
                pending.push(id.to_owned());
            }
        }
    }
    let external = visited.iter().filter_map(|id| packages.get(id));
    let external = external.filter(|package| !package["source"].is_null());
    let mut crates: Vec<_> = external.map(parse_crate).collect::<Result<_>>()?;
    crates.sort_by(|a, b| (&a.name, &a.version).cmp(&(&b.name, &b.version)));
    Ok(crates)
}

fn parse_crate(package: &Value) -> Result<Crate> {
    let text = |key: &str| package[key].as_str().unwrap_or_default().to_owned();
    let authors = package["authors"].as_array().into_iter().flatten();
    let manifest = PathBuf::from(text("manifest_path"));
    Ok(Crate {
        name: text("name"),
        version: text("version"),
        license: text("license"),
        authors: authors.filter_map(Value::as_str).map(str::to_owned).collect(),
        source: text("repository"),
        license_file: package["license_file"].as_str().map(str::to_owned),
        folder: manifest.parent().context("a manifest without a folder")?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::from_metadata;

    #[test]
    fn only_linked_external_crates_count() {
        let package = |id: &str, source: &str| {
            format!(
                r#"{{"id": "{id}", "name": "{id}", "version": "1", "source": {source},
                    "manifest_path": "/r/{id}/Cargo.toml"}}"#
            )
        };
        let node = |id: &str, deps: &[(&str, &str)]| {
            let dep = |(id, kind): &(&str, &str)| {
                format!(r#"{{"pkg": "{id}", "dep_kinds": [{{"kind": {kind}}}]}}"#)
            };
            let deps: Vec<_> = deps.iter().map(dep).collect();
            format!(r#"{{"id": "{id}", "deps": [{}]}}"#, deps.join(", "))
        };
        let packages =
            [("p", "null"), ("own", "null"), ("a", "\"r\""), ("b", "\"r\""), ("c", "\"r\"")];
        let packages = packages.map(|(id, source)| package(id, source)).join(", ");
        let nodes = [
            node("p", &[("own", "null"), ("b", "\"dev\"")]),
            node("own", &[("a", "null"), ("c", "\"build\"")]),
            node("a", &[("own", "null")]),
        ];
        let nodes = nodes.join(", ");
        let text = format!(r#"{{"packages": [{packages}], "resolve": {{"nodes": [{nodes}]}}}}"#);
        let names: Vec<_> =
            from_metadata(&text, "p").unwrap().iter().map(|krate| krate.title()).collect();
        assert_eq!(names, ["a 1"]);
        assert!(from_metadata(&text, "q").is_err());
    }
}
