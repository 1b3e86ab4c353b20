//! Every listener and kind of caller, on real processes: a cluster after `tollgate cluster remove`,
//! and a single node with an edge and a decide listener on a Unix socket.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use http::{Method, StatusCode};
use prost::Message;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::{Child, Command};
use tollgate_listen::tls::SecretTls;
use tollgate_proto::v1::{
    CheckRequest, NamedLimit, ReserveRequest, ResetRequest, Subject, subject,
};
use tollgate_tests::cluster::{Cluster, SECRET};
use tollgate_tests::http as client;
use tollgate_tests::raw_grpc::{RawGrpc, framed};
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::Tollgate;
use tonic::metadata::BinaryMetadataValue;

use crate::cluster::tls::peer_address;

/// Columns of the table.
pub(crate) const CALLERS: [(&str, Caller); 8] = [
    ("anonymous", Caller::Anonymous),
    ("API key", Caller::ApiKey),
    ("viewer", Caller::Viewer),
    ("operator", Caller::Operator),
    ("admin", Caller::Admin),
    ("member", Caller::Member),
    ("removed member", Caller::RemovedMember),
    ("other local user", Caller::OtherUser),
];

/// The access table's rows.
pub(crate) const LISTENERS: [(&str, Listener); 7] = [
    ("grpc", Listener::Decide),
    ("grpc, Unix socket", Listener::DecideSocket),
    ("http", Listener::Http),
    ("edge", Listener::Edge),
    ("admin", Listener::Admin),
    ("admin, Unix socket", Listener::AdminSocket),
    ("peers", Listener::Peers),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Anonymous,
    ApiKey,
    Viewer,
    Operator,
    Admin,
    Member,
    RemovedMember,
    OtherUser,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listener {
    Decide,
    DecideSocket,
    Http,
    Edge,
    Admin,
    AdminSocket,
    Peers,
}

/// The cell for no access.
const NOTHING: &str = "nothing";

/// The cell for a listener that a caller on another machine cannot try.
const ELSEWHERE: &str = "-";

/// The test's name, for reporting skips.
const NAME: &str = "admin::access_table::access_is_as_the_table_says, other local user";

/// A user that no process of a test belongs to.
const NOBODY: u32 = 65_534;

/// Has a process of another user carry the bytes of a connection.
const RELAY: &str = r#"exec 3<>"/dev/tcp/$0/$1" && { cat <&3 & exec cat >&3; }"#;

/// The sections from docs/concepts/identity.md; none opens a listener.
const SECTIONS: &str = "
limits: {many: {by: [user], limit: 100000, window: 365d}}
providers: {keys: {api_key: {}}}
authorization: {api_keys: {peppers: [\"${file:cluster.secret}\"]}}
";

/// Callers' credentials for a node.
struct Credentials {
    key: String,
    /// Tokens of a viewer, an operator and an admin.
    tokens: [String; 3],
}

impl Credentials {
    /// Made by the command line, which `run_json` runs.
    fn create(run_json: impl Fn(&[&str]) -> anyhow::Result<Value>) -> anyhow::Result<Self> {
        let text = |response: &Value, field: &str| {
            response[field].as_str().map(str::to_owned).with_context(|| format!("no {field}"))
        };
        let token = |role: &str| {
            let create = ["admin", "token", "create", "--name", role, "--role", role];
            text(&run_json(&create)?, "token")
        };
        let key = text(&run_json(&["keys", "create", "--client", "acme"])?, "key")?;
        Ok(Self { key, tokens: [token("viewer")?, token("operator")?, token("admin")?] })
    }

    /// The credential headers that a caller sends.
    fn headers(&self, caller: Caller) -> Vec<(&'static str, String)> {
        let bearer = |text: &str| vec![("authorization", format!("Bearer {text}"))];
        let [viewer, operator, admin] = &self.tokens;
        match caller {
            Caller::Anonymous | Caller::OtherUser => Vec::new(),
            Caller::ApiKey => vec![("x-api-key", self.key.clone())],
            Caller::Viewer => bearer(viewer),
            Caller::Operator => bearer(operator),
            Caller::Admin => bearer(admin),
            // Nobody but a peer has a use for it.
            Caller::Member | Caller::RemovedMember => {
                let secret = BinaryMetadataValue::from_bytes(SECRET.as_bytes());
                let secret = String::from_utf8_lossy(secret.as_encoded_bytes()).into_owned();
                vec![("tollgate-peer-secret-bin", secret)]
            }
        }
    }
}

enum Address {
    Tcp(SocketAddr),
    Socket(PathBuf),
}

trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

/// A connection of somebody, and the process that carries it, if it is another user's.
struct Connection {
    io: Box<dyn Io>,
    _relay: Option<Child>,
}

/// The result of a connection attempt.
enum ConnectOutcome {
    Connected(Box<Connection>),
    /// The system does not let this user in.
    Denied,
    /// This machine cannot tell.
    Unknown,
}

/// The processes under test.
pub(crate) struct AccessFixture {
    cluster: Cluster,
    single: Tollgate,
    /// Holds the single node's socket.
    folder: TempDir,
    cluster_credentials: Credentials,
    single_credentials: Credentials,
}

impl AccessFixture {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let cluster = Cluster::start("domain: unused\ndescriptors: [{key: unused}]\n", SECTIONS);
        let mut cluster = cluster.await?;
        let dir = tempfile::tempdir()?;
        let socket = format!("socket: {}", dir.path().join("decide.sock").display());
        let single = Tollgate::builder().decide(&socket).edge("").sections(SECTIONS);
        let single = single.file("cluster.secret", SECRET).start().await?;
        // Only the sockets' own permissions should keep others out.
        for open in [dir.path(), cluster.dir(), single.dir()] {
            fs::set_permissions(open, Permissions::from_mode(0o755))?;
        }
        let node = cluster.nodes().first().context("no node")?;
        let cluster_credentials = Credentials::create(|arguments| node.run_json(arguments))?;
        let single_credentials = Credentials::create(|arguments| single.run_json(arguments))?;
        node.remove_member("c").await?;
        cluster.stop("c").await?;
        cluster.wait_members(&["a", "b"]).await?;
        Ok(Self { cluster, single, folder: dir, cluster_credentials, single_credentials })
    }

    /// The highest access level of `caller` at `listener`; `None` if this machine cannot test it.
    pub(crate) async fn access_level(
        &mut self,
        listener: Listener,
        caller: Caller,
    ) -> anyhow::Result<Option<&'static str>> {
        let is_member = matches!(caller, Caller::Member | Caller::RemovedMember);
        let address = self.address(listener)?;
        if is_member && let Address::Socket(path) = &address {
            ensure!(UnixStream::connect(path).await.is_ok(), "{} is no socket", path.display());
            return Ok(Some(ELSEWHERE));
        }
        if (listener, caller) == (Listener::Peers, Caller::RemovedMember) {
            // It has the secret, and is refused by its name.
            let Err(refused) = self.cluster.start_again("c").await else {
                return Ok(Some("replicate"));
            };
            ensure!(format!("{refused:#}").contains("tollgate cluster add c"), "{refused:#}");
            return Ok(Some(NOTHING));
        }
        let is_single = matches!(listener, Listener::DecideSocket | Listener::Edge);
        let credentials =
            if is_single { &self.single_credentials } else { &self.cluster_credentials };
        let headers = credentials.headers(caller);
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let mut greatest = NOTHING;
        let mut is_over = false;
        for (level, calls) in levels(listener) {
            for call in calls {
                let mut connection = match connect(&address, caller).await? {
                    ConnectOutcome::Connected(connection) => *connection,
                    ConnectOutcome::Denied => return Ok(Some(NOTHING)),
                    ConnectOutcome::Unknown => return Ok(None),
                };
                if is_member && listener == Listener::Peers {
                    let secret = SecretTls::new(SECRET.as_bytes(), None)?;
                    connection.io = Box::new(secret.connect(connection.io).await?);
                }
                let is_done = call.succeeds(connection, &headers).await?;
                ensure!(!(is_over && is_done), "{level} without what comes before it");
                is_over |= !is_done;
            }
            if !is_over {
                greatest = level;
            }
        }
        Ok(Some(greatest))
    }

    fn address(&self, listener: Listener) -> anyhow::Result<Address> {
        let node = self.cluster.nodes().first().context("no node")?;
        Ok(match listener {
            Listener::Decide => Address::Tcp(node.addresses().decide),
            Listener::DecideSocket => Address::Socket(self.folder.path().join("decide.sock")),
            Listener::Http => Address::Tcp(node.addresses().http),
            Listener::Edge => Address::Tcp(self.single.edge_addr()?),
            Listener::Admin => Address::Tcp(node.addresses().admin),
            Listener::AdminSocket => Address::Socket(self.cluster.dir().join("a.sock")),
            Listener::Peers => Address::Tcp(peer_address(node)?),
        })
    }
}

/// A call that probes access.
enum Call {
    /// A method of gRPC, and its message: it is answered OK.
    Grpc(&'static str, Vec<u8>),
    /// Is answered with a 2xx.
    Http(Method, &'static str, Value),
    /// Passes authorization, whether or not the resource exists.
    Authorized(Method, &'static str),
}

impl Call {
    async fn succeeds(
        self,
        connection: Connection,
        headers: &[(&str, &str)],
    ) -> anyhow::Result<bool> {
        let Connection { io, _relay } = connection;
        // Only a name: the connection is there.
        let host = SocketAddr::from(([127, 0, 0, 1], 80));
        match self {
            Self::Grpc(method, message) => {
                let mut connection = RawGrpc::from_stream(io, host).await?;
                let mut call = connection.open_with(method, headers)?;
                call.send(framed(&message)).await?;
                // A listener may also end the connection.
                Ok(call.finish().await.is_ok_and(|response| response.code == tonic::Code::Ok))
            }
            Self::Http(method, path, body) => {
                let body = if body.is_null() { String::new() } else { body.to_string() };
                let sent = client::send_over(io, host, method, path, headers, body.into());
                Ok(sent.await?.status.is_success())
            }
            Self::Authorized(method, path) => {
                let sent = client::send_over(io, host, method, path, headers, String::new().into());
                let status = sent.await?.status;
                Ok(!matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN))
            }
        }
    }
}

/// A listener's access levels, lowest first, each with its probes.
fn levels(listener: Listener) -> Vec<(&'static str, Vec<Call>)> {
    let values = [("user".to_owned(), "u".to_owned())].into();
    let limit = NamedLimit { name: "many".into(), values, tier: String::new() };
    let subject = Some(Subject { kind: Some(subject::Kind::Limit(limit)) });
    let named = json!({"subject": {"limit": {"name": "many", "values": {"user": "u"}}}});
    let post = |path| Call::Http(Method::POST, path, named.clone());
    match listener {
        Listener::Decide | Listener::DecideSocket => {
            let check = CheckRequest { subject: subject.clone(), ..Default::default() };
            let reserve = ReserveRequest { subject: subject.clone(), ..Default::default() };
            let reset = ResetRequest { subject };
            let checks = vec![
                Call::Grpc("/tollgate.v1.Decisions/Check", check.encode_to_vec()),
                Call::Grpc("/tollgate.v1.Decisions/Reserve", reserve.encode_to_vec()),
            ];
            let changes = vec![Call::Grpc("/tollgate.v1.Decisions/Reset", reset.encode_to_vec())];
            vec![("check", checks), ("change", changes)]
        }
        Listener::Http => {
            let checks = vec![post("/v1/check"), post("/v1/reserve")];
            vec![("check", checks), ("change", vec![post("/v1/reset")])]
        }
        Listener::Edge => vec![("pass", vec![Call::Http(Method::GET, "/", Value::Null)])],
        Listener::Admin | Listener::AdminSocket => vec![
            ("metrics", vec![Call::Http(Method::GET, "/metrics", Value::Null)]),
            ("read", vec![Call::Http(Method::GET, "/v1/status", Value::Null)]),
            ("operate", vec![Call::Authorized(Method::DELETE, "/v1/keys/0123456789")]),
            ("administer", vec![Call::Authorized(Method::DELETE, "/v1/tokens/0123456789")]),
        ],
        Listener::Peers => {
            vec![("replicate", vec![Call::Grpc("/tollgate.peer.v1.Peer/Hello", Vec::new())])]
        }
    }
}

async fn connect(address: &Address, caller: Caller) -> anyhow::Result<ConnectOutcome> {
    let io: Box<dyn Io> = match (address, caller) {
        (Address::Tcp(address), Caller::OtherUser) => return relay(*address).await,
        (Address::Socket(path), Caller::OtherUser) => return may_connect(path).await,
        (Address::Tcp(address), _) => {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Box::new(stream)
        }
        (Address::Socket(path), _) => Box::new(UnixStream::connect(path).await?),
    };
    Ok(ConnectOutcome::Connected(Box::new(Connection { io, _relay: None })))
}

/// A program as another user runs it.
fn as_other_user(program: &str) -> Command {
    let mut command = std::process::Command::new(program);
    command.uid(NOBODY).gid(NOBODY).current_dir("/").stdin(Stdio::null());
    let mut command = Command::from(command);
    command.kill_on_drop(true);
    command
}

/// A connection that a process of another user has opened.
async fn relay(address: SocketAddr) -> anyhow::Result<ConnectOutcome> {
    let mut bash = as_other_user("bash");
    bash.args(["-c", RELAY, &address.ip().to_string(), &address.port().to_string()]);
    bash.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let Ok(mut relay) = bash.spawn() else {
        skip(NAME, "there is no bash, or it cannot be started as another user");
        return Ok(ConnectOutcome::Unknown);
    };
    let (input, output) = (relay.stdin.take(), relay.stdout.take());
    let io = tokio::io::join(output.context("no output")?, input.context("no input")?);
    Ok(ConnectOutcome::Connected(Box::new(Connection { io: Box::new(io), _relay: Some(relay) })))
}

/// Whether another user gets into a socket that this one gets into.
async fn may_connect(path: &Path) -> anyhow::Result<ConnectOutcome> {
    /// curl's exit code for a failed connection.
    const NOT_CONNECTED: i32 = 7;
    UnixStream::connect(path).await.with_context(|| path.display().to_string())?;
    let mut curl = as_other_user("curl");
    curl.args(["-q", "--silent", "--max-time", "5", "--unix-socket"]).arg(path).arg("http://node/");
    let Ok(output) = curl.output().await else {
        skip(NAME, "there is no curl, or it cannot be started as another user");
        return Ok(ConnectOutcome::Unknown);
    };
    ensure!(output.status.code() == Some(NOT_CONNECTED), "another user gets in: {output:?}");
    Ok(ConnectOutcome::Denied)
}
