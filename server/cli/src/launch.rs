//! The commands that this crate parses and the binary runs, because they need the server's code.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

/// A parsed command for the binary to run.
#[derive(Debug)]
pub enum Launch {
    /// `tollgate` without a command.
    Demo(AddressArgs),
    /// `tollgate serve --config`.
    Serve {
        /// The configuration file.
        config: PathBuf,
        /// The cluster member to run as.
        node: Option<String>,
        /// A backup, or directories, to restore.
        recover_from: Vec<PathBuf>,
    },
    /// `tollgate salvage`.
    Salvage(crate::backup::SalvageArgs),
    /// `tollgate serve`, configured by `./tollgate.yaml` or the environment.
    ServeWithoutFile {
        /// The binary was started under the name `ratelimit`.
        is_ratelimit: bool,
        /// A backup, or directories, to restore.
        recover_from: Vec<PathBuf>,
    },
    /// `tollgate edge`.
    Edge {
        /// The configuration file.
        config: PathBuf,
        /// Hot restart: take the sockets of the running edge.
        take_over: bool,
    },
    /// `tollgate agent`.
    Agent {
        /// The configuration file.
        config: PathBuf,
    },
}

/// Where the embedded defaults listen; a file has its own `listeners` section.
#[derive(Debug, Default, Args)]
pub struct AddressArgs {
    /// Address of the demo's gRPC listener [default: `127.0.0.1:8081`] [env:
    /// `TOLLGATE_DECIDE_ADDRESS`]
    #[arg(long = "grpc-address", value_name = "ADDRESS")]
    pub decide_address: Option<SocketAddr>,
    /// Address of the demo's HTTP listener [default: `127.0.0.1:8080`] [env:
    /// `TOLLGATE_HTTP_ADDRESS`]
    #[arg(long, value_name = "ADDRESS")]
    pub http_address: Option<SocketAddr>,
    /// Address of the demo's admin listener [default: `127.0.0.1:6070`] [env:
    /// `TOLLGATE_ADMIN_ADDRESS`]
    #[arg(long, value_name = "ADDRESS")]
    pub admin_address: Option<SocketAddr>,
    /// Address of the demo's edge listener [default: `127.0.0.1:8000`] [env:
    /// `TOLLGATE_EDGE_ADDRESS`]
    #[arg(long, value_name = "ADDRESS")]
    pub edge_address: Option<SocketAddr>,
}
