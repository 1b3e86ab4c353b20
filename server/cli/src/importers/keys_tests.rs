//! Files of keys as other software writes them.

use std::fs;

use super::super::{csv_keys, kong_keys};
use super::*;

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
";

#[test]
fn kong_consumers_import_keys_and_groups() {
    let (_dir, path) = file("kong.yaml", KONG.as_bytes());
    let KeyFile { keys, notes } = kong_keys(&path, false).unwrap();
    let found: Vec<_> = keys
        .iter()
        .map(|key| (key.key.as_str(), key.metadata.client.as_str(), &*key.metadata.roles[0]))
        .collect();
    let expected = [
        ("secret-1", "acme", "writers"),
        ("secret-2", "acme", "writers"),
        ("secret-3", "beta", "readers"),
    ];
    assert_eq!(found, expected);
    assert_eq!([0, 1, 2].map(|at| keys[at].metadata.expires_seconds), [0, 60, 0]);
    let notes = notes.join("\n");
    assert!(
        ["rate-limiting", "`ttl`", "`gamma`"].iter().all(|part| notes.contains(part)),
        "{notes}"
    );
    assert!(!notes.contains("secret-"));
    let (_dir, path) = file("kong.yaml", b"consumers: [{username: a}]");
    assert!(kong_keys(&path, false).unwrap_err().to_string().contains("there is no key in it"));
}

/// A hexadecimal key may look like a number that is larger than any.
#[test]
fn non_finite_number_key_stays_text() {
    let text = "consumers: [{username: a, keyauth_credentials: [{key: 12345678e9012345}]}]";
    let (_dir, path) = file("kong.yaml", text.as_bytes());
    assert_eq!(kong_keys(&path, false).unwrap().keys[0].key, "12345678e9012345");
}

/// YAML reads unquoted digits as a number. That fails the whole import.
#[test]
fn non_string_field_reports_its_line() {
    for (consumer, expected) in [
        ("{username: a, keyauth_credentials: [{key: 1234567890}]}", "no text: write it in quotes"),
        ("{username: a, keyauth_credentials: [{key: 1e10}]}", "(client `a`)"),
        ("{username: 42, keyauth_credentials: [{key: secret-1}]}", "has no `username`"),
    ] {
        let text = KONG.replace("- username: beta\n", &format!("- {consumer}\n"));
        let (_dir, path) = file("kong.yaml", text.as_bytes());
        let report = kong_keys(&path, false).unwrap_err().to_string();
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
    let notes = kong_keys(&path, false).unwrap().notes;
    let expected =
        ["groups", "jwt_secrets"].map(|of| format!("`{of}` of consumers were not taken over"));
    assert_eq!(notes, expected);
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
        ("'$a8f3kd93jd83kd'", "has a placeholder"),
    ] {
        let (_dir, path) = file("kong.yaml", kong(key).as_bytes());
        let report = kong_keys(&path, false).unwrap_err().to_string();
        assert!(report.contains("kong.yaml:4:") && report.contains(excerpt), "{report}");
        assert!(!report.contains("a8f3"), "it may be a secret: {report}");
        let literal = kong_keys(&path, true).map(|found| found.keys.len());
        assert!(literal == Ok(1) || key.contains(' '), "{key}: {literal:?}");

        let key = key.trim_matches('\'').replace('"', "\"\"");
        let lines = format!("client,key\nb,k-0123456789\na,\"{key}\"\n");
        let (_dir, path) = file("keys.csv", lines.as_bytes());
        let report = csv_keys(&path, false).unwrap_err().to_string();
        assert!(report.contains("line 3: `key`") && report.contains(excerpt), "{report}");
    }
    for line in ["$CLIENT,k-0123456789,", "a,k-0123456789,${TIER}"] {
        let (_dir, path) = file("keys.csv", format!("client,key,tier\n{line}\n").as_bytes());
        let report = csv_keys(&path, false).unwrap_err().to_string();
        assert!(report.contains("line 2: `") && report.contains('$'), "{report}");
        assert_eq!(csv_keys(&path, true).unwrap().keys.len(), 1);
    }
}
