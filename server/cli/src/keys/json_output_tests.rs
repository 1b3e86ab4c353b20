//! Pins the `-o json` fields of keys, revocations and usage, which are API.

use tollgate_admin_api::view::{
    KeyChanged, KeyIssued, KeyRow, Keys, RevocationRow, Revocations, SecretRow, Usage, UsageRow,
};

use crate::json_output_tests::{fields, some, text};

fn key() -> KeyRow {
    let secret = SecretRow { created_at: text(), ends_at: some(), is_imported: true };
    KeyRow {
        id: text(),
        name: text(),
        client: text(),
        user: some(),
        tier: some(),
        roles: vec![text()],
        scopes: vec![text()],
        limits: [(text(), text())].into(),
        labels: [(text(), text())].into(),
        allow_from: vec![text()],
        last_used_at: some(),
        is_never_used: true,
        status: text(),
        created_at: text(),
        expires_at: some(),
        is_expired: true,
        secrets: vec![secret],
        warnings: vec![text()],
    }
}

#[test]
fn keys_have_their_fields() {
    let expected = "allow_from client created_at expires_at id is_expired is_never_used labels \
                    labels.x last_used_at limits limits.x name roles scopes \
                    secrets secrets[].created_at secrets[].ends_at secrets[].is_imported status \
                    tier user warnings";
    assert_eq!(fields(&key()), expected);
    let page = Keys { keys: Vec::new(), next: some(), end_with_node: true, warnings: vec![text()] };
    assert_eq!(fields(&page), "end_with_node keys next warnings");
    let issued = KeyIssued {
        issued: key(),
        key: some(),
        end_with_node: true,
        repeated: true,
        dry_run: true,
    };
    let issued = fields(&issued);
    assert!(issued.starts_with("dry_run end_with_node issued issued.allow_from"), "{issued}");
    assert!(issued.ends_with("issued.user issued.warnings key repeated"), "{issued}");
    let changed = KeyChanged { before: key(), after: None, dry_run: true };
    assert!(fields(&changed).starts_with("after before before.allow_from"));
}

#[test]
fn revocations_and_usage_have_their_fields() {
    let row = RevocationRow {
        id: text(),
        issuer: text(),
        token: some(),
        user: some(),
        issued_before: some(),
        created_at: text(),
        ends_at: some(),
    };
    let all =
        Revocations { revocations: vec![row], is_cut: true, next: some(), warnings: vec![text()] };
    let expected = "is_cut next revocations revocations[].created_at revocations[].ends_at \
                    revocations[].id revocations[].issued_before revocations[].issuer revocations[].token \
                    revocations[].user warnings";
    assert_eq!(fields(&all), expected);
    let row = UsageRow {
        limit: text(),
        of: text(),
        number: 1,
        window_seconds: 1.0,
        hits: 1,
        remaining: 1,
        reset_after_seconds: 1.0,
        burst: Some(1),
        held: 1,
        shadow: true,
        unlimited: false,
        ..UsageRow::default()
    };
    let usage = Usage {
        client: some(),
        user: some(),
        tier: some(),
        limits: vec![row],
        is_cut: true,
        next: some(),
        warnings: vec![text()],
    };
    let expected = "client is_cut limits limits[].burst limits[].held limits[].hits limits[].limit \
                    limits[].number limits[].of limits[].remaining limits[].reset_after_seconds \
                    limits[].shadow limits[].window_seconds next tier user warnings";
    assert_eq!(fields(&usage), expected);
}
