//! The three servers that are compared, started as child processes on loopback with the same number
//! of workers.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use prost::Message as _;
use tempfile::TempDir;
use tollgate_benches::process::ServerProcess;
use tollgate_benches::{floor, node};
use tollgate_proto::authorization::{CheckResponse, HttpResponse, OkHttpResponse, Status};

/// Which of the three.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Decides nothing and returns a minimal allow.
    Floor,
    /// Decides nothing and returns Tollgate's response; its cost above the floor is encoding.
    Writer,
    /// Tollgate.
    Tollgate,
}

impl Side {
    /// All of them.
    pub(crate) const ALL: [Self; 3] = [Self::Floor, Self::Writer, Self::Tollgate];
}

/// Starts the servers and owns their temporary files.
#[derive(Debug)]
pub(crate) struct Launcher {
    floor: PathBuf,
    tollgate: PathBuf,
    workers: usize,
    files: TempDir,
}

impl Launcher {
    /// Writes the configuration, with these sections; without a given path the binaries are those
    /// built beside this one.
    pub(crate) fn new(
        floor: Option<&Path>,
        tollgate: Option<&Path>,
        workers: usize,
        sections: &str,
    ) -> anyhow::Result<Self> {
        let files = TempDir::with_prefix("tollgate-bench-").context("a temporary directory")?;
        let config = format!(
            "node: {{workers: {workers}}}\n\
             listeners:\n  \
               decide: {{address: \"127.0.0.1:0\"}}\n  \
               http: {{address: \"127.0.0.1:0\"}}\n  \
               admin: {{address: \"127.0.0.1:0\"}}\n\
             telemetry: {{log_format: json}}\n\
             {sections}"
        );
        fs::write(files.path().join("tollgate.yaml"), config)?;
        let built = std::env::current_exe().context("the path of this program")?;
        Ok(Self {
            floor: floor.map_or_else(|| built.with_file_name("floor-rls"), Path::to_owned),
            tollgate: tollgate.map_or_else(|| built.with_file_name("tollgate"), Path::to_owned),
            workers,
            files,
        })
    }

    /// Starts Tollgate.
    pub(crate) fn tollgate(&self) -> anyhow::Result<ServerProcess> {
        Ok(node::start(&self.tollgate, &self.files.path().join("tollgate.yaml"))?)
    }

    /// Starts a floor that gives this answer to everything.
    pub(crate) fn floor(&self, response: &CheckResponse) -> anyhow::Result<ServerProcess> {
        // Read before it is ready, so the next one may have the same file.
        let file = self.files.path().join("answer");
        fs::write(&file, response.encode_to_vec())?;
        Ok(floor::start(&self.floor, self.workers, Some(&file))?)
    }
}

/// The shortest response that Envoy treats as an allow.
pub(crate) fn minimal_allow() -> CheckResponse {
    CheckResponse {
        status: Some(Status::default()),
        http_response: Some(HttpResponse::OkResponse(OkHttpResponse::default())),
        dynamic_metadata: None,
    }
}
