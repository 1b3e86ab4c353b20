//! The admin API client: sends requests to a node and maps failures to CLI errors.

mod call;
mod connection;
mod download;
mod endpoint;
mod list;
mod token;
mod transport;
mod wait;
mod watch;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tollgate_admin_api::view::ErrorBody;

pub(super) use self::call::{Reply, call_offline};
use self::connection::{ConnectionArgs, ConnectionConfig};
use self::endpoint::Endpoint;
pub(super) use self::list::rows;
use self::transport::{AdminRequest, TransportError};
pub(super) use self::watch::Watch;
use super::error::{CliError, next};
use super::exit::Cause;
use super::output::{JsonOutput, Output, Style, print_err, print_out, sanitize};

/// The command to suggest for an unknown name, by request path.
const LISTS: [(&str, &str); 10] = [
    ("/v1/clients", next::CLIENTS),
    ("/v1/counters", next::COUNTERS),
    ("/v1/reservations", next::RESERVATIONS),
    ("/v1/limits", next::LIMITS),
    ("/v1/tokens", next::TOKENS),
    ("/v1/keys", next::KEYS),
    ("/v1/revocations", next::REVOCATIONS),
    ("/v1/blocks", next::BLOCKS),
    ("/v1/rollouts", next::ROLLOUTS),
    ("/v1/cluster", next::CLUSTER),
];

/// The connection and output flags of every command that calls a node.
#[derive(Clone, Debug, Args)]
pub(super) struct AdminClient {
    #[command(flatten)]
    flags: ConnectionArgs,
    #[command(flatten)]
    pub(super) output: Output,
}

impl AdminClient {
    /// A client that, as a probe, does not wait for a node that is starting.
    pub(super) fn with_probe(&self, is_probe: bool) -> Self {
        let mut client = self.clone();
        client.flags.is_probe = is_probe;
        client
    }

    /// Whether a flag selects the node.
    pub(super) const fn names_node(&self) -> bool {
        self.flags.socket.is_some() || self.flags.endpoint.is_some()
    }

    /// Prints an answer: `names` are its keys or names, `table` makes it readable.
    pub(super) fn print<T: DeserializeOwned>(
        &self,
        response: &Reply<T>,
        names: impl FnOnce(&T) -> Vec<String>,
        table: impl FnOnce(&T, &Style) -> String,
    ) -> Result<(), CliError> {
        self.output.print(&response.json, names, table)
    }

    /// Prints a response without breaking lines at the terminal's width.
    pub(super) fn print_unwrapped<T: DeserializeOwned>(
        &self,
        response: &Reply<T>,
        names: impl FnOnce(&T) -> Vec<String>,
        text: impl FnOnce(&T, &Style) -> String,
    ) -> Result<(), CliError> {
        if !self.output.is_human() {
            return self.print(response, names, text);
        }
        print_out(&(text(&response.read()?, &self.output.style()) + "\n"))
    }

    /// Prints one item of a stream: a line, or a YAML document.
    pub(super) fn print_item<T: DeserializeOwned>(
        &self,
        item: &Reply<T>,
        names: impl FnOnce(&T) -> Vec<String>,
        line: impl FnOnce(&T, &Style) -> String,
    ) -> Result<(), CliError> {
        print_out(self.output.separator().trim_start())?;
        self.print_unwrapped(item, names, line)
    }

    /// Whether `-o csv` was given, and the client for a command that writes it.
    pub(super) fn without_csv(&self) -> (bool, Self) {
        let (is_csv, output) = self.output.without_csv();
        (is_csv, Self { output, ..self.clone() })
    }

    /// Opens a session for several requests.
    pub(super) fn session(&self) -> Result<Session, CliError> {
        // Before the call, whose result could not be printed.
        self.output.refuse_csv()?;
        let connection = self.flags.resolve(|name| std::env::var_os(name))?;
        if let Some(warning) = connection.token.as_ref().and_then(|token| token.warning.as_ref()) {
            print_err(warning);
        }
        Session::new(connection)
    }
}

/// A session with a node, cancelled by SIGINT.
pub(super) struct Session {
    connection: ConnectionConfig,
    runtime: Runtime,
    interrupt: Signal,
}

impl Session {
    fn new(connection: ConnectionConfig) -> Result<Self, CliError> {
        let system = |error: io::Error| CliError::new(Cause::Other, error, next::STATUS);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(system)?;
        let entered = runtime.enter();
        let interrupt = signal(SignalKind::interrupt()).map_err(system)?;
        drop(entered);
        Ok(Self { connection, runtime, interrupt })
    }

    /// Opens a session with another server than a node, which takes a bearer token.
    pub(super) fn https(url: &str, token_file: &Path, ca: PathBuf) -> Result<Self, CliError> {
        Self::new(ConnectionConfig::https(url, token_file, ca)?)
    }

    /// Sends one request to a node.
    fn send(&mut self, method: Method, target: &str, body: &str) -> Result<JsonOutput, CliError> {
        let (status, body) = self.exchange(method, target, body)?;
        check_status(status, body, target)
    }

    /// Sends one request, and returns the response whatever its status.
    pub(super) fn exchange(
        &mut self,
        method: Method,
        target: &str,
        body: &str,
    ) -> Result<(StatusCode, Bytes), CliError> {
        let request = AdminRequest { method, target: target.to_owned(), body: body.to_owned() };
        let Self { connection, runtime, interrupt } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => Err(cancelled()),
                response = transport::exchange(connection, request) => {
                    response.map_err(|error| transport_error(&connection.endpoint, error))
                }
            }
        })
    }

    /// Waits.
    ///
    /// # Errors
    /// If SIGINT ends it.
    pub(super) fn pause(&mut self, duration: Duration) -> Result<(), CliError> {
        let Self { runtime, interrupt, .. } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => Err(cancelled()),
                () = tokio::time::sleep(duration) => Ok(()),
            }
        })
    }
}

fn cancelled() -> CliError {
    CliError::new(Cause::Cancelled, "cancelled", next::STATUS)
}

/// Maps an error status to a CLI error.
fn check_status(status: StatusCode, body: Bytes, target: &str) -> Result<JsonOutput, CliError> {
    if status.is_success() {
        return Ok(JsonOutput::from_wire(body));
    }
    let (message, is_agent) = match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(refusal) => (refusal_text(&refusal), refusal.error == "agent"),
        Err(_) => (format!("the node responded with HTTP status {status}"), false),
    };
    let list = LISTS.iter().find(|(path, _)| target.starts_with(path)).map(|(_, next)| *next);
    let next = match status {
        // An agent refuses the listing commands, too.
        _ if is_agent => next::ENDPOINT,
        StatusCode::BAD_REQUEST => next::OWN_HELP,
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => next::TOKEN,
        // A list of keys does not resolve these, but a flag or a setting does.
        StatusCode::CONFLICT if list == Some(next::KEYS) => next::OWN_HELP,
        StatusCode::CONFLICT if target.starts_with("/v1/credits") => next::OWN_HELP,
        StatusCode::NOT_FOUND | StatusCode::CONFLICT => list.unwrap_or(next::STATUS),
        _ => next::STATUS,
    };
    Err(CliError::new(Cause::HttpStatus(status), message, next))
}

/// The node's message. A command sends only declared paths and names, so a node that does not know
/// one probably has an older version.
fn refusal_text(refusal: &ErrorBody) -> String {
    let message = sanitize(&refusal.message);
    if refusal.error == "not_found" || message.starts_with("unknown query parameter") {
        return format!("{message}; if the node is older than this command, upgrade it");
    }
    message
}

/// Maps a transport failure to a CLI error.
fn transport_error(endpoint: &Endpoint, error: TransportError) -> CliError {
    let no_response = |message: String| CliError::new(Cause::NoResponse, message, next::STATUS);
    match error {
        TransportError::Connect(error) => unreachable(endpoint, &error),
        TransportError::Handshake(message) => {
            let message = format!("TLS handshake with {endpoint} failed: {message}");
            CliError::new(Cause::NoResponse, message, next::CA_CERT)
        }
        TransportError::NotAdmitted(alert) => {
            let message =
                format!("{endpoint} requires a valid client certificate (TLS alert {alert})");
            CliError::new(Cause::NotAdmitted, message, next::CERTIFICATE)
        }
        TransportError::ForeignSocket => {
            CliError::new(Cause::NotAdmitted, foreign_socket(endpoint), "ps -eo uid,args")
        }
        TransportError::Timeout(max) => {
            no_response(format!("no response from {endpoint} within {}s", max.as_secs()))
        }
        TransportError::Aborted(message) => {
            no_response(format!("incomplete or invalid response from {endpoint}: {message}"))
        }
    }
}

fn foreign_socket(endpoint: &Endpoint) -> String {
    format!(
        "the admin socket {endpoint} belongs to another user; run the command as the user that \
         runs the node"
    )
}

fn unreachable(endpoint: &Endpoint, error: &io::Error) -> CliError {
    let is_socket = matches!(endpoint, Endpoint::Socket(_));
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
            let message = format!(
                "no node is listening at {endpoint}; start a node, or select another with \
                 `--socket` or `--endpoint`"
            );
            CliError::new(Cause::NoResponse, message, next::SERVE)
        }
        io::ErrorKind::PermissionDenied if is_socket => {
            CliError::new(Cause::NotAdmitted, foreign_socket(endpoint), format!("ls -l {endpoint}"))
        }
        _ => {
            let message = format!("cannot connect to {endpoint}: {error}");
            CliError::new(Cause::NoResponse, message, next::ENDPOINT)
        }
    }
}

#[cfg(test)]
mod tests;
