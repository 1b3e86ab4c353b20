//! Describes the machine and build that a result was measured on.
//!
//! Unavailable values are reported as "unknown", never omitted.

use std::fmt;
use std::fs;
use std::process::Command;

use serde::Serialize;

/// The machine, the toolchain and the build.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Machine {
    cpu: String,
    /// Cores this process may use.
    cores: usize,
    kernel: String,
    /// The compiler found now, which is the one that built this unless it was changed since.
    rustc: String,
    /// The version of this package.
    version: &'static str,
    /// The commit checked out in the working directory.
    commit: String,
    /// The load average of the last minute: above zero at the start, others were at work.
    load_average: f64,
    /// Whether the driver was built for speed; the servers are built beside it.
    profile: &'static str,
}

impl Machine {
    pub(crate) fn read() -> Self {
        Self {
            cpu: cpu_model(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default()),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            kernel: or_unknown(fs::read_to_string("/proc/sys/kernel/osrelease").ok().as_deref()),
            rustc: or_unknown(output("rustc", &["--version"]).as_deref()),
            version: env!("CARGO_PKG_VERSION"),
            commit: or_unknown(output("git", &["rev-parse", "--short", "HEAD"]).as_deref()),
            load_average: load_average(&fs::read_to_string("/proc/loadavg").unwrap_or_default()),
            profile: if cfg!(debug_assertions) { "debug" } else { "release" },
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cpu, cores, kernel, rustc, version, commit, load_average, profile } = self;
        writeln!(out, "{cpu}, {cores} cores, Linux {kernel}; {rustc}")?;
        write!(
            out,
            "tollgate-benches {version}, commit {commit}, {profile} build; load average before: \
             {load_average}"
        )
    }
}

fn cpu_model(cpuinfo: &str) -> String {
    let line = cpuinfo.lines().find(|line| line.starts_with("model name"));
    or_unknown(line.and_then(|line| line.split_once(':')).map(|(_, model)| model))
}

/// Zero if it cannot be read.
fn load_average(loadavg: &str) -> f64 {
    loadavg.split_whitespace().next().and_then(|first| first.parse().ok()).unwrap_or_default()
}

fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn or_unknown(found: Option<&str>) -> String {
    match found.map(str::trim) {
        None | Some("") => "unknown".to_owned(),
        Some(text) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_model_or_says_unknown() {
        assert_eq!(cpu_model("processor\t: 0\nmodel name\t: Some CPU\n"), "Some CPU");
        assert_eq!(cpu_model("processor\t: 0\n"), "unknown");
    }

    #[test]
    fn reads_the_one_minute_load() {
        assert!((load_average("0.25 1.00 2.00 1/90 4711\n") - 0.25).abs() < f64::EPSILON);
    }
}
