//! Lints the Helm chart, and keeps the generated files around it current.
//!
//! The kustomize files are its rendering. The alerts and dashboards are copied into it, because a
//! chart cannot read files outside its directory. `tests/suites/deploy/chart.rs` validates it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::workspace::Workspace;
use crate::{process, test_tools};

/// The chart's directory, relative to the root.
pub(crate) const CHART: &str = "deploy/helm/tollgate";

const KUSTOMIZE_VALUES: &str = "deploy/helm/kustomize-values.yaml";

/// The templates that become the files of the same name in `deploy/kubernetes`.
const MANIFESTS: [&str; 5] =
    ["config.yaml", "disruption.yaml", "network.yaml", "services.yaml", "statefulset.yaml"];

const COPIES: [&str; 4] = [
    "deploy/prometheus/alerts.yaml",
    "deploy/grafana/cluster.json",
    "deploy/grafana/decisions.json",
    "deploy/grafana/edge.json",
];

const HEADER: &str =
    "# Generated from the Helm chart by `cargo xtask codegen`. Edit your own copy.\n";

/// Writes the generated files.
pub(crate) fn write(workspace: &Workspace) -> Result<()> {
    let helm = test_tools::helm(workspace)?;
    generated(&workspace.root, &helm)?.into_iter().try_for_each(|(path, text)| {
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    })
}

/// Lints the chart and compares the generated files, or returns why this machine cannot.
pub(crate) fn run_ci(workspace: &Workspace) -> Result<Option<String>> {
    let helm = match test_tools::helm(workspace) {
        Ok(helm) => helm,
        Err(error) => return Ok(Some(format!("{error:#}"))),
    };
    let mut lint = Command::new(&helm);
    process::run(lint.args(["lint", "--strict", "--quiet"]).arg(workspace.root.join(CHART)))?;
    for (path, text) in generated(&workspace.root, &helm)? {
        let is_current = fs::read_to_string(&path).is_ok_and(|found| found == text);
        ensure!(is_current, "{} is out of date; run `cargo xtask codegen`", path.display());
    }
    Ok(None)
}

fn generated(root: &Path, helm: &Path) -> Result<Vec<(PathBuf, String)>> {
    let mut files = Vec::new();
    for source in COPIES.map(Path::new) {
        let copy = root.join(CHART).join("files").join(source.file_name().unwrap_or_default());
        files.push((copy, fs::read_to_string(root.join(source))?));
    }
    for name in MANIFESTS {
        let mut render = Command::new(helm);
        render.args(["template", "tollgate", CHART, "--namespace=tollgate", "--kube-version=1.34"]);
        render.args(["--values", KUSTOMIZE_VALUES, "--show-only", &format!("templates/{name}")]);
        let rendered = process::output(render.current_dir(root))?;
        // Helm's versions differ in blank lines. kustomization.yaml sets the namespace.
        let is_kept = |line: &&str| {
            !line.is_empty()
                && !line.starts_with("# Source: ")
                && !line.starts_with("  namespace: ")
        };
        let lines: Vec<_> = rendered.lines().filter(is_kept).skip(1).collect();
        let text = format!("{HEADER}{}\n", lines.join("\n"));
        files.push((root.join("deploy/kubernetes").join(name), text));
    }
    Ok(files)
}
