//! No spelling of a request reaches an admin handler without the role, whichever router reads it.
//!
//! The files are those of `tollgate init`, with admin routes. Each spelling also goes to the upstream
//! directly, to prove that many would mislead it. `TOLLGATE_CASES` sets their number.

mod generate;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::process::Process;
use tollgate_tests::seed::Seed;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::{binary, python, startup, tool};

use self::generate::Call;

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const ADMIN_MATCHES: [&str; 4] = [
    "path: /api/admin/*",
    "path: /api/reports, methods: [GET]",
    "path: '/api/orders/{id}', methods: [DELETE]",
    "path: /api/jobs, query: {action: purge}",
];

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn express_admin_needs_the_role() -> anyhow::Result<()> {
    let name = "auth::spellings::express_admin_needs_the_role";
    let Some(modules) = tool::or_skip(name, "TOLLGATE_NODE_MODULES") else { return Ok(()) };
    compare(name, Command::new("node").arg(source("express.cjs")).env("NODE_PATH", modules)).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn flask_admin_needs_the_role() -> anyhow::Result<()> {
    let name = "auth::spellings::flask_admin_needs_the_role";
    let Some(python) = python::or_skip(name, "flask") else { return Ok(()) };
    compare(name, Command::new(python).arg(source("app.py"))).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn go_admin_needs_the_role() -> anyhow::Result<()> {
    let name = "auth::spellings::go_admin_needs_the_role";
    let Some(go) = tool::or_skip(name, "TOLLGATE_GO") else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let program = dir.path().join("server");
    output(Command::new(go).args(["build", "-o"]).arg(&program).arg(source("server.go")))?;
    compare(name, &mut Command::new(program)).await
}

async fn compare(name: &str, server: &mut Command) -> anyhow::Result<()> {
    let Some(envoy) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let mut server = Process::start("upstream", server)?;
    let upstream = server.wait_port(TIMEOUT).await?;
    let edge = Node::start(&format!("--upstream http://{upstream}"), ", upstream: api").await?;
    let proxy = Node::start("proxy", "").await?;
    let token = Some(proxy.run("admin token create --name envoy --role caller -o name")?);
    let bootstrap = Bootstrap::new(proxy.address("decide")?, upstream, "unused");
    let bootstrap = bootstrap.ext_authz(ExtAuthz { token, ..ExtAuthz::default() });
    let envoy = Envoy::start(&envoy, &Bootstrap { timeout: TIMEOUT, ..bootstrap }).await?;

    let count = std::env::var("TOLLGATE_CASES").map_or(Ok(1_000), |count| count.parse())?;
    let mut seed = Seed::new(81);
    let spellings = generate::spellings(&mut seed, count);
    let mut misleading = 0;
    for call in &spellings {
        misleading += usize::from(handler(upstream, call, "").await? == "admin");
    }
    eprintln!("{name}: {misleading} of {count} reach the admin handler directly");
    ensure!(misleading > count / 50);
    for (node, address) in [(&edge, edge.address("edge")?), (&proxy, envoy.address())] {
        let user = node.run("keys create --client user -o name")?;
        let admin = node.run("keys create --client admin --role admin -o name")?;
        for call in generate::admin_calls() {
            assert_eq!(handler(address, &call, &admin).await?, "admin", "{call:?}");
        }
        for call in &spellings {
            assert_ne!(handler(address, call, &user).await?, "admin", "{call:?}");
        }
        for _ in 0..count / 10 {
            let call = generate::ordinary(&mut seed);
            assert_eq!(handler(address, &call, &user).await?, "user", "{call:?}");
        }
    }
    Ok(())
}

/// The name of the handler that answers, or else the whole response.
async fn handler(address: SocketAddr, call: &Call, key: &str) -> anyhow::Result<String> {
    let Call { method, path, query, headers, body } = call;
    let request = format!(
        "{method} {path}?{query} HTTP/1.1\r\nhost: localhost\r\nx-api-key: {key}\r\n{headers}\
         connection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    // Envoy delays its close, and a server may reset the connection of a malformed request.
    while !response.windows(4).any(|end| end == b"\r\n\r\n") {
        response.reserve(1024);
        let Ok(1..) = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut response)).await? else {
            break;
        };
    }
    let response = String::from_utf8_lossy(&response).to_lowercase();
    let named = response.lines().find_map(|line| line.strip_prefix("x-handler: "));
    Ok(named.unwrap_or(&response).to_owned())
}

/// A node that runs a file of `tollgate init`.
struct Node {
    process: Process,
    dir: tempfile::TempDir,
}

impl Node {
    async fn start(template: &str, action: &str) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        output(&mut tollgate(dir.path(), &format!("init {template}"))?)?;
        let file = dir.path().join("tollgate.yaml");
        // An exhausted limit would hide an open route.
        let mut text = fs::read_to_string(&file)?.replace("5/min", "1000000/min");
        for port in [6070, 8000, 8080, 8081] {
            text = text.replace(&format!(":{port}\""), ":0\"");
        }
        for (id, conditions) in ADMIN_MATCHES.iter().enumerate() {
            let guards = "auth: keys, allow: \"'admin' in identity.roles\"";
            let route =
                format!("  - {{id: admin{id}, match: {{{conditions}}}, {guards}{action}}}\n");
            text.insert_str(text.find("  - id: api").context("no route")?, &route);
        }
        fs::write(&file, text + "telemetry: {log_format: json}\n")?;
        let mut serve = tollgate(dir.path(), "serve --config tollgate.yaml")?;
        let process = Process::start("tollgate", &mut serve)?;
        startup::wait_events(&process, "ready", 1).await?;
        Ok(Self { process, dir })
    }

    fn address(&self, listener: &str) -> anyhow::Result<SocketAddr> {
        let events = startup::events(&self.process, "listening");
        let event = events.iter().find(|event| event["listener"] == listener);
        Ok(event
            .and_then(|event| event["address"].as_str())
            .context("no such listener")?
            .parse()?)
    }

    fn run(&self, arguments: &str) -> anyhow::Result<String> {
        output(&mut tollgate(self.dir.path(), arguments)?)
    }
}

fn tollgate(dir: &Path, arguments: &str) -> anyhow::Result<Command> {
    let mut command = binary::command()?;
    command.current_dir(dir).env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock"));
    command.args(arguments.split(' '));
    Ok(command)
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/auth/spellings").join(file)
}
