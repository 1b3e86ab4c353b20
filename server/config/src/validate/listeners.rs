//! Validates `listeners`: non-overlapping addresses, Unix sockets and TLS files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use tollgate_auth::parse_network;
use tollgate_listen::drain::ConnectionAge;
use tollgate_listen::tls::{
    ClientAuth, ClientCertPolicy, KeyPairFiles, ManagedCert, PemError, Protocol, San, Tls,
};

use super::edge::{connection_config, edge_addresses, edge_token, primary_listener};
use super::{Field, is_header_name};
use crate::raw::lengths::{
    ALLOW_FROM_MAX, CERTIFICATES_MAX, CLIENT_SANS_MAX, ROLES_MAX, SOCKET_PATH_BYTES_MAX,
};
use crate::raw::{self, RawClientAuth, RawForwardAuth, RawTls};
use crate::report::excerpt;
use crate::{CertificateRole, Listeners};

pub(super) fn validate(root: &Field<'_>, raw: &raw::RawListeners, base_dir: &Path) -> Listeners {
    let section = root.key("listeners");
    let decide_socket = socket_path(&section.key("grpc"), &raw.grpc.socket, base_dir);
    let all =
        [("grpc", &raw.grpc.address), ("http", &raw.http.address), ("admin", &raw.admin.address)];
    let addresses = all.map(|(name, text)| {
        // Probes and metrics are served only on the admin listener.
        let is_off = text == raw::OFF && name != "admin";
        if is_off { None } else { listener_address(&section.key(name), text) }
    });
    for (index, later) in addresses.iter().enumerate() {
        for (earlier, (name, _)) in addresses[..index].iter().zip(all) {
            // An address that is not bound cannot conflict.
            let is_served = name != "grpc" || decide_socket.is_none();
            if is_served && let (Some(later), Some(earlier)) = (later, earlier) {
                refuse_overlap(&section.key(all[index].0), *later, name, *earlier);
            }
        }
    }
    let served = all.iter().zip(addresses).filter_map(|((name, _), address)| {
        let is_served = *name != "grpc" || decide_socket.is_none();
        is_served.then_some(((*name).to_owned(), address?))
    });
    let (edge, edge_others) = edge_addresses(root, &raw.edge, served.collect(), base_dir);
    // The stand-in for an invalid address is never used: the issue is recorded.
    let unused = SocketAddr::from(([0, 0, 0, 0], 0));
    let [decide, http, admin] = addresses;
    Listeners {
        decide,
        decide_socket,
        decide_tls: listener_tls(&section.key("grpc"), &raw.grpc.tls, base_dir),
        decide_age: connection_age(&section.key("grpc"), raw),
        decide_anonymous: raw.grpc.tls.serves_anonymous(raw.grpc.anonymous),
        decide_permissions: raw.grpc.permissions.iter().copied().collect(),
        decide_allow_from: allow_from(&section.key("grpc"), &raw.grpc.allow_from),
        lease_from: bounded_networks(&section.key("grpc").key("lease_from"), &raw.grpc.lease_from),
        http,
        http_tls: listener_tls(&section.key("http"), &raw.http.tls, base_dir),
        http_anonymous: raw.http.tls.serves_anonymous(raw.http.anonymous),
        http_permissions: raw.http.permissions.iter().copied().collect(),
        http_allow_from: allow_from(&section.key("http"), &raw.http.allow_from),
        authorizing_proxies: networks(
            &section.key("http").key("forward_auth").key("proxies"),
            &raw.http.forward_auth.proxies,
        ),
        passes_reserved_headers: raw.http.forward_auth.reserved_headers
            == raw::RawReservedHeaders::Allow,
        certificate_header: certificate_header(&section.key("http"), &raw.http.forward_auth),
        edge,
        edge_listener: primary_listener(&section.key("edge"), &raw.edge, base_dir),
        edge_others,
        edge_token: edge_token(&section.key("edge"), &raw.edge, base_dir),
        edge_connection: connection_config(&section.key("edge"), &raw.edge, base_dir),
        admin: admin.unwrap_or(unused),
        admin_allow_from: allow_from(&section.key("admin"), &raw.admin.allow_from),
        admin_hosts: host_names(&section.key("admin").key("hosts"), &raw.admin.hosts),
        admin_tls: listener_tls(&section.key("admin"), &raw.admin.tls, base_dir),
        admin_roles: roles(&section.key("admin"), &raw.admin),
        tokens_file: (!raw.admin.tokens_file.is_empty())
            .then(|| base_dir.join(&raw.admin.tokens_file)),
    }
}

/// Networks that a listener or a route accepts; empty allows all.
pub(super) fn allow_from(section: &Field<'_>, raw: &[String]) -> Vec<IpNet> {
    bounded_networks(&section.key("allow_from"), raw)
}

fn bounded_networks(section: &Field<'_>, raw: &[String]) -> Vec<IpNet> {
    let fits = section.check_len(raw.len(), ALLOW_FROM_MAX);
    if fits { networks(section, raw) } else { Vec::new() }
}

/// DNS names, without ports or wildcards.
fn host_names(section: &Field<'_>, raw: &[String]) -> Vec<String> {
    if !section.check_len(raw.len(), ALLOW_FROM_MAX) {
        return Vec::new();
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    for (index, name) in raw.iter().enumerate() {
        if name.is_empty() || !name.bytes().all(is_allowed) {
            section
                .index(index)
                .expected("a host name without scheme or port, such as `ops.example.com`", name);
        }
    }
    raw.to_vec()
}

/// Addresses and networks.
pub(super) fn networks(section: &Field<'_>, raw: &[String]) -> Vec<IpNet> {
    section.parse_items(raw, "an IP address or a CIDR range, such as `10.0.0.0/8`", parse_network)
}

/// The header in which forward-auth proxies send the client's certificate.
pub(super) fn certificate_header(listener: &Field<'_>, raw: &RawForwardAuth) -> Option<Box<str>> {
    let name = Some(&raw.certificate_header).filter(|name| !name.is_empty())?;
    if !is_header_name(name) {
        let message = format!("invalid header name `{}`", excerpt(name));
        listener.key("forward_auth").key("certificate_header").error_if_decoded(message);
    }
    Some(name.to_ascii_lowercase().into())
}

fn roles(listener: &Field<'_>, raw: &raw::RawAdminListener) -> Vec<CertificateRole> {
    let section = listener.key("roles");
    let count = raw.roles.len();
    if !section.check_len(count, ROLES_MAX) {
        return Vec::new();
    }
    let client_ca = listener.key("tls");
    let client_ca = client_ca.key("client_ca");
    if count > 0 && raw.tls.client_ca.is_empty() && !client_ca.is_reported() {
        section.requires("tls.client_ca");
    }
    let mut roles = Vec::new();
    for (field, one) in section.items(&raw.roles) {
        let san = san(&field.key("san"), &one.san);
        roles.extend(san.map(|san| CertificateRole { san, role: one.role }));
    }
    roles
}

pub(super) fn listener_address(listener: &Field<'_>, text: &str) -> Option<SocketAddr> {
    let field = listener.key("address");
    if field.is_reported() {
        // This is the default, not what was written, so it cannot conflict.
        return None;
    }
    let parsed = text.parse().ok();
    if parsed.is_none() {
        let message = format!("invalid listener address `{}`", excerpt(text));
        let help = if text.eq_ignore_ascii_case(raw::OFF) {
            "`off`, in lower case, disables the `grpc`, `http` or `edge` listener; the `admin` \
             listener serves probes and cannot be disabled"
        } else {
            "write an IP address and a port, such as `127.0.0.1:8000`, or `':8000'` for all \
             interfaces"
        };
        field.error_with_help(message, Some(help));
    }
    parsed
}

pub(super) fn refuse_overlap(
    listener: &Field<'_>,
    address: SocketAddr,
    other: &str,
    taken: SocketAddr,
) {
    if !overlap(address, taken) {
        return;
    }
    let message = format!("address `{address}` conflicts with the `{other}` listener on `{taken}`");
    let is_default = ["grpc", "http"].contains(&other)
        && listener.path().starts_with("listeners.")
        && !listener.document().is_set(&["listeners", other, "address"]);
    let help = if is_default {
        format!(
            "the `{other}` listener is enabled by default; choose another port, or set `{other}: \
             {{address: off}}` under `listeners`"
        )
    } else {
        "give each listener its own port".to_owned()
    };
    listener.key("address").reject(message, help);
}

pub(super) fn socket_path(listener: &Field<'_>, text: &str, base_dir: &Path) -> Option<PathBuf> {
    if text.is_empty() {
        return None;
    }
    let path = base_dir.join(text);
    let bytes = path.as_os_str().len();
    if bytes > SOCKET_PATH_BYTES_MAX {
        let path = path.display();
        let message = format!(
            "the socket path {path} must be at most {SOCKET_PATH_BYTES_MAX} bytes, found {bytes}"
        );
        listener.key("socket").error(message);
    }
    Some(path)
}

fn connection_age(listener: &Field<'_>, raw: &raw::RawListeners) -> ConnectionAge {
    let max = listener.key("max_connection_age").duration(raw.grpc.max_connection_age);
    let grace =
        listener.key("max_connection_age_grace").duration(raw.grpc.max_connection_age_grace);
    let [max, grace] = [max, grace].map(|length| (!length.is_zero()).then_some(length));
    ConnectionAge { max, grace }
}

pub(super) fn listener_tls(listener: &Field<'_>, raw: &RawTls, base_dir: &Path) -> Option<Tls> {
    let section = listener.key("tls");
    let refuse = |key: &str, other: &str| {
        if !section.key(other).is_reported() {
            section.key(key).requires(other);
        }
    };
    for (key, text, other, needed) in
        [("cert", &raw.cert, "key", &raw.key), ("key", &raw.key, "cert", &raw.cert)]
    {
        if !text.is_empty() && needed.is_empty() {
            refuse(key, other);
        }
    }
    if !raw.client_ca.is_empty() && !raw.is_enabled() {
        refuse("client_ca", "cert");
    }
    // Ignoring `certificates` would serve plaintext where TLS is meant.
    if !raw.certificates.is_empty() && !raw.is_enabled() && !section.key("cert").is_reported() {
        section.key("certificates").reject(
            "`certificates` requires a default certificate in `cert` and `key`",
            "move the first entry to `tls.cert` and `tls.key`; `certificates` lists additional \
             ones for SNI",
        );
    }
    let has_sans = !raw.client_sans.is_empty();
    for (key, is_set) in [
        ("client_auth", raw.client_auth == RawClientAuth::Require),
        ("client_sans", has_sans),
        ("client_crl", !raw.client_crl.is_empty()),
    ] {
        if is_set && raw.client_ca.is_empty() {
            refuse(key, "client_ca");
        }
    }
    let names = client_sans(&section, &raw.client_sans);
    let pair = (!raw.cert.is_empty() && !raw.key.is_empty())
        .then(|| KeyPairFiles { cert: base_dir.join(&raw.cert), key: base_dir.join(&raw.key) });
    let managed = raw.acme.as_ref().map(|_| ManagedCert::default());
    if pair.is_none() && managed.is_none() {
        return None;
    }
    let clients = (!raw.client_ca.is_empty()).then(|| ClientCertPolicy {
        ca: base_dir.join(&raw.client_ca),
        crl: (!raw.client_crl.is_empty()).then(|| base_dir.join(&raw.client_crl)),
        auth: match raw.client_auth {
            RawClientAuth::Request => ClientAuth::Request,
            RawClientAuth::Require => ClientAuth::Require,
        },
        names,
    });
    let others = extra_certificates(&section, raw, base_dir);
    let tls = Tls { pair, managed, others, clients };
    if !section.is_offline()
        && let Err(error) = tls.check(Protocol::Either)
    {
        section.key(key_of(&tls, &error)).error(error);
    }
    Some(tls)
}

/// Extra certificates, each validated at its own position.
fn extra_certificates(section: &Field<'_>, raw: &RawTls, base_dir: &Path) -> Vec<KeyPairFiles> {
    let section = section.key("certificates");
    if !section.check_len(raw.certificates.len(), CERTIFICATES_MAX) {
        return Vec::new();
    }
    let pairs = section.items(&raw.certificates).filter_map(|(field, pair)| {
        let pair = KeyPairFiles { cert: base_dir.join(&pair.cert), key: base_dir.join(&pair.key) };
        (field.is_offline() || field.check(pair.load()).is_some()).then_some(pair)
    });
    pairs.collect()
}

fn client_sans(section: &Field<'_>, raw: &[String]) -> Vec<San> {
    let section = section.key("client_sans");
    if !section.check_len(raw.len(), CLIENT_SANS_MAX) {
        return Vec::new();
    }
    section.items(raw).filter_map(|(field, text)| san(&field, text)).collect()
}

fn san(field: &Field<'_>, text: &str) -> Option<San> {
    let name = San::parse(text);
    if name.is_none() {
        field.expected("a DNS name or a URI", text);
    }
    name
}

/// Whether two listeners would take each other's connections.
pub(crate) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let (a, b) = (one.ip().to_canonical(), other.ip().to_canonical());
    let same_ip = a == b || a.is_unspecified() || b.is_unspecified();
    one.port() != 0 && one.port() == other.port() && same_ip
}

/// The configuration key of the invalid file.
pub(super) fn key_of(tls: &Tls, error: &PemError) -> &'static str {
    match &tls.clients {
        Some(clients) if clients.ca == error.path => "client_ca",
        Some(clients) if clients.crl.as_ref() == Some(&error.path) => "client_crl",
        _ if tls.pair.as_ref().is_some_and(|pair| pair.key == error.path) => "key",
        _ => "cert",
    }
}

#[cfg(test)]
#[path = "listeners_tests.rs"]
mod tests;
