//! Calls every admin endpoint as every kind of caller, over real connections.

use std::sync::Arc;

use http::StatusCode;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use tokio::runtime::LocalOptions;
use tollgate_admin_api::endpoint::Endpoint;
use tollgate_admin_api::op::endpoints;
use tollgate_admin_api::role::Role;
use tollgate_config::CertificateRole;
use tollgate_listen::tls::San;
use tollgate_registry::access::{Actor, Caller, PeerIdentity};
use tollgate_testing::logs::capture_logs;

use crate::fixture::{Fixture, request};

/// The callers, in column order.
const CALLERS: [&str; 9] = [
    "none",
    "wrong token",
    "expired token",
    "revoked token",
    "viewer",
    "operator",
    "admin",
    "caller token",
    "socket",
];

/// Each endpoint's status for each caller.
const TABLE: &[(&str, [u16; 9])] = &[
    ("ListLimits", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("FindCounters", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("TopCounters", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ShowCounter", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ResetCounter", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ListReservations", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ReleaseReservations", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("Explain", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ExplainRequest", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Status", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Dependencies", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Cluster", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ChangeCluster", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("Backup", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("Whoami", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ListTokens", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("CreateToken", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("RevokeToken", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("ListKeys", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("CreateKey", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ImportKeys", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ShowKey", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ChangeKey", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ForgetKey", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("RotateKey", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ListRevocations", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Revoke", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("Unrevoke", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ListBlocks", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("CreateBlock", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ImportBlocks", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("DeleteBlock", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("DeleteBlocks", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("Usage", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ListClients", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("CreateClient", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ShowClient", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ChangeClient", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("UpsertClient", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("DeleteClient", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("ChangeCredits", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("UsageHistory", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Balances", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("Plans", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("DeleteUsage", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("SetClock", [401, 401, 401, 401, 403, 403, 200, 403, 200]),
    ("ListRollouts", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("ChangeRollout", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("RetryAcme", [401, 401, 401, 401, 403, 200, 200, 403, 200]),
    ("Activity", [401, 401, 401, 401, 200, 200, 200, 403, 200]),
    ("CreateDashboardLink", [401, 401, 401, 401, 403, 403, 403, 403, 200]),
];

fn run(test: impl Future<Output = ()>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build_local(LocalOptions::default()).unwrap().block_on(test);
}

#[test]
fn every_endpoint_matches_access_table() {
    run(async {
        let fixture = Fixture::with_credits();
        assert_eq!(
            TABLE.len(),
            endpoints().count(),
            "a verb without a row, or a row without a verb"
        );
        for endpoint in endpoints() {
            let row = TABLE.iter().find(|(operation, _)| *operation == endpoint.name);
            let (_, expected) = row.unwrap_or_else(|| panic!("no row for {endpoint:?}"));
            for (column, actor) in CALLERS.iter().enumerate() {
                let (path, body) = fixture.target(endpoint);
                let response = fixture.call(column, endpoint.method, &path, &body).await;
                let status = response.head.status.as_u16();
                assert_eq!(status, expected[column], "{endpoint:?} as {actor}: {response:?}");
            }
        }
    });
}

#[test]
fn refused_call_changes_nothing() {
    run(async {
        let fixture = Fixture::with_credits();
        for endpoint in endpoints().filter(|endpoint| is_write(endpoint)) {
            for (column, actor) in CALLERS.iter().enumerate() {
                let (path, body) = fixture.target(endpoint);
                let before = state(&fixture);
                let response = fixture.call(column, endpoint.method, &path, &body).await;
                let is_changed = state(&fixture) != before;
                let is_done = response.head.status == StatusCode::OK;
                // Setting a clock that is right changes nothing.
                assert_eq!(
                    is_changed,
                    is_done && endpoint.name != "SetClock",
                    "{endpoint:?} as {actor}"
                );
            }
        }
    });
}

fn is_write(endpoint: &Endpoint) -> bool {
    endpoint.role > Role::Viewer && endpoint.name != "Backup"
}

/// All that a write may change.
fn state(fixture: &Fixture) -> (usize, usize, Vec<String>, usize, u64, usize) {
    let tokens = fixture.access.tokens().iter().map(|record| record.id.to_string()).collect();
    let changes = fixture.cluster.changes.lock().len();
    let totals = fixture.decider.totals();
    let (revision, links) = (fixture.registry.revision(), fixture.access.link_count());
    (totals.keys + totals.durable, totals.reservations, tokens, changes, revision, links)
}

#[test]
fn unauthenticated_responses_are_identical() {
    run(async {
        let fixture = Fixture::with_credits();
        let mut bodies = std::collections::BTreeSet::new();
        for path in ["/v1", "/v1/", "/v1/limits", "/v1/tokens/0123456789", "/v1/no/such/path"] {
            for method in ["GET", "POST", "DELETE", "PATCH", "OPTIONS"] {
                let response = fixture.call(0, method, path, "").await;
                assert_eq!(response.head.status, StatusCode::UNAUTHORIZED, "{method} {path}");
                assert_eq!(response.head.headers[WWW_AUTHENTICATE], "Bearer");
                bodies.insert(response.body);
                // A caller without a role cannot discover paths either.
                let response = fixture.call(7, method, path, "").await;
                assert_eq!(response.head.status, StatusCode::FORBIDDEN, "{method} {path}");
            }
        }
        assert_eq!(bodies.len(), 1, "{bodies:?}");
        for path in ["/", "/livez", "/readyz", "/metrics", "/stats", "/rlconfig"] {
            let status = fixture.call(0, "GET", path, "").await.head.status;
            assert!(status.is_success() || path == "/readyz", "{path}: {status}");
        }
    });
}

#[test]
fn http2_and_grpc_share_credentials() {
    run(async {
        let fixture = Fixture::with_credits();
        for (column, status, grpc) in [
            (0, 401, "16"),
            (1, 401, "16"),
            (4, 200, "12"),
            (6, 200, "12"),
            (7, 403, "7"),
            (8, 200, "12"),
        ] {
            let (peer, token) = fixture.credentials(column);
            let uri = "http://node/v1/whoami";
            let json = request("GET", uri, "", token);
            let response = fixture.send(peer.clone(), json, true).await;
            assert_eq!(response.head.status.as_u16(), status, "{response:?}");
            let mut call = request("POST", "http://node/tollgate.v1.Admin/List", "", token);
            call.headers_mut().insert(CONTENT_TYPE, "application/grpc+proto".parse().unwrap());
            let response = fixture.send(peer, call, true).await;
            assert_eq!((response.head.status.as_u16(), response.grpc_status()), (200, grpc));
        }
    });
}

#[test]
fn a_connection_ends_with_its_role() {
    run(async {
        let fixture = Fixture::with_credits();
        let san = |name: &str| San::parse(name).unwrap();
        let names = |all: &[&str]| PeerIdentity::Names(all.iter().map(|name| san(name)).collect());
        let grant = |all: &[&str]| {
            let rule = |name: &&str| CertificateRole { san: san(name), role: Role::Operator };
            fixture.access.replace_roles(&all.iter().map(rule).collect::<Vec<_>>());
        };
        grant(&["ops.test", "left.test"]);
        let lost = async {
            let idle = fixture.idle(names(&["ops.test"]));
            // It has been opened when its role is taken away.
            tokio::join!(biased; idle, async { grant(&["left.test"]) });
        };
        let others = [names(&["left.test"]), names(&["none.test"]), names(&[])];
        let others = others.into_iter().chain([PeerIdentity::Socket { uid: 7 }]);
        let others =
            futures_util::future::select_all(others.map(|one| Box::pin(fixture.idle(one))));
        let bound = std::time::Duration::from_secs(20);
        tokio::select! {
            lost = tokio::time::timeout(bound, lost) => lost.unwrap(),
            _ = others => panic!("somebody else's connection ended"),
        }
    });
}

#[test]
fn dry_run_changes_nothing() {
    run(async {
        let fixture = Fixture::with_credits();
        for endpoint in endpoints().filter(|endpoint| is_write(endpoint)) {
            let (path, body) = fixture.target(endpoint);
            let before = state(&fixture);
            let path = format!("{path}?dry_run=true");
            let response = fixture.call(8, endpoint.method, &path, &body).await;
            assert_eq!(response.head.status, StatusCode::OK, "{response:?}");
            let parsed: serde_json::Value = serde_json::from_slice(&response.body).unwrap();
            assert_eq!(parsed["dry_run"], true, "{parsed}");
            assert_eq!(state(&fixture), before, "{endpoint:?}");
            for invalid in ["dry_run=1", "dry_run=yes", "dry-run=true", "dry_run=true&dry_run=true"]
            {
                let (path, body) = fixture.target(endpoint);
                let before = state(&fixture);
                let response =
                    fixture.call(8, endpoint.method, &format!("{path}?{invalid}"), &body).await;
                assert_eq!(response.head.status, StatusCode::BAD_REQUEST, "{invalid}");
                assert_eq!(state(&fixture), before, "{endpoint:?}?{invalid}");
            }
        }
    });
}

#[test]
fn only_writes_emit_one_audit_event() {
    let fixture = Fixture::with_credits();
    let actor = Actor::Token { id: "0123456789".into(), name: "ops".into() };
    let by_token = Caller { actor, ..Caller::owner(0) };
    for endpoint in endpoints().filter(|it| it.name != "Backup") {
        let needs_socket = endpoint.name == "CreateDashboardLink";
        let caller = if needs_socket { Caller::owner(0) } else { by_token.clone() };
        for (query, is_dry) in [("", false), ("dry_run=true", true)] {
            if is_dry && !is_write(endpoint) {
                continue;
            }
            let (path, body) = fixture.target(endpoint);
            let (response, lines) =
                capture_logs(|| fixture.respond(&caller, endpoint.method, &path, query, &body));
            assert_eq!(response.status(), StatusCode::OK, "{endpoint:?}");
            let events = lines.iter().filter(|line| line["event"] == "audit").collect::<Vec<_>>();
            assert_eq!(
                events.len(),
                usize::from(is_write(endpoint) && !is_dry),
                "{endpoint:?} {lines:?}"
            );
            for event in events {
                assert_eq!(event["who"], caller.actor.to_string());
                for field in ["action", "resource", "label", "before", "after"] {
                    let text = event[field].as_str().unwrap_or_default();
                    assert!(!text.is_empty(), "{endpoint:?}: no {field} in {event}");
                }
            }
            assert!(!format!("{lines:?}").contains("tollgate_"), "a secret in {lines:?}");
        }
    }
}

#[test]
fn created_token_works_until_revoked() {
    run(async {
        let fixture = Fixture::with_credits();
        let body = r#"{"name": "ci", "role": "operator", "expires_seconds": 5}"#;
        let created = fixture.call(8, "POST", "/v1/tokens", body).await;
        assert_eq!(created.head.headers[http::header::CACHE_CONTROL], "no-store");
        let created: tollgate_admin_api::view::TokenCreated =
            serde_json::from_slice(&created.body).unwrap();
        let token = format!("Bearer {}", created.token.unwrap());
        let whoami = || request("GET", "/v1/whoami", "", Some(&token));
        let tcp = || PeerIdentity::Names(Arc::default());
        let response = fixture.send(tcp(), whoami(), false).await;
        let parsed: tollgate_admin_api::view::Whoami =
            serde_json::from_slice(&response.body).unwrap();
        assert_eq!(parsed.who, format!("token:{}:ci", created.made.id));
        assert_eq!(parsed.role.as_deref(), Some("operator"));
        let path = format!("/v1/tokens/{}", created.made.id);
        assert_eq!(fixture.call(8, "DELETE", &path, "").await.head.status, StatusCode::OK);
        let response = fixture.send(tcp(), whoami(), false).await;
        assert_eq!(response.head.status, StatusCode::UNAUTHORIZED);
        let again = fixture.call(8, "DELETE", &path, "").await;
        assert_eq!(again.head.status, StatusCode::NOT_FOUND);
    });
}

#[test]
fn cluster_changes_and_backups_are_validated() {
    run(async {
        let fixture = Fixture::with_credits();
        let backup = r#"{"snapshot": "/tmp/copy"}"#;
        for (column, body, status) in [
            (6, backup, 403),
            (8, backup, 200),
            (8, r#"{"snapshot": "copy"}"#, 400),
            (8, r#"{"add": "a"}"#, 409),
            (8, r#"{"add": "d", "remove": "a"}"#, 400),
            (8, r#"{"transfer": {"group": 1, "to": "b"}}"#, 200),
        ] {
            let response = fixture.call(column, "POST", "/v1/cluster", body).await;
            assert_eq!(response.head.status.as_u16(), status, "{body}: {response:?}");
        }
        assert_eq!(fixture.cluster.changes.lock().len(), 1);
    });
}

#[test]
fn invalid_token_request_is_refused() {
    run(async {
        let fixture = Fixture::with_credits();
        for body in [
            "",
            "[]",
            r#"{"role": "admin"}"#,
            r#"{"name": "a b"}"#,
            r#"{"name": "a", "role": "root"}"#,
            r#"{"name": "a", "role": "caller"}"#,
            r#"{"name": "a", "permissions": ["all"]}"#,
            r#"{"name": "a", "expires_seconds": 0}"#,
            r#"{"name": "a", "expires_seconds": -1}"#,
            r#"{"name": "a", "expires_seconds": 18446744073709551615}"#,
            r#"{"name": "a", "expires": 5}"#,
        ] {
            let response = fixture.call(6, "POST", "/v1/tokens", body).await;
            assert_eq!(response.head.status, StatusCode::BAD_REQUEST, "{body}");
        }
        assert!(!fixture.access.tokens().iter().any(|record| &*record.name == "a"));
    });
}
