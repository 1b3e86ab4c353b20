//! The tables in `tests/httproute/`: their types, and how they are read.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::yaml;

/// The host of a request that names none. It has no port, so that redirects repeat none.
const HOST: &str = "gateway.example";

/// Expected headers: a value, one of several values, or `null` for absent.
pub(super) type Headers = BTreeMap<String, Value>;

/// A configuration, requests, and their expected results.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Table {
    /// Keys of upstreams beside `endpoints`, where a table needs some.
    #[serde(default)]
    pub(super) upstreams: BTreeMap<String, Map<String, Value>>,
    /// The routes, as in `tollgate.yaml`.
    pub(super) routes: Vec<Value>,
    pub(super) requests: Vec<Request>,
}

/// A request and its expected result.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    #[serde(default = "method")]
    pub(super) method: String,
    /// Includes the query.
    pub(super) path: String,
    #[serde(default = "host")]
    pub(super) host: String,
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    /// The upstream it must reach; if unset, it must reach none.
    pub(super) by: Option<String>,
    #[serde(default)]
    pub(super) upstream: ExpectedUpstream,
    #[serde(default = "status")]
    pub(super) status: u16,
    /// Expected response headers.
    #[serde(default)]
    pub(super) answer: Headers,
    /// The expected redirect target.
    pub(super) to: Option<String>,
    /// A path that must time out while this request is still pending.
    pub(super) outlasts: Option<String>,
}

/// The request expected at the upstream: as sent, except for these fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ExpectedUpstream {
    pub(super) path: Option<String>,
    pub(super) host: Option<String>,
    pub(super) headers: Headers,
    /// Headers with which the upstream answers.
    pub(super) gives: HashMap<String, String>,
}

fn method() -> String {
    "GET".to_owned()
}

fn host() -> String {
    HOST.to_owned()
}

const fn status() -> u16 {
    200
}

impl Table {
    /// Reads the file of this name.
    pub(super) fn read(name: &str) -> anyhow::Result<Self> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("httproute");
        let read = || {
            let text = fs::read_to_string(dir.join(name).with_extension("yaml"))?;
            anyhow::Ok(serde_json::from_value(yaml::document(&text)?)?)
        };
        read().with_context(|| format!("{name}.yaml"))
    }

    /// The upstreams that its routes lead to.
    pub(super) fn services(&self) -> BTreeSet<&str> {
        self.routes.iter().filter_map(|route| route["upstream"]["service"].as_str()).collect()
    }
}
