//! The commands that serve until they are told to end.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use tollgate_admin::openapi;
use tollgate_cli::environment::value;
use tollgate_cli::exit::{Cause, Exit};
use tollgate_cli::failure::{Ended, Failure, next};
use tollgate_cli::output::{self, clean};
use tollgate_cli::{AddressArgs, Launch, variables};
use tollgate_config::Config;
use tollgate_config::environment::{self, Settings};
use tollgate_listen::tls::MaterialError;
use tollgate_registry::access::TokensFileError;
use tollgate_reload::Loaded;

use crate::demo::Demo;
use crate::log;
use crate::node::{self, Greeting};

/// Runs a command that needs the server's code.
///
/// # Errors
/// What went wrong, for a person to read.
pub fn launch(command: Launch) -> Ended {
    match command {
        Launch::Demo(addresses) => bare(&addresses),
        Launch::Serve { config, node, recover_from } => serve(&config, node, recover_from),
        Launch::ServeWithoutFile { is_ratelimit } => serve_without_file(is_ratelimit),
        Launch::Edge { config, take_over } => edge(&config, take_over),
        Launch::Openapi => openapi(),
    }
}

fn bare(addresses: &AddressArgs) -> Ended {
    let failed = |error: anyhow::Error| Failure::because(Cause::Other, &error, next::STATUS);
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
        match variables::address(flag, variable, listener.port(), |name| std::env::var_os(name)) {
            Ok(Some(address)) => *listener = address,
            // Many try things on these ports, and any other one does for a demo.
            Ok(None) if TcpListener::bind(*listener).is_err() => listener.set_port(0),
            Ok(None) => {}
            Err(message) => return Err(Failure::new(Cause::Usage, message, "tollgate --help")),
        }
    }
    log::start(&config.telemetry);
    let loaded = Loaded::embedded(config);
    let loaded = loaded.map_err(|report| Failure::new(Cause::Other, report, next::STATUS))?;
    served(node::run(loaded, Greeting::Banner(demo)), next::STATUS)
}

/// What to try where a node does not know which member it is.
const SERVE_NEXT: &str = "tollgate serve --config FILE --node NAME";

fn serve(file: &Path, node: Option<String>, recover_from: Option<PathBuf>) -> Ended {
    let (loaded, again) = load(file)?;
    let node = node.or_else(|| variables::text("TOLLGATE_NODE", |name| std::env::var_os(name)));
    let loaded = match loaded.as_member(node) {
        Ok(loaded) => Loaded { recover_from, ..loaded },
        Err(error) => return Err(Failure::new(Cause::Usage, error.to_string(), SERVE_NEXT)),
    };
    log::start(&loaded.config.telemetry);
    warn_of_overridden();
    served(node::run(loaded, Greeting::Quiet), again)
}

fn edge(file: &Path, takes_over: bool) -> Ended {
    let (loaded, again) = load(file)?;
    let loaded = loaded.as_edge(takes_over).map_err(|error| {
        Failure::new(Cause::Configuration, error.to_string(), "tollgate edge --help")
    })?;
    log::start(&loaded.config.telemetry);
    served(node::run(loaded, Greeting::Quiet), again)
}

/// What a file says, and the command that says what is wrong with it.
fn load(file: &Path) -> Result<(Loaded, String), Failure> {
    let again = clean(&format!("tollgate check {}", file.display()));
    match tollgate_reload::load(file) {
        Ok(loaded) => Ok((loaded, again)),
        Err(report) => {
            output::words(&report.to_string());
            let what = "nothing was started: the configuration is wrong";
            Err(Failure::new(Cause::Configuration, what, again))
        }
    }
}

/// How a node ended that was to serve; `check` says what is wrong with its configuration.
fn served(ended: anyhow::Result<()>, check: impl Into<std::borrow::Cow<'static, str>>) -> Ended {
    let error = match ended {
        Ok(()) => return Ok(Exit::Done),
        Err(error) => error,
    };
    // `check` does not read the tokens.
    let tokens = error.chain().find_map(|cause| cause.downcast_ref::<TokensFileError>());
    let look = tokens.map(|tokens| format!("ls -l {}", clean(&tokens.path().to_string_lossy())));
    match (error, look) {
        (error, Some(look)) => Err(Failure::because(Cause::Configuration, &error, look)),
        // A certificate is a part of the configuration.
        (error, None) if error.chain().any(|cause| cause.is::<MaterialError>()) => {
            Err(Failure::because(Cause::Configuration, &error, check))
        }
        (error, None) => Err(Failure::because(Cause::Other, &error, next::STATUS)),
    }
}

/// The configuration that a start without one finds beside it.
const BESIDE: &str = "tollgate.yaml";

/// Runs a node without `--config`: by the file beside it, unless the variables are in use or this process was
/// started as the reference is; then, and without a file, by the variables.
fn serve_without_file(is_reference: bool) -> Ended {
    let beside = Path::new(BESIDE);
    let unread = if !beside.exists() {
        None
    } else if is_reference {
        Some("this was started as `ratelimit`".to_owned())
    } else {
        let in_use =
            environment::is_in_use(|name| std::env::var_os(name).is_some(), |path| path.exists());
        match in_use {
            Some(why) => Some(why),
            None => return serve(beside, None, None),
        }
    };
    let Settings { config, health, xds } = match environment::read(value) {
        Ok(settings) => settings,
        Err(report) => {
            output::words(&report.to_string());
            let what = "nothing was started: a variable is wrong";
            return Err(Failure::new(Cause::Configuration, what, next::CHECK_ENVIRONMENT));
        }
    };
    log::start(&config.telemetry);
    if let Some(why) = unread {
        let then = "the variables decide; `--config` reads the file";
        tracing::warn!(event = "file_not_read", file = BESIDE, why, "{then}");
    }
    warn_of_ignored();
    let loaded = match xds {
        Some(settings) => Loaded::xds(config, settings, health),
        None => Loaded::environment(config, health),
    };
    served(node::run(loaded, Greeting::Quiet), next::CHECK_ENVIRONMENT)
}

/// Warns of variables that do nothing here.
fn warn_of_ignored() {
    let ignored = environment::ignored(&value);
    if !ignored.is_empty() {
        let names = ignored.join(", ");
        tracing::warn!(event = "environment_ignored", names, "they do nothing here");
    }
}

/// Warns of variables that do nothing because a file says it all.
fn warn_of_overridden() {
    let overridden = environment::overridden(&value);
    if !overridden.is_empty() {
        let names = overridden.join(", ");
        tracing::warn!(event = "environment_overridden", names, "the file wins");
    }
}

fn openapi() -> Ended {
    let text = openapi::yaml();
    let text = text.map_err(|error| Failure::new(Cause::Other, error.to_string(), next::STATUS))?;
    output::result(&text)?;
    Ok(Exit::Done)
}
