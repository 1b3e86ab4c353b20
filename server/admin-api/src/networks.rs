//! Networks whose block would deny an operator's own callers, for the command line and the node.

use std::sync::LazyLock;

use ipnet::IpNet;
pub use tollgate_auth::parse_network;

/// Private (RFC 1918, 4193), shared (RFC 6598), loopback and link-local addresses. Container
/// networks also use those for benchmarks (RFC 2544).
static PRIVATE: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    let all = "10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.168.0.0/16 \
               198.18.0.0/15 ::1 fc00::/7 fe80::/10";
    all.split(' ').filter_map(parse_network).collect()
});

/// Whether a network has addresses that only internal callers and load balancers use.
pub fn is_private(network: &IpNet) -> bool {
    PRIVATE.iter().any(|private| private.contains(network) || network.contains(private))
}

/// Whether a network is larger than one organization's. So is each whose prefix length has lost its
/// last digit.
pub fn is_huge(network: &IpNet) -> bool {
    network.prefix_len() < if network.addr().is_ipv4() { 8 } else { 16 }
}
