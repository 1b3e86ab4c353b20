//! Examines this machine for `tollgate check`: the files, directories and addresses that a process
//! opens at startup.
//!
//! It creates and changes nothing, because `check` often runs as another user than the process. A
//! port that is in use is no problem: the process to be replaced usually holds it.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access};
use tollgate_config::state_dir::StateDirs;
use tollgate_config::{Config, HostProblem, LogTarget};
use tollgate_core::time::{Clock, NANOS_PER_SECOND};
use tollgate_listen::tls::Tls;
use tollgate_registry::access::AccessControl;
use tollgate_runtime::clock::SystemClock;

const FATAL: &str = "startup would fail on this machine";

/// What would stop a process with `config` on this machine, or keep it from serving.
pub fn inspect_host(config: &Config) -> Vec<HostProblem> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let tokens = config.listeners.tokens_file.clone();
    let tokens = AccessControl::open(tokens, Vec::new(), Arc::clone(&clock)).err();
    let tokens =
        tokens.map(|error| (Some("listeners.admin.tokens_file"), format!("{FATAL}: {error}")));
    let now = i64::try_from(clock.wall().as_nanos() / NANOS_PER_SECOND).unwrap_or(i64::MAX);
    let of_certificates = certificates(config).flat_map(|(key, tls)| {
        tls.warnings(now).into_iter().map(move |warning| (Some(key), warning))
    });
    let otlp = tollgate_otlp::Settings::from_env();
    let cas = tollgate_listen::tls::DefaultCas::from_variables(std::env::var_os);
    let variables = otlp.warnings.into_iter().chain(cas.warnings).map(|warning| (None, warning));
    let mut problems = inspect_paths_and_addresses(&with_default_dir(config));
    let others = tokens.into_iter().chain(of_certificates).chain(variables);
    problems.extend(others.map(|(key, message)| HostProblem { key, message }));
    problems
}

/// The configuration as a node would use it, unless it is written for edges or agents.
fn with_default_dir(config: &Config) -> Config {
    let mut config = config.clone();
    let calls_nodes =
        config.authorization.table.decided_by.is_some() || !config.agent.nodes.endpoints.is_empty();
    if !calls_nodes
        && let Some(default) = StateDirs::from_variables(std::env::var_os).default_dir(&config)
    {
        config.store_by_default_in(&default.root);
    }
    config
}

/// The part of [`inspect_host`] for a running process, which watches its tokens and certificates.
pub(crate) fn inspect_paths_and_addresses(config: &Config) -> Vec<HostProblem> {
    let listeners = &config.listeners;
    let log = match &listeners.edge_connection.log {
        Some(LogTarget::File { path, .. }) => Some(path),
        Some(LogTarget::Stdout) | None => None,
    };
    let cluster_data = config.cluster.as_ref().and_then(|cluster| cluster.data.as_ref());
    let tokens = listeners.tokens_file.as_ref();
    let mut fatal = vec![
        ("node.data_dir", config.node.data.as_deref().and_then(data_dir)),
        ("cluster.data_dir", cluster_data.and_then(|data| data_dir(&data.dir))),
        ("listeners.grpc.socket", listeners.decide_socket.as_deref().and_then(socket)),
        ("agent.socket", config.agent.socket.as_deref().and_then(socket)),
        ("listeners.edge.access_log", log.and_then(|path| log_file(path))),
    ];
    fatal.extend(addresses(config).into_iter().map(|(key, address)| (key, foreign(address))));
    let fatal = fatal
        .into_iter()
        .filter_map(|(key, reason)| Some((Some(key), format!("{FATAL}: {}", reason?))));
    let unwritable = tokens.filter(|path| !path.exists()).and_then(|path| parent_dir(path));
    let unwritable = unwritable.map(|reason| {
        (Some("listeners.admin.tokens_file"), format!("cannot store admin tokens: {reason}"))
    });
    let all = fatal.chain(unwritable);
    all.map(|(key, message)| HostProblem { key, message }).collect()
}

/// The addresses that this machine would bind. Those of an unnamed member may be on any machine.
fn addresses(config: &Config) -> Vec<(&'static str, SocketAddr)> {
    let (listeners, peer) = match &config.cluster {
        None => (config.listeners.clone(), None),
        Some(cluster) => {
            let Ok((_, member)) = cluster.local_member(None) else { return Vec::new() };
            (member.listeners(&config.listeners), Some(cluster.peer_address(&member)))
        }
    };
    let prometheus = config.telemetry.ratelimit_prometheus.as_ref().map(|page| page.address);
    let named = [
        ("listeners.grpc.address", listeners.decide.filter(|_| listeners.decide_socket.is_none())),
        ("listeners.http.address", listeners.http),
        ("listeners.admin.address", Some(listeners.admin)),
        ("listeners.edge.address", listeners.edge),
        ("cluster.listen", peer),
        ("telemetry.ratelimit_prometheus.address", prometheus),
    ];
    let others = listeners
        .edge_others
        .iter()
        .map(|(address, _)| ("listeners.edge.additional_addresses", *address));
    named.into_iter().filter_map(|(key, address)| Some((key, address?))).chain(others).collect()
}

fn certificates(config: &Config) -> impl Iterator<Item = (&'static str, &Tls)> {
    let listeners = &config.listeners;
    let named = [
        ("listeners.grpc.tls", listeners.decide_tls.as_ref()),
        ("listeners.http.tls", listeners.http_tls.as_ref()),
        ("listeners.admin.tls", listeners.admin_tls.as_ref()),
        ("listeners.edge.tls", listeners.edge_listener.tls.as_ref()),
        ("cluster.tls", config.cluster.as_ref().and_then(|cluster| cluster.tls.as_ref())),
    ];
    let others = listeners.edge_others.iter();
    let others =
        others.map(|(_, other)| ("listeners.edge.additional_addresses", other.tls.as_ref()));
    named.into_iter().chain(others).filter_map(|(key, tls)| Some((key, tls?)))
}

/// Why `address` cannot be bound, if its IP address is not this machine's.
fn foreign(address: SocketAddr) -> Option<String> {
    let ip = Some(address.ip()).filter(|ip| !ip.is_unspecified())?;
    let error = UdpSocket::bind((ip, 0)).err()?;
    (error.kind() == ErrorKind::AddrNotAvailable)
        .then(|| format!("no network interface has the address {ip}"))
}

/// Why a data directory cannot be used. A node creates it with its parents.
fn data_dir(path: &Path) -> Option<String> {
    let nearest = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok());
    directory(nearest.unwrap_or(Path::new(".")))
}

fn socket(path: &Path) -> Option<String> {
    if let Err(error) = std::os::unix::net::SocketAddr::from_pathname(path) {
        return Some(describe(path, &error));
    }
    match path.symlink_metadata() {
        Ok(found) if !found.file_type().is_socket() => {
            Some(format!("{} exists and is not a socket", path.display()))
        }
        _ => parent_dir(path),
    }
}

fn log_file(path: &Path) -> Option<String> {
    match path.metadata() {
        Ok(found) if found.is_dir() => Some(format!("{} is a directory", path.display())),
        Ok(_) => access(path, Access::WRITE_OK).err().map(|error| describe(path, &error.into())),
        Err(_) => parent_dir(path),
    }
}

/// Why a file cannot be created at `path`.
fn parent_dir(path: &Path) -> Option<String> {
    directory(path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

/// Why no file can be created in `dir`.
fn directory(dir: &Path) -> Option<String> {
    if dir.metadata().is_ok_and(|found| !found.is_dir()) {
        return Some(format!("{} is not a directory", dir.display()));
    }
    let denied = access(dir, Access::WRITE_OK | Access::EXEC_OK).err();
    denied.map(|error| describe(dir, &error.into()))
}

fn describe(path: &Path, error: &io::Error) -> String {
    format!("cannot write to {}: {error}", path.display())
}
