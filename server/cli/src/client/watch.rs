//! Repeats a request for `--watch`.

use std::time::Duration;

use clap::Args;
use tollgate_admin_api::endpoint::Operation;

use super::{AdminClient, Session};
use crate::duration;
use crate::error::CliError;
use crate::exit::Exit;
use crate::output::{JsonOutput, Style, print_err, print_out, terminal};

/// Moves the cursor home and clears the screen.
const CLEAR: &str = "\u{1b}[H\u{1b}[2J";

/// Whether a result is shown once, or again and again.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Watch {
    /// Refresh until SIGINT, every 2 s or at an interval from `--watch=100ms` to `--watch=1h`
    ///
    /// On a terminal the output is redrawn in place; otherwise each refresh appends a block. After
    /// the first response, the command keeps retrying if the node becomes unreachable.
    #[arg(long, value_name = "INTERVAL", value_parser = interval)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    watch: Option<Duration>,
}

fn interval(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::from_millis(100)..=Duration::from_secs(3_600))
}

impl AdminClient {
    /// Makes `--watch` the default on a terminal.
    pub(crate) fn watch_on_terminal(&self, watch: Watch) -> Watch {
        let is_interactive = self.output.is_human() && terminal::can_redraw();
        Watch { watch: watch.watch.or(is_interactive.then_some(Duration::from_secs(2))) }
    }

    /// Prints the response to `op`, once or repeatedly: in place on a terminal, otherwise as
    /// successive blocks.
    ///
    /// # Errors
    /// As for one request, but after the first response an unreachable node is retried.
    pub(crate) fn show<O: Operation>(
        &self,
        watch: Watch,
        op: &O,
        names: impl Fn(&O::Response) -> Vec<String>,
        table: impl Fn(&O::Response, &Style) -> String,
    ) -> Result<O::Response, CliError> {
        let print = |response: &JsonOutput, before: &str| {
            print_out(&format!("{before}{}", self.output.text(response, &names, &table)?))
        };
        self.repeat(watch, &|node| Ok(node.call(op)?.json), &print)?.read()
    }

    /// Fetches a result and prints it after the given text. Returns only without `--watch`.
    pub(super) fn repeat<R>(
        &self,
        watch: Watch,
        fetch: &dyn Fn(&mut Session) -> Result<R, CliError>,
        print: &dyn Fn(&R, &str) -> Result<(), CliError>,
    ) -> Result<R, CliError> {
        let mut node = self.session()?;
        let mut is_first = true;
        loop {
            let result = fetch(&mut node);
            let Some(every) = watch.watch else {
                let result = result?;
                return print(&result, "").map(|()| result);
            };
            match result {
                Ok(result) => {
                    let before = match (terminal::can_redraw(), is_first) {
                        (true, _) => CLEAR,
                        (false, true) => "",
                        (false, false) => self.output.separator(),
                    };
                    print(&result, before)?;
                }
                // The user may be watching a restart.
                Err(failure) if failure.exit() == Exit::Unreachable && !is_first => {
                    print_err(&format!("warning: {}", failure.message()));
                }
                Err(failure) => return Err(failure),
            }
            is_first = false;
            node.pause(every)?;
        }
    }
}
