//! Renders a test node's configuration.

use crate::startup::Addresses;

/// The folder with the ratelimit files, beside the configuration.
pub(crate) const LIMITS_DIR: &str = "limits";

/// The configuration apart from the addresses.
#[derive(Debug, Clone)]
pub(crate) struct NodeConfig {
    pub(crate) workers: usize,
    /// How long the node keeps serving after SIGTERM.
    pub(crate) shutdown_delay: String,
    /// More keys of `node`, each with a comma before it.
    pub(crate) node: String,
    /// More keys of the listeners, each with a comma before it.
    pub(crate) decide: String,
    pub(crate) http: String,
    pub(crate) admin: String,
    /// Keys of the edge's listener, each with a comma before it; nothing: there is no edge.
    pub(crate) edge: Option<String>,
    /// The arguments of each `ulimit` that bounds the process.
    pub(crate) ulimits: Vec<String>,
    /// Environment variables.
    pub(crate) variables: Vec<(String, String)>,
    /// Keys of `telemetry` that a test adds, each after a comma.
    pub(crate) telemetry: String,
    /// Sections that a test adds, as they stand in the file.
    pub(crate) sections: String,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            workers: 2,
            shutdown_delay: "0s".to_owned(),
            node: String::new(),
            decide: String::new(),
            http: String::new(),
            admin: String::new(),
            edge: None,
            ulimits: Vec::new(),
            variables: Vec::new(),
            telemetry: String::new(),
            sections: String::new(),
        }
    }
}

impl NodeConfig {
    /// The configuration's text.
    pub(crate) fn render(&self, Addresses { decide, http, admin }: Addresses) -> String {
        let NodeConfig { workers, shutdown_delay, decide: of_decide, http: of_http, .. } = self;
        let NodeConfig { telemetry, sections, node, admin: of_admin, .. } = self;
        let edge = self.edge.as_ref();
        let edge = edge.map(|keys| format!("  edge: {{address: \"127.0.0.1:0\"{keys}}}\n"));
        let edge = edge.unwrap_or_default();
        format!(
            r#"node: {{workers: {workers}, shutdown_delay: {shutdown_delay}{node}}}
listeners:
  grpc: {{address: "{decide}"{of_decide}}}
  http: {{address: "{http}"{of_http}}}
  admin: {{address: "{admin}"{of_admin}}}
{edge}ratelimit_files: ["{LIMITS_DIR}"]
telemetry: {{log_format: json{telemetry}}}
{sections}"#
        )
    }
}
