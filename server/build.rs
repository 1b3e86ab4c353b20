//! Finds the commit that `tollgate version` prints, and sets a flag of the linker. No crate depends
//! on this package, so a new commit rebuilds nothing else.
//!
//! Git's files are read directly: `cargo install --git` needs no `git`, and Docker gets only refs.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// `git archive` replaces this text: see `.gitattributes`.
const ARCHIVED: &str = "$Format:%H$";

fn main() {
    // Full RELRO, although `.cargo/config.toml` compiles for partial.
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,now");
    }
    println!("cargo::rerun-if-env-changed=TOLLGATE_COMMIT");
    let given = env::var("TOLLGATE_COMMIT").ok().filter(|commit| !commit.is_empty());
    if given.as_deref().is_some_and(|commit| !is_hash(commit)) {
        println!("cargo::error=TOLLGATE_COMMIT must have 7 to 64 hexadecimal digits");
    }
    let commit = given.or_else(|| is_hash(ARCHIVED).then(|| ARCHIVED.into())).or_else(checked_out);
    if let Some(commit) = commit.filter(|commit| is_hash(commit)) {
        println!("cargo::rustc-env=TOLLGATE_BUILT_COMMIT={commit}");
    }
}

fn is_hash(text: &str) -> bool {
    (7..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Resolves `HEAD` by `gitrepository-layout(5)`. A repository further up is another project's.
fn checked_out() -> Option<String> {
    let mut git = PathBuf::from("../.git");
    if let Some(link) = read(&git) {
        git = Path::new("..").join(link.strip_prefix("gitdir: ")?);
    }
    let head = read(&git.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    let common = git.join(read(&git.join("commondir")).unwrap_or_default());
    if read(&common.join("reftable/tables.list")).is_some() {
        watch(&git.join("reftable"));
        let output = Command::new("git").args(["rev-parse", "HEAD"]).output().ok()?;
        return Some(String::from_utf8_lossy(&output.stdout).trim().into());
    }
    read(&common.join(branch)).or_else(|| {
        // The next commit gives the branch a file again.
        watch(&common.join("refs/heads"));
        let packed = read(&common.join("packed-refs"))?;
        packed.lines().find_map(|line| Some(line.strip_suffix(branch)?.strip_suffix(' ')?.into()))
    })
}

fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    watch(path);
    Some(text.trim().into())
}

fn watch(path: &Path) {
    // Cargo takes a missing path as changed, in every build.
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
