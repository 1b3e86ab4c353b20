//! The user's choices. The written file records them, so that the next import needs no flags.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use tollgate_config::Issue;

use crate::names::is_name;
use crate::node::Node;
use crate::origin::Origin;
use crate::target::parse_base_path;

/// The flags of an import.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Replaces the hosts of the document's servers.
    pub upstream: Option<Upstream>,
    /// Replaces the paths of the document's servers.
    pub base_path: Option<String>,
    /// Providers of the main file, by security scheme.
    pub providers: BTreeMap<String, String>,
    /// The `auth` of operations without security. It is not recorded, because it could open
    /// operations that the document gains later.
    pub unsecured: Option<String>,
}

/// Where the routes forward to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upstream {
    /// An upstream of the main file.
    Named(String),
    /// An endpoint's URL.
    Url(String),
}

/// The flags together with the recorded ones.
pub(crate) struct Settings<'a> {
    /// The API's name, for its upstream and the start of its routes' IDs.
    pub(crate) name: String,
    pub(crate) flags: &'a Options,
    pub(crate) all: Options,
    /// The record of the last import; null if there is none.
    pub(crate) saved: Node,
}

impl Options {
    pub(crate) fn resolve(
        &self,
        saved: Option<&Node>,
        name: String,
    ) -> Result<Settings<'_>, Issue> {
        let mut settings = Settings {
            name,
            flags: self,
            all: self.clone(),
            saved: saved.cloned().unwrap_or_default(),
        };
        let Some(saved) = saved else { return Ok(settings) };
        let invalid = |message: String| {
            saved.error(format!("invalid recorded flag: {message}"), "correct or remove this line")
        };
        let all = &mut settings.all;
        if all.upstream.is_none() {
            all.upstream = saved.str_at("upstream").map(str::parse).transpose().map_err(invalid)?;
        }
        if all.base_path.is_none() {
            let base_path = saved.str_at("base-path").map(parse_base_path);
            all.base_path = base_path.transpose().map_err(invalid)?;
        }
        for (scheme, provider) in saved.get("provider").map_or(&[][..], Node::entries) {
            let provider = provider.as_str().to_owned();
            all.providers.entry(scheme.as_str().to_owned()).or_insert(provider);
        }
        if let Some(name) = saved.str_at("name").filter(|name| is_name(name)) {
            name.clone_into(&mut settings.name);
        }
        Ok(settings)
    }
}

impl Settings<'_> {
    /// The settings as the file records them.
    pub(crate) fn to_node(&self) -> Node {
        let Options { upstream, base_path, providers, .. } = &self.all;
        let named = providers.iter().map(|(scheme, name)| (&**scheme, Some(Node::text(name))));
        Node::map([
            ("name", Some(Node::text(&self.name))),
            ("upstream", upstream.as_ref().map(|upstream| Node::text(&upstream.to_string()))),
            ("base-path", base_path.as_deref().map(Node::text)),
            ("provider", (!providers.is_empty()).then(|| Node::map(named))),
        ])
    }
}

impl FromStr for Upstream {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // `10.0.0.7` and `api.example.com` are valid names, but are meant as hosts.
        if is_name(text) && !text.contains('.') {
            return Ok(Self::Named(text.to_owned()));
        }
        match Origin::split(text) {
            Some((origin, "" | "/")) => Ok(Self::Url(origin.to_string())),
            Some(_) => Err("the URL cannot have a path; set that with `--base-path`".to_owned()),
            None => Err("expected a URL such as `http://127.0.0.1:3000`, or the name of an \
                         upstream in tollgate.yaml, without dots"
                .to_owned()),
        }
    }
}

impl fmt::Display for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Named(text) | Self::Url(text)) = self;
        f.write_str(text)
    }
}
