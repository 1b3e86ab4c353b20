//! Describes a single node before it is started.

use crate::node_config::NodeConfig;

/// Configures a node; see [`Tollgate::builder`](crate::tollgate::Tollgate::builder).
#[derive(Debug, Clone)]
pub struct Builder {
    pub(crate) settings: NodeConfig,
    pub(crate) limits: Vec<(String, String)>,
    /// Files beside the configuration.
    pub(crate) files: Vec<(String, String)>,
}

impl Builder {
    /// Adds a ratelimit file.
    #[must_use]
    pub fn limits(mut self, file: &str, yaml: &str) -> Self {
        self.limits.push((file.to_owned(), yaml.to_owned()));
        self
    }

    /// Sets the number of decision cores; 2 by default.
    #[must_use]
    pub fn workers(mut self, workers: usize) -> Self {
        self.settings.workers = workers;
        self
    }

    /// Puts a file beside the configuration.
    #[must_use]
    pub fn file(mut self, name: &str, text: &str) -> Self {
        self.files.push((name.to_owned(), text.to_owned()));
        self
    }

    /// Sets how long the node keeps serving after SIGTERM; zero by default.
    #[must_use]
    pub fn shutdown_delay(mut self, length: &str) -> Self {
        self.settings.shutdown_delay = length.to_owned();
        self
    }

    /// Adds keys to the section `node`, as they stand in a flow mapping.
    #[must_use]
    pub fn node(mut self, keys: &str) -> Self {
        self.settings.node.push_str(&format!(", {keys}"));
        self
    }

    /// Adds keys to the decide listener, as they stand in a flow mapping.
    #[must_use]
    pub fn decide(mut self, keys: &str) -> Self {
        self.settings.decide.push_str(&format!(", {keys}"));
        self
    }

    /// Adds keys to the http listener, likewise.
    #[must_use]
    pub fn http(mut self, keys: &str) -> Self {
        self.settings.http.push_str(&format!(", {keys}"));
        self
    }

    /// Adds keys to the operators' listener, likewise.
    #[must_use]
    pub fn admin(mut self, keys: &str) -> Self {
        self.settings.admin.push_str(&format!(", {keys}"));
        self
    }

    /// Adds an edge listener with these further keys. `edge_addr` returns its address.
    #[must_use]
    pub fn edge(mut self, keys: &str) -> Self {
        let keys = if keys.is_empty() { String::new() } else { format!(", {keys}") };
        self.settings.edge = Some(keys);
        self
    }

    /// Bounds the files that the process may open, beyond what it could raise itself.
    #[must_use]
    pub fn open_files(mut self, most: usize) -> Self {
        self.settings.ulimits.push(format!("-n {most}"));
        self
    }

    /// Tells the process that it has this much memory. Linux does not enforce that, so a test must
    /// check the peak.
    #[must_use]
    pub fn memory(mut self, bytes: u64) -> Self {
        self.settings.ulimits.push(format!("-m {}", bytes >> 10));
        self
    }

    /// Adds sections to the configuration, as they stand in the file.
    #[must_use]
    pub fn sections(mut self, yaml: &str) -> Self {
        self.settings.sections.push_str(yaml);
        self.settings.sections.push('\n');
        self
    }

    /// Adds keys to `telemetry`, as they stand between braces: `statsd: {…}`.
    #[must_use]
    pub fn telemetry(mut self, yaml: &str) -> Self {
        self.settings.telemetry.push_str(", ");
        self.settings.telemetry.push_str(yaml);
        self
    }

    /// Sets a variable of its otherwise empty environment.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.settings.variables.push((name.to_owned(), value.to_owned()));
        self
    }
}
