//! Checks that links and their anchors resolve: those in Markdown, and the paths of pages that
//! source files, help texts and alert rules name. It does not follow links to other sites.

use std::collections::BTreeMap;

use super::Finding;
use super::code::Located;
use super::markdown::Markdown;
use super::tree::Tree;

/// Files whose paths are test data.
const EXEMPT: [&str; 2] = ["xtask/src/tidy/", "fuzz/"];

/// Reports links to missing files or headings. `paths` lists every file, binary ones too.
pub(crate) fn check(tree: &Tree, paths: &[String]) -> Vec<Finding> {
    let pages: BTreeMap<_, _> =
        tree.pages().map(|file| (file.path.as_str(), Markdown::new(&file.text))).collect();
    let problem = |target: &str, anchor: &str| {
        let directory = format!("{target}/");
        if !paths.iter().any(|path| path == target || path.starts_with(&directory)) {
            return Some(format!("there is no {target}"));
        }
        let is_known = |page: &Markdown| page.anchors.iter().any(|known| known == anchor);
        let is_missing = !anchor.is_empty() && !pages.get(target).is_some_and(is_known);
        is_missing.then(|| format!("{target} has no heading #{anchor}"))
    };
    let mut findings = Vec::new();
    let mut report = |path: &str, base: &str, link: &Located| {
        let (target, anchor) = link.text.split_once('#').unwrap_or((&link.text, ""));
        let target = if target.is_empty() { path.to_owned() } else { resolve(base, target) };
        findings.extend(problem(&target, anchor).map(|text| Finding::new(path, link.line, text)));
    };
    for (path, page) in &pages {
        let base = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        let local = page.links.iter().filter(|link| !link.text.contains("://"));
        local.for_each(|link| report(path, base, link));
    }
    let is_exempt = |path: &str| EXEMPT.iter().any(|start| path.starts_with(start));
    for file in tree.files.iter().filter(|file| !is_exempt(&file.path)) {
        mentions(&file.text).for_each(|link| report(&file.path, "", &link));
    }
    findings
}

/// Words such as `docs/concepts/edge.md#headers`, also behind `../`.
fn mentions(text: &str) -> impl Iterator<Item = Located> {
    (1..).zip(text.lines()).flat_map(|(line, text)| {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_./#".contains(c));
        let words = words.map(|word| word.trim_start_matches("../").trim_end_matches('.'));
        let pages = words.filter(|word| word.starts_with("docs/") && word.contains('.'));
        pages.map(move |word| Located { text: word.to_owned(), line })
    })
}

fn resolve(base: &str, target: &str) -> String {
    let mut segments = Vec::new();
    for segment in base.split('/').chain(target.split('/')) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let files = [(path, text), ("docs/b.md", "# B\n## The `end`\n")];
        let paths = files.map(|(path, _)| path.to_owned());
        let files = files.map(|(path, text)| SourceFile::new(path, text.to_owned())).into();
        check(&Tree { files }, &paths).into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn missing_files_and_anchors_are_reported() {
        let valid = "# A\n[a](#a) [b](../b.md#the-end) [c](../) [d](https://x.test) `[e](no)`\n";
        assert_eq!(lines("docs/adr/a.md", valid), [0; 0]);
        let broken = "[a](#a)\n[b](b.md#end)\n![c](c.png)\n[d](../../docs/)\n";
        assert_eq!(lines("docs/a.md", broken), [1, 2, 3, 4]);
    }

    #[test]
    fn pages_named_in_sources_must_exist() {
        let text = "// See docs/b.md.\n// `docs/c.md`\n// ../docs/b.md#start\n// docs/ has more\n";
        assert_eq!(lines("a.rs", text), [2, 3]);
    }
}
