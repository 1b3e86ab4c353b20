//! Holds the chart, the clients' packages and the image's tags to the version in `Cargo.toml`.

use super::Finding;
use super::tree::Tree;

/// The text before a version, by the end of the file's name.
const PREFIXES: [(&str, &str); 8] = [
    ("", "tollgate:"),
    ("kustomization.yaml", "name: tollgate, newTag: "),
    ("Chart.yaml", "version: "),
    ("Chart.yaml", "appVersion: "),
    ("client/python/pyproject.toml", "version = \""),
    ("client/typescript/package.json", "\"version\": \""),
    ("client/go/client.go", "Version = \""),
    (".md", "tollgate-client-"),
];

/// Reports each mention of a version other than `current`.
pub(crate) fn check(tree: &Tree, current: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.files.iter().filter(|it| it.code.is_none() && it.path != "CHANGELOG.md") {
        for (_, prefix) in PREFIXES.iter().filter(|(name, _)| file.path.ends_with(name)) {
            for (index, line) in file.text.lines().enumerate() {
                let mut versions = line.split(prefix).skip(1).filter_map(leading_version);
                if let Some(found) = versions.find(|it| Some(*it) != leading_version(current)) {
                    let message = format!("{found} is not the version {current} of Cargo.toml");
                    findings.push(Finding::new(&file.path, index + 1, message));
                }
            }
        }
    }
    findings
}

fn leading_version(text: &str) -> Option<&str> {
    let number = text.split(|c: char| c != '.' && !c.is_ascii_digit()).next()?;
    Some(number.trim_end_matches('.')).filter(|number| number.split('.').count() == 3)
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let tree = Tree { files: vec![SourceFile::new(path, text.to_owned())] };
        check(&tree, "0.1.4").into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn only_other_versions_are_reported() {
        let text = "tollgate:0.1.4. tollgate:8081\na/tollgate:0.1.40\nversion: 0.1.3";
        assert_eq!(lines("docs/a.md", text), [2]);
        assert_eq!(lines("a/Chart.yaml", text), [2, 3]);
        assert!(lines("CHANGELOG.md", text).is_empty());
    }

    #[test]
    fn client_packages_follow_the_workspace() {
        for (path, text) in [
            ("client/python/pyproject.toml", "version = \"0.1.3\""),
            ("client/typescript/package.json", "\"version\": \"0.1.3\",\n\"express\": \"5.3.0\""),
            ("client/go/client.go", "const Version = \"0.1.3\""),
            ("README.md", "npm install tollgate-client-0.1.3.tgz"),
        ] {
            assert_eq!(lines(path, text), [1], "{path}");
            assert!(lines(path, &text.replace("0.1.3", "0.1.4")).is_empty(), "{path}");
        }
    }
}
