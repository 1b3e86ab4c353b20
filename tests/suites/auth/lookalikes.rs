//! A request that resembles another route passes that route's guards too, and is billed once.

use std::net::SocketAddr;

use anyhow::Context as _;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = r#"
authorization: {path_suffixes: true, form_methods: true}
providers: {keys: {api_key: {}}}
limits:
  bill: {by: [ip], limit: 1000, window: never}
  other: {by: [ip], limit: 1000, window: never}
  tries: {by: [route, "path:user"], rate: 100/365d}
  slots: {by: [ip], concurrent: 5}
route_defaults: {auth: none}
routes:
  - {id: rest, upstream: app}
  - {id: api, match: {path: /api/*}, limits: [bill], upstream: app}
  - {id: dear, match: {path: /api/dear}, limits: [{name: bill, cost: 10}], upstream: app}
  - {id: other, match: {path: /api/other}, limits: [other], upstream: app}
  - {id: login, match: {path: "/login/{user}", methods: [GET]}, limits: [tries], upstream: app}
  - {id: slow, match: {path: /slow}, limits: [slots], upstream: app}
  - {id: edit, match: {path: /edit}, request_query: {set: {owner: ann}}, upstream: app}
  - {id: tiny, match: {path: /tiny}, upstream: {service: app, max_body_size: 1}}
  - {id: gone, match: {path: /gone}, direct_response: {status: 404}}
  - {id: own, match: {path: /own}, auth: keys, upstream: app}
  - {id: drop, match: {path: /item, methods: [DELETE]}, auth: deny}
  - {id: tool, match: {path: /mcp, headers: {mcp-name: drop}}, auth: deny}
  - {id: covered, match: {path: "~/api/.*/secret"}, priority: 1, auth: deny}
  - {id: first, match: {path: "~/api/.*/first"}, priority: 1, direct_response: {status: 201}}
  - {id: call, match: {path: "/calls/{id}.json"}, upstream: {service: app, path: "/c/:id"}}
  - {id: dir, match: {path: /d/*}, allow: "!request.path.startsWith('/d/own/')", upstream: app}
  - id: policy
    match: {path: /p/*}
    allow: "request.path != '/p/admin' && request.method != 'PUT' && !('debug' in request.query)"
    upstream: app
"#;

const FORM: &str = "content-type: application/x-www-form-urlencoded";

/// A method and target, a header, a body, and the status.
const CALLS: [(&str, &str, &str, u16); 24] = [
    ("GET /OWN", "", "", 401),
    ("GET /own.json", "", "", 401),
    ("GET /Gone", "", "", 403),
    ("GET /Edit", "", "", 400),
    ("PUT /Tiny", "", "too long", 400),
    ("GET /Slow", "", "", 400),
    ("GET /api/Other", "", "", 400),
    ("GET /api/x/secret", "", "", 403),
    ("GET /api/x/first", "", "", 201),
    ("GET /calls/7.json", "", "", 200),
    ("GET /calls/...json", "", "", 400),
    ("delete /item", "", "", 403),
    ("POST /item", "x-http-method-override: put, delete", "", 403),
    ("POST /item?_method=getUser", "", "", 200),
    ("POST /item", FORM, "a=1&_method=delete", 403),
    ("POST /item", FORM, "a=1&_method=patch", 200),
    ("POST /mcp", "mcp-name: =?base64?ZHJvcA==?=", "", 403),
    ("POST /mcp", "mcp-name: =?base64?ZH!JvcA==?=", "", 403),
    ("POST /mcp", "mcp-name: =?base64?bGlzdA==?=", "", 200),
    ("GET /P/Admin/", "", "", 403),
    ("GET /d/own", "", "", 403),
    ("GET /p/AdminX", "", "", 200),
    ("GET /p/a?Debug[]=1", "", "", 403),
    ("POST /p/a?_method=PUT", "", "", 403),
];

async fn send(
    edge: SocketAddr,
    line: &str,
    header: &str,
    body: &str,
) -> anyhow::Result<HttpResponse> {
    let (method, target) = line.split_once(' ').context("no method")?;
    let header = header.split_once(": ");
    http::send(edge, method.parse()?, target, header.as_slice(), body.to_owned().into()).await
}

#[tokio::test]
async fn guards_of_both_routes_apply() -> anyhow::Result<()> {
    let app = Upstream::start().await?;
    let sections = format!("{SECTIONS}upstreams:\n  app: {{endpoints: ['{}']}}\n", app.address());
    let node =
        Tollgate::builder().node("data_dir: data").sections(&sections).edge("").start().await?;
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let key = node.run_json(&["keys", "create", "--client", "acme"])?;
    let key = format!("x-api-key: {}", key["key"].as_str().context("no key")?);
    let mut bill = 1000;
    let mut tries = 100;
    for edge in [node.edge_addr()?, standalone.address] {
        for (line, header, body, status) in CALLS {
            assert_eq!(send(edge, line, header, body).await?.status, status, "{line} {header}");
            if status == 200 {
                assert_eq!(app.take_last_with_body()?.1, body);
            }
        }
        let remaining = async |line| -> anyhow::Result<u64> {
            let response = send(edge, line, "", "").await?;
            Ok(response.header("x-ratelimit-remaining").context(line)?.parse()?)
        };
        for (line, cost) in [("GET /api/Dear", 10), ("GET /API/dear.xml", 10), ("GET /API/Ab", 1)] {
            bill -= cost;
            assert_eq!(remaining(line).await?, bill, "{line}");
        }
        for line in [
            "GET /login/ann",
            "GET /Login/ANN",
            "HEAD /login/ann",
            "GET /login/ann.xml",
            "GET /LOGIN/ann.a",
        ] {
            tries -= 1;
            assert_eq!(remaining(line).await?, tries, "{line}");
        }
        let response = send(edge, "GET /OWN", &key, "").await?;
        assert_eq!(response.header("cache-control"), Some("private"));
        let forwarded = app.take_last()?;
        assert_eq!(forwarded.uri, "/OWN");
        assert_eq!(forwarded.headers["x-client-id"], "acme");
        assert!(!forwarded.headers.contains_key("x-api-key"));
    }
    Ok(())
}
