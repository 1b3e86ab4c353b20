//! `tollgate blocks import`: reads a list, and sends it in batches.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tollgate_admin_api::view::{BlocksImported, RefusedBlock};
use tollgate_core::text::counted;

use super::Terms;
use crate::client::AdminClient;
use crate::error::{CliError, CliResult, next};
use crate::exit::{Cause, Exit};
use crate::output::{JsonOutput, Style, print_warnings};

/// Targets of one call.
const BATCH: usize = 1_000;

/// Refused lines, and other warnings, that are printed.
const SHOWN_MAX: usize = 20;

const HELP: &str = "\
Each line has an address, a network, `user:NAME` or `client:NAME`. `#` starts a
comment, and so does `;` after a network. The file can have up to 4 MiB.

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
}

impl ImportArgs {
    pub(super) fn run(&self, client: &AdminClient) -> CliResult {
        let file = self.file.display();
        let path = if self.file == Path::new("-") { Path::new("/dev/stdin") } else { &self.file };
        let fail = |message| CliError::new(Cause::Other, message, next::BLOCKS);
        let text = tollgate_config::read_text(path).map_err(|report| {
            fail(report.issues().iter().map(tollgate_config::Issue::to_line).collect::<String>())
        })?;
        let entries = entries(&text);
        if entries.is_empty() {
            return Err(fail(format!("{file} lists nothing to block")));
        }
        let mut all = BlocksImported { dry_run: self.terms.dry_run, ..BlocksImported::default() };
        let path = format!("/v1/blocks/import?dry_run={}", all.dry_run);
        for (number, batch) in entries.chunks(BATCH).enumerate() {
            let targets: Vec<_> = batch.iter().map(|(_, target)| target).collect();
            let response = client.post(&path, &self.terms.added_to(json!({"targets": targets})));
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
        let line = |it: &RefusedBlock| entries.get(it.index).map_or(0, |(line, _)| *line);
        print_warnings(&all.warnings);
        let shown = all.refused.iter().take(SHOWN_MAX);
        print_warnings(
            &shown.map(|it| format!("{file}:{}: {}", line(it), it.message)).collect::<Vec<_>>(),
        );
        client.print(&JsonOutput::from_value(&all)?, |_: &BlocksImported| Vec::new(), summary)?;
        if all.refused.is_empty() {
            return Ok(Exit::Success);
        }
        Err(fail(format!("{} of {file} could not be blocked", counted(all.refused.len(), "line"))))
    }
}

/// The targets, each with its line number.
fn entries(text: &str) -> Vec<(usize, &str)> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
    let entries = lines.map(|(line, number)| {
        // A name may contain these characters, as in `auth0|ann#2`.
        let is_name = line.starts_with("user:") || line.starts_with("client:");
        let end = if is_name { line.find(" #") } else { line.find(['#', ';']) };
        (number, line[..end.unwrap_or(line.len())].trim())
    });
    entries.filter(|(_, target)| !target.is_empty()).collect()
}

fn summary(all: &BlocksImported, _: &Style) -> String {
    let verb = if all.dry_run { "Would block" } else { "Blocked" };
    format!("{verb} {}\n", counted(all.imported, "target"))
}

#[cfg(test)]
mod tests {
    use super::entries;

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        let text = "\u{feff}; list\r\n192.0.2.0/24 ; SBL1\r\n\r\n  ::1#x\nuser:a#b # note\n# end";
        assert_eq!(entries(text), [(2, "192.0.2.0/24"), (4, "::1"), (5, "user:a#b")]);
    }
}
