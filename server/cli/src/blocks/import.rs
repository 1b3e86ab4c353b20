//! `tollgate blocks import`: reads a list, and sends it in batches.

use std::path::{Path, PathBuf};

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{BlocksImported, RefusedBlock};
use tollgate_core::text::counted;

use super::Terms;
use super::list::{AllowedNetworks, BlockList};
use crate::client::{AdminClient, Reply};
use crate::error::{CliError, CliResult, next};
use crate::exit::{Cause, Exit};
use crate::importers::read_text;
use crate::output::{Style, print_warnings};

/// Targets of one call.
const BATCH: usize = 1_000;

/// Bytes of a file: enough for as many blocks as a node stores.
const BYTES_MAX: u64 = 32 << 20;

/// Refused lines, and other warnings, that are printed.
const SHOWN_MAX: usize = 20;

const HELP: &str = "\
Each line has an address, a network, a range `FIRST-LAST`, `user:NAME` or
`client:NAME`. `#` starts a comment, and so does `;` after a network. The lists
of FireHOL, Spamhaus (text or JSON), IPsum and DShield work as published. The
file can have up to 32 MiB.

The command skips these with a warning: very large networks, private networks in
a list that also has public ones, and markers such as `NULL`.

The command reports each line that it cannot block, blocks the others, and then
exits with 1. Importing again renews the blocks, so a list with `--for` can be
refreshed regularly. An import never shortens a block with another reason, but
replaces one that would end sooner.

Examples:
  tollgate blocks import drop.txt --for 25h --reason spamhaus";

/// Arguments of `tollgate blocks import`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct ImportArgs {
    /// File with one target on each line, or `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    terms: Terms,
    #[command(flatten)]
    allowed: AllowedNetworks,
}

impl ImportArgs {
    pub(super) fn run(&self, client: &AdminClient) -> CliResult {
        let file = self.file.display();
        let path = if self.file == Path::new("-") { Path::new("/dev/stdin") } else { &self.file };
        let fail = |message| CliError::new(Cause::Other, message, next::BLOCKS);
        let list =
            read_text(path, BYTES_MAX).and_then(|text| BlockList::parse(&text, self.allowed));
        let BlockList { targets: entries, warnings } =
            list.map_err(|reason| fail(format!("{file}: {reason}")))?;
        let mut skipped: Vec<_> =
            warnings.iter().take(SHOWN_MAX).map(|it| format!("{file}:{it}")).collect();
        if warnings.len() > SHOWN_MAX {
            skipped
                .push(format!("{} not shown", counted(warnings.len() - SHOWN_MAX, "more warning")));
        }
        print_warnings(&skipped);
        if entries.is_empty() {
            return Err(fail(format!("{file} lists nothing to block")));
        }
        let mut all = BlocksImported { dry_run: self.terms.dry_run, ..BlocksImported::default() };
        for (number, batch) in entries.chunks(BATCH).enumerate() {
            let body = op::ImportBlocksRequest {
                targets: batch.iter().map(|target| target.text.clone()).collect(),
                reason: self.terms.reason.clone(),
                expires_seconds: self.terms.expires_seconds(),
            };
            let response = client.call(&op::ImportBlocks { dry_run: all.dry_run, body });
            let done = counted(all.imported, "target");
            let partial = |message: &str| format!("{message} (after {done}; it is safe to repeat)");
            let response =
                response.map_err(|it| if number > 0 { it.map_message(partial) } else { it });
            let BlocksImported { imported, refused, warnings, .. } = response?.read()?;
            let new: Vec<_> =
                warnings.into_iter().filter(|it| !all.warnings.contains(it)).collect();
            all.warnings.extend(new.into_iter().take(SHOWN_MAX - all.warnings.len()));
            all.imported += imported;
            let offset = |it: RefusedBlock| RefusedBlock { index: number * BATCH + it.index, ..it };
            all.refused.extend(refused.into_iter().map(offset));
        }
        let line = |it: &RefusedBlock| entries.get(it.index).map_or(0, |target| target.line);
        print_warnings(&all.warnings);
        let shown = all.refused.iter().take(SHOWN_MAX);
        print_warnings(
            &shown.map(|it| format!("{file}:{}: {}", line(it), it.message)).collect::<Vec<_>>(),
        );
        all.warnings.extend(skipped);
        for refused in &mut all.refused {
            refused.index = entries.get(refused.index).map_or(0, |target| target.index);
        }
        all.refused.dedup_by_key(|refused| refused.index);
        client.print(&Reply::from_value(&all)?, |_: &BlocksImported| Vec::new(), summary)?;
        if all.refused.is_empty() {
            return Ok(Exit::Success);
        }
        Err(fail(format!("{} of {file} could not be blocked", counted(all.refused.len(), "line"))))
    }
}

fn summary(all: &BlocksImported, _: &Style) -> String {
    let verb = if all.dry_run { "Would block" } else { "Blocked" };
    format!("{verb} {}\n", counted(all.imported, "target"))
}
