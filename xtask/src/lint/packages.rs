//! Lints the TypeScript and Go clients with their tests. Type checks cover the source only.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{ESLINT, TSC, node};
use crate::workspace::Workspace;
use crate::{clients, process, test_tools};

const GO_MODULES: [&str; 2] = ["client/go", "tests/clients/go"];
const GO_FOLDERS: [&str; 2] = ["client/go", "tests/clients"];

/// Runs ESLint and tsc, or returns why this machine cannot.
pub(super) fn typescript(workspace: &Workspace) -> Result<Option<String>> {
    let modules = match clients::node_modules(workspace) {
        Ok(modules) => modules,
        Err(error) => return Ok(Some(format!("the TypeScript client: {error:#}"))),
    };
    // ES modules and types ignore NODE_PATH, so a copy of the files lies beside the modules.
    let copy = modules.with_file_name("copy");
    let _ = fs::remove_dir_all(&copy);
    copy_sources(&workspace.root.join("client/typescript"), &copy)?;
    let programs = "tests/clients/typescript";
    copy_sources(&workspace.root.join(programs), &copy.join(programs))?;
    let lints = process::run(node(&modules, ESLINT, &copy).args(["--max-warnings", "0", "."]));
    let types = process::run(node(&modules, TSC, &copy).arg("--noEmit"));
    lints.and(types).context("in a copy of client/typescript; edit the original").map(|()| None)
}

/// Runs `go vet` and gofmt, or returns why this machine cannot.
pub(super) fn go(workspace: &Workspace) -> Result<Option<String>> {
    if let Err(error) = test_tools::on_path("go") {
        return Ok(Some(format!("the Go client: {error:#}")));
    }
    for module in GO_MODULES {
        let mut vet = Command::new("go");
        vet.args(["vet", "-C", module, "./..."]).envs(test_tools::go_settings());
        process::run(vet.current_dir(&workspace.root))?;
    }
    let root = process::output(Command::new("go").args(["env", "GOROOT"]))?;
    let mut gofmt = Command::new(Path::new(root.trim()).join("bin/gofmt"));
    let files = process::output(gofmt.arg("-l").args(GO_FOLDERS).current_dir(&workspace.root))?;
    ensure!(files.is_empty(), "not formatted; run gofmt -w {}", files.trim().replace('\n', " "));
    Ok(None)
}

/// Copies the files that git tracks or would track.
fn copy_sources(from: &Path, to: &Path) -> Result<()> {
    let list = ["ls-files", "-co", "--exclude-standard", "-z"];
    let files = process::output(Command::new("git").args(list).current_dir(from))?;
    for file in files.split_terminator('\0').filter(|file| from.join(file).is_file()) {
        let copy = to.join(file);
        fs::create_dir_all(copy.parent().unwrap_or(to))?;
        fs::copy(from.join(file), copy).with_context(|| format!("cannot copy {file}"))?;
    }
    Ok(())
}
