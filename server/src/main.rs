//! `tollgate`: parse, build, serve, drain.

use std::process::ExitCode;

use tollgate_cli::{Cli, print_error, run};

/// Fewer cycles and less memory per call than the system's allocator: see docs/adr/dependencies.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let commit = option_env!("TOLLGATE_BUILT_COMMIT");
    match run(Cli::from_process(), tollgate_server::launch, tollgate_server::inspect_host, commit) {
        Ok(exit) => exit.into(),
        Err(failure) => {
            print_error(&failure);
            failure.exit().into()
        }
    }
}
