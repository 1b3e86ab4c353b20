//! The commit that `server/build.rs` finds in each kind of source tree.

use std::fs;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::source::command_in;
use crate::{repository, run};

const MANIFEST: &str = "package = { name = 'stub', edition = '2024' }\n[workspace]";
const MAIN: &str =
    r#"fn main() { println!("{}", option_env!("TOLLGATE_BUILT_COMMIT").unwrap_or("none")) }"#;
const COMMIT: &str = "git -c user.name=test -c user.email= commit -q --allow-empty -m Stub";

/// A repository with the real build script, whose binary prints its commit.
struct Stub(TempDir);

impl Stub {
    fn new() -> Result<Self> {
        let stub = Self(tempfile::tempdir()?);
        let root = stub.0.path();
        fs::create_dir_all(root.join("server/src"))?;
        fs::write(root.join("server/Cargo.toml"), MANIFEST)?;
        fs::write(root.join("server/src/main.rs"), MAIN)?;
        for file in ["server/build.rs", ".gitattributes"] {
            fs::copy(repository().join(file), root.join(file))?;
        }
        stub.shell(".", &format!("git init -q && git add . && {COMMIT}"))?;
        Ok(stub)
    }

    fn shell(&self, dir: &str, script: &str) -> Result<String> {
        let mut shell = command_in(&self.0.path().join(dir), "sh");
        run(shell.args(["-ec", script]).env("CARGO", env!("CARGO")).env_remove("TOLLGATE_COMMIT"))
    }

    fn built(&self, dir: &str, variables: &str) -> Result<String> {
        self.shell(dir, &format!("cd server; {variables} \"$CARGO\" run -q"))
    }

    fn head(&self, dir: &str) -> Result<String> {
        self.shell(dir, "git rev-parse HEAD")
    }
}

#[test]
fn commit_follows_head_without_needless_builds() -> Result<()> {
    let stub = Stub::new()?;
    stub.shell(".", "git worktree add -q linked")?;
    for dir in [".", "linked"] {
        for change in ["git pack-refs --all", COMMIT, COMMIT, "git checkout -q HEAD^"] {
            stub.shell(dir, change)?;
            ensure!(stub.built(dir, "")? == stub.head(dir)?, "{dir}: {change}");
            let again = stub.shell(dir, "cd server; \"$CARGO\" build 2>&1")?;
            ensure!(!again.contains("Compiling"), "{dir}: {change}: {again}");
        }
    }
    Ok(())
}

#[test]
fn archives_and_installations_know_their_commit() -> Result<()> {
    let stub = Stub::new()?;
    let install = "\"$CARGO\" install -q --git \"file://$PWD\" --root prefix; prefix/bin/stub";
    ensure!(stub.shell(".", install)? == stub.head(".")?);
    stub.shell(".", "mkdir archive; git archive HEAD | tar -x -C archive")?;
    ensure!(stub.built("archive", "")? == stub.head(".")?);
    Ok(())
}

#[test]
fn plain_copy_needs_the_variable() -> Result<()> {
    let stub = Stub::new()?;
    stub.shell(".", "mkdir copy; cp -r server copy")?;
    ensure!(stub.built("copy", "TOLLGATE_COMMIT=")?.trim() == "none");
    ensure!(stub.built("copy", "TOLLGATE_COMMIT=0123abc")?.trim() == "0123abc");
    ensure!(stub.built("copy", "TOLLGATE_COMMIT=main").is_err());
    Ok(())
}
