//! `cargo xtask llm`: budgets with the vendors' SDKs and a real language model.
//!
//! The downloads are too large for `ci`, which replays recorded responses instead. The checks are
//! in `tests/llm/`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::workspace::Workspace;
use crate::{process, programs, setup};

/// conda-forge's build that needs no GPU.
const LLAMA: &str = "llama.cpp=9222=cpu*";

/// The two clients, and what downloads and converts the model.
const PACKAGES: [&str; 4] =
    ["openai==3.80.0", "anthropic==2.25.0", "huggingface-hub==2.10.0", "gguf==0.19.0"];

/// Runs the checks through the edge and through Envoy.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let mut checks = script_with_model(workspace, "budgets.py")?;
    let build =
        || programs::build(&["--bins"]).map(|_| programs::binary(workspace, "debug", "tollgate"));
    checks.env("TOLLGATE_BIN", setup::given("TOLLGATE_BIN")?.map_or_else(build, Ok)?);
    process::run(checks.env("TOLLGATE_ENVOY", setup::envoy(workspace)?))
}

/// Rewrites the responses that the tests of `edge/usage` replay.
pub(crate) fn record(workspace: &Workspace) -> Result<()> {
    process::run(&mut script_with_model(workspace, "record.py")?)
}

fn script_with_model(workspace: &Workspace, name: &str) -> Result<Command> {
    let tools = workspace.target.join("tools").join("llm");
    let venv = tools.join("venv");
    setup::install_once(&venv.join("installed.txt"), &PACKAGES, || {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        setup::pip(&venv, &PACKAGES)
    })?;
    let script = |name: &str| {
        let mut python = Command::new(setup::python_of(&venv));
        python.env("PYTHONPYCACHEPREFIX", tools.join("pycache"));
        python.arg(workspace.root.join("tests/llm").join(name));
        python
    };
    let server = setup::given("TOLLGATE_LLAMA_SERVER")?.map_or_else(|| llama(&tools), Ok)?;
    let model = tools.join("model.gguf");
    setup::install_once(&tools.join("model.txt"), &["SmolLM2-135M-Instruct"], || {
        process::run(script("convert_model.py").arg(&model))
    })?;
    let mut command = script(name);
    command.env("TOLLGATE_LLAMA_SERVER", server).env("TOLLGATE_MODEL", model);
    Ok(command)
}

fn llama(tools: &Path) -> Result<PathBuf> {
    let prefix = tools.join("llama");
    let create = ["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"];
    setup::install_once(&prefix.join("installed.txt"), &[LLAMA], || {
        process::run(Command::new("micromamba").args(create).arg(&prefix).arg(LLAMA))
    })
    .context("cannot install llama.cpp: install micromamba, or set TOLLGATE_LLAMA_SERVER")?;
    Ok(prefix.join("bin").join("llama-server"))
}
