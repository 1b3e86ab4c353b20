//! `tollgate init`: writes a starter configuration and prints the commands that lead to a 429.
//!
//! It only creates files. Secrets and data live in one directory with its own `.gitignore`, so no
//! file of the user's needs an edit.

mod new_files;
mod template;
#[cfg(test)]
mod tests;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use tollgate_config::Config;

use self::new_files::{NewFiles, existing_file};
use self::template::{DEFAULT_UPSTREAM, Template, parse_upstream};
use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{self, sanitize};

const AFTER_HELP: &str = "\
The command writes `tollgate.yaml` and prints the commands that lead to the
first 429. All listeners bind to loopback. The edge uses port 8000, or 8080 if
your API has that port. Callers of the gRPC and HTTP listeners need a token.

`tollgate test` runs the first tests, which it writes to `tollgate.test.yaml`.

It also creates the directory `.tollgate`, which git ignores. That holds the
node's data, and except for `api` a random secret for hashing API keys.

Nothing is overwritten. The command fails if `tollgate.yaml` exists, and keeps
an existing secret and existing tests.

Examples:
  tollgate init                      proxy to http://127.0.0.1:3000
  tollgate init edge --upstream https://api.example.com
  tollgate init proxy --dir gateway  decide for Envoy, nginx, Traefik, Caddy or HAProxy
  tollgate init service              verify keys and apply plans from your own code
  tollgate init api                  check limits from your own code";

const HELP_COMMAND: &str = "tollgate init --help";
const CONFIG_FILE: &str = "tollgate.yaml";
const TESTS_FILE: &str = "tollgate.test.yaml";

/// The directory for secrets and data, as the templates name it.
const PRIVATE_DIR: &str = ".tollgate";

const GITIGNORE: &str = "# Secrets and data of Tollgate. Do not commit them.\n*\n";

/// Arguments of `tollgate init`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct InitArgs {
    /// How you will use Tollgate: `edge`, `proxy`, `service` or `api`
    #[arg(value_enum, value_name = "USE", default_value = "edge")]
    template: Template,
    /// Directory to write to, created if needed [default: the working directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// URL of your API, for `edge` only [default: `http://127.0.0.1:3000`]
    #[arg(long, value_name = "URL")]
    upstream: Option<String>,
}

impl InitArgs {
    pub(super) fn run(&self) -> CliResult {
        let usage = |error| CliError::from_error(Cause::Usage, &error, HELP_COMMAND);
        let upstream = self.upstream().map_err(usage)?;
        let dir = self.dir.clone().unwrap_or_default();
        let file = shell_word(&dir.join(CONFIG_FILE)).map_err(usage)?;
        let created = write(&dir, self.template, upstream)
            .map_err(|error| CliError::from_error(Cause::Other, &error, HELP_COMMAND))?;
        let created: Vec<_> =
            created.iter().map(|path| format!("Created {}\n", path.display())).collect();
        let steps = self.template.next_steps(&file, upstream);
        output::print_out(&format!("{}\n{steps}", created.concat()))?;
        Ok(Exit::Success)
    }

    fn upstream(&self) -> anyhow::Result<&str> {
        let Some(url) = &self.upstream else { return Ok(DEFAULT_UPSTREAM) };
        ensure!(
            self.template == Template::Edge,
            "`--upstream` requires `tollgate init edge`: the other uses forward no requests"
        );
        parse_upstream(url)
    }
}

/// Creates all files or none, and returns their paths.
fn write(dir: &Path, template: Template, upstream: &str) -> anyhow::Result<Vec<PathBuf>> {
    let file = dir.join(CONFIG_FILE);
    ensure!(
        file.symlink_metadata().is_err(),
        "{} already exists; move it away, or choose another directory with `--dir`",
        file.display()
    );
    let mut files = NewFiles::default();
    files.create_dir_all(dir)?;
    let private = dir.join(PRIVATE_DIR);
    files.create_private_dir(&private)?;
    write_gitignore(&mut files, &private.join(".gitignore"))?;
    if template.has_api_keys() {
        write_secret(&mut files, &private.join("pepper"))?;
    }
    let text = template.render(upstream);
    // An existing secret may be too short or unreadable.
    if let Err(report) = Config::parse(CONFIG_FILE, &text, dir) {
        bail!("cannot create {} because it would be invalid:\n{report}", file.display());
    }
    files.create_file(&file, &text, 0o644)?;
    let tests = dir.join(TESTS_FILE);
    if tests.symlink_metadata().is_ok() {
        output::print_err(&format!("note: keeping the existing tests {}", tests.display()));
    } else {
        files.create_file(&tests, template.tests(), 0o644)?;
    }
    Ok(files.keep())
}

fn write_gitignore(files: &mut NewFiles, path: &Path) -> anyhow::Result<()> {
    if existing_file(path)?.is_none() {
        return files.create_file(path, GITIGNORE, 0o644);
    }
    let name = path.display();
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
    ensure!(
        text.lines().any(|line| line == "*"),
        "{name} does not keep the secrets out of git; add the line `*`, or delete the file"
    );
    Ok(())
}

fn write_secret(files: &mut NewFiles, path: &Path) -> anyhow::Result<()> {
    if let Some(metadata) = existing_file(path)? {
        let (name, mode) = (path.display(), metadata.permissions().mode() & 0o777);
        ensure!(
            mode & !0o700 == 0,
            "other users can access the existing secret {name} (mode {mode:04o}); restrict it \
             with `chmod 600`"
        );
        output::print_err(&format!("note: keeping the existing secret {name}"));
        return Ok(());
    }
    files.create_file(path, &format!("{}\n", random_secret()?), 0o600)
}

/// 32 random bytes, in hexadecimal.
pub(super) fn random_secret() -> anyhow::Result<String> {
    let mut secret = [0_u8; 32];
    getrandom::fill(&mut secret).context("cannot generate a random secret")?;
    Ok(tollgate_core::hex::encode(&secret))
}

/// A path as one argument of a command that the user can paste.
fn shell_word(path: &Path) -> anyhow::Result<String> {
    let text = path.to_str().filter(|text| sanitize(text) == *text);
    let text = text.context("`--dir` must be valid UTF-8 without control characters")?;
    let prefix = if text.starts_with('-') { "./" } else { "" };
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        return Ok(format!("{prefix}{text}"));
    }
    Ok(format!("'{prefix}{}'", text.replace('\'', r"'\''")))
}
