//! Self-signed certificates, `SSL_CERT_FILE` and `SSL_CERT_DIR`, for upstreams and commands.

use anyhow::ensure;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use tollgate_tests::certificates::TestCa;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::{binary, http};

/// A node whose edge serves and requires one certificate like that of `openssl req -x509`.
async fn self_signed_server() -> anyhow::Result<Tollgate> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let tls = "tls: {cert: own.crt, key: own.key, client_ca: own.crt, client_auth: require}";
    Tollgate::builder()
        .file("own.crt", &params.self_signed(&key)?.pem())
        .file("own.key", &key.serialize_pem())
        .edge(tls)
        .sections("routes: [{id: all, auth: none, direct_response: {body: '{}'}}]")
        .start()
        .await
}

#[tokio::test]
async fn upstreams_trust_ca_or_else_variables() -> anyhow::Result<()> {
    let server = self_signed_server().await?;
    let dir = server.dir().display().to_string();
    let upstream = format!(
        "endpoints: ['https://{}'], tls: {{cert: {dir}/own.crt, key: {dir}/own.key",
        server.edge_addr()?
    );
    let sections = format!(
        "upstreams:
  named: {{{upstream}, ca: {dir}/own.crt}}}}
  default: {{{upstream}}}}}
  other: {{{upstream}, ca: other.crt}}}}
routes:
  - {{id: named, match: {{path: /named}}, auth: none, upstream: named}}
  - {{id: default, match: {{path: /default}}, auth: none, upstream: default}}
  - {{id: other, match: {{path: /other}}, auth: none, upstream: other}}"
    );
    for (file, dirs) in [("own.crt", "none"), ("none", ".")] {
        let node = Tollgate::builder()
            .env("SSL_CERT_FILE", &format!("{dir}/{file}"))
            .env("SSL_CERT_DIR", &format!("{dir}/{dirs}"))
            .file("other.crt", &TestCa::new()?.pem());
        let node = node.edge("").sections(&sections).start().await?;
        node.wait_events("cas_ignored", 1).await?;
        for (path, status) in [("/named", 200), ("/default", 200), ("/other", 502)] {
            assert_eq!(http::get(node.edge_addr()?, path, &[]).await?.status, status, "{path}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn commands_trust_the_variables() -> anyhow::Result<()> {
    let server = self_signed_server().await?;
    std::fs::write(server.dir().join("other.crt"), TestCa::new()?.pem())?;
    let endpoint = format!("https://{}", server.edge_addr()?);
    for (file, expected) in [("own.crt", "client certificate"), ("other.crt", "self-signed")] {
        let mut command = server.command_line()?;
        command.env("SSL_CERT_FILE", server.dir().join(file));
        let error = binary::run_json(&mut command, &["status", "--endpoint", &endpoint]);
        ensure!(format!("{error:?}").contains(expected), "{error:?}");
    }
    Ok(())
}
