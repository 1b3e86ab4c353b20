//! Listener variables: addresses, the Unix socket, TLS, maximum connection age and drain notice.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use tollgate_auth::parse_network;
use tollgate_listen::tls::{ClientAuth, ClientCertPolicy, KeyPairFiles, Protocol, San, Tls};

use super::reader::EnvReader;
use crate::exposure::{GRPC_PORT, HTTP_PORT};
use crate::{Config, excerpt, overlap};

const USE_TLS: &str = "GRPC_SERVER_USE_TLS";
const CERT: &str = "GRPC_SERVER_TLS_CERT";
const KEY: &str = "GRPC_SERVER_TLS_KEY";
/// Requires a client certificate.
const CLIENT_CA: &str = "GRPC_CLIENT_TLS_CACERT";
const CLIENT_SAN: &str = "GRPC_CLIENT_TLS_SAN";
/// Envoy Gateway sets it, and the reference does not read it.
const SERVER_CA: &str = "GRPC_SERVER_TLS_CA_CERT";
const CLIENT_AUTH: &str = "TOLLGATE_RLS_CLIENT_AUTH";
/// For the gRPC and the HTTP listener.
const ALLOW_FROM: &str = "TOLLGATE_ALLOW_FROM";

/// The longest notice that a node gives, as in `tollgate.yaml`.
const DRAIN_NOTICE_MAX: Duration = Duration::from_secs(10 * 60);

pub(super) fn read(vars: &mut EnvReader<'_>, config: &mut Config) {
    addresses(vars, config);
    let listeners = &mut config.listeners;
    listeners.decide_allow_from = allow_from(vars);
    listeners.http_allow_from.clone_from(&listeners.decide_allow_from);
    listeners.decide_tls = tls(vars);
    let age = &mut listeners.decide_age;
    for (name, length) in [
        ("GRPC_MAX_CONNECTION_AGE", &mut age.max),
        ("GRPC_MAX_CONNECTION_AGE_GRACE", &mut age.grace),
    ] {
        if let Some(set) = vars.duration(name) {
            // As for grpc-go, which reads zero as never.
            *length = (set > Duration::ZERO).then_some(set);
        }
    }
    if let Some(notice) = vars.duration("TOLLGATE_DRAIN_NOTICE") {
        if notice > DRAIN_NOTICE_MAX {
            let message = format!("the shutdown delay must be at most 10m, found {notice:?}");
            vars.refuse("TOLLGATE_DRAIN_NOTICE", message, "the default is `5s`");
        }
        config.node.drain_notice = notice;
    }
}

fn addresses(vars: &mut EnvReader<'_>, config: &mut Config) {
    let listeners = &mut config.listeners;
    // The reference listens on all interfaces, and its deployments rely on that.
    let everywhere = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    listeners.decide = Some(vars.address(["GRPC_HOST", "GRPC_PORT"], everywhere(GRPC_PORT)));
    listeners.http = Some(vars.address(["HOST", "PORT"], everywhere(HTTP_PORT)));
    listeners.admin = vars.address(["DEBUG_HOST", "DEBUG_PORT"], listeners.admin);
    listeners.decide_socket = path_var(vars, "GRPC_UDS");
    // A port that is not bound cannot conflict.
    let decide = listeners.decide.filter(|_| listeners.decide_socket.is_none());
    let all =
        [("GRPC_PORT", decide), ("PORT", listeners.http), ("DEBUG_PORT", Some(listeners.admin))];
    let served: Vec<_> = all.into_iter().filter_map(|(name, it)| Some((name, it?))).collect();
    for (index, &(name, address)) in served.iter().enumerate() {
        for &(other, taken) in &served[..index] {
            refuse_overlap(vars, name, address, other, taken);
        }
    }
}

/// Comma-separated addresses and networks; empty allows all.
fn allow_from(vars: &mut EnvReader<'_>) -> Vec<IpNet> {
    let help = "use a comma-separated list, such as `10.0.0.0/8,127.0.0.1`";
    let parsed = vars.parse_with(ALLOW_FROM, "IP addresses or CIDR ranges", help, |text| {
        let all = text.split(',').map(str::trim).filter(|one| !one.is_empty());
        all.map(parse_network).collect::<Option<Vec<_>>>()
    });
    parsed.unwrap_or_default()
}

fn refuse_overlap(
    vars: &mut EnvReader<'_>,
    name: &str,
    address: SocketAddr,
    other: &str,
    taken: SocketAddr,
) {
    if overlap(address, taken) {
        let message = format!("address `{address}` conflicts with `{other}` (`{taken}`)");
        vars.refuse(name, message, "give each listener its own port");
    }
}

fn tls(vars: &mut EnvReader<'_>) -> Option<Tls> {
    if vars.boolean(USE_TLS) != Some(true) {
        for name in [CLIENT_CA, CLIENT_SAN, CLIENT_AUTH] {
            if path_var(vars, name).is_some() {
                let message = format!("verifying client certificates requires `{USE_TLS}=true`");
                vars.refuse(
                    name,
                    message,
                    "to accept clients without a certificate, unset this variable",
                );
            }
        }
        return None;
    }
    let [cert, key] = [CERT, KEY].map(|name| {
        let path = path_var(vars, name);
        if path.is_none() {
            vars.refuse(
                name,
                format!("`{USE_TLS}=true` requires this variable"),
                "set the path of a PEM file",
            );
        }
        path
    });
    let clients = clients(vars);
    let tls = Tls::new(KeyPairFiles { cert: cert?, key: key? }, clients);
    if let Err(error) = tls.check(Protocol::H2) {
        let is_culprit = |path: Option<PathBuf>| path.is_some_and(|path| path == error.path);
        let names = [KEY, CLIENT_CA, SERVER_CA];
        let name = names.into_iter().find(|name| is_culprit(path_var(vars, name))).unwrap_or(CERT);
        vars.refuse(name, error.to_string(), "set the path of a readable, valid PEM file");
    }
    Some(tls)
}

fn clients(vars: &mut EnvReader<'_>) -> Option<ClientCertPolicy> {
    let (required, optional) = (path_var(vars, CLIENT_CA), path_var(vars, SERVER_CA));
    let auth = match vars.text(CLIENT_AUTH).as_deref() {
        None | Some("") => None,
        Some("request") => Some(ClientAuth::Request),
        Some("require") => Some(ClientAuth::Require),
        Some(other) => {
            let message = format!("expected `request` or `require`, found `{}`", excerpt(other));
            let help = "`require` rejects clients without a certificate; `request` accepts them";
            vars.refuse(CLIENT_AUTH, message, help);
            None
        }
    };
    let mut names = Vec::new();
    if let Some(text) = vars.non_empty(CLIENT_SAN) {
        match San::parse(&text) {
            Some(name) => names.push(name),
            None => {
                let message = format!("expected a DNS name or a URI, found `{}`", excerpt(&text));
                vars.refuse(CLIENT_SAN, message, "use a single name, such as `envoy.example.com`");
            }
        }
    }
    let default = if required.is_some() { ClientAuth::Require } else { ClientAuth::Request };
    let Some(ca) = required.or(optional) else {
        let is_requested = [(CLIENT_SAN, !names.is_empty()), (CLIENT_AUTH, auth.is_some())];
        for (name, _) in is_requested.into_iter().filter(|(_, is_requested)| *is_requested) {
            let message =
                format!("verifying client certificates requires `{CLIENT_CA}` or `{SERVER_CA}`");
            vars.refuse(
                name,
                message,
                "to accept clients without a certificate, unset this variable",
            );
        }
        return None;
    };
    Some(ClientCertPolicy { ca, crl: None, auth: auth.unwrap_or(default), names })
}

/// A path that is set to something.
fn path_var(vars: &EnvReader<'_>, name: &str) -> Option<PathBuf> {
    vars.non_empty(name).map(PathBuf::from)
}

#[cfg(test)]
#[path = "listeners_tests.rs"]
mod tests;
