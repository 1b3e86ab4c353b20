//! A JWT that is bound to a client certificate (RFC 8705) needs that certificate on every way in.

use std::fs;
use std::net::SocketAddr;

use ::http::Method;
use anyhow::ensure;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use prost::Message as _;
use serde_json::json;
use tollgate_proto::authorization::{CheckRequest, Peer};
use tollgate_proto::message;
use tollgate_tests::certificates::{IssuedCert, TestCa};
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::auth::attacks::{CHECK, check_request, denied_status};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

struct Fixture {
    node: Tollgate,
    upstream: Upstream,
    authority: TestCa,
    issuer: Issuer,
    holder: IssuedCert,
    other: IssuedCert,
    /// A token that is bound to `holder`, as a value of `Authorization`.
    bearer: String,
}

fn sections(issuer: &Issuer) -> anyhow::Result<String> {
    let keys = issuer.keys()?;
    let jwt = format!("issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{inline: '{keys}'}}");
    Ok(format!(
        "providers:
  corp: {{jwt: {{{jwt}}}}}
  lax: {{jwt: {{{jwt}, token_binding: ignore}}}}
  mesh: {{certificate: {{trust: [nobody], from: client_cert, proxies: [10.0.0.1]}}}}
routes:
  - {{id: api, match: {{path: /}}, auth: corp, direct_response: {{body: ok}}}}
  - {{id: lax, match: {{path: /lax}}, auth: lax, direct_response: {{body: ok}}}}
upstreams:
  unused: {{endpoints: ['127.0.0.1:1']}}
"
    ))
}

fn base64_der(certificate: &IssuedCert) -> String {
    certificate.cert.lines().filter(|line| !line.starts_with('-')).collect()
}

/// The certificate as Envoy and nginx send it.
fn escaped_pem(certificate: &IssuedCert) -> String {
    certificate.cert.replace('\n', "%0A").replace(' ', "%20").replace('+', "%2B")
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let (authority, issuer) = (TestCa::new()?, Issuer::new("k1")?);
        // Both have one name, which must not be enough.
        let (holder, other) = (authority.issue("client")?, authority.issue("client")?);
        let server = authority.issue("edge")?;
        let node = Tollgate::builder()
            .file("edge.crt", &server.cert)
            .file("edge.key", &server.key)
            .file("ca.crt", &authority.pem())
            .edge("tls: {cert: edge.crt, key: edge.key, client_ca: ca.crt, client_auth: request}")
            .http("forward_auth: {proxies: [127.0.0.1], certificate_header: X-Cert}");
        let upstream = Upstream::start().await?;
        let node = node.sections(&upstream.serving(&sections(&issuer)?)).start().await?;
        let thumbprint = digest(&SHA256, &STANDARD.decode(base64_der(&holder))?);
        let cnf = json!({"cnf": {"x5t#S256": URL_SAFE_NO_PAD.encode(thumbprint)}});
        let bearer = format!("Bearer {}", issuer.token("ann", &cnf)?);
        Ok(Self { node, upstream, authority, issuer, holder, other, bearer })
    }

    /// Certificates and their statuses. The holder comes first, so the others meet a cached token.
    fn cases(&self) -> [(Option<&IssuedCert>, u16); 4] {
        [
            (Some(&self.holder), 200),
            (Some(&self.other), 401),
            (None, 401),
            (Some(&self.holder), 200),
        ]
    }

    async fn check_edge(&self, edge: SocketAddr) -> anyhow::Result<()> {
        // The client is no trusted proxy, so its header must not count.
        let claimed = format!(":{}:", base64_der(&self.holder));
        let headers = [("authorization", &*self.bearer), ("client-cert", &claimed)];
        for (certificate, status) in self.cases() {
            let stream = self.authority.connect_as(edge, "edge", certificate, &[]).await?;
            let response =
                http::send_over(stream, edge, Method::GET, "/", &headers, Bytes::new()).await?;
            ensure!(response.status == status, "expected {status}: {response:?}");
        }
        Ok(())
    }

    async fn forward_auth(&self, path: &str, more: &[(&str, &str)]) -> anyhow::Result<u16> {
        let request =
            [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", path)];
        let headers = [&request, more].concat();
        Ok(http::get(self.node.http_addr(), "/auth/forward", &headers).await?.status.as_u16())
    }
}

#[tokio::test]
async fn edges_require_the_bound_certificate() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    fixture.check_edge(fixture.node.edge_addr()?).await?;

    let dir = config_dir_with(
        fixture.node.decide_addr(),
        &fixture.upstream.serving(&sections(&fixture.issuer)?),
    )?;
    let (file, files) = (dir.path().join("edge.yaml"), fixture.node.dir().display());
    let tls = format!(
        "tls: {{cert: '{files}/edge.crt', key: '{files}/edge.key', client_ca: '{files}/ca.crt', \
         client_auth: request}}, decision_service"
    );
    fs::write(&file, fs::read_to_string(&file)?.replace("decision_service", &tls))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    fixture.check_edge(edge.address).await
}

#[tokio::test]
async fn proxies_report_the_bound_certificate() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let bearer = ("authorization", &*fixture.bearer);
    for (certificate, status) in fixture.cases() {
        let pem = certificate.map(escaped_pem).unwrap_or_default();
        ensure!(fixture.forward_auth("/", &[bearer, ("x-cert", &pem)]).await? == status);

        let value = format!(":{}:", certificate.map(base64_der).unwrap_or_default());
        for (peer, status) in [("10.0.0.1", status), ("10.0.0.2", 401)] {
            let headers = [bearer, ("client-cert", &value), ("x-forwarded-for", peer)];
            ensure!(fixture.forward_auth("/", &headers).await? == status, "{peer}");
        }

        let mut message = CheckRequest::decode(&*check_request("/", bearer.0, bearer.1))?;
        message.attributes.get_or_insert_default().source =
            Some(message!(Peer { certificate: pem }));
        let mut envoy = RawGrpc::connect(fixture.node.decide_addr()).await?;
        let response = envoy.call(CHECK, &message.encode_to_vec()).await?;
        ensure!(denied_status("ext_authz", &response)?.unwrap_or(200) == i32::from(status));
    }
    let pem = escaped_pem(&fixture.holder);
    ensure!(fixture.forward_auth("/", &[bearer, ("x-cert", &pem), ("x-cert", "")]).await? == 401);
    Ok(())
}

#[tokio::test]
async fn setting_accepts_bound_bearer_tokens() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let dpop = format!("Bearer {}", fixture.issuer.token("ann", &json!({"cnf": {"jkt": "a"}}))?);
    for token in [&fixture.bearer, &dpop] {
        for (path, status) in [("/lax", 200), ("/", 401)] {
            ensure!(fixture.forward_auth(path, &[("authorization", token)]).await? == status);
        }
    }
    Ok(())
}

#[tokio::test]
async fn explain_checks_the_bound_certificate() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let header = format!("authorization: {}", fixture.bearer);
    let file = fixture.node.dir().join("client.pem").display().to_string();
    for (certificate, reason) in [
        (Some(&fixture.holder), None),
        (Some(&fixture.other), Some("binding_mismatch")),
        (None, Some("binding_without_certificate")),
    ] {
        let mut arguments = vec!["explain", "--url", "https://a/", "-H", &header];
        if let Some(IssuedCert { key, cert, .. }) = certificate {
            fs::write(&file, format!("{key}{cert}"))?;
            arguments.extend(["--certificate", &file]);
        }
        let explained = fixture.node.run_json(&arguments)?;
        ensure!(explained["reason"].as_str() == reason, "{explained}");
    }
    Ok(())
}
