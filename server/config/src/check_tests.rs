//! What is said of files, alone and beside others.

use std::fs;

use super::*;

fn checked(files: &[(&str, &str)], path: &str) -> Result<Summary, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let path = folder.path().join(path);
    let mut results = check(std::slice::from_ref(&path), Options::default());
    let (named, result) = results.pop().unwrap();
    assert_eq!(named, path);
    let prefix = format!("{}/", folder.path().display());
    result.map_err(|report| report.to_string().replace(&prefix, ""))
}

const RATELIMIT: &str = "
domain: d
descriptors:
- {key: a, shadow_mode: true, rate_limit: {unit: day, shadow_mode: true}}
- {key: b, descriptors: [{key: c, rate_limit: {unlimited: true}}]}
";

#[test]
fn an_admin_listener_that_others_reach_without_tls_is_a_note() {
    let text = "listeners: {admin: {address: '[::]:6070'}, decide: {address: off}, \
                http: {allow_from: [10.0.0.0/8]}}";
    let summary = checked(&[("t.yaml", text)], "t.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!(note.path, "listeners.admin.address");
    assert!(note.message.contains("without TLS"), "{note}");
}

#[test]
fn a_limit_with_which_one_client_fills_the_ledger_is_a_note() {
    let limits = "limits:\n  hosts: {by: [route, host], limit: 1, window: 1m}\n";
    let route = "id: a, match: {path: /a}, require: none";
    let few = "listeners: {decide: {address: off}, http: {allow_from: [10.0.0.0/8]}}\n";
    let limits = &*format!("{limits}{few}");
    let text = format!("{limits}routes: [{{{route}, limits: [hosts]}}]");
    let summary = checked(&[("t.yaml", &text)], "t.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!((note.line, note.column, &*note.path), (2, 23, "limits.hosts.by[1]"));
    assert!(note.message.contains("route `a`") && note.help.is_some(), "{note}");
    // No route charges it.
    let summary = checked(&[("t.yaml", limits)], "t.yaml").unwrap();
    assert_eq!(summary.notes, []);
}

#[test]
fn a_listener_that_is_open_to_all_is_a_note() {
    let places = |text: &str| {
        let notes = checked(&[("t.yaml", text)], "t.yaml").unwrap().notes;
        notes.into_iter().map(|note| note.path).collect::<Vec<_>>()
    };
    let (decide, http) = ("listeners.decide.address", "listeners.http.address");
    assert_eq!(places("node: {workers: 1}"), [decide, http]);
    assert_eq!(places("listeners: {decide: {allow_from: [10.0.0.0/8]}}"), [http]);
    // The default, written out as in the example, makes no file of an edge alone.
    assert_eq!(places("listeners: {edge: {decided_by: ''}}"), [decide, http]);
    let off = "decide: {address: off}, http: {address: off}";
    assert_eq!(places(&format!("listeners: {{{off}}}")), ["listeners"]);
    let edge = |endpoint: &str| {
        places(&format!(
            "listeners: {{edge: {{address: '[::]:8000', decided_by: nodes}}}}\n\
             upstreams: {{nodes: {{endpoints: ['{endpoint}'], protocol: http2}}}}"
        ))
    };
    assert_eq!(edge("10.0.0.5:8081"), ["listeners.edge.decided_by"]);
    assert_eq!(edge("127.0.0.1:8081"), [""; 0]);
}

#[test]
fn every_listener_that_some_member_opens_to_all_is_a_note() {
    let text = "cluster: {secret: '${file:secret}', members: {\
                a: {address: '10.0.0.1:7600', listeners: {decide: '127.0.0.1:1'}}, \
                b: {address: '10.0.0.2:7600', listeners: {http: '127.0.0.1:1'}}, \
                c: {address: '10.0.0.3:7600', listeners: {http: '127.0.0.1:1'}}}}";
    let files = [("t.yaml", text), ("secret", "0123456789abcdef")];
    let notes = checked(&files, "t.yaml").unwrap().notes;
    let places = notes.iter().map(|note| &*note.path).filter(|path| path.starts_with("listeners"));
    let places: Vec<_> = places.collect();
    assert_eq!(places, ["listeners.decide.address", "listeners.http.address"]);
}

#[test]
fn a_file_is_known_by_its_content() {
    let summary = checked(&[("a.yaml", RATELIMIT)], "a.yaml").unwrap();
    assert_eq!((summary.kind, summary.domains, summary.limits), (FileKind::Ratelimit, 1, 2));
    assert_eq!(summary.to_string(), "ratelimit file: 1 domain, 2 limits");
    let summary = checked(&[("a.yaml", "node: {workers: 1}")], "a.yaml").unwrap();
    assert_eq!(summary.to_string(), "tollgate configuration: 0 domains, 0 limits");
}

#[test]
fn a_key_that_does_nothing_is_noted() {
    let summary = checked(&[("a.yaml", RATELIMIT)], "a.yaml").unwrap();
    let [note] = &summary.notes[..] else { panic!("{:?}", summary.notes) };
    assert_eq!((note.line, note.column), (4, 55));
    assert_eq!(note.path, "descriptors[0].rate_limit.shadow_mode");
    assert_eq!(note.message, "`shadow_mode` does nothing here");
}

#[test]
fn a_configuration_is_checked_with_the_files_that_it_names() {
    let config = "\
ratelimit_files: [rules]
limits: {demo: {by: [], limit: 1, window: 1s}}
";
    let files = [("tollgate.yaml", config), ("rules/a.yaml", RATELIMIT)];
    let summary = checked(&files, "tollgate.yaml").unwrap();
    assert_eq!(summary.to_string(), "tollgate configuration: 2 domains, 3 limits");
    let files = [("tollgate.yaml", config), ("rules/a.yaml", "descriptors:\n")];
    let expected = "rules/a.yaml:1:1: domain: config file cannot have empty domain";
    assert_eq!(checked(&files, "tollgate.yaml").unwrap_err(), expected);
}

#[test]
fn a_configuration_says_how_its_files_are_taken_together_and_what_they_may_count_in() {
    let config = "\
ratelimit_files: [rules]
ratelimit: {merge_domains: true}
limits: {demo: {by: [a], limit: 1, window: 1s}}
";
    let leaf = "domain: d\ndescriptors: [{key: a, value: x, limit: demo}]";
    let files = [("tollgate.yaml", config), ("rules/a.yaml", leaf), ("rules/b.yaml", RATELIMIT)];
    let summary = checked(&files, "tollgate.yaml").unwrap();
    assert_eq!(summary.to_string(), "tollgate configuration: 2 domains, 4 limits");
    let places = summary.notes.iter().map(|note| note.path.as_str());
    let places: Vec<_> = places.filter(|path| !path.starts_with("listeners")).collect();
    assert_eq!(places, ["descriptors[0].rate_limit.shadow_mode"]);
    let alone = checked(&files, "rules/a.yaml").unwrap();
    assert_eq!((alone.limits, alone.notes.len()), (0, 1));
    assert!(alone.notes[0].message.starts_with("named limits are known only when"));
    let error = checked(&files, "rules").unwrap_err();
    assert_eq!(error, "rules/b.yaml:2:9: domain: duplicate domain 'd' in config file");
}

#[test]
fn a_folder_is_judged_as_one_set() {
    let files = [("rules/a.yaml", RATELIMIT), ("rules/b.yaml", "domain: e")];
    let summary = checked(&files, "rules").unwrap();
    assert_eq!(summary.to_string(), "folder of ratelimit files: 2 domains, 2 limits");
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
    assert!(summary.notes[0].message.starts_with("no file lies in it"), "{}", summary.notes[0]);
    assert_eq!(checked(&files, "root/config").unwrap().notes.len(), 1, "that of the file");
}

/// What is wrong with all files, which are named one by one, if anything is.
fn wrong_one_by_one(files: &[(&str, &str)]) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let paths: Vec<_> = files.iter().map(|(name, _)| folder.path().join(name)).collect();
    for (path, (_, text)) in paths.iter().zip(files) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let prefix = format!("{}/", folder.path().display());
    let results = check(&paths, Options::default()).into_iter();
    results.filter_map(|(_, result)| Some(result.err()?.to_string().replace(&prefix, ""))).collect()
}

#[test]
fn files_of_one_folder_are_judged_together() {
    let twice = "a.yaml~:2:9: domain: duplicate domain 'd' in config file";
    assert_eq!(wrong_one_by_one(&[("a.yaml", RATELIMIT), ("a.yaml~", RATELIMIT)]), [twice]);
    let empty = "a.yaml:1:1: config file cannot have empty domain";
    assert_eq!(wrong_one_by_one(&[("a.yaml", "# later\n"), ("b.yaml", RATELIMIT)]), [empty]);
}

#[test]
fn files_that_no_node_reads_together_may_share_a_domain() {
    let none = [""; 0];
    assert_eq!(wrong_one_by_one(&[("x/a.yaml", RATELIMIT), ("y/a.yaml", RATELIMIT)]), none);
    assert_eq!(wrong_one_by_one(&[("a.yaml", RATELIMIT), ("a.yaml", RATELIMIT)]), none);
    assert_eq!(wrong_one_by_one(&[("empty.yaml", "# later\n")]), none);
    let merging = ("tollgate.yaml", "ratelimit: {merge_domains: true}");
    let files = [("a.yaml", RATELIMIT), ("b.yaml", "domain: d"), merging];
    assert_eq!(wrong_one_by_one(&files), none);
}

#[test]
fn a_missing_file_says_so() {
    let error = checked(&[], "none.yaml").unwrap_err();
    assert!(error.starts_with("none.yaml: cannot be read: "), "{error}");
}
