//! Changes of peppers, prefixes, tiers and metered limits that would lose keys, guards or money.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::http::get;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, check, items, words};

const KEYS: &str = "providers: {keys: {api_key: {}}}
authorization: {api_keys: {peppers: ['${file:old}']}}
routes: [{id: api, auth: keys, direct_response: {body: ok}}]";

/// A node, and the sections of its first file.
struct Site {
    node: Tollgate,
    file: String,
    sections: String,
}

impl Site {
    async fn start(sections: &str) -> anyhow::Result<Self> {
        let builder = Tollgate::builder().node("data_dir: data").sections(sections);
        let builder = builder.file("old", &"o".repeat(32)).file("new", &"n".repeat(32));
        let node = builder.edge("").start().await?;
        let file = std::fs::read_to_string(node.config_file())?;
        Ok(Self { node, file, sections: sections.to_owned() })
    }

    fn run(&self, command: &str) -> anyhow::Result<Value> {
        self.node.run_json(&words(command))
    }

    fn create_key(&self) -> anyhow::Result<String> {
        Ok(self.run("keys create --client acme")?["key"].as_str().context("no key")?.to_owned())
    }

    async fn status(&self, header: &str, value: &str) -> anyhow::Result<u16> {
        Ok(get(self.node.edge_addr()?, "/", &[(header, value)]).await?.status.as_u16())
    }

    /// Reloads the first file with one change, and returns the expected event.
    async fn reload(&self, old: &str, new: &str, event: &str) -> anyhow::Result<Value> {
        let before = self.node.log().iter().filter(|line| line["event"] == event).count();
        self.node.replace_config(&self.file.replace(old, new))?;
        Ok(self.node.wait_events(event, before + 1).await?.remove(before))
    }

    /// The errors of `check --live` for the first file with one change.
    fn errors(&self, old: &str, new: &str) -> anyhow::Result<Vec<Value>> {
        let path = self.node.dir().join("next.yaml");
        std::fs::write(&path, self.file.replace(old, new))?;
        let output =
            self.node.command_line()?.args(words("check --live -o json")).arg(path).output()?;
        let report: Value = serde_json::from_slice(&output.stdout)?;
        Ok(items(&report["files"][0], "issues")?.clone())
    }

    /// Expects `check --live`, a reload and a start to refuse a change, and returns the message. The
    /// node then runs with its first file.
    async fn refusal(&mut self, old: &str, new: &str) -> anyhow::Result<String> {
        let errors = self.errors(old, new)?;
        let message = errors.first().and_then(|it| it["message"].as_str()).context("no error")?;
        let rejected = self.reload(old, new, "config_rejected").await?;
        ensure!(rejected["first"].as_str().is_some_and(|it| it.contains(message)), "{rejected}");
        self.node.stop().await?;
        self.node.set_sections(&self.sections.replace(old, new));
        let error = self.node.start_again().await.err().context("the node has started")?;
        ensure!(format!("{error:#}").contains("strands"), "{error:#}");
        self.node.set_sections(&self.sections);
        self.node.start_again().await?;
        Ok(message.to_owned())
    }
}

/// The confirmation that a message offers in backticks.
fn confirmation(message: &str) -> anyhow::Result<&str> {
    message.split('`').find(|part| part.starts_with("retired_")).context("no confirmation")
}

#[tokio::test]
async fn pepper_stays_until_its_keys_move() -> anyhow::Result<()> {
    let mut site = Site::start(KEYS).await?;
    let used = site.create_key()?;
    site.create_key()?;
    let message = site.refusal("file:old", "file:new").await?;
    ensure!(message.contains("2 API keys"), "{message}");
    site.reload("'${file:old}'", "'${file:new}', '${file:old}'", "config_loaded").await?;
    ensure!(site.status("x-api-key", &used).await? == 200);
    let idle = wait::until("one key with the old pepper", TIMEOUT, async || {
        match site.run("keys list --old-pepper") {
            Ok(list) if list["keys"].as_array().is_some_and(|it| it.len() == 1) => {
                Probe::Ready(list["keys"][0]["id"].as_str().unwrap_or_default().to_owned())
            }
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    ensure!(!used.contains(&idle));
    for key in items(&site.run("keys list")?, "keys")? {
        ensure!(items(key, "secrets")?.len() == 1, "{key}");
    }
    site.run(&format!("keys revoke {idle} --yes"))?;
    site.reload("file:old", "file:new", "config_loaded").await?;
    ensure!(site.status("x-api-key", &used).await? == 200);
    Ok(())
}

#[tokio::test]
async fn lost_pepper_can_be_given_up() -> anyhow::Result<()> {
    let mut site = Site::start(KEYS).await?;
    let key = site.create_key()?;
    std::fs::write(site.node.dir().join("old"), "x".repeat(32))?;
    let rejected = site.node.wait_events("config_rejected", 1).await?;
    ensure!(site.status("x-api-key", &key).await? == 200);
    site.node.stop().await?;
    // As after a restore.
    std::fs::remove_file(site.node.dir().join("data/config-baseline"))?;
    ensure!(site.node.start_again().await.is_err());
    let line = confirmation(rejected[0]["first"].as_str().context("no message")?)?;
    site.node.set_sections(&KEYS.replace("peppers:", &format!("{line}, peppers:")));
    site.node.start_again().await?;
    ensure!(site.status("x-api-key", &key).await? == 401);
    site.node.wait_events("pepper_missing", 1).await.map(drop)
}

fn token_sections(issuer: &Issuer) -> anyhow::Result<String> {
    Ok(format!(
        "providers:
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], claims: {{user_prefix: 'u1:', client_prefix: 'c1:'}}, keys: {{inline: '{}'}}}}}}
limits: {{wallet: {{by: [user], limit: 0, window: never}}}}
routes: [{{id: api, auth: corp, direct_response: {{body: ok}}}}]",
        issuer.keys()?
    ))
}

#[tokio::test]
async fn prefix_keeps_each_kind_of_data() -> anyhow::Result<()> {
    let sections = token_sections(&Issuer::new("k")?)?;
    let revoke = format!("revocations create --issuer {ISSUER} --user u1:ann");
    for (command, old, other) in [
        ("blocks create --user u1:ann --reason abuse", "u1:", "c1:"),
        (&revoke, "u1:", "c1:"),
        ("credits add wallet 3 --value user=u1:ann --id p", "u1:", "c1:"),
        ("blocks create --client c1:acme --reason abuse", "c1:", "u1:"),
        ("clients create c1:acme", "c1:", "u1:"),
    ] {
        let mut site = Site::start(&sections).await?;
        site.run("blocks create --user stranger --reason abuse")?;
        ensure!(site.errors(old, "new:")?.is_empty());
        site.run(command)?;
        ensure!(site.errors(other, "new:")?.is_empty(), "{command}");
        site.refusal(old, "new:").await.context(command.to_owned())?;
    }
    Ok(())
}

#[tokio::test]
async fn confirmed_prefix_applies_the_new_blocks() -> anyhow::Result<()> {
    let issuer = Issuer::new("k")?;
    let mut site =
        Site::start(&token_sections(&issuer)?.replace("user_prefix: 'u1:', ", "")).await?;
    let token = format!("Bearer {}", issuer.token("ann", &json!({}))?);
    site.run("blocks create --user ann --reason abuse")?;
    let prefixed = "claims: {user_prefix: 'corp:', ";
    let message = site.refusal("claims: {", prefixed).await?;
    ensure!(site.status("authorization", &token).await? == 403);
    site.run("blocks create --user corp:ann --reason abuse")?;
    site.file = format!("{}\n{}\n", site.file, confirmation(&message)?);
    site.reload("claims: {", prefixed, "config_loaded").await?;
    ensure!(site.status("authorization", &token).await? == 403);
    // The entry confirms no further change.
    site.reload("claims: {", "claims: {user_prefix: 'next:', ", "config_rejected").await.map(drop)
}

#[tokio::test]
async fn plans_and_totals_survive_a_typo() -> anyhow::Result<()> {
    let metered = "  billed: {by: [client], limit: 9, window: year, metered: true}\n";
    let tiers = "tiers: {trial: {pace: 1}}";
    let sections = format!("limits:\n{metered}  pace: {{by: [client], rate: 100/m}}\n{tiers}");
    let mut site = Site::start(&sections).await?;
    site.run("clients create acme --tier trial")?;
    ensure!(check(site.node.http_addr(), ["billed", "acme"], 1).await? == 200);
    site.refusal("billed", "biled").await?;
    site.refusal("trial", "trail").await?;
    site.refusal(tiers, "").await?;
    // A rollback may remove a metered limit, and cannot confirm that.
    site.reload(metered, "", "config_loaded").await?;
    site.node.wait_events("counters_orphaned", 1).await.map(drop)
}
