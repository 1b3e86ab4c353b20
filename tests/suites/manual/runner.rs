//! Runs a documentation page from top to bottom: writes its configuration, runs its commands, and
//! substitutes printed values for placeholders. Addresses are mapped to free local ports.
//!
//! Commands get no wait, retry or flag that the page does not print.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value, json};
use tempfile::TempDir;
use tollgate_tests::binary;
use tollgate_tests::certificates::{SanType, TestCa};
use tollgate_tests::issuer::Issuer;
use tollgate_tests::terminal::Terminal;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::blocks::{Block, Command, Kind};
use super::ports::Ports;
use crate::yaml;

/// The timeout for a reload, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Where a node listens if the page does not say it.
const LISTENERS: [(&str, &str); 3] =
    [("grpc", "127.0.0.1:8081"), ("http", "127.0.0.1:8080"), ("admin", "127.0.0.1:6070")];

const SERVE: &str = "tollgate serve";

/// The commands that need no node.
const OFFLINE: [&str; 3] = ["tollgate test", "tollgate replay", "tollgate explain --config"];

const TESTS_FILE: &str = "tollgate.test.yaml";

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
    /// The file's name on the page.
    file: String,
    /// The page's earlier files, by name, for examples with several processes.
    earlier: BTreeMap<String, Map<String, Value>>,
    /// The page's latest tests.
    tests: String,
    /// Ends with a new configuration, and when the page starts another node.
    session: Option<Session>,
}

/// A terminal in a directory with the files of the page.
struct Session {
    terminal: Terminal,
    /// Placeholders in commands, and their values.
    substitutions: BTreeMap<&'static str, String>,
    ports: Ports,
    has_node: bool,
    /// The edits of the running node's file.
    edits: u64,
    dir: TempDir,
}

impl<'a> PageRunner<'a> {
    pub(super) fn new(deps: &'a Dependencies) -> Self {
        Self {
            deps,
            config: Map::new(),
            file: "tollgate.yaml".into(),
            earlier: BTreeMap::new(),
            tests: String::new(),
            session: None,
        }
    }

    /// Does what a reader does with these blocks.
    pub(super) async fn run(mut self, blocks: impl Iterator<Item = &Block>) -> anyhow::Result<()> {
        let mut at = "";
        for block in blocks {
            at = &block.at;
            self.run_block(block).await.context(at.to_owned())?;
        }
        self.verify_edits().await.context(at.to_owned())
    }

    async fn run_block(&mut self, block: &Block) -> anyhow::Result<()> {
        if matches!(block.kind, Kind::Configuration | Kind::Edit) {
            self.verify_edits().await?;
        }
        match block.kind {
            Kind::Configuration => self.replace(&block.text),
            Kind::Edit => self.edit(&block.text),
            Kind::Tests => self.run_tests(&block.text),
            Kind::Commands => self.run_commands(block).await,
            Kind::LimitFile | Kind::Skipped | Kind::Unknown => Ok(()),
        }
    }

    fn replace(&mut self, text: &str) -> anyhow::Result<()> {
        let previous = std::mem::replace(&mut self.config, sections(text)?);
        self.earlier.insert(self.file.clone(), previous);
        let name = text.strip_prefix("# ").and_then(|text| text.lines().next());
        name.unwrap_or("tollgate.yaml").clone_into(&mut self.file);
        self.earlier.remove(&self.file);
        self.session = None;
        Ok(())
    }

    /// Replaces sections.
    fn edit(&mut self, text: &str) -> anyhow::Result<()> {
        self.config.extend(sections(text)?);
        // Without a node, the page's tests load the result.
        let Some(session) = &mut self.session else { return Ok(()) };
        session.edits += 1;
        session.write_config(self.deps, &self.config, &self.file)
    }

    /// Runs tests on the configuration as the page has it, and keeps them for its commands.
    fn run_tests(&mut self, text: &str) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("tollgate.yaml"), serde_json::to_string(&self.config)?)?;
        fs::write(dir.path().join(TESTS_FILE), text)?;
        let output = binary::command()?.current_dir(&dir).arg("test").output()?;
        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
        text.clone_into(&mut self.tests);
        Ok(())
    }

    /// Checks that the node has accepted each edit. The commands that rely on it have already run.
    async fn verify_edits(&mut self) -> anyhow::Result<()> {
        let Some(session) = self.session.as_mut().filter(|it| it.edits > 0) else { return Ok(()) };
        wait::until("the reload", TIMEOUT, async || match session.loaded_config().await {
            Ok(now) if now["loads_ok"].as_u64() > Some(session.edits) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await
    }

    async fn run_commands(&mut self, block: &Block) -> anyhow::Result<()> {
        let starts_node = block.text.contains(SERVE);
        let session = match self.session.take().filter(|it| !(starts_node && it.has_node)) {
            Some(session) => self.session.insert(session),
            None => {
                let mut session = Session::open(self.deps, &self.config, &self.file)?;
                for (file, sections) in &self.earlier {
                    session.write_config(self.deps, sections, file)?;
                }
                self.session.insert(session)
            }
        };
        if !self.tests.is_empty() {
            fs::write(session.dir.path().join(TESTS_FILE), &self.tests)?;
        }
        // Some pages are about a node that already runs.
        let is_offline = OFFLINE.iter().any(|command| block.text.contains(command));
        let calls_node = block.text.contains("tollgate ") && (starts_node || !is_offline);
        if calls_node && !starts_node && !session.has_node {
            session.terminal.start(&format!("{SERVE} --config {}", self.file))?;
        }
        session.has_node |= calls_node;
        let mut commands = block.commands();
        // A node in the foreground keeps its terminal, so the reader takes another for the next block.
        let foreground = commands.pop_if(|it| it.text.starts_with(SERVE) && !it.text.contains('&'));
        for mut command in commands {
            if block.written_config().is_some() {
                // The default port may be taken.
                let listeners = "listeners:\n  admin: {address: \":6070\"}\n";
                command.text = command.text.replace("listeners:\n", listeners);
            }
            let printed = session.run(&command).await?;
            if let Some(line) = command.first_missing(&printed) {
                bail!("`{}` does not print `{line}` but\n{printed}", command.text);
            }
        }
        foreground.map_or(Ok(()), |serve| session.terminal.start(&serve.text))
    }
}

impl Session {
    fn open(
        deps: &Dependencies,
        sections: &Map<String, Value>,
        file: &str,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        write_referenced_files(dir.path(), &serde_json::to_string(sections)?)?;
        let token = deps.issuer.token("ann", &json!({"iss": "https://idp.example.com"}))?;
        let mut session = Self {
            terminal: Terminal::open(dir.path())?,
            substitutions: BTreeMap::from([("$TOKEN", token)]),
            ports: Ports::new(deps.upstream.address()),
            has_node: false,
            edits: 0,
            dir,
        };
        session.write_config(deps, sections, file)?;
        Ok(session)
    }

    fn write_config(
        &mut self,
        deps: &Dependencies,
        sections: &Map<String, Value>,
        file: &str,
    ) -> anyhow::Result<()> {
        let config = self.ports.remap(&with_defaults(deps, sections)?.to_string())?;
        // A node that read a half-written file could load it as an empty configuration.
        let draft = self.dir.path().join("draft");
        fs::write(&draft, config)?;
        Ok(fs::rename(draft, self.dir.path().join(file))?)
    }

    async fn loaded_config(&mut self) -> anyhow::Result<Value> {
        let status: Value =
            serde_json::from_str(&self.terminal.run("tollgate status -o json").await?)?;
        Ok(status["config"].clone())
    }

    async fn run(&mut self, command: &Command<'_>) -> anyhow::Result<String> {
        let mut text = self.ports.remap(&command.text)?;
        for (written, actual) in &self.substitutions {
            text = text.replace(written, actual);
        }
        let is_unchecked = command.expected.is_empty() && !text.starts_with("curl -f");
        ensure!(!(text.starts_with("curl ") && is_unchecked), "`{text}` needs `-f` or its output");
        let printed = self.terminal.run(&text).await?;
        for line in printed.lines() {
            let first = line.split(' ').next().unwrap_or_default();
            if first.len() == 32 && first.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                self.substitutions.insert("COUNTER_KEY", first.to_owned());
            }
            let response: Value = serde_json::from_str(line).unwrap_or_default();
            if let Some(reservation) = response.get("reservation").and_then(Value::as_str) {
                self.substitutions.insert("RESERVATION", reservation.to_owned());
            }
        }
        Ok(printed)
    }
}

fn sections(text: &str) -> anyhow::Result<Map<String, Value>> {
    let Value::Object(sections) = yaml::document(text)? else { bail!("no sections") };
    Ok(sections)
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
    if sections.contains_key("upstreams") && !sections.contains_key("listeners") {
        config["listeners"]["edge"] = json!({"address": "127.0.0.1:8000"});
    }
    let nodes = config.pointer("/listeners/edge/decision_service").cloned().unwrap_or_default();
    for (_, upstream) in entries(&mut config, "upstreams").filter(|(name, _)| nodes != **name) {
        upstream["endpoints"] = json!([deps.upstream.address()]);
    }
    for (_, provider) in entries(&mut config, "providers") {
        if let Some(jwt) = provider.get_mut("jwt").filter(|jwt| jwt["keys"].is_null()) {
            jwt["keys"] = json!({"inline": deps.issuer.keys()?.to_string()});
        }
    }
    Ok(config)
}

fn entries<'a>(
    config: &'a mut Value,
    section: &str,
) -> impl Iterator<Item = (&'a String, &'a mut Value)> {
    let section = config.get_mut(section).and_then(Value::as_object_mut);
    section.into_iter().flatten()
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
