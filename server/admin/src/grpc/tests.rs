//! Calls `tollgate.v1.Admin` as every kind of caller, over real connections.

use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body_util::Full;
use prost::Message;
use tokio::runtime::LocalOptions;
use tollgate_admin_api::endpoint::Endpoint;
use tollgate_admin_api::op::endpoints;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_proto::v1::{
    ApiKey, ApiKeyIssued, ApiKeyStatus, Counter, CreateApiKeyRequest, ForgetApiKeyRequest,
    GetApiKeyRequest, GetCounterRequest, ListApiKeysRequest, ListApiKeysResponse,
    ListCountersRequest, ListCountersResponse, ListReservationsRequest, ListReservationsResponse,
    ListUnusedApiKeysRequest, ReleaseReservationsRequest, ReleaseReservationsResponse,
    ResetCounterRequest, Revocation, RevokeTokensRequest, RotateApiKeyRequest,
    SetApiKeyNetworksRequest, TopCountersRequest, UpdateApiKeyLabelsRequest, UpdateApiKeyRequest,
};
use tollgate_service::decide::CallOptions;
use tollgate_testing::block_on::BlockOn as _;
use tollgate_testing::logs::capture_logs;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::fixture::{Fixture, request};

const SERVICE: &str = include_str!("../../../../proto/tollgate/v1/admin.proto");

/// Each method's code for each column of [`Fixture::credentials`]: nobody, with a wrong, an expired
/// and a revoked token, viewer, operator, admin, a caller of the decision API, the socket.
const TABLE: &[(&str, [Code; 9])] = {
    const NONE: Code = Code::Unauthenticated;
    const DENY: Code = Code::PermissionDenied;
    const OK: Code = Code::Ok;
    &[
        ("ListCounters", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("TopCounters", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("GetCounter", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("ResetCounter", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("ListReservations", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("ReleaseReservations", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("ListApiKeys", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("ListUnusedApiKeys", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("GetApiKey", [NONE, NONE, NONE, NONE, OK, OK, OK, DENY, OK]),
        ("CreateApiKey", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("RotateApiKey", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("UpdateApiKey", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("UpdateApiKeyLabels", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("SetApiKeyNetworks", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("ForgetApiKey", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
        ("RevokeTokens", [NONE, NONE, NONE, NONE, DENY, OK, OK, DENY, OK]),
    ]
};

/// The columns of the operator and of the socket.
pub(crate) const OPERATOR: usize = 5;
const SOCKET: usize = 8;

pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build_local(LocalOptions::default()).unwrap().block_on(test)
}

/// Calls a method as the caller of a column.
pub(crate) async fn call<R: Message + Default>(
    fixture: &Fixture,
    column: usize,
    method: &str,
    message: &impl Message,
) -> Result<R, Status> {
    let (peer, token) = fixture.credentials(column);
    let message = message.encode_to_vec();
    let mut frame = vec![0];
    frame.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    frame.extend(message);
    let uri = format!("http://node/tollgate.v1.Admin/{method}");
    let mut outgoing = request("POST", &uri, "", token).map(|_| Full::new(Bytes::from(frame)));
    outgoing.headers_mut().insert(CONTENT_TYPE, "application/grpc".parse().unwrap());
    let response = fixture.send(peer, outgoing, true).await;
    assert_eq!(response.head.status, 200);
    let status = |headers: &HeaderMap| Status::from_header_map(headers);
    let status = status(&response.head.headers).or_else(|| status(&response.trailers)).unwrap();
    match status.code() {
        Code::Ok => Ok(R::decode(&response.body[5..]).unwrap()),
        _ => Err(status),
    }
}

#[test]
fn plain_http2_gets_415_or_405() {
    run(async {
        let fixture = Fixture::new();
        for (method, kind, status) in
            [("POST", "text/plain", 415), ("GET", "application/grpc", 405)]
        {
            let (peer, token) = fixture.credentials(OPERATOR);
            let mut call = request(method, "http://node/tollgate.v1.Admin/ListCounters", "", token);
            call.headers_mut().insert(CONTENT_TYPE, kind.parse().unwrap());
            assert_eq!(fixture.send(peer, call, true).await.head.status, status);
        }
    });
}

/// Calls a method with a valid message about an existing counter.
async fn call_valid(fixture: &Fixture, column: usize, method: &str) -> Result<(), Status> {
    let key = fixture.hit();
    match method {
        "ListCounters" => {
            let message = ListCountersRequest::default();
            call::<ListCountersResponse>(fixture, column, method, &message).await.map(drop)
        }
        "TopCounters" => {
            let message = TopCountersRequest::default();
            call::<ListCountersResponse>(fixture, column, method, &message).await.map(drop)
        }
        "GetCounter" => {
            call::<Counter>(fixture, column, method, &GetCounterRequest { key }).await.map(drop)
        }
        "ResetCounter" => {
            let message = ResetCounterRequest { key, dry_run: false };
            call::<Counter>(fixture, column, method, &message).await.map(drop)
        }
        "ListReservations" => {
            let message = ListReservationsRequest::default();
            call::<ListReservationsResponse>(fixture, column, method, &message).await.map(drop)
        }
        "ReleaseReservations" => {
            let ids = vec![fixture.reserve()];
            let message = ReleaseReservationsRequest { ids, ..Default::default() };
            call::<ReleaseReservationsResponse>(fixture, column, method, &message).await.map(drop)
        }
        _ => call_valid_for_key(fixture, column, method).await,
    }
}

/// Calls a method with a valid message about an existing API key.
async fn call_valid_for_key(fixture: &Fixture, column: usize, method: &str) -> Result<(), Status> {
    let (id, client) = (fixture.key(), "acme".to_owned());
    match method {
        "ListApiKeys" => {
            let message = ListApiKeysRequest { client, ..Default::default() };
            let listed: ListApiKeysResponse = call(fixture, column, method, &message).await?;
            assert!(listed.keys.iter().any(|key| key.id == id));
        }
        "ListUnusedApiKeys" => {
            // The key was created in 1970.
            for (unused_seconds, is_listed) in [(3600, true), (u32::MAX, false)] {
                let message = ListUnusedApiKeysRequest { unused_seconds, list: None };
                let listed: ListApiKeysResponse = call(fixture, column, method, &message).await?;
                assert_eq!(listed.keys.iter().any(|key| key.id == id), is_listed);
            }
        }
        "GetApiKey" => {
            let key: ApiKey = call(fixture, column, method, &GetApiKeyRequest { id }).await?;
            assert_eq!((&*key.client, key.status()), ("acme", ApiKeyStatus::Active));
        }
        "CreateApiKey" => {
            let message = CreateApiKeyRequest { client, ..Default::default() };
            let issued: ApiKeyIssued = call(fixture, column, method, &message).await?;
            assert!(issued.key.starts_with("tg_"));
        }
        "RotateApiKey" => {
            let message = RotateApiKeyRequest { id: id.clone(), ..Default::default() };
            let issued: ApiKeyIssued = call(fixture, column, method, &message).await?;
            assert!(issued.key.contains(&id));
        }
        "UpdateApiKey" => {
            let status = ApiKeyStatus::Suspended.into();
            let message = UpdateApiKeyRequest { id, status, ..Default::default() };
            let key: ApiKey = call(fixture, column, method, &message).await?;
            assert_eq!(key.status(), ApiKeyStatus::Suspended);
        }
        "UpdateApiKeyLabels" => {
            let labels = [("env".into(), "ci".into())].into();
            let message = UpdateApiKeyLabelsRequest { id, labels, dry_run: false };
            let key: ApiKey = call(fixture, column, method, &message).await?;
            assert_eq!(key.labels, message.labels);
        }
        "SetApiKeyNetworks" => {
            let allow_from = vec!["10.1.2.3/8".into(), "::ffff:192.0.2.7".into()];
            let message = SetApiKeyNetworksRequest { id, allow_from, dry_run: false };
            let key: ApiKey = call(fixture, column, method, &message).await?;
            assert_eq!(key.allow_from, ["10.0.0.0/8", "192.0.2.7/32"]);
        }
        "ForgetApiKey" => {
            let message = ForgetApiKeyRequest { id: id.clone(), dry_run: false };
            call::<ApiKey>(fixture, column, method, &message).await?;
            assert!(fixture.registry.get_key(&id).is_err());
        }
        "RevokeTokens" => {
            let (issuer, token) = ("idp".to_owned(), "t1".to_owned());
            let message = RevokeTokensRequest { issuer, token, ..Default::default() };
            call::<Revocation>(fixture, column, method, &message).await?;
        }
        other => panic!("no message for {other}"),
    }
    Ok(())
}

fn reason(status: &Status) -> String {
    status.get_error_details().error_info().unwrap().reason.clone()
}

fn rpc_endpoints() -> impl Iterator<Item = (&'static str, &'static Endpoint)> {
    endpoints().flat_map(|endpoint| endpoint.rpcs().map(move |method| (method, endpoint)))
}

#[test]
fn every_method_matches_access_table() {
    run(async {
        let fixture = Fixture::new();
        assert_eq!(TABLE.len(), rpc_endpoints().count());
        for (method, endpoint) in rpc_endpoints() {
            let row = TABLE.iter().find(|(name, _)| *name == method);
            let (_, expected) = row.unwrap_or_else(|| panic!("no row for {method}"));
            for (column, expected) in expected.iter().enumerate() {
                let result = call_valid(&fixture, column, method).await;
                let code = result.as_ref().err().map_or(Code::Ok, Status::code);
                assert_eq!(code, *expected, "{method} as {column}: {result:?}");
                let is_left = fixture.decider.totals().keys == 1;
                let is_reset = code == Code::Ok && endpoint.name == "ResetCounter";
                assert_eq!(is_left, !is_reset, "{method} as {column}");
                if let Err(status) = result {
                    let code_name = match code {
                        Code::Unauthenticated => "UNAUTHENTICATED",
                        _ => "PERMISSION_DENIED",
                    };
                    assert_eq!(reason(&status), code_name, "{method} as {column}");
                    let has_challenge = status.metadata().contains_key("www-authenticate");
                    assert_eq!(
                        has_challenge,
                        code == Code::Unauthenticated,
                        "{method} as {column}"
                    );
                }
            }
        }
    });
}

#[test]
fn endpoint_table_matches_the_proto() {
    let declared = SERVICE.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
    let mut declared: Vec<_> = declared.map(|line| line.split('(').next().unwrap()).collect();
    let mut listed: Vec<_> = rpc_endpoints().map(|(method, _)| method).collect();
    declared.sort_unstable();
    listed.sort_unstable();
    assert_eq!(declared, listed);
    run(async {
        let fixture = Fixture::new();
        for (column, code) in [
            (0, Code::Unauthenticated),
            (7, Code::PermissionDenied),
            (6, Code::Unimplemented),
            (SOCKET, Code::Unimplemented),
        ] {
            let message = ListCountersRequest::default();
            let result = call::<ListCountersResponse>(&fixture, column, "NoSuch", &message).await;
            assert_eq!(result.unwrap_err().code(), code, "{column}");
        }
    });
}

#[test]
fn reset_is_audited_unless_dry_run() {
    for (dry_run, events, keys) in [(true, 0, 1), (false, 1, 0)] {
        let (_, lines) = capture_logs(|| {
            run(async {
                let fixture = Fixture::new();
                let message = ResetCounterRequest { key: fixture.hit(), dry_run };
                let counter: Counter =
                    call(&fixture, SOCKET, "ResetCounter", &message).await.unwrap();
                assert_eq!((counter.key, counter.hits), (message.key, Some(1)));
                assert_eq!(fixture.decider.totals().keys, keys);
            });
        });
        let found: Vec<_> = lines.iter().filter(|line| line["event"] == "audit").collect();
        assert_eq!(found.len(), events, "{lines:?}");
        assert!(found.iter().all(|event| event["who"] == "socket:7"), "{found:?}");
    }
}

#[test]
fn invalid_argument_names_its_field() {
    async fn refused(fixture: &Fixture, method: &str, message: &impl Message) -> String {
        let status = call::<Counter>(fixture, OPERATOR, method, message).await.unwrap_err();
        assert_eq!((status.code(), &*reason(&status)), (Code::InvalidArgument, "BAD_REQUEST"));
        let details = status.get_error_details();
        details.bad_request().unwrap().field_violations[0].field.clone()
    }
    run(async {
        let fixture = Fixture::new();
        let list = ListCountersRequest { page_size: 1_001, ..Default::default() };
        assert_eq!(refused(&fixture, "ListCounters", &list).await, "page_size");
        let list = ListCountersRequest { page_token: "x".into(), ..Default::default() };
        assert_eq!(refused(&fixture, "ListCounters", &list).await, "page_token");
        let top = TopCountersRequest { count: 1_001, ..Default::default() };
        assert_eq!(refused(&fixture, "TopCounters", &top).await, "count");
        let top = TopCountersRequest { by: 9, ..Default::default() };
        assert_eq!(refused(&fixture, "TopCounters", &top).await, "by");
        for key in [String::new(), "0".repeat(31), "g".repeat(32)] {
            let get = GetCounterRequest { key: key.clone() };
            assert_eq!(refused(&fixture, "GetCounter", &get).await, "key");
            let reset = ResetCounterRequest { key, dry_run: true };
            assert_eq!(refused(&fixture, "ResetCounter", &reset).await, "key");
        }
        let list = ListCountersRequest { page_size: 1_000, ..Default::default() };
        call::<ListCountersResponse>(&fixture, OPERATOR, "ListCounters", &list).await.unwrap();
    });
}

#[test]
fn missing_counter_is_not_found() {
    run(async {
        let fixture = Fixture::new();
        let key = "0".repeat(32);
        let get = GetCounterRequest { key: key.clone() };
        let status = call::<Counter>(&fixture, OPERATOR, "GetCounter", &get).await.unwrap_err();
        assert_eq!((status.code(), &*reason(&status)), (Code::NotFound, "NO_COUNTER"));
        for dry_run in [true, false] {
            let reset = ResetCounterRequest { key: key.clone(), dry_run };
            let status = call::<Counter>(&fixture, OPERATOR, "ResetCounter", &reset).await;
            assert_eq!(reason(&status.unwrap_err()), "NO_COUNTER");
        }
    });
}

#[test]
fn pages_list_every_counter_once() {
    run(async {
        let fixture = Fixture::new();
        for user in 0..97 {
            let entries = [Entry { key: "user", value: &user.to_string() }];
            let charge = Some(Charge::Hits(1));
            let descriptors = [Descriptor { entries: &entries, limit_override: None, charge }];
            let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 0 };
            fixture
                .decider
                .check(&fixture.decider.active(), &request, CallOptions::default())
                .block_on()
                .unwrap();
        }
        let mut keys = Vec::new();
        let mut message = ListCountersRequest { page_size: 10, ..Default::default() };
        loop {
            let page: ListCountersResponse =
                call(&fixture, OPERATOR, "ListCounters", &message).await.unwrap();
            assert!(page.counters.len() == 10 || page.next_page_token.is_empty());
            keys.extend(page.counters.into_iter().map(|counter| counter.key));
            message.page_token = page.next_page_token;
            if message.page_token.is_empty() {
                break;
            }
        }
        assert_eq!(keys.len(), 97);
        assert!(keys.is_sorted_by(|a, b| a < b));
    });
}
