//! The configuration files and certificates of a cluster's nodes.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use crate::certificates::{IssuedCert, SanType, TestCa};
use crate::cluster::{ClusterOptions, NAMES, SECRET, SPARES, TLS_KEY};
use crate::cluster_node::config_file;
use crate::held_port::HeldPort;
use crate::network::LinkEndpoint;

/// Timers for nodes behind simulated links: the extra hop can exceed the defaults on a busy
/// machine. The options' keys may override them.
const LINKED_TIMERS: &str = "  heartbeat_interval: 60ms\n  election_timeout: 300ms\n";

/// Unless the options' keys say how to store, a node that starts again is a new and empty member.
const NO_STORAGE: &str = "  data_dir: \"off\"\n";

const SECRET_FILE: &str = "cluster.secret";
const LIMITS_FILE: &str = "limits.yaml";

/// Writes the files of all nodes, and returns their ports and the ends of their links.
pub(crate) fn write_files(
    dir: &Path,
    options: &ClusterOptions<'_>,
) -> anyhow::Result<(Vec<HeldPort>, Vec<LinkEndpoint>)> {
    let ClusterOptions { keys, limits, sections, listeners, decide_keys, has_links, .. } = *options;
    fs::write(dir.join(SECRET_FILE), SECRET)?;
    fs::write(dir.join(LIMITS_FILE), limits)?;
    let (mut members, mut own, mut held, mut endpoints) = (vec![], vec![], vec![], vec![]);
    for name in NAMES.into_iter().chain(SPARES.into_iter().filter(|_| options.has_spares)) {
        let port = HeldPort::any()?;
        let listen_addr = port.address()?;
        held.push(port);
        let mut address = listen_addr;
        if has_links {
            let proxy = std::net::TcpListener::bind(("127.0.0.1", 0))?;
            address = proxy.local_addr()?;
            endpoints.push(LinkEndpoint { name, listen_addr, proxy });
        }
        own.push((name, listen_addr));
        members.push(format!("    {name}: {{address: \"{address}\"}}\n"));
    }
    let has_timers = !has_links || keys.contains("election_timeout:");
    let timers = if has_timers { "" } else { LINKED_TIMERS };
    let has_storage = keys.contains("data_dir:") || keys.contains("durability:");
    let storage = if has_storage { "" } else { NO_STORAGE };
    let http_keys = options.http_keys;
    let workers = options.workers.max(1);
    for (index, (name, listen_addr)) in own.into_iter().enumerate() {
        let mut more = String::new();
        if let Some(ca) = options.ca {
            install_cert(dir, name, &issue(ca)?, &ca.pem())?;
            more = format!("{TLS_KEY}{{cert: {name}.crt, key: {name}.key, ca: {name}.ca}}\n");
        }
        if options.has_spares {
            more.push_str(&format!("  replicas: 3\n  zone: zone-{}\n", index % NAMES.len()));
        }
        // Callers keep calling a node that is down, and must not reach another test's node.
        let ports = [HeldPort::any()?, HeldPort::any()?];
        let (decide, http) = (ports[0].address()?, ports[1].address()?);
        held.extend(ports);
        let listed = if index < NAMES.len() { NAMES.len() } else { members.len() };
        let members = members[..listed].concat();
        let config = format!(
            "node: {{workers: {workers}, shutdown_delay: 0s}}\n\
             listeners:\n  grpc: {{address: \"{decide}\"{decide_keys}}}\n  http: {{address: \"{http}\"{http_keys}}}\n  \
             admin: {{address: \"127.0.0.1:0\"}}\n{listeners}\
             cluster:\n  secret: \"${{file:{SECRET_FILE}}}\"\n  listen: \"{listen_addr}\"\n{more}{timers}{storage}{keys}  members:\n{members}\
             ratelimit_files: [\"{LIMITS_FILE}\"]\ntelemetry: {{log_format: json}}\n{sections}\n"
        );
        fs::write(config_file(dir, name), config)?;
    }
    Ok((held, endpoints))
}

/// A certificate for a node of this machine.
///
/// # Errors
/// When it cannot be made.
pub fn issue(ca: &TestCa) -> anyhow::Result<IssuedCert> {
    ca.issue_as(&[SanType::IpAddress(Ipv4Addr::LOCALHOST.into())], "node", false)
}

/// Writes the files of `cluster.tls`. One file after another, as people do.
pub(crate) fn install_cert(
    dir: &Path,
    name: &str,
    issued: &IssuedCert,
    trusted: &str,
) -> anyhow::Result<()> {
    for (kind, text) in [("ca", trusted), ("key", &issued.key), ("crt", &issued.cert)] {
        fs::write(dir.join(format!("{name}.{kind}")), text)?;
    }
    Ok(())
}
