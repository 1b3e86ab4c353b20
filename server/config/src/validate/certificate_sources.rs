//! Warns of certificate providers to which no listener can report a certificate.

use std::net::IpAddr;

use ipnet::IpNet;

use super::Field;
use crate::raw::{RawCertificateSource, RawConfig};

/// `has_only_edge` says that the file is not written for another proxy. These are no errors, because
/// a standalone edge with a file of its own may ask this node.
pub(super) fn warn_of_missing(root: &Field<'_>, raw: &RawConfig, has_only_edge: bool) {
    let edge = &raw.listeners.edge;
    let mut all_tls = edge.additional_addresses.iter().map(|it| &it.tls).chain([&edge.tls]);
    let edge_has_ca = all_tls.any(|tls| !tls.client_ca.is_empty());
    let grpc = &raw.listeners.grpc;
    let has_grpc = grpc.address != "off" || !grpc.socket.is_empty() || !raw.agent.nodes.is_empty();
    // Only the edge and Envoy report the certificate of a connection.
    let sees_connections = edge_has_ca || has_grpc && !has_only_edge;
    let forward_auth = [&raw.listeners.http.forward_auth, &raw.agent.http.forward_auth];
    let has_header = forward_auth.iter().any(|it| !it.certificate_header.is_empty());
    let section = root.key("providers");
    for (name, provider) in &raw.providers {
        let Some(certificate) = &provider.certificate else { continue };
        let provider = section.key(name);
        let field = provider.key("certificate");
        match certificate.from {
            RawCertificateSource::ForwardAuth if !has_header => field.key("from").warn(
                "forward-auth proxies have no header in which to send the certificate",
                "set `listeners.http.forward_auth.certificate_header`",
            ),
            RawCertificateSource::Connection if !sees_connections => field.warn(
                format!(
                    "provider `{name}` can accept no client, because no listener asks clients for \
                     a certificate"
                ),
                "set `listeners.edge.tls.client_ca`, or set `from` if a proxy ends TLS",
            ),
            RawCertificateSource::Xfcc | RawCertificateSource::ClientCert
                if !sees_connections && are_all_names(&certificate.proxies) =>
            {
                field.key("proxies").warn(
                    "`proxies` has only names of certificates, but no listener asks for one",
                    "set `listeners.edge.tls.client_ca`, or list the proxies' addresses",
                );
            }
            _ => {}
        }
    }
}

fn are_all_names(proxies: &[String]) -> bool {
    let is_address = |it: &String| it.parse::<IpAddr>().is_ok() || it.parse::<IpNet>().is_ok();
    !proxies.is_empty() && !proxies.iter().any(is_address)
}
