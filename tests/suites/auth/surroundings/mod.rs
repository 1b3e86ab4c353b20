//! Each proxy's recipe within a site that already has a load balancer in front, a cache, CORS, its
//! own headers and error pages, and a larger bound for bodies.

mod envoy;
mod forward_auth;

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Method};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tollgate_tests::http::{HttpResponse, connect_from, send_over};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::fixture::single_header;

/// The load balancer, which appends its client to `X-Forwarded-For` and passes on all else.
const BALANCER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// A client that reaches the proxy directly.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The network of a CDN in front of the load balancer.
const CDN: &str = "198.51.100.0/24";

const ORIGIN: &str = "https://app.test";

/// The cookies with which the session service renews a session. A date has a comma.
const RENEWED: [&str; 2] = ["session=new; Expires=Fri, 01 Jan 2100 00:00:00 GMT", "session_1=more"];

const ROUTES: &str = "
providers:
  keys: {api_key: {}}
  sessions: {http: {url: 'http://SERVICE/whoami', from: [{cookie: session}], claims: {user: id}}}
routes:
  - {id: account, match: {path: /account/*}, auth: sessions}
  - {id: open, match: {path: /open/*}, auth: none}
  - {id: reading, match: {path: /files/*, methods: [GET]}, auth: none}
  - {id: other-host, match: {hosts: [open.test], path: /hosted/*}, auth: none}
  - {id: internal, match: {path: /internal/*}, auth: none, allow_from: [127.0.0.0/8]}
  - {id: orders, match: {path: /orders/*}, auth: keys}
  - id: address
    match: {path: /address/*}
    auth: deny
    error_format: {content_type: text/plain, body: '{client_ip}'}
  - {id: rest, auth: deny}
";

struct Site {
    node: Tollgate,
    upstream: Upstream,
    _session_service: Upstream,
    key: String,
}

/// A site with the address of its proxy.
struct Visit<'a> {
    site: &'a Site,
    front: SocketAddr,
}

impl Site {
    async fn start(trusted_proxies: &str) -> anyhow::Result<Self> {
        let service = Upstream::start().await?;
        service.set_body(r#"{"id": "ann"}"#);
        let cookies = RENEWED.map(|cookie| (SET_COOKIE, HeaderValue::from_static(cookie)));
        let mut headers = HeaderMap::from_iter(cookies);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        service.set_headers(headers);
        let routes = ROUTES.replace("SERVICE", &service.address().to_string());
        let sections = format!(
            "authorization: {{path_suffixes: false, trusted_proxies: [{trusted_proxies}]}}{routes}"
        );
        let node = Tollgate::builder().http("forward_auth: {proxies: [127.0.0.1]}");
        let node = node.sections(&sections).start().await?;
        let created = node.run_json(&["keys", "create", "--client", "acme"])?;
        let key = created["key"].as_str().context("no key")?.to_owned();
        let upstream = Upstream::start().await?;
        let storable = HeaderValue::from_static("public, max-age=600");
        upstream.set_headers(HeaderMap::from_iter([(CACHE_CONTROL, storable)]));
        Ok(Self { node, upstream, _session_service: service, key })
    }

    fn at(&self, front: SocketAddr) -> Visit<'_> {
        Visit { site: self, front }
    }
}

impl Visit<'_> {
    async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> anyhow::Result<HttpResponse> {
        let stream = connect_from(BALANCER, self.front).await?;
        send_over(stream, self.front, method, path, headers, body).await
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<HttpResponse> {
        self.send(Method::GET, path, headers, Bytes::new()).await
    }

    /// The address that Tollgate judges if `peer` sends these lines of `X-Forwarded-For`.
    async fn judged(&self, peer: Ipv4Addr, lines: &[&str]) -> anyhow::Result<String> {
        let mut headers: Vec<_> = lines.iter().map(|line| ("x-forwarded-for", *line)).collect();
        for name in ["x-real-ip", "x-envoy-external-address", "tollgate-client-address"] {
            headers.push((name, "10.0.0.2"));
        }
        let stream = connect_from(peer, self.front).await?;
        let response =
            send_over(stream, self.front, Method::GET, "/address/x", &headers, Bytes::new())
                .await?;
        ensure!(response.status == 403, "{lines:?}: {response:?}");
        Ok(response.text().into_owned())
    }

    async fn expect_client_behind_balancer(&self) -> anyhow::Result<()> {
        assert_eq!(self.judged(BALANCER, &[]).await?, "127.0.0.2");
        assert_eq!(self.judged(BALANCER, &["203.0.113.1"]).await?, "203.0.113.1");
        assert_eq!(self.judged(BALANCER, &["2001:db8::1"]).await?, "2001:db8::1");
        for forged in ["10.0.0.1", "10.0.0.1, 127.0.0.2", "nonsense", "\""] {
            let line = format!("{forged}, 203.0.113.1");
            assert_eq!(self.judged(BALANCER, &[&line]).await?, "203.0.113.1");
            assert_eq!(self.judged(BALANCER, &[forged, "203.0.113.1"]).await?, "203.0.113.1");
        }
        Ok(())
    }

    async fn expect_client_behind_cdn(&self) -> anyhow::Result<()> {
        let line = "10.0.0.1, 203.0.113.1, 198.51.100.7";
        assert_eq!(self.judged(BALANCER, &[line]).await?, "203.0.113.1");
        Ok(())
    }

    async fn expect_stranger_cannot_forge(&self) -> anyhow::Result<()> {
        for line in
            ["10.0.0.1", "10.0.0.1, 127.0.0.2", "10.0.0.1, 127.0.0.3", "10.0.0.1, 198.51.100.7"]
        {
            assert_eq!(self.judged(STRANGER, &[line]).await?, "127.0.0.3", "{line}");
        }
        Ok(())
    }

    /// A load balancer passes on the headers in which a proxy describes a request to Tollgate.
    async fn expect_description_cannot_be_forged(&self) -> anyhow::Result<()> {
        for (method, path, header) in [
            (Method::GET, "/closed", ("x-forwarded-uri", "/open/x")),
            (Method::DELETE, "/files/x", ("x-forwarded-method", "GET")),
            (Method::GET, "/hosted/x", ("x-forwarded-host", "open.test")),
        ] {
            let response = self.send(method, path, &[header], Bytes::new()).await?;
            ensure!(response.status == 403, "{header:?}: {response:?}");
        }
        Ok(())
    }

    /// Caddy removes the headers that `Connection` names, and some load balancers pass that list on.
    async fn expect_address_cannot_be_dropped(&self) -> anyhow::Result<()> {
        let headers = [("x-forwarded-for", "203.0.113.1"), ("connection", "x-forwarded-for")];
        let response = self.get("/internal/x", &headers).await?;
        ensure!(response.status.is_client_error(), "{response:?}");
        Ok(())
    }

    async fn expect_cache_after_check(&self) -> anyhow::Result<()> {
        for _ in 0..2 {
            let response = self.get("/orders/7", &[("x-api-key", &self.site.key)]).await?;
            ensure!(response.status == 200, "{response:?}");
        }
        let response = self.get("/orders/7", &[]).await?;
        ensure!(response.status == 401, "{response:?}");
        Ok(())
    }

    async fn expect_sites_headers(&self) -> anyhow::Result<()> {
        for (path, status) in [("/open/headers", 200), ("/orders/8", 401), ("/closed", 403)] {
            let response = self.get(path, &[("origin", ORIGIN), ("x-site", "forged")]).await?;
            ensure!(response.status == status, "{response:?}");
            ensure!(response.header("access-control-allow-origin") == Some(ORIGIN), "{response:?}");
        }
        let head = self.site.upstream.take_last()?;
        assert_eq!(single_header(&head, "x-site")?, Some("shop"));
        Ok(())
    }

    async fn expect_large_upload(&self) -> anyhow::Result<()> {
        let body = Bytes::from(vec![b'a'; 2_000_000]);
        let headers = [("x-api-key", &*self.site.key)];
        let response = self.send(Method::POST, "/orders/upload", &headers, body.clone()).await?;
        ensure!(response.status == 200, "{response:?}");
        ensure!(self.site.upstream.take_last_with_body()?.1 == body, "the body has changed");
        Ok(())
    }

    /// hyper neither sends nor receives these targets, so a 401 shows that Tollgate has read one.
    async fn expect_odd_queries(&self) -> anyhow::Result<()> {
        for query in [r#"q="a""#, "q=<b>", "q={a|b}^`", "q=a?b=/../c;d", "q=%zz%", ""] {
            let mut stream = BufReader::new(connect_from(BALANCER, self.front).await?);
            let head = format!("GET /orders/9?{query} HTTP/1.1\r\nhost: front.test\r\n\r\n");
            stream.write_all(head.as_bytes()).await?;
            let mut status = String::new();
            stream.read_line(&mut status).await?;
            ensure!(status.starts_with("HTTP/1.1 401"), "{query}: {status}");
        }
        Ok(())
    }

    async fn expect_upstreams_own_error(&self) -> anyhow::Result<()> {
        self.site.upstream.fail(100, 401);
        let response = self.get("/open/failing", &[]).await?;
        self.site.upstream.fail(0, 500);
        ensure!(response.status == 401, "{response:?}");
        Ok(())
    }

    async fn expect_renewed_session(&self) -> anyhow::Result<()> {
        let response = self.get("/account/x", &[("cookie", "session=old")]).await?;
        ensure!(response.status == 200, "{response:?}");
        ensure!(response.headers.get_all(SET_COOKIE).iter().eq(RENEWED), "{response:?}");
        let response = self.get("/open/no-session", &[]).await?;
        ensure!(!response.headers.contains_key(SET_COOKIE), "{response:?}");
        Ok(())
    }

    async fn expect_site_works(&self) -> anyhow::Result<()> {
        self.expect_description_cannot_be_forged().await.context("descriptions")?;
        self.expect_cache_after_check().await.context("cache")?;
        self.expect_sites_headers().await.context("headers")?;
        self.expect_renewed_session().await.context("cookies")?;
        self.expect_large_upload().await.context("upload")?;
        self.expect_odd_queries().await.context("queries")?;
        self.expect_upstreams_own_error().await.context("the upstream's error")
    }
}
