//! The command line. Results go to standard output, diagnostics to standard error. `invocation.rs`
//! identifies the invoked command, `exit.rs` has the exit codes, `error.rs` the errors, `output/`
//! the formats, `client/` the admin API client, `confirm.rs` the confirmation of changes.

mod acme;
mod admin;
mod backup;
mod blocks;
mod canary;
mod check;
mod client;
mod clients;
mod cluster;
mod cluster_status;
mod completion;
mod confirm;
mod counters;
mod create_secret;
mod credits;
mod dashboard;
mod duration;
pub mod env_flags;
pub mod environment;
pub mod error;
pub mod exit;
mod explain;
mod help;
mod import;
mod importers;
mod init;
mod invocation;
mod keys;
mod launch;
mod limits;
mod man;
mod offline;
pub mod output;
mod replay;
mod reservations;
mod revocations;
mod status;
mod tail;
mod test_command;
mod top;
mod usage;
mod usage_history;
mod version;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use tollgate_admin_api::openapi;
use tollgate_config::SCHEMA;

pub use self::backup::SalvageArgs;
pub use self::error::CliError;
use self::error::CliResult;
pub use self::exit::Exit;
use self::help::{
    ABOUT_EXAMPLES, AGENT_HELP, CHECK_HELP, EDGE_HELP, OPENAPI_HELP, SCHEMA_HELP, SERVE_HELP,
};
use self::invocation::Invocation;
pub use self::launch::{AddressArgs, Launch};

/// The footer of the top-level help.
fn after_help() -> String {
    let mut text = format!("{ABOUT_EXAMPLES}\n\nExit codes:");
    for exit in Exit::ALL {
        text.push_str(&format!("\n  {:<4}{}", exit.code(), exit.meaning()));
    }
    text
}

/// Rate limiting, authorization and an edge proxy for APIs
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
    /// Start here: write a `tollgate.yaml` for your API
    Init(init::InitArgs),
    /// Run a node until SIGINT or SIGTERM, then drain
    #[command(after_help = SERVE_HELP)]
    Serve {
        /// Configuration file [default: `./tollgate.yaml`, else the variables of
        /// envoyproxy/ratelimit]
        #[arg(short, long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// This node's member name, as in `cluster.members` [env: `TOLLGATE_NODE`]
        ///
        /// With `cluster.replicas`, `TOLLGATE_ZONE` names its zone, unless the file does.
        #[arg(long, value_name = "NAME", requires = "config")]
        node: Option<String>,
        /// Restore a backup, a snapshot or a stopped node's data directory; may be repeated
        #[arg(long, value_name = "PATH")]
        recover_from: Vec<PathBuf>,
    },
    /// Run a standalone edge proxy that gets its decisions from the nodes
    #[command(after_help = EDGE_HELP)]
    Edge {
        /// Configuration file with `listeners.edge`, `upstreams` and `routes`; may be the nodes'
        /// file
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
        /// Take over the listening sockets of the running edge, which then drains and exits
        #[arg(long)]
        take_over: bool,
    },
    /// Run a sidecar that decides from leases and forwards other calls to the nodes
    #[command(after_help = AGENT_HELP)]
    Agent {
        /// Configuration file with `agent`, limits, providers and routes; may be the nodes' file
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Validate configuration files and rate-limit files
    #[command(after_help = CHECK_HELP)]
    Check {
        /// Files to check, or directories of rate-limit files
        #[arg(default_value = "tollgate.yaml", value_name = "FILE")]
        files: Vec<PathBuf>,
        /// List and validate the variables of envoyproxy/ratelimit
        #[arg(long, conflicts_with = "files")]
        env: bool,
        /// Ask a running node which API keys, clients and counters the file would strand
        #[arg(long, conflicts_with = "env")]
        live: bool,
        #[command(flatten)]
        node: client::AdminClient,
    },
    /// Run tests against a configuration file, without a node
    Test(test_command::TestArgs),
    /// Show whom a configuration file would deny, from access logs
    Replay(replay::ReplayArgs),
    /// Print the JSON Schema of `tollgate.yaml`
    #[command(after_help = SCHEMA_HELP)]
    Schema,
    /// Print the OpenAPI 3.1 document of a node's HTTP APIs
    #[command(after_help = OPENAPI_HELP)]
    Openapi,
    /// Print a one-time link to the dashboard
    Dashboard(dashboard::DashboardArgs),
    /// Show traffic, the busiest counters and limited clients across all nodes
    Top(top::TopArgs),
    /// Follow the decisions or events of all nodes
    Tail(tail::TailArgs),
    /// Show a node's active limits
    Limits(limits::LimitsArgs),
    /// Find, show and reset counters
    Counters(counters::CountersArgs),
    /// List and release open reservations
    Reservations(reservations::ReservationsArgs),
    /// Manage customers: tier, quotas, billing day and labels
    Clients(clients::ClientsArgs),
    /// Add or remove a client's credits
    Credits(credits::CreditsArgs),
    /// Create, list, rotate, revoke and import API keys
    Keys(keys::KeysArgs),
    /// Revoke JWTs before they expire
    Revocations(revocations::RevocationsArgs),
    /// Deny all requests of a network, a user or a client
    Blocks(blocks::BlocksArgs),
    /// Show the used and remaining quota of a client or user, or export the history
    Usage(usage::UsageArgs),
    /// Start, inspect and control canary rollouts
    Canary(canary::CanaryArgs),
    /// Retry a failed order for the edge's certificate
    Acme(acme::AcmeArgs),
    /// Explain the decision for a request without charging any limit
    Explain(Box<explain::ExplainArgs>),
    /// Convert the configuration of other software
    Import(import::ImportArgs),
    /// Show the state of a node
    Status(status::StatusArgs),
    /// Inspect the cluster, change its members and write snapshots
    Cluster(cluster::ClusterArgs),
    /// Save all counters and records to a file, or verify one
    Backup(backup::BackupArgs),
    /// Save what is intact in damaged data directories, and list the loss
    Salvage(SalvageArgs),
    /// Manage admin tokens and show your role
    Admin(admin::AdminArgs),
    /// Create a Kubernetes Secret with random values, unless it exists
    CreateSecret(create_secret::CreateSecretArgs),
    /// Print a shell completion script
    Completion(completion::CompletionArgs),
    /// Print a man page, or write all man pages to a directory
    Man(man::ManArgs),
    /// Print the version, platform, commit and highest feature level
    Version(version::VersionArgs),
}

impl Cli {
    /// Parses the arguments; exits on a usage error or a help request.
    pub fn from_process() -> Self {
        let args: Vec<_> = std::env::args_os().collect();
        if args.len() < 2 && is_ratelimit_alias(&program_name()) {
            let command =
                Some(Command::Serve { config: None, node: None, recover_from: Vec::new() });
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
        output::print_err(&format!("help: try `{} --help`", invocation.command));
    }
    std::process::exit(error.exit_code())
}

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

/// Runs the command. `commit` is the one that the binary was built from.
///
/// # Errors
/// An error for the user.
pub fn run(
    cli: Cli,
    launch: fn(Launch) -> CliResult,
    inspect_host: tollgate_config::InspectHost,
    commit: Option<&str>,
) -> Result<Exit, CliError> {
    match cli.command {
        None => launch(Launch::Demo(cli.addresses)),
        Some(Command::Init(init)) => init.run(),
        Some(Command::Serve { config: Some(config), node, recover_from }) => {
            launch(Launch::Serve { config, node, recover_from })
        }
        Some(Command::Serve { config: None, recover_from, .. }) => {
            let is_ratelimit = is_ratelimit_alias(&program_name());
            launch(Launch::ServeWithoutFile { is_ratelimit, recover_from })
        }
        Some(Command::Edge { config, take_over }) => launch(Launch::Edge { config, take_over }),
        Some(Command::Agent { config }) => launch(Launch::Agent { config }),
        Some(Command::Check { env: true, node, .. }) => {
            environment::check(node.output, inspect_host)
        }
        Some(Command::Check { files, live, node, .. }) => {
            check::run(&files, live, &node, inspect_host)
        }
        Some(Command::Test(test)) => test.run(),
        Some(Command::Replay(replay)) => replay.run(),
        Some(Command::Schema) => print_document(SCHEMA),
        Some(Command::Openapi) => print_document(openapi::COMMITTED),
        Some(Command::Dashboard(dashboard)) => dashboard.run(),
        Some(Command::Top(top)) => top.run(),
        Some(Command::Tail(tail)) => tail.run(),
        Some(Command::Limits(limits)) => limits.run(),
        Some(Command::Counters(counters)) => counters.run(),
        Some(Command::Clients(clients)) => clients.run(),
        Some(Command::Credits(credits)) => credits.run(),
        Some(Command::Keys(keys)) => keys.run(),
        Some(Command::Reservations(reservations)) => reservations.run(),
        Some(Command::Blocks(blocks)) => blocks.run(),
        Some(Command::Revocations(revocations)) => revocations.run(),
        Some(Command::Usage(usage)) => usage.run(),
        Some(Command::Canary(canary)) => canary.run(),
        Some(Command::Acme(acme)) => acme.run(),
        Some(Command::Explain(explain)) => explain.run(),
        Some(Command::Import(import)) => import.run(),
        Some(Command::Status(status)) => status.run(),
        Some(Command::Cluster(cluster)) => cluster.run(),
        Some(Command::Backup(backup)) => backup.run(),
        Some(Command::Salvage(salvage)) => launch(Launch::Salvage(salvage)),
        Some(Command::Admin(admin)) => admin.run(),
        Some(Command::CreateSecret(secret)) => secret.run(),
        Some(Command::Completion(completion)) => completion.run(),
        Some(Command::Man(man)) => man.run(),
        Some(Command::Version(version)) => version.run(commit),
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
mod reference_tests;

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn commands_and_flags_have_one_name() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            assert_eq!(command.get_all_aliases().next(), None, "{command}");
            for argument in command.get_arguments() {
                assert_eq!(argument.get_all_aliases(), None, "{command} {}", argument.get_id());
                if argument.get_action().takes_values() {
                    for value in argument.get_possible_values() {
                        assert_eq!(value.get_name_and_aliases().nth(1), None, "{command}");
                    }
                }
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn demo_flags_conflict_with_subcommands() {
        let flags = ["tollgate", "--grpc-address", "127.0.0.1:0"];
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
        assert!(help.starts_with("Rate limiting, authorization"), "{help}");
    }
}
