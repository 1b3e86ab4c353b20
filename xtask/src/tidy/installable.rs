//! Rejects what builds in a checkout but would break `cargo install --git`.
//!
//! That command sees only committed files and ignores `.cargo/config.toml`. These checks are a
//! cheap approximation; `cargo xtask install-test` runs the real installation.

use super::Finding;
use super::modules::{Reachable, join_path};
use super::tree::Tree;

const CARGO_CONFIG: &str = ".cargo/config.toml";

/// The starts of the settings allowed there, without whitespace. The installed binary needs none.
const SETTINGS: [&str; 4] = [
    r#"rustflags=["--cfg","tokio_unstable"]"#,
    r#"rustflags=["--cfg","tokio_unstable","-Crelro-level=partial"]"#,
    "MALLOC_CONF=",
    "CFLAGS=\"-DZSTD_EXCLUDE_",
];

/// Code that is not part of the installed binary.
const NOT_INSTALLED: [&str; 5] = ["benches/", "fuzz/", "raft/src/sim/", "tests/", "xtask/"];

/// Reports dependencies on the checkout. `paths` lists the files that git tracks or would track.
pub(crate) fn check(tree: &Tree, paths: &[String], reachable: &Reachable) -> Vec<Finding> {
    let mut findings = build_settings(tree.find(CARGO_CONFIG).map_or("", |file| &file.text));
    for (file, code) in tree.rust() {
        let dir = file.path.rsplit_once('/').map_or("", |(dir, _)| dir);
        for include in code.included_sources.iter().chain(&code.included_data) {
            if !paths.contains(&join_path(dir, &include.text)) {
                let message = format!("included file {} is not in the repository", include.text);
                findings.push(Finding::new(&file.path, include.line, message));
            }
        }
        if reachable.is_test_only(&file.path)
            || NOT_INSTALLED.iter().any(|prefix| file.path.starts_with(prefix))
        {
            continue;
        }
        for name in &code.identifiers {
            if name.text == "tokio_unstable" && !code.is_test(name.line) {
                let message = "`cargo install` builds without tokio_unstable: use it in tests only";
                findings.push(Finding::new(&file.path, name.line, message.into()));
            }
        }
    }
    findings
}

fn build_settings(config: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut table = String::new();
    for (index, line) in config.lines().enumerate() {
        let line: String = line.split('#').take(1).flat_map(str::split_whitespace).collect();
        if line.starts_with('[') {
            table = line;
        } else if !line.is_empty()
            && table != "[alias]"
            && !SETTINGS.iter().any(|setting| line.starts_with(setting))
        {
            let message = "`cargo install --git` ignores this file: do not configure builds here";
            findings.push(Finding::new(CARGO_CONFIG, index + 1, message.into()));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{CARGO_CONFIG, Reachable, check};
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let tree = Tree { files: vec![SourceFile::new(path, text.to_owned())] };
        let findings = check(&tree, &["docs/a.md".into()], &Reachable::default());
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn included_files_must_be_tracked() {
        let text = "m!(include_str!(\"../../../docs/a.md\"));\nm!(include_bytes!(\"b.bin\"));\n\
                    include!(\"c.rs\");";
        assert_eq!(lines("server/admin-api/src/lib.rs", text), [3, 2]);
    }

    #[test]
    fn only_tests_may_use_tokio_unstable() {
        let text = "#[cfg(tokio_unstable)]\nfn a() {}\n#[cfg(all(test, tokio_unstable))]\nmod sim;";
        assert_eq!(lines("raft/src/lib.rs", text), [1]);
        assert!(lines("raft/src/sim/run.rs", text).is_empty());
    }

    #[test]
    fn cargo_build_settings_are_rejected() {
        let valid = "[build]\nrustflags = [\"--cfg\", \"tokio_unstable\", \"-Crelro-level=partial\"] # why\n\
             [alias]\na = \"b\"\n";
        assert!(lines(CARGO_CONFIG, valid).is_empty());
        assert_eq!(lines(CARGO_CONFIG, &valid.replace("tokio_unstable", "other")), [2]);
        assert_eq!(lines(CARGO_CONFIG, "[env]\nCFLAGS = \"-O1\"\n"), [2]);
    }
}
