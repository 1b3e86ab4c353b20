//! Tests of checking files, singly and together.

use std::fs;

use super::*;

fn checked(files: &[(&str, &str)], path: &str) -> Result<Summary, String> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let path = dir.path().join(path);
    let mut results = check(std::slice::from_ref(&path), Options::default(), |_| Vec::new());
    let (named, result) = results.pop().unwrap();
    assert_eq!(named, path);
    let prefix = format!("{}/", dir.path().display());
    result.map_err(|report| report.to_string().replace(&prefix, ""))
}

const RATELIMIT: &str = "
domain: d
descriptors:
- {key: a, shadow_mode: true, rate_limit: {unit: day, shadow_mode: true}}
- {key: b, descriptors: [{key: c, rate_limit: {unlimited: true}}]}
";

#[test]
fn exposed_admin_listener_is_noted() {
    let text = "listeners: {admin: {address: '[::]:6070'}, grpc: {address: off}, \
                http: {allow_from: [10.0.0.0/8]}}";
    let summary = checked(&[("t.yaml", text)], "t.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!(note.path, "listeners.admin.address");
    assert!(note.message.contains("TLS"), "{note}");
}

#[test]
fn unbounded_cardinality_limit_is_noted() {
    let limits = "limits:\n  hosts: {by: [route, host], limit: 1, window: 1m}\n";
    let route = "id: a, match: {path: /a}, auth: none";
    let few = "listeners: {grpc: {address: off}, http: {allow_from: [10.0.0.0/8]}}\n";
    let limits = &*format!("{limits}{few}");
    let text = format!("{limits}routes: [{{{route}, limits: [hosts]}}]");
    let summary = checked(&[("t.yaml", &text)], "t.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!((note.line, note.column, &*note.path), (2, 23, "limits.hosts.by[1]"));
    assert!(note.message.contains("`a`") && note.help.is_some(), "{note}");
    // No route charges it.
    let summary = checked(&[("t.yaml", limits)], "t.yaml").unwrap();
    assert_eq!(summary.notes, []);
}

#[test]
fn useless_listeners_are_noted() {
    let paths = |text: &str| {
        let notes = checked(&[("t.yaml", text)], "t.yaml").unwrap().notes;
        notes.into_iter().map(|note| note.path).collect::<Vec<_>>()
    };
    assert_eq!(paths("node: {workers: 1}"), [""; 0]);
    let off = "grpc: {address: off}, http: {address: off}";
    assert_eq!(paths(&format!("listeners: {{{off}}}")), ["listeners"]);
    let edge = |endpoint: &str| {
        paths(&format!(
            "listeners: {{edge: {{address: '[::]:8000', decision_service: nodes}}}}\n\
             upstreams: {{nodes: {{endpoints: ['{endpoint}'], protocol: http2}}}}"
        ))
    };
    assert_eq!(edge("http://10.0.0.5:8081"), [""; 0]);
    assert_eq!(edge("127.0.0.1:8081"), [""; 0]);
}

#[test]
fn conflicting_member_listeners_are_noted() {
    let notes = |members: [&str; 3]| {
        let [a, b, c] = members;
        let text = format!(
            "cluster: {{secret: '${{file:secret}}', members: {{a: {{{a}}}, b: {{{b}}}, c: {{{c}}}}}}}"
        );
        let files = [("t.yaml", &*text), ("secret", "0123456789abcdef")];
        let notes = checked(&files, "t.yaml").unwrap().notes.into_iter();
        let notes = notes.filter(|note| note.path.starts_with("cluster.members"));
        notes.map(|note| format!("{}: {}", note.path, note.message)).collect::<Vec<_>>().join("\n")
    };
    let (a, b) = ("address: '10.0.0.1:7600'", "address: '10.0.0.2:7600'");
    assert_eq!(notes([a, b, "address: '10.0.0.3:7600'"]), "");
    for (c, expected) in [
        ("address: '127.0.0.1:8081'", "`grpc`"),
        ("address: 'c:7600', listeners: {admin: '127.0.0.1:8080'}", "`http`"),
        ("address: '10.0.0.2:7601'", "`b`"),
    ] {
        let found = notes([a, b, c]);
        assert!(found.starts_with("cluster.members.c: ") && found.contains(expected), "{found}");
    }
}

#[test]
fn file_kind_follows_its_content() {
    let summary = checked(&[("a.yaml", RATELIMIT)], "a.yaml").unwrap();
    assert_eq!((summary.kind, summary.domains, summary.limits), (FileKind::Ratelimit, 1, 2));

    let summary = checked(&[("a.yaml", "node: {workers: 1}")], "a.yaml").unwrap();
    assert_eq!((summary.kind, summary.domains, summary.limits), (FileKind::Tollgate, 0, 0));
}

#[test]
fn ineffective_key_is_noted() {
    let summary = checked(&[("a.yaml", RATELIMIT)], "a.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!((note.line, note.column), (4, 55));
    assert_eq!(note.path, "descriptors[0].rate_limit.shadow_mode");
}

#[test]
fn referenced_files_are_checked_too() {
    let config = "\
ratelimit_files: [rules]
limits: {demo: {by: [], limit: 1, window: 1s}}
";
    let files = [("tollgate.yaml", config), ("rules/a.yaml", RATELIMIT)];
    let summary = checked(&files, "tollgate.yaml").unwrap();
    assert_eq!((summary.domains, summary.file_domains, summary.limits), (2, 1, 3));
    let files = [("tollgate.yaml", config), ("rules/a.yaml", "descriptors:\n")];
    let expected = "rules/a.yaml:1:1: domain: config file cannot have empty domain";
    assert_eq!(checked(&files, "tollgate.yaml").unwrap_err(), expected);
}

#[test]
fn configuration_controls_merging_and_named_limits() {
    let config = "\
ratelimit_files: [rules]
ratelimit: {merge_domains: true}
limits: {demo: {by: [a], limit: 1, window: 1s}}
";
    let leaf = "domain: d\ndescriptors: [{key: a, value: x, limit: demo}]";
    let files = [("tollgate.yaml", config), ("rules/a.yaml", leaf), ("rules/b.yaml", RATELIMIT)];
    let summary = checked(&files, "tollgate.yaml").unwrap();
    assert_eq!((summary.domains, summary.limits), (2, 4));
    let paths = summary.notes.iter().map(|note| note.path.as_str());
    let paths: Vec<_> = paths.filter(|path| !path.starts_with("listeners")).collect();
    assert_eq!(paths, ["descriptors[0].rate_limit.shadow_mode"]);
    let single = checked(&files, "rules/a.yaml").unwrap();
    assert_eq!((single.limits, single.notes.len()), (0, 1));
    assert_eq!(single.notes[0].path, "descriptors[0].limit");
    let error = checked(&files, "rules").unwrap_err();
    assert_eq!(error, "rules/b.yaml:2:9: domain: duplicate domain 'd' in config file");
}

#[test]
fn directory_is_validated_as_one() {
    let files = [("rules/a.yaml", RATELIMIT), ("rules/b.yaml", "domain: e")];
    let summary = checked(&files, "rules").unwrap();
    assert_eq!((summary.kind, summary.domains, summary.limits), (FileKind::RatelimitFolder, 2, 2));
    let files = [("rules/a.yaml", RATELIMIT), ("rules/b.yaml", RATELIMIT)];
    let expected = "rules/b.yaml:2:9: domain: duplicate domain 'd' in config file";
    assert_eq!(checked(&files, "rules").unwrap_err(), expected);
}

/// The root of the reference's runtime is named where the folder of files is meant.
#[test]
fn a_folder_without_files_is_noted() {
    let files = [("root/config/a.yaml", RATELIMIT)];
    let summary = checked(&files, "root").unwrap();
    assert_eq!((summary.domains, summary.notes.len()), (0, 1));
    assert!(summary.notes[0].source.ends_with("/root"), "{}", summary.notes[0]);
    assert_eq!(checked(&files, "root/config").unwrap().notes.len(), 1, "that of the file");
}

/// The errors of each file, when all are named separately.
fn errors_by_file(files: &[(&str, &str)]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let paths: Vec<_> = files.iter().map(|(name, _)| dir.path().join(name)).collect();
    for (path, (_, text)) in paths.iter().zip(files) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let prefix = format!("{}/", dir.path().display());
    let results = check(&paths, Options::default(), |_| Vec::new()).into_iter();
    results.filter_map(|(_, result)| Some(result.err()?.to_string().replace(&prefix, ""))).collect()
}

#[test]
fn sibling_files_are_validated_together() {
    let twice = "a.yaml~:2:9: domain: duplicate domain 'd' in config file";
    assert_eq!(errors_by_file(&[("a.yaml", RATELIMIT), ("a.yaml~", RATELIMIT)]), [twice]);
}

#[test]
fn file_without_settings_is_invalid() {
    for text in ["", " \n", "# later\n", "---\n", "null\n", "\0\0"] {
        assert_eq!(errors_by_file(&[("a.yaml", text)]).len(), 1, "{text:?}");
    }
    assert_eq!(errors_by_file(&[("a.yaml", "{}")]), [""; 0]);
}

#[test]
fn unrelated_files_may_share_domain() {
    let none = [""; 0];
    assert_eq!(errors_by_file(&[("x/a.yaml", RATELIMIT), ("y/a.yaml", RATELIMIT)]), none);
    assert_eq!(errors_by_file(&[("a.yaml", RATELIMIT), ("a.yaml", RATELIMIT)]), none);
    let merging = ("tollgate.yaml", "ratelimit: {merge_domains: true}");
    let files = [("a.yaml", RATELIMIT), ("b.yaml", "domain: d"), merging];
    assert_eq!(errors_by_file(&files), none);
}

#[test]
fn a_missing_file_says_so() {
    let error = checked(&[], "none.yaml").unwrap_err();
    assert!(error.starts_with("none.yaml: ") && error.contains("os error 2"), "{error}");
}
