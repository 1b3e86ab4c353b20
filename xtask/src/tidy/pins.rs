//! Requires exact versions for the release toolchain and the Dockerfile's base images. The builder
//! image must match `rust-version` in `Cargo.toml`.
//!
//! There is no `rust-toolchain.toml`: rustup would try to download that toolchain, which fails
//! offline even if the installed one is new enough. `cargo xtask ci` reports a mismatch instead.

use super::Finding;
use super::tree::Tree;

const MANIFEST: &str = "Cargo.toml";
const DOCKERFILE: &str = "deploy/docker/Dockerfile";

/// The release toolchain and its line in the manifest.
pub(crate) fn toolchain(manifest: &str) -> Option<(&str, usize)> {
    let mut lines = manifest.lines().enumerate();
    lines.find_map(|(index, line)| {
        let (key, value) = line.split_once('=')?;
        let is_match = key.trim() == "rust-version";
        is_match.then_some((value.split('"').nth(1)?, index + 1))
    })
}

/// Reports unpinned and mismatched versions.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let text = |path: &str| tree.find(path).map_or("", |file| file.text.as_str());
    let Some((toolchain, line)) = toolchain(text(MANIFEST)) else {
        return vec![Finding::new(MANIFEST, 1, "rust-version is missing".to_owned())];
    };
    let mut findings = Vec::new();
    if !is_exact(toolchain) {
        let message = format!("rust-version {toolchain} is not an exact version, such as 1.95.0");
        findings.push(Finding::new(MANIFEST, line, message));
    }
    let mut has_builder = false;
    for (index, line) in text(DOCKERFILE).lines().enumerate() {
        let Some(image) = image(line) else { continue };
        let tag = image.split('@').next().unwrap_or_default().rsplit_once(':');
        let version = tag.map_or("", |(_, tag)| tag.split('-').next().unwrap_or_default());
        let is_rust = image.trim_start_matches("docker.io/library/").starts_with("rust:");
        has_builder |= is_rust;
        let message = match (is_rust, is_exact(version)) {
            (_, false) => format!("{image} is a moving tag: use an exact version"),
            (true, true) if version != toolchain => {
                format!("{image} is not the rust-version {toolchain} of {MANIFEST}")
            }
            _ => continue,
        };
        findings.push(Finding::new(DOCKERFILE, index + 1, message));
    }
    if !has_builder {
        findings.push(Finding::new(DOCKERFILE, 1, format!("no stage uses rust:{toolchain}-…")));
    }
    findings
}

/// The image in a `FROM` line, or in the default value of an `ARG`.
fn image(line: &str) -> Option<&str> {
    let (word, rest) = line.split_once(' ')?;
    let image = match word {
        "FROM" => rest.split(' ').next()?,
        "ARG" => rest.split_once('=')?.1,
        _ => return None,
    };
    (image != "scratch" && !image.starts_with('$')).then_some(image)
}

fn is_exact(version: &str) -> bool {
    let parts: Vec<_> = version.split('.').collect();
    parts.len() == 3 && parts.iter().all(|part| part.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(version: &str, dockerfile: &str) -> Vec<(String, usize)> {
        let manifest = format!("[workspace.package]\nrust-version = \"{version}\" # \"\"\n");
        let files = vec![
            SourceFile::new("Cargo.toml", manifest),
            SourceFile::new("deploy/docker/Dockerfile", dockerfile.to_owned()),
        ];
        let findings = check(&Tree { files }).into_iter();
        findings.map(|finding| (finding.path, finding.line)).collect()
    }

    #[test]
    fn builder_must_match_rust_version() {
        let pinned = "ARG BUILDER=docker.io/library/rust:1.95.0-bookworm\nFROM ${BUILDER} AS build\nFROM scratch\n";
        assert!(lines("1.95.0", pinned).is_empty());
        assert!(lines("1.95.0", "FROM rust:1.95.0-bookworm@sha256:0 AS build\n").is_empty());
        let dockerfile = |line| ("deploy/docker/Dockerfile".to_owned(), line);
        assert_eq!(lines("1.96.0", pinned), [dockerfile(1)]);
        assert_eq!(lines("1.95", pinned), [("Cargo.toml".to_owned(), 2), dockerfile(1)]);
        for unpinned in ["FROM rust:1-bookworm AS build\n", "FROM rust AS build\n"] {
            assert!(lines("1.95.0", unpinned).contains(&dockerfile(1)), "{unpinned}");
        }
        assert_eq!(lines("1.95.0", "FROM scratch\n"), [dockerfile(1)]);
    }
}
