//! `tollgate backup`: saves, copies and verifies backups, without holding one in memory.

mod file;
mod salvage;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tollgate_admin_api::op;
use tollgate_core::text::counted;
use tollgate_raft::backup::{self, Manifest, Section};
use tollgate_raft::snapshot::lower_priority;

use self::file::BackupFile;
pub use self::salvage::SalvageArgs;
use super::client::{AdminClient, Reply};
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{human_size, print_err, print_warnings, sanitize};

const AFTER_HELP: &str = "\
The backup has all counters and records of a single node or a cluster, with
every change that was acknowledged before the command began. Otherwise the
command fails. It needs the role `admin`, creates the file with mode 0600, and
never replaces a file. `docs/operations/backup.md` describes how to restore it.

Examples:
  tollgate backup monday.backup
  tollgate backup - | gzip > monday.backup.gz
  tollgate backup --verify monday.backup
  tollgate backup --from - /var/lib/tollgate/monday.backup
        copy a backup into a container that has no shell";

/// Arguments of `tollgate backup`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct BackupArgs {
    /// The backup; `-` is standard output, or standard input with `--verify`
    file: PathBuf,
    /// Check the file against its checksums and print its manifest; needs no node
    #[arg(long, conflicts_with_all = ["socket", "endpoint"])]
    verify: bool,
    /// Verify and copy this backup instead of calling a node; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["verify", "socket", "endpoint"])]
    from: Option<PathBuf>,
    #[command(flatten)]
    reach: AdminClient,
}

impl BackupArgs {
    pub(super) fn run(&self) -> CliResult {
        // The node may run on this machine.
        lower_priority();
        let (verb, manifest) = match &self.from {
            None if self.verify => {
                let verified = backup::verify(&mut open(&self.file)?);
                ("Verified", verified.map_err(|error| failed("verify", &self.file, error))?)
            }
            Some(from) => ("Saved", self.save(&mut open(from)?, BackupFile::create(&self.file)?)?),
            None => {
                let output = BackupFile::create(&self.file)?;
                let mut download = self.reach.session()?.download(&op::Backup {})?;
                let saved = self.save(&mut download, output);
                ("Saved", saved.map_err(|error| download.failure.unwrap_or(error))?)
            }
        };
        let summary = Summary::new(&self.file, manifest);
        print_warnings(&summary.losses);
        if is_stdio(&self.file) && !self.verify {
            print_err(&summary.text(verb));
        } else {
            let names = |it: &Summary| vec![it.file.clone()];
            self.reach.print(&Reply::from_value(&summary)?, names, |it, _| it.text(verb))?;
        }
        Ok(Exit::Success)
    }

    fn save(&self, input: &mut dyn Read, output: BackupFile) -> Result<Manifest, CliError> {
        let mut tee = Tee { input, output };
        let manifest = backup::verify(&mut tee).map_err(|it| failed("save", &self.file, it))?;
        tee.output.finish().map_err(|error| failed("save", &self.file, error))?;
        Ok(manifest)
    }
}

/// Writes what is read.
struct Tee<'a> {
    input: &'a mut dyn Read,
    output: BackupFile,
}

impl Read for Tee<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.output.write_all(&buffer[..length])?;
        Ok(length)
    }
}

/// A backup's manifest, as `-o json` prints it.
#[derive(Debug, Serialize, Deserialize)]
struct Summary {
    file: String,
    bytes: u64,
    created: String,
    version: String,
    feature_level: u32,
    /// `None` for a single node.
    groups: Option<usize>,
    records: u64,
    durable_counters: u64,
    other_counters: u64,
    losses: Vec<String>,
}

impl Summary {
    fn new(file: &Path, Manifest { header, sections, bytes }: Manifest) -> Self {
        let sum = |of: fn(&Section) -> u64| sections.iter().map(of).fold(0, u64::saturating_add);
        let created = OffsetDateTime::from_unix_timestamp((header.created / 1_000_000_000) as i64);
        Self {
            file: file.display().to_string(),
            bytes,
            created: created.ok().and_then(|it| it.format(&Rfc3339).ok()).unwrap_or_default(),
            version: header.version,
            feature_level: header.level,
            groups: (!header.is_single).then(|| sections.len() - 1),
            records: sum(|it| it.records),
            durable_counters: sum(|it| it.durable),
            other_counters: sum(|it| it.evictable),
            losses: header.losses,
        }
    }

    fn text(&self, verb: &str) -> String {
        format!(
            "{verb} a backup of {} from {} ({})\n{}, {}, {}",
            if self.groups.is_some() { "a cluster" } else { "a single node" },
            self.created,
            human_size(self.bytes),
            counted(self.records as usize, "record"),
            counted(self.durable_counters as usize, "durable counter"),
            counted(self.other_counters as usize, "other counter"),
        )
    }
}

fn is_stdio(path: &Path) -> bool {
    path == Path::new("-")
}

fn open(path: &Path) -> Result<Box<dyn Read>, CliError> {
    if is_stdio(path) {
        return Ok(Box::new(io::stdin().lock()));
    }
    Ok(Box::new(BufReader::new(File::open(path).map_err(|error| failed("read", path, error))?)))
}

fn failed(verb: &str, path: &Path, reason: impl Display) -> CliError {
    let name = if is_stdio(path) { String::new() } else { format!(" {}", path.display()) };
    let message = sanitize(&format!("cannot {verb} the backup{name}: {reason}"));
    CliError::new(Cause::Other, message, next::OWN_HELP)
}
