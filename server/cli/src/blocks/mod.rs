//! `tollgate blocks`: denies all requests of networks, users and clients.

mod import;
mod line;
mod list;

use std::time::Duration;

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{BlockCreated, BlockRow, Blocks, BlocksDeleted};
use tollgate_core::text::counted;

use self::import::ImportArgs;
use super::client::{AdminClient, Watch, rows};
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Cell, Style, Table, print_warnings, sanitize};

const AFTER_HELP: &str = "\
A blocked caller gets 403 on every route. Blocks are stored and replicated like
API keys. The default subcommand is `list`.

Examples:
  tollgate blocks create --ip 192.0.2.0/24 --for 1h --reason scraping
  tollgate blocks list
  tollgate blocks delete --ip 192.0.2.0/24";

const CREATE_HELP: &str = "\
The block replaces an earlier one of the same network, user or client. A network
that overlaps a trusted proxy is refused.

Examples:
  tollgate blocks create --ip 192.0.2.7 --for 1h --reason scraping
  tollgate blocks create --client acme --reason unpaid
  tollgate blocks create --user ann --issuer https://idp.example.com --reason x";

const LIST_HELP: &str = "\
Examples:
  tollgate blocks list --ip 192.0.2.7     the blocks that cover this address
  tollgate blocks list --contains scraping";

const DELETE_HELP: &str = "\
Only `--reason` needs confirmation, because it can select many blocks.

Examples:
  tollgate blocks delete --ip 192.0.2.7
  tollgate blocks delete --reason spamhaus --yes   undo an import";

/// Arguments of `tollgate blocks`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct BlocksArgs {
    #[command(subcommand)]
    command: BlocksCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum BlocksCommand {
    /// Block a network, a user or a client
    #[command(after_help = CREATE_HELP, group = one_of(&["ip", "user", "client"]))]
    Create {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        terms: Terms,
    },
    /// Block the networks, users and clients in a file
    Import(ImportArgs),
    /// List blocks
    #[command(after_help = LIST_HELP)]
    List {
        /// Only networks that overlap this address or network
        #[arg(long, value_name = "NETWORK", default_value = "")]
        ip: String,
        /// Only blocks with this text in their target or reason
        #[arg(long, value_name = "TEXT", default_value = "")]
        contains: String,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: Option<u32>,
        /// Continue after this ID from the previous page
        #[arg(long, value_name = "ID")]
        after: Option<String>,
    },
    /// End blocks
    #[command(after_help = DELETE_HELP, group = one_of(&["id", "ip", "user", "client", "reason"]))]
    Delete {
        /// Block ID, as `blocks list` prints it
        id: Option<String>,
        #[command(flatten)]
        target: Target,
        /// Delete all blocks with exactly this reason
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

/// The callers of a block.
#[derive(Debug, Args)]
struct Target {
    /// Address, or network such as `192.0.2.0/24`
    #[arg(long, value_name = "NETWORK")]
    ip: Option<String>,
    /// User, as `tollgate explain` prints it
    #[arg(long)]
    user: Option<String>,
    /// With `--user`, only in JWTs with this `iss` [default: every provider]
    #[arg(long, requires = "user")]
    issuer: Option<String>,
    /// Client, with all its API keys and JWTs
    #[arg(long)]
    client: Option<String>,
}

/// The reason and the end of new blocks.
#[derive(Debug, Args)]
struct Terms {
    /// End the block after this time, from `1s` to `3650d` [default: never]
    #[arg(long = "for", value_name = "TIME", value_parser = parse_lifetime)]
    lifetime: Option<Duration>,
    /// Note for operators; clients never see it
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

fn one_of(arguments: &'static [&'static str]) -> clap::ArgGroup {
    clap::ArgGroup::new("selector").args(arguments).required(true)
}

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::from_secs(1)..=Duration::from_secs(3_650 * 86_400))
}

impl Target {
    fn fields(&self) -> [String; 4] {
        [&self.ip, &self.user, &self.issuer, &self.client].map(|it| it.clone().unwrap_or_default())
    }
}

impl Terms {
    fn expires_seconds(&self) -> u64 {
        self.lifetime.map_or(0, |time| time.as_secs())
    }
}

impl BlocksArgs {
    pub(super) fn run(&self) -> CliResult {
        let node = &self.reach;
        match &self.command {
            BlocksCommand::Create { target, terms } => {
                let [ip, user, issuer, client] = target.fields();
                let reason = terms.reason.clone();
                let expires_seconds = terms.expires_seconds();
                let body = op::BlockRequest { ip, user, issuer, client, reason, expires_seconds };
                let response = node.call(&op::CreateBlock { dry_run: terms.dry_run, body })?;
                print_warnings(&response.read()?.warnings);
                node.print(&response, |it: &BlockCreated| vec![it.block.id.clone()], created)?;
            }
            BlocksCommand::Import(import) => return import.run(node),
            BlocksCommand::List { ip, contains, n, after } => {
                let [ip, contains] = [ip, contains].map(|text| Some(text.clone()));
                let op = op::ListBlocks { ip, contains, after: after.clone(), limit: rows(*n) };
                let remedy = "narrow the list with `--ip` or `--contains`";
                node.list(Watch::default(), &op, remedy, |all: &Blocks| ids(&all.blocks), list)?;
            }
            BlocksCommand::Delete { id, target, reason, consent } => {
                let mut dry_run = consent.is_dry_run();
                if let Some(reason) = reason {
                    let change = format!("delete all blocks with the reason `{reason}`");
                    let command = format!("tollgate blocks delete --reason {:?}", sanitize(reason));
                    dry_run = consent.confirm(&change, reason, &command)? == RunMode::DryRun;
                }
                let [ip, user, issuer, client] = target.fields();
                let reason = reason.clone().unwrap_or_default();
                let body = op::DeleteBlocksRequest { ip, user, issuer, client, reason };
                let response = match id {
                    Some(id) => node.call(&op::DeleteBlock { id: id.clone(), dry_run })?,
                    None => node.call(&op::DeleteBlocks { dry_run, body })?,
                };
                print_warnings(&response.read()?.warnings);
                node.print(&response, |all: &BlocksDeleted| ids(&all.blocks), deleted)?;
            }
        }
        Ok(Exit::Success)
    }
}

fn ids(blocks: &[BlockRow]) -> Vec<String> {
    blocks.iter().map(|row| row.id.clone()).collect()
}

fn created(BlockCreated { block, dry_run, .. }: &BlockCreated, _: &Style) -> String {
    let verb = if *dry_run { "Would block" } else { "Blocked" };
    let end = block.ends_at.as_deref().unwrap_or("the block is deleted");
    sanitize(&format!("{verb} {block} until {end}"))
        + &format!("\n  block  {}\n", sanitize(&block.id))
}

fn deleted(all: &BlocksDeleted, _: &Style) -> String {
    let verb = if all.dry_run { "Would delete" } else { "Deleted" };
    match &*all.blocks {
        [only] => sanitize(&format!("{verb} the block of {only}")) + "\n",
        _ => format!("{verb} {}\n", counted(all.deleted, "block")),
    }
}

fn list(all: &Blocks, style: &Style) -> String {
    let mut table = Table::new(&["=ID", "BLOCKED", "REASON", "+CREATED", "ENDS"]);
    for row in &all.blocks {
        table.row([
            Cell::from(row.id.clone()),
            row.to_string().into(),
            row.reason.clone().into(),
            row.created_at.clone().into(),
            row.ends_at.clone().unwrap_or_else(|| "never".to_owned()).into(),
        ]);
    }
    table.text(style, "No matching blocks")
}
