//! Tests of the dashboard's sign-in, and of what a browser can be made to send.

use bytes::Bytes;
use http::header::{CONTENT_SECURITY_POLICY, SET_COOKIE};
use http::{HeaderMap, Request};
use http_body_util::Full;
use serde_json::{Value, json};
use tokio::runtime::LocalOptions;
use tollgate_admin_api::role::Role;
use tollgate_registry::access::SESSION_HEADER;

use crate::fixture::{Fixture, TestResponse};

/// The columns of [`Fixture::credentials`].
const ANONYMOUS: usize = 0;
const OPERATOR: usize = 5;
const CALLER: usize = 7;
const SOCKET: usize = 8;

/// A page of the dashboard.
struct Browser<'a> {
    fixture: &'a Fixture,
    headers: HeaderMap,
}

impl<'a> Browser<'a> {
    fn new(fixture: &'a Fixture) -> Self {
        let browser = Self { fixture, headers: HeaderMap::new() };
        browser.with("host", "localhost:6070").with("origin", "http://localhost:6070")
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut headers = self.headers.clone();
        headers.insert(name, value.parse().unwrap());
        Self { fixture: self.fixture, headers }
    }

    fn send_as(&self, column: usize, method: &str, path: &str, body: &str) -> TestResponse {
        let request = Request::builder().method(method).uri(path);
        let mut request = request.body(Full::new(Bytes::from(body.to_owned()))).unwrap();
        *request.headers_mut() = self.headers.clone();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
        runtime.block_on(self.fixture.send(self.fixture.credentials(column).0, request, false))
    }

    fn status(&self, method: &str, path: &str) -> u16 {
        self.send_as(ANONYMOUS, method, path, "{}").head.status.as_u16()
    }

    /// The browser with its session, or the status that refused it.
    fn sign_in(&self, credential: &Value) -> Result<Self, u16> {
        let response =
            self.send_as(ANONYMOUS, "POST", "/dashboard/session", &credential.to_string());
        let cookie = response.head.headers.get(SET_COOKIE).ok_or(response.head.status.as_u16())?;
        let (cookie, attributes) = cookie.to_str().unwrap().split_once(';').unwrap();
        assert!(attributes.contains("HttpOnly; SameSite=Strict"), "{attributes}");
        let body: Value = serde_json::from_slice(&response.body).unwrap();
        Ok(self.with("cookie", cookie).with(SESSION_HEADER, body["session"].as_str().unwrap()))
    }
}

fn link(fixture: &Fixture, role: Role) -> Value {
    let url = fixture.api.dashboard_url(7, role).unwrap();
    json!({ "link": url.split_once("/dashboard/#link=").unwrap().1 })
}

fn token(fixture: &Fixture, column: usize) -> Value {
    json!({ "token": fixture.credentials(column).1.unwrap().trim_start_matches("Bearer ") })
}

#[test]
fn link_gives_one_session_of_viewer() {
    let fixture = Fixture::new();
    let (browser, link) = (Browser::new(&fixture), link(&fixture, Role::Viewer));
    let viewer = browser.sign_in(&link).unwrap();
    assert_eq!(browser.sign_in(&link).err(), Some(401));
    assert_eq!(viewer.status("GET", "/v1/activity"), 200);
    assert_eq!(viewer.status("DELETE", &format!("/v1/counters/{}", fixture.hit())), 403);
    assert_eq!(viewer.status("DELETE", "/dashboard/session"), 200);
    assert_eq!(viewer.status("GET", "/v1/activity"), 401);
}

#[test]
fn session_cannot_make_further_links() {
    let fixture = Fixture::new();
    let admin = Browser::new(&fixture).sign_in(&link(&fixture, Role::Admin)).unwrap();
    assert_eq!(admin.status("POST", "/v1/dashboard/links"), 403);
}

#[test]
fn session_ends_with_its_token() {
    let fixture = Fixture::new();
    let browser = Browser::new(&fixture);
    for (column, status) in [(1, 401), (2, 401), (3, 401), (CALLER, 403)] {
        assert_eq!(browser.sign_in(&token(&fixture, column)).err(), Some(status));
    }
    let operator = browser.sign_in(&token(&fixture, OPERATOR)).unwrap();
    assert_eq!(operator.status("DELETE", &format!("/v1/counters/{}", fixture.hit())), 200);
    let tokens = fixture.access.tokens();
    let record = tokens.iter().find(|record| record.role == Some(Role::Operator)).unwrap();
    fixture.access.revoke_token(&record.id).unwrap();
    assert_eq!(operator.status("GET", "/v1/activity"), 401);
}

#[test]
fn foreign_host_or_origin_is_refused() {
    let fixture = Fixture::new();
    let own = Browser::new(&fixture).sign_in(&link(&fixture, Role::Admin)).unwrap();
    let at = |host: &str| own.with("host", host).with("origin", &format!("https://{host}"));
    let other_port = own.with("origin", "http://localhost:8000");
    for (browser, status) in
        [(at("ops.example.com"), 200), (at("rebound.example"), 403), (other_port, 403)]
    {
        for path in ["/dashboard/", "/dashboard/app.js", "/dashboard/session", "/v1/status"] {
            assert_eq!(browser.status("GET", path), status, "{path} {:?}", browser.headers);
        }
    }
    let unused = link(&fixture, Role::Viewer);
    assert_eq!(at("rebound.example").sign_in(&unused).err(), Some(403));
    assert!(own.sign_in(&unused).is_ok());
}

#[test]
fn origin_guards_connections_but_not_tokens() {
    let fixture = Fixture::new();
    let foreign = Browser::new(&fixture).with("origin", "https://example.com").with("host", "any");
    // A client certificate counts for its connection as the socket's user does.
    assert_eq!(foreign.send_as(SOCKET, "POST", "/v1/keys", r#"{"client": "a"}"#).head.status, 403);
    let with_token = foreign.with("authorization", fixture.credentials(OPERATOR).1.unwrap());
    assert_eq!(with_token.status("GET", "/v1/status"), 200);
}

#[test]
fn files_are_public_under_strict_policy() {
    let fixture = Fixture::new();
    let browser = Browser::new(&fixture);
    let page = browser.send_as(ANONYMOUS, "GET", "/dashboard/", "");
    let policy = page.head.headers[CONTENT_SECURITY_POLICY].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
    assert_eq!(browser.status("GET", "/dashboard/../Cargo.toml"), 404);
    assert_eq!(browser.status("POST", "/dashboard/app.js"), 405);
    assert_eq!(
        [browser.status("GET", "/"), browser.with("accept", "text/html").status("GET", "/")],
        [200, 302]
    );
}
