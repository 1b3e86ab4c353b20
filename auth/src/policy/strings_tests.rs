//! Tests the results, errors and bounds of the string functions.

use std::sync::Arc;

use serde_json::json;
use tollgate_core::route::Spellings;

use crate::policy::policy_tests::{compile_error, evaluate_with, request, sample_identity};
use crate::policy::{Policy, PolicyResult, Terms};
use crate::{Identity, reasons};

fn compile(source: &str) -> Policy {
    Policy::compile(source).unwrap_or_else(|error| panic!("{source}: {error}"))
}

#[test]
fn functions_give_the_specified_results() {
    for source in [
        "'Grün'.lowerAscii() == 'grün' && 'Grün'.upperAscii() == 'GRüN'",
        r"' \t a b\u00a0\n'.trim() == 'a b'",
        "request.path.split('/') == ['', 'v1', 'orders']",
        "'a,b,c'.split(',', 2) == ['a', 'b,c'] && 'aä'.split('') == ['a', 'ä']",
        "'a,b'.split(',', 0) == [] && ''.split(',') == ['']",
        "identity.roles.join(', ') == 'reader, writer' && claims.groups.join() == 'ab'",
        "'a-b-c'.replace('-', '') == 'abc' && 'a-b-c'.replace('-', '+', 1) == 'a+b-c'",
        "'größe'.substring(2) == 'öße' && 'größe'.substring(1, 3) == 'rö'",
        "'äbäb'.indexOf('b') == 1 && 'äbäb'.indexOf('b', 2) == 3 && 'a'.indexOf('b') == -1",
        "'äbäb'.lastIndexOf('b') == 3 && 'äbäb'.lastIndexOf('b', 2) == 1",
        "'äb'.charAt(0) == 'ä' && 'äb'.charAt(2) == '' && 'äb'.reverse() == 'bä'",
        "'%s has %d and %.2f'.format([identity.user, 3, 0.5]) == 'ann has 3 and 0.50'",
        r#"strings.quote('a"b') == '"a\\"b"'"#,
        "request.headers['accept'][0].split(',').exists(a, a.trim() == 'text/plain')",
        "request.headers['x-role'].exists(b, b.upperAscii().lowerAscii().reverse() == 'nimda')",
    ] {
        let result = evaluate_with(&compile(source), &request(), &sample_identity());
        assert_eq!(result, PolicyResult::Allow, "{source}");
    }
}

#[test]
fn failed_call_denies() {
    for (source, reason) in [
        ("request.path.substring(99) != 'a'", reasons::POLICY_FAILED),
        ("request.path.split('/')[9] != 'a'", reasons::POLICY_MISSING),
        ("claims.level.lowerAscii() != 'a'", reasons::POLICY_TYPE),
    ] {
        let result = evaluate_with(&compile(source), &request(), &sample_identity());
        assert_eq!(result, PolicyResult::Error(reason), "{source}");
    }
}

#[test]
fn wrong_calls_do_not_compile() {
    for (source, expected) in [
        ("claims.a.split() == []", "`split` takes 1 or 2 arguments, found 0"),
        ("claims.a.trim(' ') == ''", "`trim` takes no arguments, found 1"),
        ("lowerAscii(claims.a) == ''", "unknown function `lowerAscii`"),
        ("claims.a.toLowerCase() == ''", "`lowerAscii`"),
        ("request.headers['a'].lowerAscii() == 'a'", "fails for every request"),
        ("request.path.trim()", "found type `string`"),
    ] {
        let error = compile_error(source).to_string();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

/// P1: without a price, some of these would build gigabytes.
#[test]
fn large_results_are_refused_before_they_are_built() {
    let claims = json!({"long": "a".repeat(200_000), "list": vec!["a"; 10_000]});
    let claims = claims.as_object().cloned().map(Arc::new);
    let identity = Identity { claims, ..sample_identity() };
    let evaluate = |source: &str| evaluate_with(&compile(source), &request(), &identity);
    for source in [
        "claims.long.replace('', claims.long) != '' || true",
        "claims.list.join(claims.long) != ''",
        "claims.long.split('') != []",
        "claims.long.indexOf(claims.long.substring(100000) + 'b') != 0",
        "[claims.long].all(long, claims.list.all(a, long.trim() != a))",
    ] {
        assert_eq!(evaluate(source), PolicyResult::Error(reasons::POLICY_TOO_COSTLY), "{source}");
    }
    assert_eq!(evaluate("claims.long.upperAscii().indexOf('AA') == 0"), PolicyResult::Allow);
}

#[test]
fn other_spellings_do_not_evade_the_functions() {
    let policy = compile("request.path.split('/')[2] != 'admin'");
    let terms = Terms::new([&policy].into_iter());
    assert_eq!(terms.respell("/v1/Admin/7", "", Spellings::default()), ["/v1/admin/7?"]);
    let policy = compile("request.method.lowerAscii() != 'purge'");
    assert_eq!(Terms::new([&policy].into_iter()).methods, ["PURGE".into()]);
}
