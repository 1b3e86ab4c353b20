//! Confirmation of changes: `--dry-run` previews, `--yes` applies, and a terminal prompts.

use std::io::{self, BufRead as _, Read as _};

use clap::Args;

use super::error::CliError;
use super::exit::Cause;
use super::output::{sanitize, terminal};

/// Bytes of a typed line that are read.
const LINE_BYTES_MAX: u64 = 1_024;

/// The flags of the commands that need confirmation.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct ConfirmArgs {
    /// Apply the change without a prompt
    ///
    /// Without `--yes` or `--dry-run`, the command prompts you to type the name or ID. It exits
    /// with 2 if there is no terminal.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Print the change without applying it
    ///
    /// A dry run requires the same role as the change itself.
    #[arg(long)]
    dry_run: bool,
}

/// Whether to apply a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunMode {
    /// Say what would change.
    DryRun,
    /// Make the change.
    Apply,
}

impl ConfirmArgs {
    /// Whether to preview a change that needs no confirmation.
    pub(super) const fn is_dry_run(self) -> bool {
        self.dry_run
    }

    /// Decides whether to preview or apply a change. `change` says what it will do ("reset
    /// counter …"), `word` is what a person types to agree, `command` is the command line without
    /// these flags.
    ///
    /// # Errors
    /// Without a flag: off a terminal, and where another word was typed.
    pub(super) fn confirm(
        self,
        change: &str,
        word: &str,
        command: &str,
    ) -> Result<RunMode, CliError> {
        match self {
            Self { dry_run: true, .. } => Ok(RunMode::DryRun),
            Self { yes: true, .. } => Ok(RunMode::Apply),
            _ if !terminal::is_interactive() => {
                let message = format!(
                    "confirmation needed to {change}: pass `--yes`, or `--dry-run` to preview"
                );
                Err(CliError::new(Cause::Usage, sanitize(&message), format!("{command} --dry-run")))
            }
            _ => prompt(&mut io::stdin().lock(), &mut io::stderr().lock(), change, word, command),
        }
    }
}

fn prompt(
    input: &mut impl io::BufRead,
    output: &mut impl io::Write,
    change: &str,
    word: &str,
    command: &str,
) -> Result<RunMode, CliError> {
    // Ignore write errors: an unseen prompt will not be confirmed.
    drop(write!(output, "This will {}.\nType `{}` to confirm: ", sanitize(change), sanitize(word)));
    drop(output.flush());
    let mut line = String::new();
    let read = input.take(LINE_BYTES_MAX).read_line(&mut line);
    if read.is_ok() && line.trim() == word {
        return Ok(RunMode::Apply);
    }
    let message = "the confirmation did not match; nothing was changed";
    Err(CliError::new(Cause::Cancelled, message, format!("{command} --dry-run")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    #[test]
    fn only_exact_word_confirms() {
        for (typed, expected) in
            [("abc\n", true), (" abc \r\n", true), ("ab\n", false), ("y\n", false), ("", false)]
        {
            let mut output = Vec::new();
            let result = prompt(&mut typed.as_bytes(), &mut output, "reset x", "abc", "tollgate x");
            assert_eq!(result.is_ok(), expected, "{typed:?}");
            if let Err(failure) = result {
                assert_eq!(failure.exit(), Exit::Cancelled);
                assert_eq!(failure.next(), "tollgate x --dry-run");
            }
            let output = String::from_utf8(output).unwrap();
            assert!(output.contains("reset x") && output.contains("`abc`"), "{output}");
        }
        let endless = vec![b'a'; 1 << 20];
        assert!(prompt(&mut &endless[..], &mut Vec::new(), "", "abc", "").is_err());
    }

    #[test]
    fn flags_skip_the_prompt() {
        let confirm = |yes, dry_run| ConfirmArgs { yes, dry_run }.confirm("", "", "").unwrap();
        assert_eq!(confirm(true, false), RunMode::Apply);
        assert_eq!(confirm(false, true), RunMode::DryRun);
    }
}
