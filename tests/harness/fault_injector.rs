//! Injects disk and wall clock faults into nodes under test.
//!
//! A small library in C intercepts system calls in those processes alone. It is compiled for each
//! test; where that cannot be, the test skips by name.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::skip::skip;

const SOURCE: &str = include_str!("fault_injector.c");

/// The condition of a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disk {
    /// Nothing.
    #[default]
    Healthy,
    /// Nothing more can be written.
    Full,
    /// Writes succeed, but syncs fail.
    SyncFails,
    /// Writes and syncs do not return.
    Hangs,
}

/// The faults injected into a node's machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// The disk's condition.
    pub disk: Disk,
    /// Seconds by which its wall clock is ahead.
    pub wall_seconds: i64,
}

/// Injects faults into nodes.
#[derive(Debug)]
pub struct FaultInjector {
    dir: TempDir,
}

impl FaultInjector {
    /// Compiles the library; if that is impossible, records the test `name` as skipped and returns
    /// `None`.
    ///
    /// # Errors
    /// When the compiler refuses it.
    pub fn or_skip(name: &str) -> anyhow::Result<Option<Self>> {
        let dir = tempfile::tempdir()?;
        let source = dir.path().join("fault_injector.c");
        fs::write(&source, SOURCE)?;
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", "-O1", "-o"]).arg(dir.path().join("failing.so"));
        if !cfg!(all(target_os = "linux", target_env = "gnu")) {
            skip(name, "the system's calls can be replaced on Linux with glibc only");
            return Ok(None);
        }
        let Ok(compiled) = compile.arg(&source).arg("-ldl").output() else {
            skip(name, "there is no C compiler `cc`");
            return Ok(None);
        };
        let stderr = String::from_utf8_lossy(&compiled.stderr);
        ensure!(compiled.status.success(), "cc: {stderr}");
        Ok(Some(Self { dir }))
    }

    /// Preloads the library into `command`, with this node's faults.
    ///
    /// # Errors
    /// When the node's file cannot be written.
    pub(crate) fn attach(&self, name: &str, command: &mut Command) -> anyhow::Result<()> {
        command.envs(self.variables(name)?);
        Ok(())
    }

    /// The environment variables that attach the injector to a node.
    ///
    /// # Errors
    /// When the node's file cannot be written.
    pub fn variables(&self, name: &str) -> anyhow::Result<[(&'static str, PathBuf); 2]> {
        if !self.file(name).exists() {
            fs::write(self.file(name), encode(Faults::default()))?;
        }
        Ok([("LD_PRELOAD", self.dir.path().join("failing.so")), ("NODE_FAULTS", self.file(name))])
    }

    /// Sets a started node's faults; they survive restarts.
    ///
    /// # Errors
    /// When there was none of this name.
    pub fn set(&self, name: &str, faults: Faults) -> anyhow::Result<()> {
        // Write in place: the node reads these same bytes.
        let file = File::options().write(true).open(self.file(name));
        let file = file.with_context(|| format!("{name} was never started"))?;
        Ok(file.write_all_at(&encode(faults), 0)?)
    }

    /// Gives a stopped node's machine a new boot ID.
    ///
    /// # Errors
    /// When its file cannot be written.
    pub fn reboot(&self, name: &str) -> anyhow::Result<()> {
        let file = self.file(&format!("{name}.boot"));
        let id = fs::read_to_string(&file).unwrap_or_default() + "1";
        Ok(fs::write(file, id)?)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

/// Encodes the faults for `fault_injector.c`.
fn encode(Faults { disk, wall_seconds }: Faults) -> Vec<u8> {
    let switches = [Disk::Full, Disk::SyncFails, Disk::Hangs]
        .map(|fault| i32::from(disk == fault).to_ne_bytes());
    [wall_seconds.to_ne_bytes().as_slice(), &switches.concat()].concat()
}
