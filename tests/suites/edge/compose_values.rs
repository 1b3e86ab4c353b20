//! Subrequests that use earlier results, and results that are joined or merged.

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::compression::headers;

const POSTS: &str = r#"[{"by": 7, "tag": "a\r\nb"}, {"by": 8}, {"by": 7}]"#;

struct Fixture {
    node: Tollgate,
    posts: Upstream,
    users: Upstream,
}

impl Fixture {
    /// The second of two subrequests has these keys. With `checks`, its upstream has both servers.
    async fn start(keys: &str, checks: &str) -> anyhow::Result<Self> {
        let (posts, users) = (Upstream::start().await?, Upstream::start().await?);
        posts.set_body(POSTS);
        users.set_body(r#"[{"id": "7", "name": "Ann"}]"#);
        let second = match checks {
            "" => format!("endpoints: ['{}']", users.address()),
            _ => format!("endpoints: ['{}', '{}'], {checks}", users.address(), posts.address()),
        };
        let sections = format!(
            "upstreams: {{posts: {{endpoints: ['{}']}}, users: {{{second}}}}}
routes:
  - id: feed
    auth: none
    compose:
      requests:
        - {{name: posts, service: posts, path: /posts, copy_headers: [x-total, set-cookie]}}
        - {{name: users, service: users, path: /users, {keys}}}",
            posts.address()
        );
        Ok(Self {
            node: Tollgate::builder().edge("").sections(&sections).start().await?,
            posts,
            users,
        })
    }

    async fn get(&self) -> anyhow::Result<(HttpResponse, Value)> {
        let response = http::get(self.node.edge_addr()?, "/", &[]).await?;
        let body = serde_json::from_slice(&response.body)?;
        Ok((response, body))
    }
}

#[tokio::test]
async fn results_reach_later_headers_and_bodies() -> anyhow::Result<()> {
    let keys = "method: POST, request_headers: {set: {x-first: 'id {requests.posts.0.by}'}}, \
        request_body: {set: {/ids: '{requests.posts.*.by}', /tag: '{requests.posts.0.tag}'}}";
    let it = Fixture::start(keys, "").await?;
    assert_eq!(it.get().await?.0.status, 200);
    let (head, body) = it.users.take_last_with_body()?;
    assert_eq!(
        [&head.headers["x-first"], &head.headers["content-type"]],
        ["id 7", "application/json"]
    );
    assert_eq!(serde_json::from_slice::<Value>(&body)?, json!({"ids": [7, 8, 7], "tag": "a\r\nb"}));
    Ok(())
}

#[tokio::test]
async fn a_result_cannot_add_a_header() -> anyhow::Result<()> {
    let it =
        Fixture::start("request_headers: {set: {x-tag: '{requests.posts.0.tag}'}}", "").await?;
    assert_eq!((it.get().await?.0.status.as_u16(), it.users.received()), (502, 0));
    Ok(())
}

#[tokio::test]
async fn lists_are_joined() -> anyhow::Result<()> {
    let it =
        Fixture::start("target: '/posts/*/author', join: {local: /by, foreign: /id}", "").await?;
    let (_, body) = it.get().await?;
    let authors = [0, 1, 2].map(|at| body["posts"][at]["author"]["name"].as_str());
    assert_eq!(authors, [Some("Ann"), None, Some("Ann")], "{body}");
    it.users.set_body(r#"{"items": []}"#);
    let (response, body) = it.get().await?;
    assert_eq!((response.status.as_u16(), &body["error"]), (502, &json!("answer_not_list")));
    Ok(())
}

#[tokio::test]
async fn one_target_replaces_or_appends() -> anyhow::Result<()> {
    for (keys, length, warnings) in
        [("", 1, 1), (", on_conflict: replace", 1, 0), (", on_conflict: append", 4, 0)]
    {
        let it = Fixture::start(&format!("target: /posts{keys}"), "").await?;
        assert_eq!(it.get().await?.1["posts"].as_array().map(Vec::len), Some(length), "{keys}");
        let checked = it.node.run_json(&["check", &it.node.config_file().display().to_string()])?;
        assert_eq!(
            checked.to_string().matches("on_conflict").count().min(1),
            warnings,
            "{checked}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn chosen_headers_are_copied() -> anyhow::Result<()> {
    let it = Fixture::start("copy_headers: [set-cookie]", "").await?;
    let public = ("cache-control", "public, max-age=60");
    it.posts.set_headers(headers(&[
        ("x-total", "3"),
        ("x-secret", "1"),
        ("set-cookie", "a=1"),
        public,
    ]));
    it.users.set_headers(headers(&[("x-total", "1"), ("set-cookie", "b=2"), public]));
    let (response, _) = it.get().await?;
    assert_eq!((response.header("x-total"), response.header("x-secret")), (Some("3"), None));
    assert_eq!(response.headers.get_all("set-cookie").iter().collect::<Vec<_>>(), ["a=1", "b=2"]);
    ensure!(
        response.header("cache-control").is_some_and(|it| it.contains("private")),
        "{response:?}"
    );
    Ok(())
}

#[tokio::test]
async fn subrequests_obey_health_checks() -> anyhow::Result<()> {
    let checks = "load_balancing: round_robin, health_check: {interval: 100ms}, \
        circuit_breaker: {consecutive_failures: 0}";
    let it = Fixture::start("timeout: 5s", checks).await?;
    // This status fails a check, but opens no breaker.
    it.users.fail(100, 404);
    it.node.wait_events("upstream_health", 1).await?;
    for _ in 0..10 {
        assert_eq!(it.get().await?.0.status, 200);
    }
    Ok(())
}
