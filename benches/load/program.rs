//! Finds the programs that Tollgate is measured beside, and their versions.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::report::Report;

/// Another project's program.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Program {
    /// The file name on `PATH`.
    pub(crate) name: &'static str,
    /// The environment variable that may name its path.
    pub(crate) variable: &'static str,
}

impl Program {
    /// The file that the variable names, else the one on `PATH`, else `fallback`. The error
    /// says where the program was looked for.
    pub(crate) fn find(&self, fallback: Option<PathBuf>) -> Result<PathBuf, String> {
        let Self { name, variable } = self;
        if let Some(named) = env::var_os(variable).filter(|path| !path.is_empty()) {
            // Peers run in a folder of their own.
            let path = std::path::absolute(&named).ok().filter(|path| path.is_file());
            return path.ok_or_else(|| format!("{variable} names no file: {}", named.display()));
        }
        let dirs = env::var_os("PATH").unwrap_or_default();
        let mut candidates = env::split_paths(&dirs).map(|dir| dir.join(name)).chain(fallback);
        let found = candidates.find(|program| program.is_file());
        found.ok_or_else(|| format!("no {name} on PATH, and {variable} is not set"))
    }
}

/// Notes that the peer `name` is skipped, if its program was not found.
pub(crate) fn or_skip(
    name: &str,
    found: Result<PathBuf, String>,
    report: &mut Report,
) -> Option<PathBuf> {
    found.map_err(|why| report.note(format!("skipped {name}: {why}"))).ok()
}

/// Extracts the version from what a program prints for this argument.
pub(crate) fn version(program: &Path, argument: &str) -> String {
    let output = Command::new(program).arg(argument).output();
    let output = output.map(|output| [output.stdout, output.stderr].concat()).unwrap_or_default();
    first_version(&String::from_utf8_lossy(&output)).unwrap_or("unknown").to_owned()
}

/// The version of the module that a Go program was built from, for one that cannot print it.
pub(crate) fn go_module_version(program: &Path) -> String {
    let binary = std::fs::read(program).unwrap_or_default();
    let mut lines = binary.split(|byte| *byte == b'\n');
    let module = lines.find_map(|line| str::from_utf8(line.strip_prefix(b"mod\t")?).ok());
    let version = module.and_then(|module| module.split('\t').nth(1));
    version.map_or("unknown", |version| version.trim_start_matches('v')).to_owned()
}

fn first_version(text: &str) -> Option<&str> {
    let mut words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    words.find(|word| {
        let numbers: Vec<_> = word.split('.').collect();
        numbers.len() == 3 && numbers.iter().all(|number| !number.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::first_version;

    #[test]
    fn finds_the_version_among_other_numbers() {
        for (output, version) in [
            ("nginx version: nginx/1.31.3\n", "1.31.3"),
            ("HAProxy version 2.8.25-5cf5d0683 2026/06/26 - https://haproxy.org/", "2.8.25"),
            ("lib/python3.11/envoy  version: 9e558/1.40.0/Clean/RELEASE/BoringSSL", "1.40.0"),
            ("v2.11.7 h1:yj0Y4fYZGPkSvibBJ1sTWE33xC0fxztVyXEW5iIdUT4=", "2.11.7"),
        ] {
            assert_eq!(first_version(output), Some(version));
        }
        assert_eq!(first_version("none... at 3.11"), None);
    }
}
