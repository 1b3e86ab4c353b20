//! `cargo xtask bench NAME`: builds everything with `--release`, then runs one driver.
//!
//! The driver's own arguments are its business; so is what it prints.

use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::Result;

use crate::process::{self, cargo};
use crate::programs::binary;
use crate::usage;
use crate::workspace::Workspace;
use crate::{build_time, clients, setup, test_tools};

/// The subcommands of the program `bench`.
const DRIVERS: [&str; 14] = [
    "rls",
    "authz",
    "ledger",
    "client",
    "cluster",
    "lease",
    "failover",
    "scale",
    "edge",
    "peers",
    "neighbours",
    "start",
    "usage",
    "offline",
];

/// The drivers that can compare two binaries of Tollgate.
const PAIRED: [&str; 5] = ["rls", "edge", "cluster", "failover", "scale"];

/// The argument that names the other binary.
const AGAINST: &str = "--against";

const BUILD: [&str; 4] = ["build", "--release", "--locked", "--package"];

/// Runs the driver that the first argument names with the arguments after it.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    let Some((name, args)) = args.split_first() else {
        let names = DRIVERS.join(", ");
        return Ok(usage(&format!(
            "`bench` wants the name of a driver: {names}; or `build` or `clients`"
        )));
    };
    if name == "build" {
        return build_time::run(workspace, args);
    }
    if name == "clients" {
        if !args.is_empty() {
            return Ok(usage("`bench clients` takes no arguments"));
        }
        build_server()?;
        return clients::bench(workspace).map(|()| ExitCode::SUCCESS);
    }
    if !DRIVERS.contains(&name.as_str()) {
        let names = DRIVERS.join(", ");
        return Ok(usage(&format!("there is no driver `{name}`, only {names}")));
    }
    if let Some(problem) = pairing_error(name, args) {
        return Ok(usage(&problem));
    }
    build_server()?;
    process::run(cargo().args(BUILD).args(["tollgate-benches", "--features", "drivers"]))?;
    let mut driver = Command::new(binary(workspace, "release", "bench"));
    driver.arg(name).args(args).env("TOLLGATE_BIN", binary(workspace, "release", "tollgate"));
    if name == "edge" || name == "peers" {
        // The driver names the peers that it lacks.
        match setup::envoy(workspace) {
            Ok(envoy) => drop(driver.env("TOLLGATE_ENVOY", envoy)),
            Err(error) => eprintln!("xtask: without Envoy: {error:#}"),
        }
        driver.envs(["traefik", "caddy"].iter().filter_map(|it| test_tools::proxy(workspace, it)));
    }
    process::run(&mut driver)?;
    Ok(ExitCode::SUCCESS)
}

/// Built alone, so that it has the features of an installed binary and not those of the drivers.
fn build_server() -> Result<()> {
    process::run(cargo().args(BUILD).arg("tollgate-server"))
}

/// Why the requested comparison is impossible; checked before the slow build.
fn pairing_error(name: &str, args: &[String]) -> Option<String> {
    let at = args.iter().position(|arg| arg.split('=').next() == Some(AGAINST))?;
    if !PAIRED.contains(&name) {
        let paired = PAIRED.join(", ");
        return Some(format!("`bench {name}` cannot compare two binaries, only {paired} can"));
    }
    let binary = args[at].split_once('=').map(|(_, binary)| binary);
    let Some(binary) = binary.or(args.get(at + 1).map(String::as_str)) else {
        return Some(format!("{AGAINST} needs the path of a binary"));
    };
    let exists = Path::new(binary).is_file();
    (!exists).then(|| format!("{AGAINST}: there is no binary at {binary}"))
}

#[cfg(test)]
mod tests {
    use super::pairing_error;

    #[test]
    fn invalid_comparison_fails_before_building() {
        let own = std::env::current_exe().unwrap().display().to_string();
        let check = |name: &str, args: &[&str]| {
            pairing_error(name, &args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(check("cluster", &["--rounds", "3"]), None);
        assert_eq!(check("rls", &["--rounds", "3", "--against", &own]), None);
        assert_eq!(check("edge", &[&format!("--against={own}")]), None);
        for (name, args, why) in [
            ("lease", &["--against", &own] as &[&str], "only rls, edge"),
            ("rls", &["--against"], "needs the path"),
            ("rls", &["--against", "no/such/binary"], "no binary at no/such/binary"),
        ] {
            assert!(check(name, args).unwrap().contains(why), "{args:?}");
        }
    }
}
