//! `tollgate.v1.Admin`, asked as everybody, over the connections that operators use.

use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body_util::Full;
use prost::Message;
use tokio::runtime::LocalOptions;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_proto::v1::{
    ApiKey, ApiKeyIssued, ApiKeyStatus, Counter, CreateApiKeyRequest, ForgetApiKeyRequest,
    GetApiKeyRequest, GetCounterRequest, ListApiKeysRequest, ListApiKeysResponse,
    ListCountersRequest, ListCountersResponse, ListReservationsRequest, ListReservationsResponse,
    ReleaseReservationsRequest, ReleaseReservationsResponse, ResetCounterRequest, Revocation,
    RevokeTokensRequest, RotateApiKeyRequest, TopCountersRequest, UpdateApiKeyRequest,
};
use tollgate_service::decide::Terms;
use tollgate_testing::done::Done as _;
use tollgate_testing::logs::logged;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::access_world::{World, request};
use super::verbs::{Does, VERBS, Verb};

const SERVICE: &str = include_str!("../../../proto/tollgate/v1/admin.proto");

/// What each method answers each column of [`World::column`]: nobody, with a wrong, an expired and a
/// revoked token, viewer, operator, admin, a caller of the decision API, the socket.
const TABLE: &[(&str, [Code; 9])] = {
    const NONE: Code = Code::Unauthenticated;
    const NOT: Code = Code::PermissionDenied;
    const OK: Code = Code::Ok;
    &[
        ("ListCounters", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("TopCounters", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("GetCounter", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("ResetCounter", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("ListReservations", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("ReleaseReservations", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("ListApiKeys", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("GetApiKey", [NONE, NONE, NONE, NONE, OK, OK, OK, NOT, OK]),
        ("CreateApiKey", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("RotateApiKey", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("UpdateApiKey", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("ForgetApiKey", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
        ("RevokeTokens", [NONE, NONE, NONE, NONE, NOT, OK, OK, NOT, OK]),
    ]
};

/// The columns of the operator and of the socket.
const OPERATOR: usize = 5;
const SOCKET: usize = 8;

fn run<T>(test: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build_local(LocalOptions::default()).unwrap().block_on(test)
}

/// Calls a method as the caller of a column.
async fn call<R: Message + Default>(
    world: &World,
    column: usize,
    method: &str,
    message: &impl Message,
) -> Result<R, Status> {
    let (shown, token) = world.column(column);
    let message = message.encode_to_vec();
    let mut frame = vec![0];
    frame.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    frame.extend(message);
    let uri = format!("http://node/tollgate.v1.Admin/{method}");
    let mut asked = request("POST", &uri, "", token).map(|_| Full::new(Bytes::from(frame)));
    asked.headers_mut().insert(CONTENT_TYPE, "application/grpc".parse().unwrap());
    let answered = world.send(shown, asked, true).await;
    assert_eq!(answered.head.status, 200);
    let status = |headers: &HeaderMap| Status::from_header_map(headers);
    let status = status(&answered.head.headers).or_else(|| status(&answered.trailers)).unwrap();
    match status.code() {
        Code::Ok => Ok(R::decode(&answered.body[5..]).unwrap()),
        _ => Err(status),
    }
}

/// Calls a method with a right message about a counter that is there.
async fn rightly(world: &World, column: usize, method: &str) -> Result<(), Status> {
    let key = world.hit();
    match method {
        "ListCounters" => {
            let message = ListCountersRequest::default();
            call::<ListCountersResponse>(world, column, method, &message).await.map(drop)
        }
        "TopCounters" => {
            let message = TopCountersRequest::default();
            call::<ListCountersResponse>(world, column, method, &message).await.map(drop)
        }
        "GetCounter" => {
            call::<Counter>(world, column, method, &GetCounterRequest { key }).await.map(drop)
        }
        "ResetCounter" => {
            let message = ResetCounterRequest { key, dry_run: false };
            call::<Counter>(world, column, method, &message).await.map(drop)
        }
        "ListReservations" => {
            let message = ListReservationsRequest::default();
            call::<ListReservationsResponse>(world, column, method, &message).await.map(drop)
        }
        "ReleaseReservations" => {
            let ids = vec![world.reserve()];
            let message = ReleaseReservationsRequest { ids, ..Default::default() };
            call::<ReleaseReservationsResponse>(world, column, method, &message).await.map(drop)
        }
        _ => about_keys(world, column, method).await,
    }
}

/// Calls a method with a right message about an API key that is there.
async fn about_keys(world: &World, column: usize, method: &str) -> Result<(), Status> {
    let (id, client) = (world.key(), "acme".to_owned());
    match method {
        "ListApiKeys" => {
            let message = ListApiKeysRequest { client, ..Default::default() };
            let listed: ListApiKeysResponse = call(world, column, method, &message).await?;
            assert!(listed.keys.iter().any(|key| key.id == id));
        }
        "GetApiKey" => {
            let key: ApiKey = call(world, column, method, &GetApiKeyRequest { id }).await?;
            assert_eq!((&*key.client, key.status()), ("acme", ApiKeyStatus::Active));
        }
        "CreateApiKey" => {
            let message = CreateApiKeyRequest { client, ..Default::default() };
            let issued: ApiKeyIssued = call(world, column, method, &message).await?;
            assert!(issued.key.starts_with("tg_"));
        }
        "RotateApiKey" => {
            let message = RotateApiKeyRequest { id: id.clone(), ..Default::default() };
            let issued: ApiKeyIssued = call(world, column, method, &message).await?;
            assert!(issued.key.contains(&id));
        }
        "UpdateApiKey" => {
            let status = ApiKeyStatus::Suspended.into();
            let message = UpdateApiKeyRequest { id, status, ..Default::default() };
            let key: ApiKey = call(world, column, method, &message).await?;
            assert_eq!(key.status(), ApiKeyStatus::Suspended);
        }
        "ForgetApiKey" => {
            let message = ForgetApiKeyRequest { id: id.clone(), dry_run: false };
            call::<ApiKey>(world, column, method, &message).await?;
            assert!(world.registry.show_key(&id).is_err());
        }
        "RevokeTokens" => {
            let (issuer, token) = ("idp".to_owned(), "t1".to_owned());
            let message = RevokeTokensRequest { issuer, token, ..Default::default() };
            call::<Revocation>(world, column, method, &message).await?;
        }
        other => panic!("no message for {other}"),
    }
    Ok(())
}

fn reason(status: &Status) -> String {
    status.get_error_details().error_info().unwrap().reason.clone()
}

fn of_grpc() -> impl Iterator<Item = (&'static str, &'static Verb)> {
    VERBS.iter().filter_map(|verb| Some((verb.rpc?, verb)))
}

#[test]
fn every_method_is_for_those_whom_the_table_says() {
    run(async {
        let world = World::new();
        assert_eq!(TABLE.len(), of_grpc().count());
        for (method, verb) in of_grpc() {
            let row = TABLE.iter().find(|(name, _)| *name == method);
            let (_, expected) = row.unwrap_or_else(|| panic!("no row for {method}"));
            for (column, expected) in expected.iter().enumerate() {
                let answer = rightly(&world, column, method).await;
                let code = answer.as_ref().err().map_or(Code::Ok, Status::code);
                assert_eq!(code, *expected, "{method} as {column}: {answer:?}");
                let is_left = world.decider.totals().keys == 1;
                let is_reset = code == Code::Ok && verb.does == Does::ResetCounter;
                assert_eq!(is_left, !is_reset, "{method} as {column}");
                if let Err(status) = answer {
                    let word = match code {
                        Code::Unauthenticated => "UNAUTHENTICATED",
                        _ => "PERMISSION_DENIED",
                    };
                    assert_eq!(reason(&status), word, "{method} as {column}");
                    let asks = status.metadata().contains_key("www-authenticate");
                    assert_eq!(asks, code == Code::Unauthenticated, "{method} as {column}");
                }
            }
        }
    });
}

#[test]
fn every_method_of_the_service_has_a_role_and_no_other_is_there() {
    let declared = SERVICE.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
    let mut declared: Vec<_> = declared.map(|line| line.split('(').next().unwrap()).collect();
    let mut judged: Vec<_> = of_grpc().map(|(method, _)| method).collect();
    declared.sort_unstable();
    judged.sort_unstable();
    assert_eq!(declared, judged);
    run(async {
        let world = World::new();
        for (column, code) in [
            (0, Code::Unauthenticated),
            (7, Code::PermissionDenied),
            (6, Code::Unimplemented),
            (SOCKET, Code::Unimplemented),
        ] {
            let message = ListCountersRequest::default();
            let answer = call::<ListCountersResponse>(&world, column, "NoSuch", &message).await;
            assert_eq!(answer.unwrap_err().code(), code, "{column}");
        }
    });
}

#[test]
fn a_reset_is_one_audit_event_and_a_dry_run_is_none() {
    for (dry_run, events, keys) in [(true, 0, 1), (false, 1, 0)] {
        let (_, lines) = logged(|| {
            run(async {
                let world = World::new();
                let message = ResetCounterRequest { key: world.hit(), dry_run };
                let counter: Counter =
                    call(&world, SOCKET, "ResetCounter", &message).await.unwrap();
                assert_eq!((counter.key, counter.hits), (message.key, Some(1)));
                assert_eq!(world.decider.totals().keys, keys);
            });
        });
        let found: Vec<_> = lines.iter().filter(|line| line["event"] == "audit").collect();
        assert_eq!(found.len(), events, "{lines:?}");
        assert!(found.iter().all(|event| event["who"] == "socket:7"), "{found:?}");
    }
}

#[test]
fn what_is_beyond_a_bound_or_no_key_is_refused_by_its_field() {
    async fn refused(world: &World, method: &str, message: &impl Message) -> String {
        let status = call::<Counter>(world, OPERATOR, method, message).await.unwrap_err();
        assert_eq!((status.code(), &*reason(&status)), (Code::InvalidArgument, "BAD_REQUEST"));
        let details = status.get_error_details();
        details.bad_request().unwrap().field_violations[0].field.clone()
    }
    run(async {
        let world = World::new();
        let list = ListCountersRequest { page_size: 1_001, ..Default::default() };
        assert_eq!(refused(&world, "ListCounters", &list).await, "page_size");
        let list = ListCountersRequest { page_token: "x".into(), ..Default::default() };
        assert_eq!(refused(&world, "ListCounters", &list).await, "page_token");
        let top = TopCountersRequest { count: 1_001, ..Default::default() };
        assert_eq!(refused(&world, "TopCounters", &top).await, "count");
        let top = TopCountersRequest { by: 9, ..Default::default() };
        assert_eq!(refused(&world, "TopCounters", &top).await, "by");
        for key in [String::new(), "0".repeat(31), "g".repeat(32)] {
            let get = GetCounterRequest { key: key.clone() };
            assert_eq!(refused(&world, "GetCounter", &get).await, "key");
            let reset = ResetCounterRequest { key, dry_run: true };
            assert_eq!(refused(&world, "ResetCounter", &reset).await, "key");
        }
        let list = ListCountersRequest { page_size: 1_000, ..Default::default() };
        call::<ListCountersResponse>(&world, OPERATOR, "ListCounters", &list).await.unwrap();
    });
}

#[test]
fn a_counter_that_is_not_there_is_told_so() {
    run(async {
        let world = World::new();
        let key = "0".repeat(32);
        let get = GetCounterRequest { key: key.clone() };
        let status = call::<Counter>(&world, OPERATOR, "GetCounter", &get).await.unwrap_err();
        assert_eq!((status.code(), &*reason(&status)), (Code::NotFound, "NO_COUNTER"));
        for dry_run in [true, false] {
            let reset = ResetCounterRequest { key: key.clone(), dry_run };
            let status = call::<Counter>(&world, OPERATOR, "ResetCounter", &reset).await;
            assert_eq!(reason(&status.unwrap_err()), "NO_COUNTER");
        }
    });
}

#[test]
fn pages_lead_to_the_end_without_doubles_or_losses() {
    run(async {
        let world = World::new();
        for user in 0..97 {
            let entries = [Entry { key: "user", value: &user.to_string() }];
            let charge = Some(Charge::Hits(1));
            let descriptors = [Descriptor { entries: &entries, limit_override: None, charge }];
            let asked = Request { domain: "d", descriptors: &descriptors, hits_addend: 0 };
            world.decider.check(&world.decider.active(), &asked, Terms::default()).done().unwrap();
        }
        let mut keys = Vec::new();
        let mut message = ListCountersRequest { page_size: 10, ..Default::default() };
        loop {
            let page: ListCountersResponse =
                call(&world, OPERATOR, "ListCounters", &message).await.unwrap();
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

/// A key with such a tier counts: policies and upstreams may know it.
#[test]
fn a_tier_without_numbers_is_named_with_the_nearest() {
    let is_warning = |warnings: &[String]| {
        let [warning] = warnings else { return false };
        warning.contains("`Gold`") && warning.contains("`gold`")
    };
    let world = World::new();
    run(async {
        for (tier, is_doubted) in [("Gold", true), ("gold", false), ("", false)] {
            let (client, tier) = ("acme".to_owned(), tier.to_owned());
            let message = CreateApiKeyRequest { client, tier: tier.clone(), ..Default::default() };
            let issued: ApiKeyIssued =
                call(&world, OPERATOR, "CreateApiKey", &message).await.unwrap();
            let made = issued.api_key.unwrap();
            assert_eq!((is_warning(&made.warnings), &made.tier), (is_doubted, &tier));
            let message =
                UpdateApiKeyRequest { id: made.id, tier: Some(tier.clone()), ..Default::default() };
            let key: ApiKey = call(&world, OPERATOR, "UpdateApiKey", &message).await.unwrap();
            assert_eq!(is_warning(&key.warnings), is_doubted);

            let of = format!(r#"{{"client": "acme", "tier": "{tier}"}}"#);
            let import = format!(r#"{{"keys": [{{"key": "sk-elsewhere{tier}", "of": {of}}}]}}"#);
            for (path, body) in [("/v1/keys", &of), ("/v1/keys/import", &import)] {
                let answered = world.ask(OPERATOR, "POST", path, body).await;
                let text = String::from_utf8_lossy(&answered.body);
                assert!(answered.head.status.is_success(), "{text}");
                assert_eq!(text.contains("did you mean `gold`"), is_doubted, "{text}");
            }
        }
    });
}

#[test]
fn a_key_that_another_client_has_is_not_imported() {
    let world = World::new();
    let import = |keys: &[(&str, &str)]| {
        let key = |(key, client): (&str, &str)| {
            format!(r#"{{"key": "{key}", "of": {{"client": "{client}"}}}}"#)
        };
        let keys: Vec<_> = keys.iter().copied().map(key).collect();
        format!(r#"{{"keys": [{}]}}"#, keys.join(", "))
    };
    run(async {
        for (keys, status) in [
            (&[("sk-elsewhere", "acme")][..], 200),
            (&[("sk-elsewhere", "acme"), ("sk-other", "beta")][..], 200),
            (&[("sk-third", "beta"), ("sk-elsewhere", "beta")][..], 409),
        ] {
            let answered = world.ask(OPERATOR, "POST", "/v1/keys/import", &import(keys)).await;
            let text = String::from_utf8_lossy(&answered.body);
            assert_eq!(answered.head.status, status, "{text}");
            let is_told = text.contains("keys[1]: is known here as the key of client `acme`");
            assert_eq!(is_told, status == 409, "{text}");
        }
        assert_eq!(world.registry.key_count(), 2);
    });
}

#[test]
fn a_placeholder_is_imported_only_if_that_is_allowed() {
    let world = World::new();
    let import = |more: &str| {
        let good = r#"{"key": "sk-made-elsewhere", "of": {"client": "a"}}"#;
        let bad = r#"{"key": "$BACKEND_API_KEY", "of": {"client": "a"}}"#;
        format!(r#"{{"keys": [{good}, {bad}]{more}}}"#)
    };
    run(async {
        let refused = world.ask(OPERATOR, "POST", "/v1/keys/import", &import("")).await;
        let text = String::from_utf8_lossy(&refused.body);
        assert_eq!(refused.head.status, 400);
        assert!(text.contains("keys[1]: `key`") && text.contains("$BACKEND_API_KEY"), "{text}");
        assert_eq!(world.registry.key_count(), 0, "all or none");
        let nobody = r#", {"key": "sk-of-nobody", "of": {}}]"#;
        let more = import("").replace(']', nobody);
        let refused = world.ask(OPERATOR, "POST", "/v1/keys/import", &more).await;
        let text = String::from_utf8_lossy(&refused.body);
        assert!(text.contains("keys[1]: `key`") && text.contains("keys[2]: `client`"), "{text}");
        let allowed = import(r#", "allow_placeholders": true"#);
        let taken = world.ask(OPERATOR, "POST", "/v1/keys/import", &allowed).await;
        assert_eq!(taken.head.status, 200);
        assert_eq!(world.registry.key_count(), 2);
    });
}
