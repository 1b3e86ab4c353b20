//! What Envoy would make of every answer.

use futures_util::FutureExt as _;
use proptest::prelude::*;
use prost::Message as _;
use tollgate_auth::{Authorizer, Kind, ROUTE_KEY};
use tollgate_config::Config;
use tollgate_core::time::Wall;

use super::*;

/// What Envoy does with an answer, as it was measured on 1.36 to 1.40: a status of 0, or none, is leave,
/// whatever else there is.
#[derive(Debug, PartialEq, Eq)]
enum Made {
    Leave,
    Denial(i32),
    /// Contradicts itself.
    Nonsense,
}

fn made_of(answer: &CheckResponse) -> Made {
    // What arrives is what counts.
    let answer = CheckResponse::decode(answer.encode_to_vec().as_slice()).unwrap();
    match (answer.status, answer.http_response) {
        (Some(status), Some(HttpResponse::OkResponse(_))) if status.code == 0 => Made::Leave,
        (Some(status), Some(HttpResponse::DeniedResponse(denied))) if status.code != 0 => {
            Made::Denial(denied.status.unwrap().code)
        }
        _ => Made::Nonsense,
    }
}

fn authorizer() -> Authorizer {
    let text = "routes: [{id: open, match: {path: /open}, require: none}, {id: shut, match: {path: /shut}, require: deny}]";
    let config = Config::parse("t.yaml", text, std::path::Path::new("")).unwrap();
    Authorizer::new(config.authorization.routes.clone(), Vec::new(), config.authorization.tolerated)
        .unwrap()
}

fn answered(verdict: Verdict<'_>) -> Answered<'_> {
    Answered { verdict, headers: vec![("RateLimit", "1".into())], id: DecisionId(1) }
}

/// E1.
#[test]
fn nothing_but_a_verdict_that_allows_is_leave() {
    let authorizer = authorizer();
    for (target, made) in [
        ("/open", Made::Leave),
        ("/shut", Made::Denial(403)),
        ("/other", Made::Denial(404)),
        ("/open/../shut", Made::Denial(400)),
    ] {
        let asked = Asked { host: "a", target, ..Asked::default() };
        let verdict = authorizer.judge(&asked, Wall::default()).now_or_never().unwrap();
        assert_eq!(made_of(&response(&asked, answered(verdict))), made, "{target}");
    }
}

/// E1: also for what is answered when nobody has judged anything.
#[test]
fn every_denial_is_one_for_envoy() {
    for kind in Kind::ALL {
        for content_type in ["application/grpc+proto", "application/json"] {
            let headers = Headers::merged(vec![("content-type", content_type.as_bytes())]);
            let asked = Asked { headers, ..Asked::default() };
            let answer = denied(&asked, &Denied::new(kind, "any"));
            assert_eq!(made_of(&answer), Made::Denial(i32::from(kind.status())), "{kind:?}");
            let Some(HttpResponse::DeniedResponse(response)) = answer.http_response else {
                panic!("no denial");
            };
            let is_grpc = content_type.starts_with("application/grpc");
            let has = |name: &str| {
                response.headers.iter().any(|one| one.header.as_ref().unwrap().key == name)
            };
            assert_eq!((has("grpc-status"), has("content-type")), (is_grpc, !is_grpc));
        }
    }
}

fn message(http: HttpAttributes, context: &[(&str, &str)]) -> CheckRequest {
    use tollgate_proto::authorization::attribute_context;

    let request = attribute_context::Request { time: None, http: Some(http) };
    let context = context.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let attributes = AttributeContext {
        request: Some(request),
        context_extensions: context.collect(),
        ..AttributeContext::default()
    };
    CheckRequest { attributes: Some(attributes) }
}

#[test]
fn a_message_without_a_request_is_refused_with_a_word() {
    assert_eq!(asked(&CheckRequest::default()).unwrap_err(), "no_attributes");
    let empty = CheckRequest { attributes: Some(AttributeContext::default()) };
    assert_eq!(asked(&empty).unwrap_err(), "no_http_request");
    let headers = [("X-User-Id".to_owned(), "x".to_owned())].into();
    let http = HttpAttributes { headers, ..HttpAttributes::default() };
    assert_eq!(asked(&message(http, &[])).unwrap_err(), "header_name");
}

#[test]
fn headers_are_read_in_either_form() {
    let headers = [("a".to_owned(), "b".to_owned())].into();
    let merged =
        message(HttpAttributes { headers, ..HttpAttributes::default() }, &[(ROUTE_KEY, "r")]);
    let read = asked(&merged).unwrap();
    assert_eq!(read.headers.all("a").collect::<Vec<_>>(), [b"b"]);
    assert_eq!(read.context, [(ROUTE_KEY, "r")]);
    let raw = HeaderValue { key: "a".into(), raw_value: vec![0xff], ..HeaderValue::default() };
    let map = tollgate_proto::authorization::HeaderMap { headers: vec![raw] };
    let http = HttpAttributes { header_map: Some(map), ..HttpAttributes::default() };
    let raw = message(http, &[]);
    assert_eq!(asked(&raw).unwrap().headers.all("a").collect::<Vec<_>>(), [[0xff]]);
}

proptest! {
    /// E1, E14: whatever is asked, the answer is one that Envoy understands.
    #[test]
    fn no_request_gets_leave_that_no_route_gives(
        method in "[A-Za-z]{0,8}",
        host in "[a-zA-Z0-9.:\\[\\] ]{0,12}",
        target in "[/.%a-z0-9;?#*\\\\ ]{0,20}",
    ) {
        let authorizer = authorizer();
        let asked = Asked { method: &method, host: &host, target: &target, ..Asked::default() };
        let verdict = authorizer.judge(&asked, Wall::default()).now_or_never().unwrap();
        let is_allowed = verdict.outcome.is_ok();
        let made = made_of(&response(&asked, answered(verdict)));
        let path = target.split('?').next().unwrap_or_default();
        let is_open = matches!(path, "/open" | "/open/") || path.contains('%') && is_allowed;
        prop_assert_eq!(made == Made::Leave, is_allowed);
        prop_assert!(made != Made::Nonsense && (is_open || made != Made::Leave));
    }
}
