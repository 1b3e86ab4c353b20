//! `tollgate create-secret` against an edge that answers as the Kubernetes API server does.

use std::fs;
use std::process::Output;

use anyhow::ensure;
use tollgate_tests::binary;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::tollgate::Tollgate;

const ROUTES: &str = r#"
route_defaults: {auth: none}
limits: {first-look: {by: [], rate: 1/d}}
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
  - id: ready
    match: {path: /apis/apps/v1/namespaces/new/statefulsets/ready, methods: [GET]}
    direct_response: {body: '{"status": {"replicas": 3, "readyReplicas": 1}}'}
  - id: starting
    match: {path: /apis/apps/v1/namespaces/new/statefulsets/starting}
    limits: [first-look]
    direct_response: {body: '{"status": {"replicas": 3}}'}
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
    let create = |arguments: &str| -> anyhow::Result<Output> {
        let mut command = binary::command()?;
        command.args(["create-secret", "s", "--key=k", "--namespace"]).args(arguments.split(' '));
        command.arg("--service-account").arg(server.dir());
        command.env("KUBERNETES_SERVICE_HOST", "localhost");
        Ok(command
            .env("KUBERNETES_SERVICE_PORT", server.edge_addr()?.port().to_string())
            .output()?)
    };
    for (arguments, code, expected) in [
        ("new", 0, "Created"),
        ("old", 0, "exists"),
        ("busy", 1, "resourcequotas"),
        ("other", 4, "secrets is forbidden"),
        ("new --when-ready=ready", 0, "Created"),
        // The second look fails, which ends the wait.
        ("new --when-ready=starting", 1, "cannot read StatefulSet new/starting: 429"),
        ("../new", 2, "--namespace"),
    ] {
        let output = create(arguments)?;
        let printed = String::from_utf8([&*output.stdout, &*output.stderr].concat())?;
        ensure!(output.status.code() == Some(code) && printed.contains(expected), "{output:?}");
    }
    fs::write(server.dir().join("ca.crt"), TestCa::new()?.pem())?;
    ensure!(create("new")?.status.code() == Some(5), "the Secret went to an unverified server");
    Ok(())
}
