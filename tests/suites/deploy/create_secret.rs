//! `tollgate create-secret` against an edge that answers as the Kubernetes API server does.

use std::fs;
use std::process::Output;

use anyhow::ensure;
use tollgate_tests::binary;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::tollgate::Tollgate;

const ROUTES: &str = r#"
route_defaults: {auth: none}
routes:
  - id: created
    match: {path: /api/v1/namespaces/new/secrets, methods: [POST], headers: {authorization: Bearer abc}}
    direct_response: {status: 201, body: "{}"}
  - id: exists
    match: {path: /api/v1/namespaces/old/secrets}
    direct_response: {status: 409, body: '{"reason": "AlreadyExists"}'}
  - id: conflict
    match: {path: /api/v1/namespaces/busy/secrets}
    direct_response: {status: 409, body: '{"reason": "Conflict", "message": "resourcequotas"}'}
  - id: forbidden
    match: {path: /*}
    direct_response: {status: 403, body: '{"reason": "Forbidden", "message": "secrets is forbidden"}'}
"#;

#[tokio::test]
async fn only_a_missing_secret_is_created() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let issued = ca.issue("localhost")?;
    let server = Tollgate::builder().file("a.crt", &issued.cert).file("a.key", &issued.key);
    let server = server.edge("tls: {cert: a.crt, key: a.key}").sections(ROUTES).start().await?;
    fs::write(server.dir().join("token"), "abc")?;
    fs::write(server.dir().join("ca.crt"), ca.pem())?;
    let create = |namespace: &str| -> anyhow::Result<Output> {
        let mut command = binary::command()?;
        command.args(["create-secret", "s", "--key=k", "--namespace", namespace]);
        command.arg("--service-account").arg(server.dir());
        command.env("KUBERNETES_SERVICE_HOST", "localhost");
        Ok(command
            .env("KUBERNETES_SERVICE_PORT", server.edge_addr()?.port().to_string())
            .output()?)
    };
    for (namespace, code, expected) in [
        ("new", 0, "Created"),
        ("old", 0, "exists"),
        ("busy", 1, "resourcequotas"),
        ("other", 4, "secrets is forbidden"),
        ("../new", 2, "--namespace"),
    ] {
        let output = create(namespace)?;
        let printed = String::from_utf8([&*output.stdout, &*output.stderr].concat())?;
        ensure!(output.status.code() == Some(code) && printed.contains(expected), "{output:?}");
    }
    fs::write(server.dir().join("ca.crt"), TestCa::new()?.pem())?;
    ensure!(create("new")?.status.code() == Some(5), "the Secret went to an unverified server");
    Ok(())
}
