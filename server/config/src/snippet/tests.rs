//! Tests that source lines point at the right text and show no secret.

use std::path::Path;

use proptest::prelude::*;
use tollgate_core::plan::is_unprintable;

use super::*;
use crate::report::SourceText;
use crate::{Config, check, ratelimit};

/// The errors of a file with this content.
fn errors(content: impl AsRef<[u8]>) -> Vec<AnnotatedIssue> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.yaml");
    std::fs::write(&path, content).unwrap();
    let (_, result) = check(&[path], ratelimit::Options::default(), |_| Vec::new()).remove(0);
    drop(dir);
    annotate(result.unwrap_err().issues())
}

/// The line of the first error, with its span in `«»`.
fn marked(content: impl AsRef<[u8]>) -> String {
    let SourceLine { mut text, span } = errors(content).remove(0).line.unwrap();
    text.insert(span.end, '»');
    text.insert(span.start, '«');
    text
}

/// Each line of `text`, as an issue in this column would show it.
fn lines(text: &str, column: u32) -> Vec<SourceLine> {
    let issue = Issue { column, text: SourceText::new(text), ..Issue::with_file("t.yaml", "") };
    let issues: Vec<_> = (0..20).map(|line| Issue { line, ..issue.clone() }).collect();
    annotate(&issues).into_iter().filter_map(|one| one.line).collect()
}

#[test]
fn span_covers_the_key_or_value() {
    for (text, expected) in [
        ("node: {workers: many} # why", "node: {workers: «many»}"),
        ("node:\n  workers: 'a # b'  # why", "  workers: «'a # b'»"),
        ("node: {shutdown_dely: 5s}", "node: {«shutdown_dely»: 5s}"),
        ("node: {}\nnode: {}", "«node»: {}"),
        ("node:\r\n  workers:\tx\r\n", "  workers:\t«x»"),
        ("node:\r  workers: x\r", "  workers: «x»"),
        ("\u{feff}node: {data_dir: 日本, workers: 語}", "node: {data_dir: 日本, workers: «語»}"),
        ("node: {workers: a\u{202e}b}", "node: {workers: «a\u{fffd}b»}"),
        ("node: {secrt: abc, data_dir: d}", "node: {«secrt»: <redacted>, data_dir: d}"),
        ("node: {read_timeout: 60000}", "node: {«read_timeout»: 60000}"),
        ("x-a: &a {brust: abc}\nnode: *a", "x-a: &a {«brust»: <redacted>}"),
        ("domain: d\ndescriptors:\n- {key: k, rate_limit: 5}", "- {key: k, rate_limit: «5»}"),
    ] {
        assert_eq!(marked(text), expected, "{text:?}");
    }
    let utf16 = "\u{feff}node: {workers: 𝄞}".encode_utf16().flat_map(u16::to_le_bytes);
    assert_eq!(marked(utf16.collect::<Vec<_>>()), "node: {workers: «𝄞»}");
}

#[test]
fn missing_section_has_no_line() {
    let error = errors("descriptors: []").remove(0);
    assert_eq!((&*error.issue.path, error.line), ("domain", None));
}

#[test]
fn position_may_be_the_end() {
    let found = lines("routes: [\n", 10);
    let found: Vec<_> = found.iter().map(|line| (&*line.text, line.span.clone())).collect();
    assert_eq!(found, [("routes: [", 9..9), ("", 0..0)]);
}

const WITH_SECRETS: [&str; 38] = [
    "routes: [{limits: [{name: a, secrt: hunter2}]}]",
    "webhooks: {a: {url: 'ftp://a/hunter2', secret: hunter2, timeout: x}}",
    "upstreams: {a: {health_check: {headers: ['x-key: hunter2']}}}",
    "cluster: {secret: hunter2, groups: x}",
    "cluster: {secert: hunter2}",
    "cluster: {secret:hunter2}",
    "cluster:\n  secret: !hunter2\n",
    "cluster:\n  secret: &hunter2\n  groups: x",
    "cluster:\n  secret: *hunter2\n",
    "cluster:\n  secret: | # a\n    name: hunter2\n  groups: x",
    "cluster: {secret: hunter2, secret: hunter2}",
    "cluster: {node: &a hunter2, secret: *a, groups: x}",
    "cluster: {groups: 'x'} # was hunter2",
    r#"{"agent":{"token":"hunter2"},"node":{"workers":"x"}}"#,
    "listeners: {edge: {decision_token: hunter2, address: x}}",
    "listeners: {edge: {tls: {key: hunter2}}}",
    "authorization: {api_keys: {peppers: [hunter2]}}",
    "authorization: {api_keys: hunter2}",
    "providers: {a: {api_key: hunter2}}",
    "providers: {a: {jwt: {keys: hunter2}}}",
    "providers: {a: {jwt: {keys: {inline: {k: hunter2}}}}}",
    "providers: {a: {jwt: {issuer: i, keys: {url: 'ftp://a/?key=hunter2'}}}}",
    "routes: [{request_headers: {set: {name: hunter2}}}]",
    "routes: [{request_headers: {x-key: hunter2}}]",
    "routes: [{id: a, auth: none, request_headers: {set: {a: '${A:-hunter2}', b: 'hunter2{'}}}]",
    "routes: [{request_headers: {set: 'x-key: hunter2'}}]",
    "routes: [{match: {headers: {host: hunter2}}}]",
    "routes: [{allow: request.query.k == 'hunter2'}]",
    "upstreams: {a: {endpoints: ['https://u:hunter2@a']}}",
    "upstreams: {a: {endpoints: ['${X:-hunter2}', '${Y:=hunter2}']}}",
    "{x-a: &a {name: hunter2, hunter2: 1}, node: 1}",
    "domain: d\ndescriptors: [{key: k, value: hunter2, rate_limit: 1}]",
    "cluster: {node: 'a, secret: hunter2}",
    "cluster:\n  node: a\n    secret: hunter2",
    "hunter2\n",
    "TOKEN=hunter2\nOTHER=b\n",
    "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n",
    r#"{"keys": [{"kty": "oct", "k": "hunter2"}]}"#,
];

#[test]
fn no_line_shows_a_secret() {
    let others = [
        "cluster: {secret: a,hunter2}",
        "tiers: {pro: {secret: hunter2}}",
        "routes: [{identity_headers: {x-key: hunter2}}]",
    ];
    for text in WITH_SECRETS.into_iter().chain(others) {
        for text in [text.to_owned(), format!("{text}\n]'"), format!("\0{text}")] {
            let shown = format!("{:?}", lines(&text, 1));
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }
}

#[test]
fn no_message_shows_a_secret() {
    let mut shown = Vec::from(WITH_SECRETS.map(|text| format!("{:?}", errors(text))));
    shown.retain(|errors| errors.contains("hunter2"));
    assert_eq!(shown, [""; 0]);
}

#[test]
fn loaders_return_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.yaml");
    for text in WITH_SECRETS {
        std::fs::write(&path, text).unwrap();
        let shown = format!("{:?}", Config::load(&path).unwrap_err());
        assert!(!shown.contains("hunter2"), "{shown}");
    }
    std::fs::write(&path, "domain: d\ndescriptors: [{key: k, value:hunter2}]").unwrap();
    let config = Config::parse("a.yaml", "ratelimit_files: [t.yaml]", dir.path()).unwrap();
    let shown = format!("{:?}", config.read_files().unwrap_err());
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn settings_that_hold_no_secret_are_shown() {
    for text in [
        "routes: [{limits: [{name: logins, reserve: 0, cost: usage.total, values: {a: ip}}]}]",
        "route_defaults: {limits: [{name: a, reserve: {default: 100000}}]}",
        "tiers: {pro: {tokens: 1000000, calls: {rate: 10000/week}}}",
        "routes: [{cors: {headers: [x-a]}, request_headers: {rename: {x-a: x-b}}}]",
        "routes: [{identity_headers: {x-org: identity.usr}, response_status: {404: none}}]",
        "providers: {a: {jwt: {from: [{query: jwt}], claims: {limits: {plan: [rate]}}}}}",
        "providers: {a: {http: {invalid_token_rate: often}}}",
        "ratelimit: {response_headers: draft}",
        "listeners: {admin: {tokens_file: tokens.json}}",
        "webhooks: {billing: {events: [quota], timeout: soon}}",
        "authorization: {revoked: [{issuer: corp, issued_before: 1800000000}]}",
        "retired_prefixes: {corp: {user: corp-}}",
    ] {
        assert_eq!(lines(text, 1)[0].text, text);
    }
}

#[test]
fn references_are_not_secrets() {
    let text = "cluster: {secret: '${file:run/a-b}'}";
    assert_eq!(lines(text, 1)[0].text, text);
}

#[test]
fn long_line_is_cut() {
    let route = format!("{{id: {}, limits: {{}}}}, ", "a".repeat(2_000));
    let report =
        Config::parse("t.yaml", &format!("routes: [{}]", route.repeat(200)), Path::new(""));
    for one in annotate(report.unwrap_err().issues()) {
        assert!(one.line.unwrap().text.len() < 210);
    }
}

#[test]
fn carets_align_under_wide_characters() {
    let shown =
        errors("node: {data_dir: 日本,\tworkers: 語}")[0].render(Severity::Error, false, 80);
    let shown = shown.replace("日本", "abcd");
    let column = |mark: &str| shown.lines().skip(1).find_map(|line| line.find(mark)).unwrap();
    assert_eq!(column("語"), column("^^ node.workers"), "{shown}");
}

#[test]
fn issue_without_position_names_its_source() {
    let issue = Issue::with_file("PORT", "a\u{1b}[2J\nb");
    let shown = annotate(&[issue])[0].render(Severity::Warning, false, 80);
    assert_eq!(shown, "warning: PORT: a\u{fffd}[2J\u{fffd}b");
}

proptest! {
    #[test]
    fn any_line_is_printable(
        text in "(node|: |- |[\\[\\]{},'\"#&*!|>a日\t\r\n \u{1b}\u{85}\u{202e}\u{feff}]){0,30}",
        column in 0..40_u32,
        width in 1..100_usize,
    ) {
        for line in lines(&text, column) {
            let issue = Issue { line: 1, path: text.clone(), ..Issue::with_file(&text, &text) };
            let annotated = AnnotatedIssue { issue: issue.with_help(&text), line: Some(line) };
            let shown = annotated.render(Severity::Error, false, width);
            prop_assert!(!shown.replace('\n', "").contains(is_unprintable));
        }
    }
}
