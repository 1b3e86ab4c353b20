//! Tests of `include` with real files.

use std::os::unix::fs::symlink;

use super::*;
use crate::raw::lengths::INCLUDED_FILES_MAX;
use crate::{Config, Severity, Summary, annotate, check, ratelimit};

const MAIN: &str = "include: [routes/*.yaml]\n";

struct Files(tempfile::TempDir);

impl Files {
    fn new(main: &str, others: &[(&str, &str)]) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        fs::create_dir(files.path("routes")).unwrap();
        files.write(MAIN_FILE, main);
        for (name, text) in others {
            files.write(name, text);
        }
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    fn load(&self) -> Result<Config, Report> {
        Config::load(&self.path(MAIN_FILE))
    }

    fn check(&self, name: &str) -> Result<Summary, Report> {
        check(&[self.path(name)], ratelimit::Options::default(), |_| Vec::new()).remove(0).1
    }

    fn route_ids(&self) -> Vec<String> {
        let config = self.load().unwrap();
        config.authorization.routes.iter().map(|(_, rule)| rule.id.to_string()).collect()
    }

    /// Asserts that each issue starts with the text before ` … `, and has the text after it.
    #[track_caller]
    fn assert_issues(&self, issues: &[Issue], expected: &[&str]) {
        let dir = format!("{}/", self.0.path().display());
        let found: Vec<_> = issues.iter().map(|it| it.to_line().replace(&dir, "")).collect();
        let is_match = |(line, expected): (&String, &&str)| {
            let (start, part) = expected.split_once(" … ").unwrap_or((expected, ""));
            line.strip_prefix(start).is_some_and(|rest| rest.contains(part))
        };
        let is_same = found.len() == expected.len() && found.iter().zip(expected).all(is_match);
        assert!(is_same, "expected {expected:#?}, found {found:#?}");
    }

    #[track_caller]
    fn assert_errors(&self, expected: &[&str]) {
        self.assert_issues(self.load().unwrap_err().issues(), expected);
    }
}

/// A file with one public route.
fn route(id: &str) -> String {
    format!("routes:\n- {{id: {id}, match: {{path: /{id}}}, auth: none}}\n")
}

#[test]
fn files_follow_listed_order_then_names() {
    let main = format!("include: [routes/z.yaml, routes/*.yaml, '*.yaml']\n{}", route("main"));
    let files = Files::new(&main, &[("top.yaml", &route("top"))]);
    for id in ["b", "z", "10", "a", "9"] {
        files.write(&format!("routes/{id}.yaml"), route(id));
    }
    assert_eq!(files.route_ids(), ["main", "z", "10", "9", "a", "b", "top"]);
    assert_eq!(files.load().unwrap().warnings, []);
}

#[test]
fn splitting_keeps_every_route_digest() {
    let shared = "providers: {keys: {api_key: {}}}\nroute_defaults: {auth: keys, limits: [all]}\n";
    let first = "routes:\n- {id: a, match: {path: /a}, upstream: shop}\n";
    let second = "- {id: b, match: {path: /b}, auth: none, inherit: false}\n";
    let rest = "limits: {all: {by: [client], rate: 1/s}}\nupstreams: {shop: {endpoints: ['a:1']}}";
    let whole = Files::new(&format!("{shared}{first}{second}{rest}"), &[]).load().unwrap();
    let included = format!("x-anchors: 1\nroutes:\n{second}{rest}");
    let main = format!("{MAIN}limits:\n{shared}");
    let files = Files::new(&main, &[("routes/a.yaml", first), ("routes/b.yaml", &included)]);
    let (whole, split) = (&whole.authorization.version, files.load().unwrap().authorization);
    assert_eq!((whole.id, &whole.routes), (split.version.id, &split.version.routes));

    // Saved routes need none of the files.
    let texts: Vec<_> = split.version.included_texts().map(str::to_owned).collect();
    let saved = Config::parse_routes("saved", split.version.text(), &texts, Path::new("none"));
    let saved = saved.unwrap().authorization;
    assert_eq!(saved.version.id, whole.id);
    assert!(texts.iter().eq(saved.version.included_texts()));
}

#[test]
fn errors_name_file_line_and_index() {
    let main = format!("{MAIN}{}- {{id: m, match: {{path: /m}}, auth: nobody}}", route("main"));
    let wrong = "routes:
- {id: b, match: {path: /b}, auth: none, colour: red}
- {id: c, match: {path: /c}, auth: nobody}
- {id: d, match: {path: /d}, require: none}
limits: {x: {by: [], rate: often}}";
    let files = Files::new(&main, &[("routes/a.yaml", &route("a")), ("routes/b.yaml", wrong)]);
    files.assert_errors(&[
        "routes/b.yaml:2:42: routes[0].colour:",
        "routes/b.yaml:3:36: routes[1].auth: … nobody",
        "routes/b.yaml:4:30: routes[2].require: unknown key",
        "routes/b.yaml:5:28: limits.x.rate:",
        "tollgate.yaml:4:36: routes[1].auth: … nobody",
    ]);
}

#[test]
fn defaults_are_reported_in_main_file() {
    // The two errors have the same line and column.
    let main = format!("{MAIN}route_defaults: {{auth: nobody}}");
    let routes = "routes:
- {id: a,        auth: other, match: {path: /a}}
- {id: b, match: {path: /b}}
- {id: c, match: {path: /c}}";
    let files = Files::new(&main, &[("routes/a.yaml", routes)]);
    let mut issues = files.load().unwrap_err().issues().to_vec();
    issues.sort_by(|one, other| one.source.cmp(&other.source));
    files.assert_issues(
        &issues,
        &["routes/a.yaml:2:24: routes[0].auth:", "tollgate.yaml:2:24: route_defaults.auth:"],
    );
}

#[test]
fn duplicates_name_both_files() {
    let text = format!("{}limits: {{x: {{by: [], rate: 1/s}}}}\n", route("a"));
    let upstream = "upstreams: {u: {endpoints: ['a:1']}}\n";
    let both = format!("{text}{upstream}");
    let files = Files::new(
        &format!("{MAIN}{upstream}"),
        &[("routes/a.yaml", &text), ("routes/b.yaml", &both)],
    );
    files.assert_errors(&[
        "routes/b.yaml:2:8: routes[0].id: … routes/a.yaml:2",
        "routes/b.yaml:3:10: limits.x: … routes/a.yaml:3",
        "routes/b.yaml:4:13: upstreams.u: … tollgate.yaml:2",
    ]);
    files.write(MAIN_FILE, format!("{MAIN}{}", route("main")));
    files.write("routes/b.yaml", route("a").replace("id: a", "id: b"));
    files.assert_errors(&["routes/b.yaml:2:3: routes[0]: … (routes/a.yaml:2, routes[0])"]);
}

#[test]
fn other_content_gets_a_message() {
    let files = Files::new(MAIN, &[]);
    for (content, expected) in [
        (&b"include: [b.yaml]"[..], "1:1: include: … list all files under `include` in tollgate"),
        (b"providers: {}", "1:1: providers: … move this setting to tollgate.yaml"),
        (b"route: []", "1:1: route: … did you mean `routes`"),
        (b"routes: {a: b}", "1:1: routes: … a list"),
        (b"limits: [a]", "1:1: limits: … a mapping"),
        (b"- id: a", "1:1: … `routes`"),
        (b"routes: [\n\xff]", "2:1: … UTF-8"),
        (b"routes: [}", "1:10: … invalid YAML"),
        (b"\0\0\0", "1:1: … NUL"),
    ] {
        files.write("routes/a.yaml", content);
        files.assert_errors(&[&format!("routes/a.yaml:{expected}")]);
    }
}

#[test]
fn wrong_entries_get_a_message() {
    let files = Files::new("", &[]);
    for (entry, expected) in [
        ("missing.yaml", "cannot include missing.yaml"),
        ("missing/*.yaml", "cannot read the directory missing"),
        ("routes", "is a directory"),
        ("routes/*", "extension"),
        ("*/a.yaml", "wildcard"),
        ("routes/**.yaml", "wildcard"),
        ("routes/*.{yml,yaml}", "wildcard"),
        ("${env:DIR}/a.yaml", "not expanded"),
        ("", "empty"),
    ] {
        files.write(MAIN_FILE, format!("include: ['{entry}']"));
        files.assert_errors(&[&format!("tollgate.yaml:1:11: include[0]: … {expected}")]);
    }
    files.write(MAIN_FILE, "include: {a: b}");
    files.assert_errors(&["tollgate.yaml:1:1: include: … list"]);
    files.write(MAIN_FILE, "include: [*.yaml]");
    files.assert_errors(&["tollgate.yaml:1:11: … in quotes"]);
}

#[test]
fn entries_without_effect_get_warnings() {
    let main = "include:\n- a*.yaml\n- a.yaml\n- ./a.yaml\n- link.yaml\n- tollgate.yaml";
    let files = Files::new(main, &[("a.yaml", &route("a"))]);
    symlink("a.yaml", files.path("link.yaml")).unwrap();
    assert_eq!(files.route_ids(), ["a"]);
    files.assert_issues(
        &files.load().unwrap().warnings,
        &[
            "tollgate.yaml:3:3: include[1]: … already",
            "tollgate.yaml:4:3: include[2]: … already",
            "tollgate.yaml:5:3: include[3]: … already",
            "tollgate.yaml:6:3: include[4]: … already",
        ],
    );
}

#[test]
fn warnings_and_references_name_their_file() {
    let text = "routes:
- id: a
  auth: none
  direct_response: {body: '${NAME}'}
  response_headers: {set: {a: '${file:beside-main}', b: '${file:beside-part}'}}";
    let files = Files::new(
        &format!("{MAIN}{}", route("main")),
        &[("routes/a.yaml", text), ("beside-main", "a"), ("routes/beside-part", "b")],
    );
    let config = files.load().unwrap();
    let mut issues = config.warnings.clone();
    issues.retain(|issue| issue.message.contains("NAME"));
    issues.extend(config.unresolved.iter().map(|one| one.issue.clone()));
    files.assert_issues(
        &issues,
        &[
            "routes/a.yaml:4:27: routes[0].direct_response.body:",
            "routes/a.yaml:5:57: routes[0].response_headers.set.b: … beside-part",
        ],
    );
}

#[test]
fn snippets_quote_own_file_without_secrets() {
    let files = Files::new(MAIN, &[]);
    for text in [
        "routes: [{id: a, auth: nobody, response_headers: {set: {a: hunter2}}}]",
        "providers: {a: {jwt: {keys: {secret: hunter2}}}}",
    ] {
        files.write("routes/a.yaml", text);
        let report = files.load().unwrap_err();
        let shown = annotate(report.issues())[0].render(Severity::Error, false, 200);
        assert!(shown.contains(&text[..15]) && shown.contains("<redacted>"), "{shown}");
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn patterns_skip_backups_and_mount_internals() {
    let files = Files::new(MAIN, &[]);
    for dir in ["routes/..2027_01_01", "routes/old.yaml"] {
        fs::create_dir(files.path(dir)).unwrap();
    }
    for name in ["..2027_01_01/a.yaml", ".a.yaml", "a.yaml~", "#a.yaml#", "a.yaml.bak"] {
        files.write(&format!("routes/{name}"), route("a"));
    }
    symlink("..2027_01_01", files.path("routes/..data")).unwrap();
    symlink("..data/a.yaml", files.path("routes/a.yaml")).unwrap();
    symlink("user@host.1", files.path("routes/.#a.yaml")).unwrap();
    assert_eq!(files.route_ids(), ["a"]);
    symlink("nowhere", files.path("routes/b.yaml")).unwrap();
    files.assert_errors(&["tollgate.yaml:1:11: include[0]: … routes/b.yaml"]);
}

#[test]
fn star_matches_any_text() {
    for (pattern, name, expected) in [
        ("a*.yaml", "a.yaml", true),
        ("a*a", "a", false),
        ("*-*-x.yaml", "a-b-x.yaml", true),
        ("*-*-x.yaml", "a-x.yaml", false),
        ("*.yaml", "a.yml", false),
        (".*.yaml", ".a.yaml", true),
        ("a.yaml", "a.yaml", true),
    ] {
        assert_eq!(matches_pattern(pattern.as_ref(), name.as_ref()), expected, "{pattern} {name}");
    }
}

#[test]
fn bom_and_crlf_change_nothing() {
    let files = Files::new(MAIN, &[]);
    files.write("routes/a.yaml", format!("\u{feff}{}", route("a").replace('\n', "\r\n")));
    let utf16 = format!("\u{feff}{}", route("b"));
    files.write("routes/b.yaml", Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes)));
    assert_eq!(files.route_ids(), ["a", "b"]);
}

#[test]
fn empty_or_cut_file_is_refused() {
    let files = Files::new(MAIN, &[("routes/b.yaml", "{}"), ("routes/c.yaml", "routes: []")]);
    for (text, expected) in [
        ("", "routes/a.yaml: … no settings"),
        ("# nothing\n", "routes/a.yaml: … no settings"),
        ("limits: {}\nroutes:\n", "routes/a.yaml:2:1: routes: … `routes: []`"),
        ("upstreams:", "routes/a.yaml:1:1: upstreams: … `upstreams: {}`"),
    ] {
        files.write("routes/a.yaml", text);
        files.assert_errors(&[expected]);
    }
}

#[test]
fn pattern_may_match_only_listed_files() {
    let main = "include: [routes/a.yaml, routes/*.yaml, '*.yaml']";
    let files = Files::new(main, &[("routes/a.yaml", &route("a"))]);
    files.assert_errors(&["tollgate.yaml:1:41: include[2]: … matches no file"]);
}

#[test]
fn mount_swap_applies_before_its_links() {
    let files = Files::new(MAIN, &[]);
    fs::create_dir(files.path("routes/..2")).unwrap();
    files.write("routes/..2/added.yaml", route("added"));
    files.write("routes/..2/kept.yaml", route("kept"));
    symlink("..2", files.path("routes/..data")).unwrap();
    for name in ["kept.yaml", "removed.yaml"] {
        symlink(format!("..data/{name}"), files.path("routes").join(name)).unwrap();
    }
    assert_eq!(files.route_ids(), ["added", "kept"]);
}

#[test]
fn files_are_bounded_together() {
    let files = Files::new(MAIN, &[]);
    for number in 0..INCLUDED_FILES_MAX {
        files.write(&format!("routes/{number}.yaml"), route(&format!("r{number}")));
    }
    assert_eq!(files.route_ids().len(), INCLUDED_FILES_MAX);
    files.write("routes/more.yaml", "{}");
    files.assert_errors(&["tollgate.yaml:1:11: include[0]: … 1000 files"]);

    let comment = format!("{{}} #{}", "a".repeat(3 << 20));
    let aliases = format!("x-a: &a {}\nx-b: [{}]", "a".repeat(1 << 16), "*a,".repeat(150));
    for (text, bound) in [(comment, "4 MiB"), (aliases, "16 MiB")] {
        let files = Files::new(MAIN, &[("routes/a.yaml", &text)]);
        files.load().unwrap();
        files.write("routes/b.yaml", &text);
        files.write("routes/c.yaml", &text);
        files.assert_errors(&[&format!("routes/b.yaml: … {bound}")]);
    }
}

#[test]
fn included_file_is_checked_with_main() {
    let main = format!("{MAIN}providers: {{keys: {{api_key: {{}}}}}}\n{}", route("main"));
    let part = route("a").replace("none", "keys");
    let files = Files::new(&main, &[("routes/a.yaml", &part), ("other.yaml", &part)]);
    let summary = files.check("routes/a.yaml").unwrap();
    assert_eq!(summary.routes, 2);
    let last = &summary.notes[summary.notes.len() - 1..];
    files.assert_issues(last, &["routes/a.yaml: … tollgate.yaml"]);
    let report = files.check("other.yaml").unwrap_err();
    files.assert_issues(report.issues(), &["other.yaml:2: … check that file"]);
    files.write("routes/a.yaml", "listeners: {}");
    let report = files.check("routes/a.yaml").unwrap_err();
    files.assert_issues(report.issues(), &["routes/a.yaml:1:1: listeners:"]);
}
