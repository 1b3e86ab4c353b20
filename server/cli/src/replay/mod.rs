//! `tollgate replay`: runs access logs through a configuration.

mod render;

use std::cell::Cell;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use clap::Args;
use tollgate_offline::Clients;
use tollgate_offline::log::{FieldName, Source};
use tollgate_offline::replay::report::Report;
use tollgate_offline::replay::{Replay, ReplayError, html};

use crate::error::{CliError, CliResult};
use crate::exit::{Cause, Exit};
use crate::offline;
use crate::output::{JsonOutput, Output, human_count, print_err, sanitize};

const AFTER_HELP: &str = "\
The command reads Tollgate's own access log, the combined format of nginx and
Apache, the logs of Envoy, HAProxy and AWS's load balancers, and JSON as lines
or arrays. It recognizes the format, gzip, and the prefixes of kubectl, Compose
and syslog by itself, and merges several logs by time. It needs no node or
secret.

For each limit it prints the denials, the callers' peaks, and the smallest
number that would deny 1%, 0.1% and none of the callers.
`docs/guides/choose-a-limit.md` explains what a log cannot show.

Examples:
  tollgate replay access.log
  tollgate replay --config new.yaml --against tollgate.yaml access.log*
  kubectl logs deploy/envoy | tollgate replay --html report.html
  tollgate replay --field ip=client.address --field client=account app.json";

const HELP_COMMAND: &str = "tollgate replay --help";

/// The callers of each limit that a page shows at least.
const PAGE_CALLERS: usize = 20;

/// Arguments of `tollgate replay`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ReplayArgs {
    /// Access logs; `-` is standard input [default: standard input]
    #[arg(value_name = "LOG")]
    logs: Vec<PathBuf>,
    /// Configuration file
    #[arg(short, long, value_name = "FILE", default_value = "tollgate.yaml")]
    config: PathBuf,
    /// Another configuration, such as the current one; shows whose outcome changes
    #[arg(long, value_name = "FILE")]
    against: Option<PathBuf>,
    /// Client records: the output of `tollgate clients list -o json`, or a test's `clients`
    #[arg(long, value_name = "FILE")]
    clients: Option<PathBuf>,
    /// Host of the lines that name none
    #[arg(long, value_name = "HOST", value_parser = host)]
    host: Option<String>,
    /// Field of a JSON line that has a part of the request; repeatable
    #[arg(long = "field", value_name = "PART=FIELD")]
    fields: Vec<FieldName>,
    /// Callers to list for each limit
    #[arg(long, value_name = "N", default_value_t = 10)]
    top: usize,
    /// Also write the report to this file as one HTML page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

/// Counts the bytes that were read from all logs.
struct CountingReader(File, Rc<Cell<u64>>);

impl ReplayArgs {
    pub(super) fn run(&self) -> CliResult {
        self.output.refuse_csv()?;
        let inputs = self.logs.iter().chain(&self.against).chain(&self.clients);
        offline::check_target(self.html.as_deref(), &self.config, inputs, HELP_COMMAND)?;
        let load = |path: &Path| offline::load(path, self.output);
        let clients = self.clients.as_deref().map(Clients::load).transpose();
        let clients =
            clients.map_err(|it| offline::refuse(&it, self.output, HELP_COMMAND.to_owned()))?;
        let mut report = self.replay(&Replay {
            config: load(&self.config)?,
            against: self.against.as_deref().map(load).transpose()?,
            clients: clients.unwrap_or_default(),
            host: self.host.clone(),
            fields: self.fields.clone(),
            top: self.top.max(PAGE_CALLERS),
        })?;
        let page =
            self.html.as_ref().map(|path| (path, html(&report, &self.config.to_string_lossy())));
        report.truncate(self.top);
        self.output.print(&JsonOutput::from_value(&report)?, render::names, render::text)?;
        for note in report.notes() {
            print_err(&format!("warning: {}", sanitize(&note)));
        }
        if let Some((path, page)) = page {
            offline::write_file(path, &page, HELP_COMMAND)?;
        }
        Ok(Exit::Success)
    }

    /// Runs the replay, and shows its progress on a terminal.
    fn replay(&self, replay: &Replay) -> Result<Report, CliError> {
        let (read, is_terminal) = (Rc::new(Cell::new(0)), io::stderr().is_terminal());
        let (logs, size) = self.open(&read)?;
        let show = |text: &str| drop(write!(io::stderr(), "\r{text:<40}\r"));
        let result = replay.run(logs, &mut |lines| {
            let share =
                size.map(|size| format!(", {}%", (read.get() * 100 / size.max(1)).min(100)));
            if is_terminal {
                show(&format!("{} lines{}", human_count(lines), share.unwrap_or_default()));
            }
        });
        if is_terminal {
            show("");
        }
        result.map_err(|error| {
            let cause = if let ReplayError::Client(_) = error {
                Cause::Configuration
            } else {
                Cause::Other
            };
            CliError::new(cause, sanitize(&error.to_string()), HELP_COMMAND)
        })
    }

    /// The logs, and their size if all are regular files.
    fn open(&self, read: &Rc<Cell<u64>>) -> Result<(Vec<Source>, Option<u64>), CliError> {
        let usage = |message: String| CliError::new(Cause::Usage, message, HELP_COMMAND);
        if self.logs.is_empty() && io::stdin().is_terminal() {
            return Err(usage(
                "no log given; name a file, or pipe a log into the command".to_owned(),
            ));
        }
        let (mut logs, mut size, mut seen) = (Vec::new(), Some(0), Vec::new());
        let stdin = [PathBuf::from("-")];
        for path in if self.logs.is_empty() { &stdin } else { &*self.logs } {
            let name = sanitize(&path.to_string_lossy());
            let real = path.canonicalize().unwrap_or_else(|_| path.clone());
            if seen.contains(&real) {
                return Err(usage(format!(
                    "the log {name} is given twice, which would double its requests"
                )));
            }
            seen.push(real);
            if name == "-" {
                logs.push(Source { name: "stdin".to_owned(), stream: Box::new(io::stdin()) });
                size = None;
                continue;
            }
            let file = File::open(path).map_err(|error| {
                CliError::new(Cause::Other, format!("cannot read {name}: {error}"), HELP_COMMAND)
            })?;
            let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
            size = size.zip(length).map(|(sum, length)| sum + length);
            logs.push(Source { name, stream: Box::new(CountingReader(file, Rc::clone(read))) });
        }
        Ok((logs, size))
    }
}

impl Read for CountingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.set(self.1.get() + count as u64);
        Ok(count)
    }
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_host = tollgate_core::route::normalize_host(text).is_some();
    is_host.then(|| text.to_owned()).ok_or("expected a host, such as `api.example.com`")
}
