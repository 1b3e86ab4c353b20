//! Tests of the search for error codes.

use super::*;

const CALL: Rule =
    Rule { scope: "", codes: Codes::Pattern(r#"e({status}, "{code}""#), status: None };

/// The entries of a function with this body, which starts on line 2.
fn entries(rule: Rule, body: &str) -> Result<Vec<String>> {
    let sources = Sources::of(DENIAL, &format!("fn f() {{\n{body}\n}}"));
    let mut catalog = Catalog::new(&sources);
    let entries = catalog.entries(&[rule])?;
    catalog.finish()?;
    Ok(entries.iter().map(|it| format!("{} {} {}", it.status, it.code, it.cause)).collect())
}

#[track_caller]
fn assert_fails(rule: Rule, body: &str, expected: &str) {
    let error = entries(rule, body).unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn each_comment_makes_one_entry() {
    let body = "// Error: A.\ne(CONFLICT, \"a\");\ne(409, \"a\");\n\
                // Error: B.\nlet b =\ne(400, \"b\");";
    assert_eq!(entries(CALL, body).unwrap(), ["400 b B.", "409 a A."]);
}

#[test]
fn named_comment_describes_distant_code() {
    assert_eq!(entries(CALL, "e(400, \"a\");\n// Error `a`: A.").unwrap(), ["400 a A."]);
}

#[test]
fn variants_describe_codes_of_methods() {
    let rule = Rule {
        scope: "",
        codes: Codes::Method("E::code", &["c"]),
        status: Some((DENIAL, "s = {status}")),
    };
    let body = "} enum E {\n/// A.\nA, B, C }\nimpl E { fn code() { match e {\nSelf::A => \"a\",\n\
                // Error: B.\nSelf::B => \"b\",\nSelf::C => \"c\" } } } fn g() { s = 503;";
    assert_eq!(entries(rule, body).unwrap(), ["503 a A.", "503 b B."]);
}

#[test]
fn denial_kinds_resolve_to_statuses() {
    let body = "// Error: A.\ne(Scope, \"a\"); }\n\
                impl DenialKind { fn status() { match k { Self::Scope => 403 } }";
    assert_eq!(entries(CALL, body).unwrap(), ["403 a A."]);
}

#[test]
fn each_status_needs_a_description() {
    let body = "// Error: A.\ne(400, \"a\");\ne(431, \"a\");";
    assert_fails(CALL, body, "denial.rs:4: describe 431 `a`");
}

#[test]
fn description_without_code_is_rejected() {
    let body = "// Error: A.\ne(400, \"a\");\n// Error: B.\ng();";
    assert_fails(CALL, body, "denial.rs:4: this comment describes no known code");
}

#[test]
fn unknown_status_is_an_error() {
    assert_fails(CALL, "e(GONE, \"a\");", "denial.rs:2: add `GONE`");
}

#[test]
fn rule_without_match_is_rejected() {
    assert_fails(CALL, "", "update xtask/src/reference/rules.rs");
    let rule = Rule { status: Some((DENIAL, "s = {status}")), ..CALL };
    assert_fails(rule, "e(400, \"a\");", "matches `s = {status}`");
}

#[test]
fn unlisted_indirect_call_is_rejected() {
    let sources = Sources::of("a.rs", "fn f() { e(\"a\");\ne(code); }");
    let check = |indirect| {
        check_calls(&sources, &Constructor { name: "e", arguments: r#"("{code}""#, indirect })
    };
    assert!(check(&["a.rs"]).is_ok());
    assert!(check(&[]).unwrap_err().to_string().starts_with("a.rs:2: pass literals"));
}
