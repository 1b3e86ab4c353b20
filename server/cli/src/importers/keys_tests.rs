//! Files of keys as other software writes them.

use std::fs;

use super::super::{csv_keys, kong_keys};
use super::*;

/// 2023-11-14T22:13:20Z.
const NOW: u64 = 1_700_000_000;

fn file(name: &str, text: &[u8]) -> (tempfile::TempDir, std::path::PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    fs::write(&path, text).unwrap();
    (dir, path)
}

const KONG: &str = "
_format_version: '3.0'
consumers:
  - username: acme
    custom_id: '7'
    keyauth_credentials: [{key: secret-1}, {key: secret-2, ttl: 60}]
    acls: [{group: writers}]
    plugins: [{name: rate-limiting, config: {minute: 5}}]
  - username: beta
keyauth_credentials:
  - {consumer: beta, key: secret-3}
  - {consumer: gamma, key: secret-4}
acls: [{consumer: beta, group: readers}]
plugins: [{name: ip-restriction, consumer: beta, config: {allow: [10.0.0.0/8]}}]
";

#[test]
fn kong_consumers_import_keys_and_groups() {
    let (_dir, path) = file("kong.yaml", KONG.as_bytes());
    let KeyFile { keys, notes, .. } = kong_keys(&path, false, NOW).unwrap();
    let found: Vec<_> = keys
        .iter()
        .map(|key| (key.text(), key.metadata.client.as_str(), &*key.metadata.roles[0]))
        .collect();
    let expected = [
        ("secret-1", "acme", "writers"),
        ("secret-2", "acme", "writers"),
        ("secret-3", "beta", "readers"),
    ];
    assert_eq!(found, expected);
    assert_eq!([0, 1, 2].map(|at| keys[at].metadata.expires_seconds), [0, 60, 0]);
    assert_eq!([0, 2].map(|at| keys[at].metadata.allow_from.concat()), ["", "10.0.0.0/8"]);
    let notes = notes.join("\n");
    assert!(
        ["rate-limiting", "`ttl`", "`gamma`"].iter().all(|part| notes.contains(part)),
        "{notes}"
    );
    assert!(!notes.contains("secret-"));
    let (_dir, path) = file("kong.yaml", b"consumers: [{username: a}]");
    assert!(
        kong_keys(&path, false, NOW).unwrap_err().to_string().contains("`keyauth_credentials`")
    );
}

/// A hexadecimal key may look like a number that is larger than any.
#[test]
fn non_finite_number_key_stays_text() {
    let text = "consumers: [{username: a, keyauth_credentials: [{key: 12345678e9012345}]}]";
    let (_dir, path) = file("kong.yaml", text.as_bytes());
    assert_eq!(kong_keys(&path, false, NOW).unwrap().keys[0].text(), "12345678e9012345");
}

/// YAML reads unquoted digits as a number. That fails the whole import.
#[test]
fn non_string_field_reports_its_line() {
    for (consumer, expected) in [
        ("{username: a, keyauth_credentials: [{key: 1234567890}]}", "`key`"),
        ("{username: a, keyauth_credentials: [{key: 1e10}]}", "(client `a`)"),
        ("{username: 42, keyauth_credentials: [{key: secret-1}]}", "`username`"),
    ] {
        let text = KONG.replace("- username: beta\n", &format!("- {consumer}\n"));
        let (_dir, path) = file("kong.yaml", text.as_bytes());
        let report = kong_keys(&path, false, NOW).unwrap_err().to_string();
        assert!(report.contains("kong.yaml:9:") && report.contains(expected), "{report}");
        assert!(!report.contains("234567"), "{report}");
    }
}

#[test]
fn skipped_consumer_fields_are_noted() {
    let text = "
consumers:
  - {username: a, groups: [{name: gold}], keyauth_credentials: [{key: secret-1}]}
jwt_secrets: [{consumer: a, key: b}]
";
    let (_dir, path) = file("kong.yaml", text.as_bytes());
    let notes = kong_keys(&path, false, NOW).unwrap().notes;
    let [field, section] = &notes[..] else { panic!("{notes:?}") };
    assert!(field.starts_with("line 3: ") && field.contains("`groups`"), "{field}");
    assert!(section.starts_with("line 4: ") && section.contains("`jwt_secrets`"), "{section}");
}

#[test]
fn blocked_consumer_is_never_imported() {
    let stop = "name: request-termination";
    for (in_consumer, at_top, is_blocked) in [
        (format!("plugins: [{{{stop}}}]"), String::new(), true),
        (String::new(), format!("plugins: [{{{stop}, consumer: b}}]"), true),
        (String::new(), format!("plugins: [{{{stop}, consumer: {{id: id-b}}}}]"), true),
        (
            String::new(),
            format!("services: [{{routes: [{{plugins: [{{{stop}, consumer: b}}]}}]}}]"),
            true,
        ),
        (
            "groups: [{name: g}]".into(),
            format!("consumer_groups: [{{name: g, plugins: [{{{stop}}}]}}]"),
            true,
        ),
        (
            "acls: [{group: bad}]".into(),
            "plugins: [{name: acl, config: {deny: [bad]}}]".into(),
            true,
        ),
        ("enabled: false".into(), String::new(), true),
        ("status: 3".into(), String::new(), true),
        ("status: 0".into(), String::new(), false),
        (format!("plugins: [{{{stop}, enabled: false}}]"), String::new(), false),
        (format!("plugins: [{{{stop}, config: {{trigger: debug}}}}]"), String::new(), false),
        (String::new(), format!("routes: [{{plugins: [{{{stop}}}]}}]"), false),
        (
            "acls: [{group: bad}]".into(),
            "plugins: [{name: acl, route: r, config: {deny: [bad]}}]".into(),
            false,
        ),
    ] {
        let text = format!(
            "consumers:
- {{username: a, keyauth_credentials: [{{key: secret-1}}]}}
- {{username: b, id: id-b, keyauth_credentials: [{{key: secret-2}}], {in_consumer}}}
{at_top}"
        );
        let (_dir, path) = file("kong.yaml", text.as_bytes());
        let KeyFile { keys, notes, .. } = kong_keys(&path, false, NOW).unwrap();
        assert_eq!(keys.len(), if is_blocked { 1 } else { 2 }, "{text}");
        assert_eq!(keys[0].metadata.client, "a");
        let is_named =
            |note: &String| note.starts_with("line 3: ") && note.ends_with("(client `b`)");
        assert_eq!(notes.iter().any(is_named), is_blocked, "{notes:?}");
        assert_eq!(
            notes.concat().contains("request-termination"),
            text.contains(stop),
            "{notes:?}"
        );
    }
}

#[test]
fn indirectly_blocked_consumer_is_skipped() {
    let stop = "name: request-termination";
    let only_ok = "{name: acl, config: {allow: [ok]}}";
    for (at_top, is_blocked) in [
        (format!("plugins: [{only_ok}]"), true),
        (
            "services: [{plugins: [{name: acl, config: {whitelist: [ok], deny: null}}]}]".into(),
            true,
        ),
        ("plugins: [{name: acl, _config: c}]\n_plugin_configs: {c: {deny: [other]}}".into(), true),
        (
            format!(
                "consumer_groups: [{{consumers: [{{id: id-b}}], name: g, plugins: [{{{stop}}}]}}]"
            ),
            true,
        ),
        (
            format!(
                "consumer_groups: [{{name: g, id: id-g}}]
consumer_group_consumers: [{{consumer: b, consumer_group: {{id: id-g}}}}]
plugins: [{{{stop}, consumer_group: g}}]"
            ),
            true,
        ),
        (format!("services: [{{plugins: [{only_ok}]}}, {{name: open}}]"), false),
        (
            format!("plugins: [{only_ok}, {{name: acl, route: r, config: {{allow: [other]}}}}]"),
            false,
        ),
        ("plugins: [{name: acl, enabled: false, config: {allow: [ok]}}]".into(), false),
    ] {
        let text = format!(
            "consumers:
- {{username: a, keyauth_credentials: [{{key: secret-1}}], acls: [{{group: ok}}]}}
- {{username: b, id: id-b, keyauth_credentials: [{{key: secret-2}}], acls: [{{group: other}}]}}
{at_top}"
        );
        let (_dir, path) = file("kong.yaml", text.as_bytes());
        let KeyFile { keys, notes, .. } = kong_keys(&path, false, NOW).unwrap();
        let clients: String = keys.iter().map(|key| &*key.metadata.client).collect();
        assert_eq!(clients, if is_blocked { "a" } else { "ab" }, "{text}");
        assert_eq!(notes.concat().contains("(client `b`)"), is_blocked, "{notes:?}");
    }
}

#[test]
fn ttl_keeps_the_time_of_expiry() {
    let read = |fields: &str| {
        let text = format!(
            "consumers: [{{username: a, keyauth_credentials: [{{key: secret-1, {fields}}}]}}]"
        );
        let (_dir, path) = file("kong.yaml", text.as_bytes());
        let found = kong_keys(&path, false, NOW).map_err(|report| report.to_string())?;
        Ok::<_, String>(found.keys.first().map(|key| key.metadata.expires_seconds))
    };
    for (fields, expected) in [
        ("ttl: 0", Some(0)),
        ("ttl: 100, created_at: 1699999960", Some(60)),
        ("ttl: 100, created_at: 1600000000", None),
        ("ttl: 1700000060", Some(60)),
        ("ttl: 1600000000", None),
        ("ttl: -5", None),
    ] {
        assert_eq!(read(fields), Ok(expected), "{fields}");
    }
    assert!(read("ttl: 1700000060000").unwrap_err().contains("milliseconds"));
    assert!(read("ttl: 1h").unwrap_err().contains("`ttl`"));
}

#[test]
fn top_level_entities_find_their_consumer() {
    let text = "
consumers: [{username: a, id: id-a}, {username: idle}]
keyauth_credentials: [{key: secret-1, consumer: {username: a}, tags: [old]}]
acls: [{group: admin, consumer: {id: id-a}}, {group: 7, consumer: a}, {group: x, consumer: gone}]
plugins: [{name: rate-limiting, consumer: a}]
";
    let (_dir, path) = file("kong.yaml", text.as_bytes());
    let KeyFile { keys, notes, .. } = kong_keys(&path, false, NOW).unwrap();
    assert_eq!(keys[0].metadata.roles, ["admin", "7"]);
    for part in ["`gone`", "line 5: ", "`rate-limiting`", "`a`", "`idle`", "`tags`"] {
        assert!(notes.concat().contains(part), "{part}: {notes:#?}");
    }
}

/// Supabase's file, decK's, and a spreadsheet that nobody has filled in.
#[test]
fn a_placeholder_never_becomes_a_key() {
    let kong = |key: &str| {
        format!("consumers:\n  - username: a\n    keyauth_credentials:\n      - key: {key}\n")
    };
    for (key, excerpt) in [
        ("$BACKEND_API_KEY", "`$BACKEND_API_KEY`"),
        ("${{ env \"DECK_KEY\" }}", "`${{ env \"DECK_KEY\" }}`"),
        ("'{{ .Values.apiKey }}'", "`{{ .Values.apiKey }}`"),
        ("<your-api-key>", "`<your-api-key>`"),
        ("'%API_KEY%'", "`%API_KEY%`"),
        ("changeme", "`changeme`"),
        ("'$a8f3kd93jd83kd'", "`key`"),
    ] {
        let (_dir, path) = file("kong.yaml", kong(key).as_bytes());
        let report = kong_keys(&path, false, NOW).unwrap_err().to_string();
        assert!(report.contains("kong.yaml:4:") && report.contains(excerpt), "{report}");
        assert!(!report.contains("a8f3"), "it may be a secret: {report}");
        let literal = kong_keys(&path, true, NOW).map(|found| found.keys.len());
        assert!(literal == Ok(1) || key.contains(' '), "{key}: {literal:?}");

        let key = key.trim_matches('\'').replace('"', "\"\"");
        let lines = format!("client,key\nb,k-0123456789\na,\"{key}\"\n");
        let (_dir, path) = file("keys.csv", lines.as_bytes());
        let report = csv_keys(&path, false, NOW).unwrap_err().to_string();
        assert!(report.contains("line 3: `key`") && report.contains(excerpt), "{report}");
    }
    for line in ["$CLIENT,k-0123456789,", "a,k-0123456789,${TIER}"] {
        let (_dir, path) = file("keys.csv", format!("client,key,tier\n{line}\n").as_bytes());
        let report = csv_keys(&path, false, NOW).unwrap_err().to_string();
        assert!(report.contains("line 2: `") && report.contains('$'), "{report}");
        assert_eq!(csv_keys(&path, true, NOW).unwrap().keys.len(), 1);
    }
}

#[test]
fn kong_keys_reach_no_further_addresses() {
    let text = "
consumer_groups:
  - {name: office, plugins: [{name: ip-restriction, config: {allow: [10.0.0.0/8]}}]}
consumers:
  - {username: member, groups: [{name: office}], keyauth_credentials: [{key: secret-1}]}
  - {username: other, keyauth_credentials: [{key: secret-2}]}
  - username: denied
    keyauth_credentials: [{key: secret-3}]
    plugins: [{name: ip-restriction, config: {deny: [192.0.2.1]}}]
  - username: own
    groups: [{name: office}]
    keyauth_credentials: [{key: secret-4}]
    plugins: [{name: ip-restriction, config: {allow: [10.1.1.1]}}]
";
    let (_dir, path) = file("kong.yaml", text.as_bytes());
    let KeyFile { keys, notes, .. } = kong_keys(&path, false, NOW).unwrap();
    let found: Vec<_> = keys
        .iter()
        .map(|key| format!("{}: {}", key.text(), key.metadata.allow_from.join(" ")))
        .collect();
    assert_eq!(found, ["secret-1: 10.0.0.0/8", "secret-2: ", "secret-4: 10.1.1.1"]);
    assert!(notes.iter().any(|note| note.contains("denies the consumer some")), "{notes:?}");
}
