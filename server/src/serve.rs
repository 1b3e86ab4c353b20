//! The long-running commands: the demo, `serve`, `edge` and `agent`.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use tollgate_cli::environment::value;
use tollgate_cli::error::{CliError, CliResult, next};
use tollgate_cli::exit::{Cause, Exit};
use tollgate_cli::output::{self, Diagnostics, sanitize};
use tollgate_cli::{AddressArgs, Launch, env_flags};
use tollgate_config::environment::{self, Settings};
use tollgate_config::{Config, LogFormat, Report, read_tree};
use tollgate_listen::tls::PemError;
use tollgate_registry::access::TokensFileError;
use tollgate_reload::LoadedConfig;
use tollgate_service::ledger::StoredCounters;

use crate::demo::Demo;
use crate::events::{self, log};
use crate::log;
use crate::node::{self, Greeting};

/// Runs a command that needs the server's code.
///
/// # Errors
/// The configuration is invalid, or the process cannot start or keep serving.
pub fn launch(command: Launch) -> CliResult {
    match command {
        Launch::Demo(addresses) => run_demo(&addresses),
        Launch::Serve { config, node, recover_from } => serve(&config, node, recover_from),
        Launch::ServeWithoutFile { is_ratelimit, recover_from } => {
            serve_without_file(is_ratelimit, recover_from)
        }
        Launch::Salvage(salvage) => salvage.run(StoredCounters::export),
        Launch::Edge { config, take_over } => edge(&config, take_over),
        Launch::Agent { config } => agent(&config),
    }
}

fn run_demo(addresses: &AddressArgs) -> CliResult {
    let failed = |error: anyhow::Error| CliError::from_error(Cause::Other, &error, next::STATUS);
    let demo = Demo::open().map_err(failed)?;
    let mut config = Config::embedded(|text| demo.fill(text));
    let listeners = &mut config.listeners;
    for (listener, flag, variable) in [
        (listeners.decide.as_mut(), addresses.decide_address, "TOLLGATE_DECIDE_ADDRESS"),
        (listeners.http.as_mut(), addresses.http_address, "TOLLGATE_HTTP_ADDRESS"),
        (Some(&mut listeners.admin), addresses.admin_address, "TOLLGATE_ADMIN_ADDRESS"),
        (listeners.edge.as_mut(), addresses.edge_address, "TOLLGATE_EDGE_ADDRESS"),
    ] {
        let Some(listener) = listener else { continue };
        match env_flags::address(flag, variable, listener.port(), |name| std::env::var_os(name)) {
            Ok(Some(address)) => *listener = address,
            // These ports are often taken, and any port will do for a demo.
            Ok(None) if TcpListener::bind(*listener).is_err() => listener.set_port(0),
            Ok(None) => {}
            Err(message) => return Err(CliError::new(Cause::Usage, message, "tollgate --help")),
        }
    }
    let events = log::init_for_demo(&config.telemetry);
    let loaded = LoadedConfig::embedded(config);
    let loaded = loaded.map_err(|report| CliError::new(Cause::Other, report, next::STATUS))?;
    exit_status(node::run(loaded, Greeting::Banner(demo), events), next::STATUS)
}

/// The command suggested when a node cannot tell which member it is.
const SERVE_NEXT: &str = "tollgate serve --config FILE --node NAME";

fn serve(file: &Path, node: Option<String>, recover_from: Vec<PathBuf>) -> CliResult {
    let (loaded, check_command) = load(file)?;
    let node = node.or_else(|| env_flags::text("TOLLGATE_NODE", |name| std::env::var_os(name)));
    let loaded = match loaded.as_member(node) {
        Ok(loaded) => LoadedConfig { recover_from, ..loaded },
        Err(error) => return Err(CliError::new(Cause::Usage, error.to_string(), SERVE_NEXT)),
    };
    if !loaded.config.uses_xds {
        return run(loaded, check_command);
    }
    match environment::xds_for_file(value) {
        Ok(settings) => run(loaded.with_xds(settings), check_command),
        Err(report) => Err(refuse(&report, loaded.config.telemetry.log_format, check_command)),
    }
}

fn edge(file: &Path, takes_over: bool) -> CliResult {
    let (loaded, check_command) = load(file)?;
    let loaded = loaded.as_edge(takes_over).map_err(|error| {
        CliError::new(Cause::Configuration, error.to_string(), "tollgate edge --help")
    })?;
    run(loaded, check_command)
}

fn agent(file: &Path) -> CliResult {
    let (loaded, check_command) = load(file)?;
    let loaded = loaded.as_agent().map_err(|error| {
        CliError::new(Cause::Configuration, error.to_string(), "tollgate agent --help")
    })?;
    run(loaded, check_command)
}

/// Loads a file; also returns the command that checks it.
fn load(file: &Path) -> Result<(LoadedConfig, String), CliError> {
    let check_command = sanitize(&format!("tollgate check {}", file.display()));
    match tollgate_reload::load(file) {
        Ok(loaded) => Ok((loaded, check_command)),
        Err(_) if matches!(file.try_exists(), Ok(false)) => {
            let file = sanitize(&file.to_string_lossy());
            let message = format!("the configuration file {file} does not exist");
            Err(CliError::new(Cause::Configuration, message, "tollgate init"))
        }
        Err(report) => Err(refuse(&report, log_format_in(file), check_command)),
    }
}

/// Runs a loaded file in its role.
fn run(loaded: LoadedConfig, check_command: String) -> CliResult {
    let components = loaded.role.components(&loaded.config, loaded.member.as_deref());
    let log_format = loaded.config.telemetry.log_format;
    if let Err(report) = loaded.config.require(components) {
        return Err(refuse(&report, log_format, check_command));
    }
    let events = log::init(&loaded.config.telemetry);
    let result = node::run(loaded, Greeting::Quiet, events);
    // Some errors of a file show only beside the node's data.
    if let Some(report) = result.as_ref().err().and_then(anyhow::Error::downcast_ref::<Report>) {
        return Err(refuse(report, log_format, check_command));
    }
    exit_status(result, check_command)
}

/// The log format that an invalid file asks for. A pipe is not opened, since that could block.
fn log_format_in(file: &Path) -> LogFormat {
    let is_json = file.is_file()
        && read_tree(file).is_ok_and(|tree| tree["telemetry"]["log_format"] == "json");
    if is_json { LogFormat::Json } else { LogFormat::Text }
}

/// Prints errors with their source lines, or in their short form for a log collector.
fn print_errors(report: &Report, format: LogFormat) {
    match format {
        LogFormat::Text => Diagnostics::default().errors(report),
        LogFormat::Json => output::print_err(&report.to_string()),
    }
}

/// Prints the errors of a configuration.
fn refuse(report: &Report, format: LogFormat, check_command: String) -> CliError {
    print_errors(report, format);
    let message = format!("cannot start because the configuration has {}", report.error_count());
    CliError::new(Cause::Configuration, message, check_command)
}

/// Maps a node's result to an exit status; `check` is suggested for configuration errors.
fn exit_status(
    result: anyhow::Result<()>,
    check: impl Into<std::borrow::Cow<'static, str>>,
) -> CliResult {
    let error = match result {
        Ok(()) => return Ok(Exit::Success),
        Err(error) => error,
    };
    let tokens = error.chain().find_map(|cause| cause.downcast_ref::<TokensFileError>());
    let hint = tokens.map(|tokens| format!("ls -l {}", sanitize(&tokens.path().to_string_lossy())));
    match (error, hint) {
        (error, Some(hint)) => Err(CliError::from_error(Cause::Configuration, &error, hint)),
        // A certificate is a part of the configuration.
        (error, None) if error.chain().any(|cause| cause.is::<PemError>()) => {
            Err(CliError::from_error(Cause::Configuration, &error, check))
        }
        (error, None) => Err(CliError::from_error(Cause::Other, &error, next::STATUS)),
    }
}

/// The configuration file used without `--config`.
const DEFAULT_CONFIG: &str = "tollgate.yaml";

/// Runs a node without `--config`: from the default file if it exists, or else from the variables.
/// If both are there, either guess could leave a node without the limits that it is meant to have.
fn serve_without_file(is_reference: bool, recover_from: Vec<PathBuf>) -> CliResult {
    let path = Path::new(DEFAULT_CONFIG);
    let reason_for_variables = if is_reference {
        Some("the binary was started as `ratelimit`".to_owned())
    } else {
        environment::usage_reason(|name| std::env::var_os(name).is_some(), Path::exists)
    };
    // A restore into a node that nothing configures is a mistake.
    if path.exists() || reason_for_variables.is_none() && !recover_from.is_empty() {
        let Some(reason) = reason_for_variables else { return serve(path, None, recover_from) };
        let message = format!(
            "cannot tell whether {DEFAULT_CONFIG} or the variables of envoyproxy/ratelimit \
             configure this node: the file exists, and {reason}; pass `--config {DEFAULT_CONFIG}` \
             to use the file, or start in a directory without it to use the variables"
        );
        let next = format!("tollgate serve --config {DEFAULT_CONFIG}");
        return Err(CliError::new(Cause::Configuration, message, next));
    }
    let Settings { config, health, xds } = match environment::read(value) {
        Ok(settings) => settings,
        Err(report) => {
            let is_json = value("LOG_FORMAT").is_some_and(|it| it.eq_ignore_ascii_case("json"));
            print_errors(&report, if is_json { LogFormat::Json } else { LogFormat::Text });
            let message = format!(
                "cannot start because the environment variables have {}",
                report.error_count()
            );
            return Err(CliError::new(Cause::Configuration, message, next::CHECK_ENVIRONMENT));
        }
    };
    let events = log::init(&config.telemetry);
    if reason_for_variables.is_none() {
        log!(
            events::FILE_NOT_FOUND,
            file = DEFAULT_CONFIG,
            "no {DEFAULT_CONFIG} in the working directory, so the defaults of \
             envoyproxy/ratelimit apply; create one with `tollgate init`, or pass `--config FILE`"
        );
    }
    let loaded = match xds {
        Some(settings) => LoadedConfig::xds(config, settings, health),
        None => LoadedConfig::environment(config, health),
    };
    let member = loaded.config.cluster.as_ref().and_then(|cluster| cluster.node.clone());
    let loaded = LoadedConfig { member, recover_from, ..loaded };
    exit_status(node::run(loaded, Greeting::Quiet, events), next::CHECK_ENVIRONMENT)
}
