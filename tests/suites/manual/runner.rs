//! Runs a documentation page from top to bottom: writes its configuration, runs its commands, and
//! substitutes printed values for placeholders. Addresses are mapped to free local ports.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value, json};
use tempfile::TempDir;
use tollgate_tests::certificates::{SanType, TestCa};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::issuer::Issuer;
use tollgate_tests::terminal::Terminal;
use tollgate_tests::upstream::Upstream;

use super::blocks::Block;
use crate::yaml;

/// Files that the pages assume: keys exported by other software.
const FILES: [(&str, &str); 2] = [
    ("keys.csv", "key,client\nkCsvCsvCsvCsvCsvCsv1,acme\n"),
    (
        "kong.yaml",
        "_format_version: '3.0'
consumers:
- {username: bolt, keyauth_credentials: [{key: kKongKongKongKongKo1}]}
",
    ),
];

/// Where a node listens if the page does not say it.
const LISTENERS: [(&str, &str); 3] =
    [("decide", "127.0.0.1:8081"), ("http", "127.0.0.1:8080"), ("admin", "127.0.0.1:6070")];

const DAEMON_COMMANDS: [&str; 2] = ["tollgate serve", "tollgate edge"];

/// The issuer and upstream that the pages assume.
pub(super) struct Dependencies {
    issuer: Issuer,
    upstream: Upstream,
}

impl Dependencies {
    pub(super) async fn start() -> anyhow::Result<Self> {
        Ok(Self { issuer: Issuer::new("docs")?, upstream: Upstream::start().await? })
    }
}

/// Runs one page.
pub(super) struct PageRunner<'a> {
    deps: &'a Dependencies,
    config: Map<String, Value>,
    /// What the page calls the file.
    file: String,
    /// Reset whenever the configuration changes.
    session: Option<Session>,
}

/// A terminal in a folder with the files of the page.
struct Session {
    terminal: Terminal,
    /// Placeholders in commands, and their values.
    substitutions: BTreeMap<&'static str, String>,
    ports: Ports,
    _dir: TempDir,
}

/// Maps documented ports to real ones.
#[derive(Default)]
struct Ports {
    used: BTreeMap<u16, SocketAddr>,
    held: Vec<HeldPort>,
}

impl<'a> PageRunner<'a> {
    pub(super) fn new(deps: &'a Dependencies) -> Self {
        Self { deps, config: Map::new(), file: "tollgate.yaml".into(), session: None }
    }

    /// Does what a block says.
    pub(super) async fn run_block(&mut self, block: &Block) -> anyhow::Result<()> {
        if block.is_configuration() && !block.is_limit_file() {
            return self.write(&block.text);
        }
        let commands = block.commands();
        if commands.is_empty() {
            return Ok(());
        }
        let session = match &mut self.session {
            Some(session) => session,
            empty => {
                let mut session = Session::open(self.deps, &self.config, &self.file)?;
                if !DAEMON_COMMANDS.iter().any(|command| block.text.contains(command)) {
                    session.run(&format!("tollgate serve --config {}", self.file)).await?;
                }
                empty.insert(session)
            }
        };
        for command in commands {
            let printed = session.run(&command.text).await?;
            if let Some(line) = command.first_missing(&printed) {
                bail!("`{}` does not print `{line}` but\n{printed}", command.text);
            }
        }
        Ok(())
    }

    /// Adds sections to the configuration; a repeated section starts a new one.
    fn write(&mut self, text: &str) -> anyhow::Result<()> {
        let Value::Object(sections) = yaml::document(text)? else { bail!("no sections") };
        if sections.keys().any(|section| self.config.contains_key(section)) {
            self.config.clear();
        }
        self.config.extend(sections);
        let name = text.strip_prefix("# ").and_then(|text| text.split([',', '\n']).next());
        if let Some(name) = name.filter(|name| name.ends_with(".yaml")) {
            name.clone_into(&mut self.file);
        }
        self.session = None;
        Ok(())
    }
}

impl Session {
    fn open(
        deps: &Dependencies,
        sections: &Map<String, Value>,
        file: &str,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut ports = Ports::default();
        let upstream = deps.upstream.address();
        ports.used.insert(upstream.port(), upstream);
        let config = ports.remap(&with_defaults(deps, sections)?.to_string())?;
        write_referenced_files(dir.path(), &config)?;
        for (name, text) in FILES.into_iter().chain([(file, &*config)]) {
            fs::write(dir.path().join(name), text)?;
        }
        let claims = json!({
            "iss": "https://idp.example.com", "roles": ["writer"], "scope": "orders",
        });
        let substitutions = BTreeMap::from([
            ("$TOKEN", deps.issuer.token("ann", &claims)?),
            ("/tmp/tollgate-0/admin.sock", "admin.sock".into()),
        ]);
        Ok(Self { terminal: Terminal::open(dir.path())?, substitutions, ports, _dir: dir })
    }

    /// Runs a command; a daemon is left running once it is ready.
    async fn run(&mut self, command: &str) -> anyhow::Result<String> {
        let mut command = self.ports.remap(command)?;
        for (written, actual) in &self.substitutions {
            command = command.replace(written, actual);
        }
        let stays = DAEMON_COMMANDS.iter().any(|stays| command.starts_with(stays));
        let printed = if stays && !command.ends_with('&') {
            self.terminal.start(&command)?;
            self.terminal.run("tollgate status --wait --timeout 15s").await?
        } else {
            self.terminal.run(&command).await?
        };
        for line in printed.lines() {
            if line.starts_with("tg_") {
                self.substitutions.extend([("tg_…", line.to_owned()), ("$KEY", line.to_owned())]);
            }
            let response: Value = serde_json::from_str(line).unwrap_or_default();
            if let Some(reservation) = response.get("reservation").and_then(Value::as_str) {
                self.substitutions.insert("RESERVATION", reservation.to_owned());
            }
        }
        Ok(printed)
    }
}

impl Ports {
    /// Rewrites each `HOST:PORT` to a local address.
    fn remap(&mut self, text: &str) -> anyhow::Result<String> {
        let mut rewritten = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once(':') {
            rewritten.push_str(before);
            let is_outside = |letter: char| !(letter.is_alphanumeric() || ".:[]".contains(letter));
            let host = rewritten.rsplit(is_outside).next().unwrap_or_default();
            let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
            let (is_host, start) =
                (host == "localhost" || address.is_ok(), rewritten.len() - host.len());
            let digits = after.find(|letter: char| !letter.is_ascii_digit());
            let (port, next) = after.split_at(digits.unwrap_or(after.len()));
            match port.parse() {
                Ok(port) if is_host => {
                    rewritten.truncate(start);
                    rewritten.push_str(&self.mapped(port)?.to_string());
                }
                _ => rewritten.extend([":", port]),
            }
            rest = next;
        }
        Ok(rewritten + rest)
    }

    fn mapped(&mut self, port: u16) -> anyhow::Result<SocketAddr> {
        if let Some(address) = self.used.get(&port) {
            return Ok(*address);
        }
        let held = HeldPort::any()?;
        let address = held.address()?;
        self.held.push(held);
        self.used.insert(port, address);
        Ok(address)
    }
}

/// Fills in default addresses, and the test's issuer and upstream.
fn with_defaults(deps: &Dependencies, sections: &Map<String, Value>) -> anyhow::Result<Value> {
    let mut config = Value::Object(sections.clone());
    for (listener, address) in LISTENERS {
        let written = &mut config["listeners"][listener]["address"];
        if written.is_null() {
            *written = json!(address);
        }
    }
    for upstream in entries(&mut config, "upstreams") {
        upstream["endpoints"] = json!([deps.upstream.address()]);
    }
    for provider in entries(&mut config, "providers") {
        if let Some(jwt) = provider.get_mut("jwt") {
            jwt["keys"] = json!({"inline": deps.issuer.keys()?.to_string()});
        }
    }
    Ok(config)
}

fn entries<'a>(config: &'a mut Value, section: &str) -> impl Iterator<Item = &'a mut Value> {
    let section = config.get_mut(section).and_then(Value::as_object_mut);
    section.into_iter().flat_map(|entries| entries.values_mut())
}

/// Writes the certificates, keys and secrets that a configuration names.
pub(super) fn write_referenced_files(dir: &Path, config: &str) -> anyhow::Result<()> {
    let authority = TestCa::new()?;
    let here = SanType::IpAddress(IpAddr::from([127, 0, 0, 1]));
    let issued = authority.issue_as(&[here], "docs", false)?;
    let is_outside = |letter: char| !(letter.is_ascii_alphanumeric() || ".-_".contains(letter));
    for name in config.split(is_outside) {
        let text = match name.rsplit_once('.') {
            Some((_, "crt")) => format!("{}{}", issued.cert, authority.pem()),
            Some((_, "key")) => issued.key.clone(),
            _ => continue,
        };
        fs::write(dir.join(name), text)?;
    }
    for named in config.split("${file:").skip(1) {
        let (name, _) = named.split_once('}').context("`${file:` without an end")?;
        ensure!(!name.contains('/'), "{name} is not beside the configuration");
        fs::write(dir.join(name), "5e".repeat(32))?;
    }
    Ok(())
}
