//! Tests how Envoy would interpret every response.

use futures_util::FutureExt as _;
use proptest::prelude::*;
use prost::Message as _;
use tollgate_auth::reasons;
use tollgate_auth::{Authorizer, DenialKind, ROUTE_KEY};
use tollgate_config::Config;
use tollgate_core::time::Wall;
use tollgate_proto::authorization::{
    AttributeContext, CheckRequest, CheckResponse, HeaderValue, HttpAttributes, HttpResponse,
};
use tollgate_proto::message;

use super::*;

fn parse(message: &CheckRequest) -> Result<AuthRequest<'_>, ErrorCode> {
    parse_request(CheckRequestView::new(message)?)
}

/// Envoy's reaction, as measured on 1.36 to 1.40: a zero or absent status always allows.
#[derive(Debug, PartialEq, Eq)]
enum EnvoyAction {
    Allow,
    Deny(i32),
    /// Contradicts itself.
    Invalid,
}

fn envoy_action(reply: &CheckResponse) -> EnvoyAction {
    // Check the wire encoding.
    let reply = CheckResponse::decode(reply.encode_to_vec().as_slice()).unwrap();
    match (reply.status, reply.http_response) {
        (Some(status), Some(HttpResponse::OkResponse(_))) if status.code == 0 => EnvoyAction::Allow,
        (Some(status), Some(HttpResponse::DeniedResponse(denied))) if status.code != 0 => {
            EnvoyAction::Deny(denied.status.unwrap().code)
        }
        _ => EnvoyAction::Invalid,
    }
}

fn authorizer() -> Authorizer {
    let text = "routes: [{id: open, match: {path: /open}, auth: none}, {id: shut, match: {path: /shut}, auth: deny}]";
    let config = Config::parse("t.yaml", text, std::path::Path::new("")).unwrap();
    Authorizer::new(config.authorization.rules.clone(), Vec::new(), config.authorization.tolerated)
}

fn respond(request: &AuthRequest<'_>, verdict: AuthVerdict<'_>) -> CheckResponse {
    let headers = vec![("RateLimit", "1".into())];
    let authorization = crate::snapshot::Authorization::default();
    let result = AuthzResult { headers, ..AuthzResult::of(verdict, &authorization) };
    response(request, &result, None, |view| view.to_message())
}

/// E1.
#[test]
fn only_allow_verdicts_pass_envoy() {
    let authorizer = authorizer();
    for (target, action) in [
        ("/open", EnvoyAction::Allow),
        ("/shut", EnvoyAction::Deny(403)),
        ("/other", EnvoyAction::Deny(404)),
        ("/open/../shut", EnvoyAction::Deny(400)),
    ] {
        let request = AuthRequest { host: "a", target, ..AuthRequest::default() };
        let verdict = authorizer.authorize(&request, Wall::default()).now_or_never().unwrap();
        assert_eq!(envoy_action(&respond(&request, verdict)), action, "{target}");
    }
}

/// E1: also for denials made before evaluation.
#[test]
fn every_denial_is_one_for_envoy() {
    for kind in DenialKind::ALL {
        for content_type in ["application/grpc+proto", "application/json"] {
            let headers = Headers::merged(vec![("content-type", content_type.as_bytes())]);
            let request = AuthRequest { headers, ..AuthRequest::default() };
            let denial = Denial::with_kind(kind, reasons::POLICY);
            let http = deny(&request, &denial, None, std::iter::empty());
            let reply = CheckResponseView { http, metadata: Vec::new() }.to_message();
            assert_eq!(
                envoy_action(&reply),
                EnvoyAction::Deny(i32::from(kind.status())),
                "{kind:?}"
            );
            let Some(HttpResponse::DeniedResponse(response)) = reply.http_response else {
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

    let request = message!(attribute_context::Request { time: None, http: Some(http) });
    let context = context.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let attributes = message!(AttributeContext {
        request: Some(request),
        context_extensions: context.collect()
    });
    message!(CheckRequest { attributes: Some(attributes) })
}

#[test]
fn malformed_message_gives_reason_code() {
    assert_eq!(parse(&CheckRequest::default()).unwrap_err().name(), "no_attributes");
    let empty = message!(CheckRequest { attributes: Some(AttributeContext::default()) });
    assert_eq!(parse(&empty).unwrap_err().name(), "no_http_request");
    let headers = [("X-User-Id".to_owned(), "x".to_owned())].into();
    let http = message!(HttpAttributes { headers });
    assert_eq!(parse(&message(http, &[])).unwrap_err().name(), "header_name");
}

#[test]
fn headers_are_read_in_either_form() {
    let headers = [("a".to_owned(), "b".to_owned())].into();
    let merged = message(message!(HttpAttributes { headers }), &[(ROUTE_KEY, "r")]);
    let read = parse(&merged).unwrap();
    assert_eq!(read.headers.all("a").collect::<Vec<_>>(), [b"b"]);
    assert_eq!(read.context, [(ROUTE_KEY, "r")]);
    let raw = message!(HeaderValue { key: "a".into(), raw_value: vec![0xff] });
    let map = message!(tollgate_proto::authorization::HeaderMap { headers: vec![raw] });
    let http = message!(HttpAttributes { header_map: Some(map) });
    let raw = message(http, &[]);
    assert_eq!(parse(&raw).unwrap().headers.all("a").collect::<Vec<_>>(), [[0xff]]);
}

proptest! {
    /// E1, E14: every request gets a response that Envoy understands.
    #[test]
    fn only_open_routes_are_allowed(
        method in "[A-Za-z]{0,8}",
        host in "[a-zA-Z0-9.:\\[\\] ]{0,12}",
        target in "[/.%a-z0-9;?#*\\\\ ]{0,20}",
    ) {
        let authorizer = authorizer();
        let request = AuthRequest { method: &method, host: &host, target: &target, ..AuthRequest::default() };
        let verdict = authorizer.authorize(&request, Wall::default()).now_or_never().unwrap();
        let is_allowed = verdict.outcome.is_ok();
        let action = envoy_action(&respond(&request, verdict));
        let path = target.split('?').next().unwrap_or_default();
        let is_open = matches!(path, "/open" | "/open/") || path.contains('%') && is_allowed;
        prop_assert_eq!(action == EnvoyAction::Allow, is_allowed);
        prop_assert!(action != EnvoyAction::Invalid && (is_open || action != EnvoyAction::Allow));
    }
}
