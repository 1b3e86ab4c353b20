//! Guards stop only what they protect against, and a route's settings reach its errors.

use ::http::Method;
use anyhow::ensure;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::process::Signal;
use tollgate_tests::tollgate::{STOP_TIMEOUT, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::standalone::{StandaloneEdge, config_dir_with};

#[tokio::test]
async fn only_other_spellings_are_refused() -> anyhow::Result<()> {
    let api = Upstream::start().await?;
    let sections = format!(
        r#"providers: {{keys: {{api_key: {{from: [{{header: my-key}}, {{header: x_auth_key}}]}}}}}}
limits: {{tenant: {{by: ["header:x-tenant"], rate: 9/s, when: "'x-trial' in request.headers"}}}}
routes:
  - {{id: beta, match: {{headers: {{x-beta: "*", beta_id: "*"}}}}, priority: 1, auth: keys, limits: [tenant]}}
  - id: all
    auth: none
    allow: "!('x-debug' in request.headers)"
    upstream: api
    request_headers: {{remove: [x-inner], rename: {{old_name: old-name}}}}
upstreams:
  api: {{endpoints: ['{}']}}
"#,
        api.address()
    );
    let proxies = "forward_auth: {proxies: [127.0.0.1]}";
    let node = Tollgate::builder().http(proxies).edge("").sections(&sections).start().await?;
    for (name, status) in [
        ("x_debug", 400),
        ("x.beta", 400),
        ("x_trial", 400),
        ("beta-id", 400),
        ("beta.id", 400),
        ("beta_id", 200),
        ("x_other", 200),
    ] {
        let line =
            [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", "/")];
        let headers = [&line[..], &[(name, "sent")]].concat();
        let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
        ensure!(response.status == status, "{name}: {response:?}");
    }
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    for edge in [node.edge_addr()?, standalone.address] {
        let refused = "X_User_Id x_auth_role x-forwarded_for transfer_encoding x_original_url \
                       my_key x_tenant x_trial x_beta beta-id x_debug";
        for name in refused.split(' ') {
            let response = http::get(edge, "/", &[(name, "sent")]).await?;
            ensure!(response.status == 400 && response.text().contains("underscore"), "{name}");
        }
        for (name, expected) in [
            ("x-amz-meta-user_id", Some("x-amz-meta-user_id")),
            ("beta_id", Some("beta_id")),
            ("x_auth_key", Some("x_auth_key")),
            ("old_name", Some("old-name")),
            ("x_inner", None),
            ("x.debug", None),
            ("x.real.ip", None),
        ] {
            ensure!(http::get(edge, "/", &[(name, "sent")]).await?.status == 200, "{name}");
            let headers = api.take_last()?.headers;
            let found = headers.iter().find(|(_, value)| *value == "sent");
            assert_eq!(found.map(|(name, _)| name.as_str()), expected);
        }
    }
    Ok(())
}

#[tokio::test]
async fn errors_get_only_their_headers() -> anyhow::Result<()> {
    let down = HeldPort::any()?;
    let sections = format!(
        "providers: {{keys: {{api_key: {{}}}}}}
upstreams: {{down: {{endpoints: ['{}']}}}}
route_defaults:
  auth: none
  response_headers: {{add: {{X-Frame-Options: DENY}}, set: {{x-a: b, x-secret: c}}, always: [X-A]}}
routes:
  - {{id: ok, match: {{path: /ok, methods: [GET]}}, direct_response: {{status: 410}}}}
  - {{id: keyed, match: {{path: /keyed}}, auth: keys, upstream: down, cors: {{origins: ['*']}}}}
  - {{id: down, match: {{path: /down}}, upstream: down, error_format: {{}}}}
  - {{id: small, match: {{path: /small}}, upstream: {{service: down, max_body_size: 1}}}}
  - {{id: both, match: {{path: /both}}, compose: {{requests: [{{name: a, service: down, path: /}}]}}}}
",
        down.address()?
    );
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let asks = [("origin", "https://a.test"), ("access-control-request-method", "GET")];
    for (method, path, status) in [
        (Method::GET, "/ok", 410),
        (Method::PUT, "/ok", 405),
        (Method::GET, "/keyed", 401),
        (Method::OPTIONS, "/keyed", 204),
        (Method::GET, "/down", 502),
        (Method::PUT, "/small", 413),
        (Method::PUT, "/both", 405),
        (Method::GET, "/nowhere", 404),
        (Method::GET, "/a;b", 400),
    ] {
        let response = http::send(node.edge_addr()?, method, path, &asks, "body".into()).await?;
        let counts = ["x-frame-options", "x-a", "x-secret"]
            .map(|name| response.headers.get_all(name).iter().count());
        let expected = [1, 1, usize::from(status == 410)];
        ensure!(response.status == status && counts == expected, "{path}: {response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn loop_ends_after_ten_passes() -> anyhow::Result<()> {
    let sections = "upstreams: {next: {endpoints: ['127.0.0.1:1'], retry_on: [5xx]}}
limits: {passes: {by: [ip], limit: 11, window: 365d}}
routes: [{id: all, auth: none, limits: [passes], upstream: next}]";
    let node = Tollgate::builder().edge("").sections(sections).start().await?;
    let edge = node.edge_addr()?;
    let config = std::fs::read_to_string(node.dir().join("tollgate.yaml"))?;
    node.replace_config(&config.replace("'127.0.0.1:1'", &format!("'{edge}'")))?;
    node.wait_events("config_loaded", 2).await?;
    let response = http::get(edge, "/", &[("cdn-loop", "other; v=1")]).await?;
    ensure!(response.status == 508, "{response:?}");
    assert_eq!(response.header("x-ratelimit-remaining"), Some("1"));
    Ok(())
}

#[tokio::test]
async fn drain_lasts_as_configured() -> anyhow::Result<()> {
    for (timeout, completes) in [("0s", false), ("1h", true)] {
        let api = Upstream::start().await?;
        api.hold(true);
        let sections = format!(
            "upstreams: {{api: {{endpoints: ['{}'], timeout: 5m}}}}
routes: [{{id: all, auth: none, upstream: api}}]",
            api.address()
        );
        let builder = Tollgate::builder().node(&format!("drain_timeout: {timeout}"));
        let mut node = builder.edge("").sections(&sections).start().await?;
        let request = tokio::spawn(http::get(node.edge_addr()?, "/", &[]));
        wait::until("the request", STOP_TIMEOUT, async || match api.in_flight() {
            0 => Probe::NotYet(String::new()),
            _ => Probe::Ready(()),
        })
        .await?;
        node.process().signal(Signal::Terminate)?;
        node.wait_events(if completes { "closing" } else { "drain_cut_off" }, 1).await?;
        api.hold(!completes);
        assert_eq!(request.await?.is_ok(), completes);
    }
    Ok(())
}
