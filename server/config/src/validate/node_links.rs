//! Protects the calls of a standalone edge or an agent to its nodes, which carry its own token and
//! the credentials of its clients.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use tollgate_edge::UpstreamTls;

use super::Field;
use super::endpoints::Endpoints;
use crate::Cluster;
use crate::exposure::is_local;

/// TLS that proves the secret of `cluster` to its members' gRPC listeners.
pub(super) fn secret_tls(field: &Field<'_>, cluster: &Cluster) -> Option<UpstreamTls> {
    let tls = field.check(cluster.secret_tls())?;
    let mut hasher = DefaultHasher::new();
    tls.name.hash(&mut hasher);
    Some(UpstreamTls { config: tls.client, name: Some(tls.name), fingerprint: hasher.finish() })
}

/// The credentials that an edge or an agent can present to its nodes.
pub(super) struct Credentials<'a> {
    /// The result of [`secret_tls`], if the file has a cluster.
    pub(super) secret_tls: Option<&'a UpstreamTls>,
    pub(super) has_token: bool,
}

/// The TLS of calls to `nodes` that have no `tls` of their own. Refuses plaintext to another machine,
/// unless `list` asks for it. `tls_key` is the key that would turn TLS on.
pub(super) fn default_tls(
    list: &Field<'_>,
    nodes: &Endpoints,
    credentials: &Credentials<'_>,
    tls_key: &str,
) -> Option<UpstreamTls> {
    // Without a token, an edge derives its credential from the secret, which no plaintext may carry.
    if nodes.asks_for_plaintext && credentials.has_token {
        return None;
    }
    if let Some(secret_tls) = credentials.secret_tls {
        return Some(secret_tls.clone());
    }
    // A file that is read offline calls nobody, and an invalid cluster has its own error.
    if nodes.asks_for_plaintext || list.is_offline() || list.section("cluster").has_errors() {
        return None;
    }
    let remote = nodes.addresses.iter().find(|address| !is_local(address))?;
    list.reject(
        format!(
            "calls to the node at `{remote}` would send tokens and API keys over the network \
             unencrypted"
        ),
        format!(
            "if the nodes have `listeners.grpc.tls`, add `{tls_key}: {{ca: ca.crt}}`; if the \
             network is private or a service mesh encrypts it, write each address as \
             `http://{remote}`"
        ),
    );
    None
}

#[cfg(test)]
mod tests {
    use crate::validate::testing::parse_in;

    const CLUSTER: &str = "cluster: {secret: '${file:secret}', members: \
                           {a: {address: 'localhost:1'}, b: {address: 'localhost:2'}, \
                           c: {address: 'localhost:3'}}}";

    /// Whether an agent and an edge with this node, and a token or none, call it by TLS.
    fn uses_tls(node: &str, has_token: bool, rest: &str) -> [Option<bool>; 2] {
        let token = if has_token { "${file:secret}" } else { "" };
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("secret"), "0123456789abcdef0123456789abcdef").unwrap();
        let read = |text: String| parse_in(&format!("{text}\n{rest}"), dir.path()).ok();
        let agent = read(format!("agent: {{nodes: ['{node}'], token: '{token}'}}"));
        let edge = read(format!(
            "listeners: {{edge: {{address: ':8000', decision_service: nodes, decision_token: \
             '{token}'}}}}\nupstreams: {{nodes: {{endpoints: ['{node}'], protocol: http2}}}}"
        ));
        [
            agent.map(|it| it.agent.nodes.tls.is_some()),
            edge.map(|it| it.authorization.table.decided_by.as_ref().unwrap().tls.is_some()),
        ]
    }

    #[test]
    fn remote_plaintext_must_be_asked_for() {
        assert_eq!(uses_tls("node:8081", true, ""), [None; 2]);
        assert_eq!(uses_tls("http://node:8081", true, ""), [Some(false); 2]);
        assert_eq!(uses_tls("127.0.0.1:8081", true, ""), [Some(false); 2]);
    }

    #[test]
    fn cluster_secret_encrypts_the_calls() {
        assert_eq!(uses_tls("node:8081", true, CLUSTER), [Some(true); 2]);
        assert_eq!(uses_tls("http://node:8081", false, CLUSTER), [Some(true); 2]);
        assert_eq!(uses_tls("http://node:8081", true, CLUSTER), [Some(false); 2]);
    }
}
