//! Tests of module reachability on small in-memory trees.

use super::{Visit, check, follow, join_path};
use crate::tidy::tree::{SourceFile, Tree};

const ROOT: &str = "a/src/lib.rs";

/// Returns the unreachable files and the test-only files, starting at `a/src/lib.rs`.
fn walk(files: &[(&str, &str)]) -> (Vec<String>, Vec<String>) {
    let files = files.iter().map(|(path, text)| SourceFile::new(path, (*text).to_owned()));
    let tree = Tree { files: files.collect() };
    let root = Visit { path: ROOT.into(), is_test: false, is_mod_rs: true };
    let reachable = follow(vec![root], &tree);
    let orphans = check(&tree, &reachable).into_iter().map(|finding| finding.path).collect();
    let tests = reachable.files.into_iter().filter_map(|(path, is_test)| is_test.then_some(path));
    (orphans, tests.collect())
}

#[test]
fn mod_declarations_are_followed() {
    let (orphans, _) = walk(&[
        (ROOT, "mod b;\npub(crate) mod c;\nmod inline { mod e; }\n// mod f;\n"),
        ("a/src/b.rs", "mod d;"),
        ("a/src/b/d.rs", ""),
        ("a/src/c/mod.rs", "mod g;"),
        ("a/src/c/g.rs", ""),
        ("a/src/inline/e.rs", ""),
        ("a/src/f.rs", ""),
        ("a/src/d.rs", ""),
    ]);
    assert_eq!(orphans, ["a/src/f.rs", "a/src/d.rs"]);
}

#[test]
fn path_attributes_and_includes_are_followed() {
    let (orphans, _) = walk(&[
        (ROOT, "mod before;\n#[cfg(test)]\n#[path = \"x/b_tests.rs\"]\nmod tests;\nmod b;\n"),
        ("a/src/before.rs", "include!(\"../made/c.rs\");"),
        ("a/src/x/b_tests.rs", "mod helper;"),
        ("a/src/x/helper.rs", ""),
        ("a/made/c.rs", ""),
        ("a/src/b.rs", ""),
    ]);
    assert_eq!(orphans, Vec::<String>::new());
}

#[test]
fn test_only_files_are_identified() {
    let (_, tests) = walk(&[
        (ROOT, "#[cfg(test)]\nmod t;\n#[cfg(test)]\n#[path = \"b.rs\"]\nmod again;\nmod b;"),
        ("a/src/t.rs", "mod u;"),
        ("a/src/t/u.rs", ""),
        ("a/src/b.rs", ""),
    ]);
    assert_eq!(tests, ["a/src/t.rs", "a/src/t/u.rs"]);
}

#[test]
fn joined_paths_are_normalized() {
    assert_eq!(join_path("a/src", "../made/./c.rs"), "a/made/c.rs");
    assert_eq!(join_path("", "b.rs"), "b.rs");
}

#[test]
fn nested_crates_have_separate_roots() {
    let files = [
        (ROOT, "mod c;"),
        ("a/b/src/lib.rs", "mod d;"),
        ("a/b/src/c.rs", ""),
        ("a/b/src/d.rs", ""),
    ];
    let tree = Tree { files: files.map(|(path, text)| SourceFile::new(path, text.into())).into() };
    let root = |path: &str| Visit { path: path.into(), is_test: false, is_mod_rs: true };
    let findings = check(&tree, &follow(vec![root(ROOT), root("a/b/src/lib.rs")], &tree));
    assert_eq!(findings.iter().map(|finding| &finding.path).collect::<Vec<_>>(), ["a/b/src/c.rs"]);
}
