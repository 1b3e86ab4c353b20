//! The command line. Results go to standard output, diagnostics to standard error. `invocation.rs`
//! identifies the invoked command, `exit.rs` has the exit codes, `error.rs` the errors, `output/`
//! the formats, `client/` the admin API client, `confirm.rs` the confirmation of changes.

mod admin;
mod canary;
mod check;
mod client;
mod cluster;
mod completion;
mod confirm;
mod counters;
mod dashboard;
mod duration;
pub mod env_flags;
pub mod environment;
pub mod error;
pub mod exit;
mod explain;
mod import;
mod importers;
mod invocation;
mod keys;
mod launch;
mod limits;
mod man;
pub mod output;
mod reservations;
mod revocations;
mod status;
mod tail;
mod top;
mod usage;
mod version;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use tollgate_api::openapi;
use tollgate_config::SCHEMA;

pub use self::error::CliError;
use self::error::CliResult;
pub use self::exit::Exit;
use self::invocation::Invocation;
pub use self::launch::{AddressArgs, Launch};
use self::output::Output;

const ABOUT_EXAMPLES: &str = "\
Without a command, tollgate starts a small API to try, on this machine only.

Started as `ratelimit` without arguments, it runs `tollgate serve`.

Examples:
  tollgate                                start and print what to try
  tollgate check tollgate.yaml limits/    say all that is wrong, as FILE:LINE:COLUMN
  tollgate serve --config tollgate.yaml   run a node
  tollgate serve                          by ./tollgate.yaml or envoyproxy/ratelimit's variables
  tollgate schema > tollgate.schema.json  let an editor complete the file
  tollgate status                         ask the running node how it is
  tollgate keys create --client acme      make an API key for a customer
  tollgate usage --client acme            what has it spent, and what is left?
  tollgate canary start orders-2          give a new version its first requests
  tollgate dashboard                      see it run, in a browser
  tollgate top                            who is being denied right now?
  tollgate explain --domain d --entry user=alice    would this pass, and why?";

const SERVE_HELP: &str = "\
Examples:
  tollgate serve --config tollgate.yaml   by a file; edits to it are taken over as they are saved
  tollgate serve --config cluster.yaml --node b    as member `b` of the cluster that the file names
  tollgate serve --config cluster.yaml --node b --recover-from data/b
        once, when the others are lost for good
  tollgate serve                          by ./tollgate.yaml, or else by the variables of envoyproxy/ratelimit";

const EDGE_HELP: &str = "\
Examples:
  tollgate edge --config tollgate.yaml    ask the members of the file's cluster
  tollgate edge --config tollgate.yaml --take-over    another version, without a refused connection";

const AGENT_HELP: &str = "\
The file names the nodes, and has the same limits and routes as theirs:
  agent:
    nodes: [tollgate-0:8081, tollgate-1:8081, tollgate-2:8081]
    token: ${file:agent.token}

Examples:
  tollgate agent --config tollgate.yaml    beside a service or an Envoy
  tollgate admin token create --name sidecars --role caller --permission agent";

const CHECK_HELP: &str = "\
Examples:
  tollgate check tollgate.yaml            a configuration, with the files that it names
  tollgate check limits/ other.yaml       rate-limit files, each by itself or a folder as one set
  tollgate check tollgate.yaml -o json | jq '.files[].issues[]'
  tollgate check --env                    the variables of envoyproxy/ratelimit";

const SCHEMA_HELP: &str = "\
Examples:
  tollgate schema > tollgate.schema.json";

const OPENAPI_HELP: &str = "\
Examples:
  tollgate openapi > openapi.yaml";

/// The footer of the top-level help.
fn after_help() -> String {
    let mut text = format!("{ABOUT_EXAMPLES}\n\nExit codes:");
    for exit in Exit::ALL {
        text.push_str(&format!("\n  {:<4}{}", exit.code(), exit.meaning()));
    }
    text
}

/// Decides, for every request that reaches an API: has its caller any quota left?
#[derive(Debug, Parser)]
#[command(name = "tollgate", version, after_help = after_help())]
#[command(args_conflicts_with_subcommands = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    addresses: AddressArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node until SIGINT or SIGTERM, then drain
    #[command(after_help = SERVE_HELP)]
    Serve {
        /// The configuration (tollgate.yaml), a regular file; `docs/config.example.yaml` shows every
        /// key. Without it, `tollgate.yaml` in this folder, if neither a variable of envoyproxy/ratelimit
        /// is set nor its folder /srv/runtime_data/current is there; else these variables decide:
        /// `tollgate check --env` shows them
        #[arg(short, long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Which member of `cluster.members` this node is [env: TOLLGATE_NODE]
        #[arg(long, value_name = "NAME", requires = "config")]
        node: Option<String>,
        /// Found a new cluster, of this node alone, that has the counters of this folder: one that
        /// `tollgate cluster snapshot` wrote, or the folder of a node whose cluster lost its majority
        #[arg(long, value_name = "FOLDER", requires = "config")]
        recover_from: Option<PathBuf>,
    },
    /// Run the edge proxy alone: it asks nodes who may go on, and has nothing to lose
    #[command(after_help = EDGE_HELP)]
    Edge {
        /// The configuration, which may be the one of the nodes: the edge needs `listeners.edge`,
        /// `upstreams` and `routes` of it
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
        /// Take over from the edge that runs here: its sockets go over, and it ends when what it is
        /// answering is answered. Where none runs, it starts as always
        #[arg(long)]
        take_over: bool,
    },
    /// Run a sidecar: it decides from leases on loopback, and calls the nodes for the rest
    #[command(after_help = AGENT_HELP)]
    Agent {
        /// The configuration, which may be the one of the nodes: the agent needs `agent`, and the
        /// limits, providers and routes
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Check tollgate.yaml and rate-limit files: every error at once, as FILE:LINE:COLUMN: KEY: WHY
    #[command(after_help = CHECK_HELP)]
    Check {
        /// Files to check; a folder stands for the rate-limit files in it
        #[arg(required_unless_present = "env", value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Show every variable of envoyproxy/ratelimit, what it does here, and what is wrong
        #[arg(long, conflicts_with = "files")]
        env: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Print the JSON Schema of tollgate.yaml
    #[command(after_help = SCHEMA_HELP)]
    Schema,
    /// Print the OpenAPI document of what a node serves over HTTP
    #[command(after_help = OPENAPI_HELP)]
    Openapi,
    /// Print a link that opens the dashboard once
    Dashboard(dashboard::DashboardArgs),
    /// Show the traffic of all nodes, their busiest keys, and who is limited now
    Top(top::TopArgs),
    /// Follow the decisions or events of all nodes as they happen
    Tail(tail::TailArgs),
    /// Show the limits of the node on this machine
    Limits(limits::LimitsArgs),
    /// Find, show and reset live counters of the node on this machine
    Counters(counters::CountersArgs),
    /// Show who holds hits that are not spent yet, and free them
    Reservations(reservations::ReservationsArgs),
    /// Make, list, rotate and revoke API keys, and take over those of another software
    Keys(keys::KeysArgs),
    /// Take signed tokens back before they end
    Revocations(revocations::RevocationsArgs),
    /// Show what a client or user has spent, and what is left
    Usage(usage::UsageArgs),
    /// Roll out new versions of services step by step, and take them back
    Canary(canary::CanaryArgs),
    /// Say what a request would be told and why, spending nothing
    Explain(explain::ExplainArgs),
    /// Write another software's configuration as this one's
    Import(import::ImportArgs),
    /// Show the state of the node on this machine
    Status(status::StatusArgs),
    /// Show the cluster that the node of this machine is a member of
    Cluster(cluster::ClusterArgs),
    /// Make and revoke tokens, and say who one is taken for
    Admin(admin::AdminArgs),
    /// Print what bash, zsh, fish, PowerShell or elvish completes command lines by
    Completion(completion::CompletionArgs),
    /// Print a page of the manual, or write all of them
    Man(man::ManArgs),
    /// Print what this binary is
    Version(version::VersionArgs),
}

impl Cli {
    /// Parses the arguments; exits on a usage error or a help request.
    pub fn from_process() -> Self {
        let args: Vec<_> = std::env::args_os().collect();
        if args.len() < 2 && is_ratelimit_alias(&program_name()) {
            let command = Some(Command::Serve { config: None, node: None, recover_from: None });
            return Self { command, addresses: AddressArgs::default() };
        }
        let args = invocation::with_default_subcommand(args);
        Self::try_parse_from(&args).unwrap_or_else(|error| exit_with_usage(&error, &args))
    }
}

/// Prints clap's error or help, and exits.
fn exit_with_usage(error: &clap::Error, args: &[OsString]) -> ! {
    output::print_clap(error);
    if error.use_stderr() {
        let invocation = Invocation::parse(args.iter().skip(1));
        output::print_err(&format!("next: {} --help", invocation.command));
    }
    std::process::exit(error.exit_code())
}

/// What this process was started as.
fn program_name() -> PathBuf {
    std::env::args_os().next().unwrap_or_default().into()
}

/// Whether this process was started as envoyproxy/ratelimit is, whose deployments call a binary of
/// that name without arguments: a link to this one serves by the environment.
fn is_ratelimit_alias(own: &Path) -> bool {
    own.file_name().is_some_and(|name| name == "ratelimit")
}

/// Prints an error and a suggested command to standard error.
pub fn print_error(failure: &CliError) {
    let invocation = Invocation::parse(
        invocation::with_default_subcommand(std::env::args_os().collect()).into_iter().skip(1),
    );
    output::print_err(&failure.render_for(&invocation));
}

/// Runs the command.
///
/// # Errors
/// An error for the user.
pub fn run(cli: Cli, launch: fn(Launch) -> CliResult) -> Result<Exit, CliError> {
    match cli.command {
        None => launch(Launch::Demo(cli.addresses)),
        Some(Command::Serve { config: Some(config), node, recover_from }) => {
            launch(Launch::Serve { config, node, recover_from })
        }
        Some(Command::Serve { config: None, .. }) => {
            launch(Launch::ServeWithoutFile { is_ratelimit: is_ratelimit_alias(&program_name()) })
        }
        Some(Command::Edge { config, take_over }) => launch(Launch::Edge { config, take_over }),
        Some(Command::Agent { config }) => launch(Launch::Agent { config }),
        Some(Command::Check { env: true, output, .. }) => environment::check(output),
        Some(Command::Check { files, output, .. }) => check::run(&files, output),
        Some(Command::Schema) => print_document(SCHEMA),
        Some(Command::Openapi) => print_document(openapi::COMMITTED),
        Some(Command::Dashboard(dashboard)) => dashboard.run(),
        Some(Command::Top(top)) => top.run(),
        Some(Command::Tail(tail)) => tail.run(),
        Some(Command::Limits(limits)) => limits.run(),
        Some(Command::Counters(counters)) => counters.run(),
        Some(Command::Keys(keys)) => keys.run(),
        Some(Command::Reservations(reservations)) => reservations.run(),
        Some(Command::Revocations(revocations)) => revocations.run(),
        Some(Command::Usage(usage)) => usage.run(),
        Some(Command::Canary(canary)) => canary.run(),
        Some(Command::Explain(explain)) => explain.run(),
        Some(Command::Import(import)) => import.run(),
        Some(Command::Status(status)) => status.run(),
        Some(Command::Cluster(cluster)) => cluster.run(),
        Some(Command::Admin(admin)) => admin.run(),
        Some(Command::Completion(completion)) => completion.run(),
        Some(Command::Man(man)) => man.run(),
        Some(Command::Version(version)) => version.run(),
    }
}

fn print_document(text: &str) -> CliResult {
    output::print_out(text)?;
    Ok(Exit::Success)
}

#[cfg(test)]
mod help_tests;
#[cfg(test)]
mod json_output_tests;

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn demo_flags_conflict_with_subcommands() {
        let flags = ["tollgate", "--decide-address", "127.0.0.1:0"];
        assert!(Cli::try_parse_from(flags).is_ok());
        for command in [&["schema"][..], &["serve", "-c", "a.yaml"], &["limits", "list"]] {
            let error = Cli::try_parse_from(flags.iter().chain(command)).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{error}");
        }
    }

    #[test]
    fn ratelimit_alias_matches_file_name() {
        for (own, expected) in [
            ("/bin/ratelimit", true),
            ("ratelimit", true),
            ("/bin/tollgate", false),
            ("/ratelimit/tollgate", false),
            ("ratelimit2", false),
            ("", false),
        ] {
            assert_eq!(is_ratelimit_alias(Path::new(own)), expected, "{own}");
        }
    }

    #[test]
    fn argument_parsing_reads_no_variables() {
        fn variables(command: &clap::Command) -> Vec<String> {
            let own = command.get_arguments().filter(|argument| argument.get_env().is_some());
            let own = own.map(ToString::to_string);
            own.chain(command.get_subcommands().flat_map(variables)).collect()
        }
        assert_eq!(variables(&Cli::command()), [""; 0]);
    }

    #[test]
    fn help_starts_with_the_purpose() {
        let help = Cli::command().render_help().to_string();
        assert!(help.starts_with("Decides, for every request"), "{help}");
    }
}
