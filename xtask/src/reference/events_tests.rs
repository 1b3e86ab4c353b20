//! Tests of the page of log events.

use super::*;

/// The page's parts for a function with this body, which starts on line 2.
fn render(body: &str) -> Result<String> {
    let sources = Sources::of("raft/src/a.rs", &format!("fn f() {{\n{body}\n}}"));
    let events = collect(&sources)?;
    Ok(format!("{}{:?}", topics(&events)?, sections(&sources, &events)?))
}

#[track_caller]
fn assert_fails(body: &str, expected: &str) {
    let error = render(body).unwrap_err().to_string();
    assert!(error.starts_with(&format!("raft/src/a.rs:{expected}")), "{error}");
}

#[test]
fn calls_merge_into_one_row() {
    let page = render(
        r#"info!(target: "t", event = "e", a, %b, "text {}", no_field);
        // Event: It broke.
        // Action: Fix it.
        select! { x = y => tracing::warn!(event = "e", ?a, "c" = f(1, 2)) }"#,
    );
    let cluster =
        page.unwrap().split("## ").find(|it| it.starts_with("Cluster")).unwrap().to_owned();
    assert!(cluster.contains("| `e` | warn, info | It broke. | Fix it. | `a`, `b`, `c` |"));
}

#[test]
fn events_in_tests_are_ignored() {
    assert!(!render("#[cfg(test)]\ninfo!(event = \"e\");").unwrap().contains("`e`"));
}

#[test]
fn event_without_description_is_rejected() {
    assert_fails("info!(event = \"e\");", "2: describe `e`");
}

#[test]
fn second_description_is_an_error() {
    assert_fails(&"// Event: A.\ninfo!(event = \"e\");\n".repeat(2), "5: `e` has two");
}

#[test]
fn warning_without_action_is_rejected() {
    assert_fails("// Event: A.\nwarn!(event = \"e\");", "3: add `Action");
}

#[test]
fn description_without_call_is_rejected() {
    assert_fails("// Event: A.\ng();", "2: move this comment");
}

#[test]
fn call_needs_a_literal_name() {
    assert_fails("info!(event = name);", "2: add `event");
}

#[test]
fn unnamed_field_is_an_error() {
    assert_fails("info!(event = \"e\", a.b);", "2: write each field");
}

#[test]
fn section_must_mention_every_field() {
    let body = "/// # Event `e`\n/// `a`\nfn g() {}\n// Event: A.\ninfo!(event = \"e\", a, b);";
    assert_fails(body, "2: describe the field `b`");
    assert!(render(&body.replace(", b", "")).unwrap().ends_with(r#"[("e", "`a`")]"#));
}

#[test]
fn section_of_unknown_event_fails() {
    assert_fails("/// # Event `e`\nfn g() {}", "2: no call logs");
}
