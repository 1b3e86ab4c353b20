//! `tollgate`: parse, build, serve, drain.

use std::process::ExitCode;

use tollgate_allocator as _;
use tollgate_cli::{Cli, print_error, run};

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
