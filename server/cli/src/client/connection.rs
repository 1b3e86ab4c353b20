//! Resolves flags and variables to a node's endpoint and credentials.

use std::cell::Cell;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use rustls::ClientConfig;
use tollgate_admin_api::socket::{default_path, usable_path};
use tollgate_listen::tls::{ClientTls, DefaultCas, KeyPairFiles};

use super::endpoint::Endpoint;
use super::token::{self, Token};
use crate::error::{CliError, next};
use crate::exit::Cause;

const ENDPOINT: &str = "TOLLGATE_ENDPOINT";
const TOKEN_FILE: &str = "TOLLGATE_TOKEN_FILE";
const CA_CERT: &str = "TOLLGATE_CA_CERT";
const CLIENT_CERT: &str = "TOLLGATE_CLIENT_CERT";
const CLIENT_KEY: &str = "TOLLGATE_CLIENT_KEY";

/// The admin API's protocol.
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// Selects the node. A flag overrides its variable, and an empty variable counts as unset.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct ConnectionArgs {
    /// Admin socket of the node [default: `$TOLLGATE_ADMIN_SOCKET`, else
    /// `$XDG_RUNTIME_DIR/tollgate.sock`, else `/tmp/tollgate-UID/admin.sock`]
    ///
    /// Only the node's user and root can use the socket, and they need no token. The command also
    /// finds an abstract socket of the same name.
    #[arg(long, global = true, value_name = "PATH", conflicts_with = "endpoint")]
    pub(super) socket: Option<PathBuf>,
    /// URL of the node: `http://HOST:PORT`, `https://HOST:PORT` or `unix:/PATH` [default:
    /// `$TOLLGATE_ENDPOINT`, else the admin socket]
    ///
    /// A call times out after 30 s, or after 5 s without a connection. The token and certificate
    /// flags are usage errors with a socket. A command waits up to 3 s for its node to listen, and
    /// up to 10 s for it to start; `status --exit-code` does not.
    #[arg(long, global = true, value_name = "URL")]
    pub(super) endpoint: Option<String>,
    /// File with your admin token, for HTTP and HTTPS endpoints [default: `$TOLLGATE_TOKEN_FILE`]
    ///
    /// The command sends a token in plaintext only to `localhost`, `127.0.0.0/8` and `::1`. It
    /// warns if other users can access the file.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// CA certificates in PEM, required for an HTTPS endpoint; the system's CAs are not used
    /// [default: `$TOLLGATE_CA_CERT`, else `$SSL_CERT_FILE` and `$SSL_CERT_DIR`]
    #[arg(long, global = true, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// Client certificate in PEM, for an HTTPS endpoint [default: `$TOLLGATE_CLIENT_CERT`]
    #[arg(long, global = true, value_name = "FILE")]
    client_cert: Option<PathBuf>,
    /// Private key of the client certificate, in PEM [default: `$TOLLGATE_CLIENT_KEY`]
    #[arg(long, global = true, value_name = "FILE")]
    client_key: Option<PathBuf>,
    /// Whether the command reports an absent node at once.
    #[arg(skip)]
    pub(super) is_probe: bool,
}

/// How to connect to a node.
#[derive(Clone, Debug)]
pub(super) struct ConnectionConfig {
    pub(super) endpoint: Endpoint,
    pub(super) token: Option<Token>,
    /// Present for https.
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// Whether the next request waits for a node that is starting. Only the first one does.
    pub(super) awaits_start: Cell<bool>,
}

impl ConnectionConfig {
    /// A connection to `url` that trusts only `ca`.
    pub(super) fn https(url: &str, token_file: &Path, ca: PathBuf) -> Result<Self, CliError> {
        let endpoint = Endpoint::parse(url).map_err(|message| usage(&message, next::OWN_HELP))?;
        let token = token::read(token_file).map_err(|message| usage(&message, next::OWN_HELP))?;
        let tls = tls(Some(ca), None, &endpoint, |_| None)?;
        Ok(Self { endpoint, token: Some(token), tls: Some(tls), awaits_start: false.into() })
    }
}

impl ConnectionArgs {
    /// Resolves the flags, and the variables from `look_up`.
    pub(super) fn resolve(
        &self,
        look_up: impl Fn(&str) -> Option<OsString>,
    ) -> Result<ConnectionConfig, CliError> {
        let value = |name| look_up(name).filter(|value| !value.is_empty());
        let file =
            |flag: &Option<PathBuf>, name| flag.clone().or_else(|| value(name).map(PathBuf::from));
        let endpoint = self.resolve_endpoint(value(ENDPOINT))?;
        let awaits_start = Cell::new(!self.is_probe);
        match &endpoint {
            Endpoint::Socket(_) => {
                if let Some(flag) = self.tcp_only_flag() {
                    let message = format!(
                        "`{flag}` requires an HTTP or HTTPS `--endpoint`; the admin socket needs \
                         no credentials"
                    );
                    return Err(usage(&message, next::OWN_HELP));
                }
                Ok(ConnectionConfig { endpoint, token: None, tls: None, awaits_start })
            }
            Endpoint::Tcp(origin) => {
                let token = file(&self.token_file, TOKEN_FILE);
                let token = token.map(|path| load_token(&path, &endpoint)).transpose()?;
                let pair = match (
                    file(&self.client_cert, CLIENT_CERT),
                    file(&self.client_key, CLIENT_KEY),
                ) {
                    (Some(cert), Some(key)) => Some(KeyPairFiles { cert, key }),
                    (None, None) => None,
                    _ => {
                        let message = "`--client-cert` and `--client-key` must be used together";
                        return Err(usage(message, next::CERTIFICATE));
                    }
                };
                let roots = file(&self.ca_cert, CA_CERT);
                let tls = origin.is_tls.then(|| tls(roots, pair, &endpoint, value)).transpose()?;
                Ok(ConnectionConfig { endpoint, token, tls, awaits_start })
            }
        }
    }

    fn resolve_endpoint(&self, variable: Option<OsString>) -> Result<Endpoint, CliError> {
        let invalid = |message: String| usage(&message, next::OWN_HELP);
        let endpoint = match (&self.socket, &self.endpoint, variable) {
            (Some(path), _, _) => Endpoint::Socket(path.clone()),
            (None, Some(url), _) => Endpoint::parse(url).map_err(invalid)?,
            (None, None, Some(url)) => Endpoint::parse(&url.to_string_lossy())
                .map_err(|message| invalid(format!("{ENDPOINT}: {message}")))?,
            (None, None, None) => Endpoint::Socket(default_path()),
        };
        match endpoint {
            Endpoint::Socket(path) => Ok(Endpoint::Socket(usable_path(path).map_err(refused)?)),
            tcp => Ok(tcp),
        }
    }

    /// The first given flag that does not apply to a socket.
    fn tcp_only_flag(&self) -> Option<&'static str> {
        let flags = [
            (&self.token_file, "--token-file"),
            (&self.ca_cert, "--ca-cert"),
            (&self.client_cert, "--client-cert"),
            (&self.client_key, "--client-key"),
        ];
        flags.into_iter().find_map(|(flag, name)| flag.as_ref().map(|_| name))
    }
}

fn refused(error: tollgate_admin_api::socket::SocketError) -> CliError {
    CliError::new(Cause::NotAdmitted, error, next::ENDPOINT)
}

fn usage(message: &str, next: &'static str) -> CliError {
    CliError::new(Cause::Usage, message, next)
}

/// Loads the token, unless it would cross the network in plaintext.
fn load_token(path: &Path, endpoint: &Endpoint) -> Result<Token, CliError> {
    if endpoint.is_exposed() {
        let message = format!(
            "cannot send the admin token to {endpoint} because the connection is not encrypted; \
             use `https://`, or run the command on the node's machine"
        );
        return Err(usage(&message, next::CA_CERT));
    }
    token::read(path).map_err(|message| usage(&message, next::TOKEN))
}

fn tls(
    roots: Option<PathBuf>,
    identity: Option<KeyPairFiles>,
    endpoint: &Endpoint,
    look_up: impl Fn(&'static str) -> Option<OsString>,
) -> Result<Arc<ClientConfig>, CliError> {
    let mut default = None;
    if roots.is_none() {
        let cas = DefaultCas::from_variables(look_up);
        crate::output::print_warnings(&cas.warnings);
        let message = format!(
            "cannot verify the certificate of {endpoint}: pass its CA with `--ca-cert` or \
             `SSL_CERT_FILE`; the system's CAs are not used"
        );
        default = Some(Arc::new(cas.into_trust().map_err(|_| usage(&message, next::CA_CERT))?));
    }
    let config = ClientTls { identity, roots }.load_with(&mut default);
    let config = config.map_err(|error| usage(&error.to_string(), next::CA_CERT))?;
    let mut config = ClientConfig::clone(&config);
    config.alpn_protocols = vec![ALPN_HTTP1.to_vec()];
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::exit::Exit;

    fn flags(endpoint: Option<&str>) -> ConnectionArgs {
        ConnectionArgs { endpoint: endpoint.map(str::to_owned), ..ConnectionArgs::default() }
    }

    fn unset(_: &str) -> Option<OsString> {
        None
    }

    fn refusal(flags: &ConnectionArgs) -> String {
        let failure = flags.resolve(unset).unwrap_err();
        assert_eq!(failure.exit(), Exit::Usage, "{failure}");
        failure.to_string()
    }

    #[test]
    fn flag_beats_variable_beats_socket() {
        let set = |name: &str| (name == ENDPOINT).then(|| OsString::from("http://a:1"));
        let endpoint_of = |flags: &ConnectionArgs| flags.resolve(set).unwrap().endpoint.to_string();
        assert_eq!(endpoint_of(&flags(None)), "http://a:1");
        assert_eq!(endpoint_of(&flags(Some("http://b:2"))), "http://b:2");
        assert_eq!(endpoint_of(&flags(Some("unix:/c"))), "/c");
        let socket = ConnectionArgs { socket: Some("/d".into()), ..ConnectionArgs::default() };
        assert_eq!(endpoint_of(&socket), "/d");
        let empty = |name: &str| (name == ENDPOINT).then(OsString::new);
        assert!(matches!(flags(None).resolve(empty).unwrap().endpoint, Endpoint::Socket(_)));
        let invalid = |name: &str| (name == ENDPOINT).then(|| OsString::from("a:1"));
        let failure = flags(None).resolve(invalid).unwrap_err();
        assert!(failure.message().starts_with(ENDPOINT) && failure.message().contains("a:1"));
    }

    #[test]
    fn token_never_crosses_network_in_plaintext() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        fs::write(&file, "secret").unwrap();
        let with = |url| ConnectionArgs { token_file: Some(file.clone()), ..flags(Some(url)) };
        for url in ["http://127.0.0.1:1", "http://[::1]:1", "http://localhost:1"] {
            assert!(with(url).resolve(unset).unwrap().token.is_some(), "{url}");
        }
        for url in ["http://10.0.0.1:1", "http://node:1"] {
            let text = refusal(&with(url));
            assert!(text.contains(url) && !text.contains("secret"), "{text}");
            assert!(flags(Some(url)).resolve(unset).unwrap().token.is_none(), "{url}");
        }
        assert!(refusal(&with("unix:/a")).contains("`--token-file`"));
        // The variable may be set for other calls.
        let set = |name: &str| (name == TOKEN_FILE).then(|| file.clone().into_os_string());
        assert!(flags(Some("unix:/a")).resolve(set).unwrap().token.is_none());
        assert!(flags(Some("http://[::1]:1")).resolve(set).unwrap().token.is_some());
    }

    #[test]
    fn https_requires_ca_and_complete_pair() {
        assert!(refusal(&flags(Some("https://a:1"))).contains("--ca-cert"));
        let half = ConnectionArgs { client_cert: Some("a".into()), ..flags(Some("https://a:1")) };
        assert!(refusal(&half).contains("`--client-key`"));
        let missing =
            ConnectionArgs { ca_cert: Some("/no/such".into()), ..flags(Some("https://a:1")) };
        assert!(refusal(&missing).contains("/no/such"));
        let dir = tempfile::tempdir().unwrap();
        let authority = dir.path().join("ca.pem");
        let generated = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        fs::write(&authority, generated.cert.pem()).unwrap();
        let valid = ConnectionArgs { ca_cert: Some(authority), ..flags(Some("https://a:1")) };
        let tls = valid.resolve(unset).unwrap().tls.unwrap();
        assert_eq!(tls.alpn_protocols, [ALPN_HTTP1]);
    }
}
