//! `tollgate import openapi`: reads the files, writes the routes, and reports what needs a look.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use tollgate_config::{Issue, Report, included_paths};
use tollgate_core::text::counted;
use tollgate_openapi::{
    self as openapi, BYTES_MAX, Imported, ListedRoute, Options, Upstream, is_name, parse_base_path,
};
use tollgate_runtime::files::open_regular;

use crate::error::{CliError, CliResult, next};
use crate::exit::{Cause, Exit};
use crate::output::{Diagnostics, print_err, print_out, sanitize};

const AFTER_HELP: &str = "\
Each operation becomes a route with its authentication and scopes. Operations
without security are listed and denied. The command also prints the providers
and requirements that tollgate.yaml needs: to standard output with `--into`,
and otherwise to standard error.

If a route has to deny requests that the document allows, the command writes the
routes, names that one, and exits with 1.

Importing into the same file again keeps limits, comments and other edits. The
file remembers all flags but `--unsecured`.

Examples:
  tollgate import openapi openapi.yaml --into routes/shop.yaml
  tollgate import openapi api.json --upstream shop --provider OAuth2=corp";

/// Arguments of `tollgate import openapi`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct OpenApiArgs {
    /// Swagger 2.0 or OpenAPI 3.0 to 3.2 document in YAML or JSON
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File of routes to create or update [default: standard output]
    #[arg(long, value_name = "FILE")]
    into: Option<PathBuf>,
    /// URL of your service, or an upstream in tollgate.yaml [default: the first of `servers`]
    #[arg(long, value_name = "URL|NAME")]
    upstream: Option<Upstream>,
    /// Path before each operation's own [default: those of the first server's host]
    #[arg(long, value_name = "PATH", value_parser = parse_base_path)]
    base_path: Option<String>,
    /// Use a provider in tollgate.yaml for a security scheme; repeatable
    #[arg(long = "provider", value_name = "SCHEME=NAME", value_parser = provider)]
    providers: Vec<(String, String)>,
    /// `auth` of operations without security: a provider, or `none` to open them [default: deny]
    #[arg(long, value_name = "AUTH", value_parser = auth)]
    unsecured: Option<String>,
}

impl OpenApiArgs {
    pub(super) fn run(&self) -> CliResult {
        let options = self.options()?;
        let (imported, previous) = self.import(&options).map_err(|report| {
            Diagnostics::default().errors(&report);
            let message = format!("nothing was imported because of {}", report.error_count());
            CliError::new(Cause::Configuration, message, next::OWN_HELP)
        })?;
        let operations = counted(imported.operations, "operation");
        let summary = match &self.into {
            Some(file) if previous == imported.routes.as_bytes() => {
                format!("{} is up to date with {operations}", file.display())
            }
            Some(file) => {
                replace(file, &imported.routes).map_err(|error| {
                    let message = format!("cannot write {}: {error}", file.display());
                    CliError::new(Cause::Other, message, next::OWN_HELP)
                })?;
                format!("imported {operations} into {}", file.display())
            }
            None => {
                print_out(&imported.routes)?;
                format!("imported {operations}")
            }
        };
        print_err(&sanitize(&summary));
        self.report(&imported)?;
        fail_for(&imported.shortfalls)
    }

    fn options(&self) -> Result<Options, CliError> {
        let mut providers = BTreeMap::new();
        for (scheme, name) in &self.providers {
            if providers.insert(scheme.clone(), name.clone()).is_some() {
                let message = format!("`--provider` names `{}` twice", sanitize(scheme));
                return Err(CliError::new(Cause::Usage, message, next::OWN_HELP));
            }
        }
        let (upstream, base_path) = (self.upstream.clone(), self.base_path.clone());
        Ok(Options { upstream, base_path, providers, unsecured: self.unsecured.clone() })
    }

    /// The result, and the previous content of `--into`.
    fn import(&self, options: &Options) -> Result<(Imported, Vec<u8>), Report> {
        let unreadable = |name: &str, error: io::Error| {
            Issue::with_file(name, format!("cannot read the file: {error}"))
        };
        let name = self.file.display().to_string();
        if name.starts_with("http://") || name.starts_with("https://") {
            let message = "URLs are not fetched; download the document, and name the file";
            return Err(Issue::with_file("URL", message).into());
        }
        let bytes = File::open(&self.file).and_then(read).map_err(|it| unreadable(&name, it))?;
        let into = self.into.as_ref().map(|file| file.display().to_string());
        let previous = match self.into.as_deref().map(|file| open_regular(file).and_then(read)) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => {
                return Err(unreadable(&into.unwrap_or_default(), error).into());
            }
            found => found.and_then(Result::ok).unwrap_or_default(),
        };
        let into = into.as_deref().map(|name| openapi::File { name, bytes: &previous });
        let document = openapi::File { name: &name, bytes: &bytes };
        let imported = openapi::import(document, into, options, &|path| read(open_regular(path)?))?;
        Ok((imported, previous))
    }

    fn report(&self, imported: &Imported) -> Result<(), CliError> {
        for note in &imported.notes {
            print_err(&format!("note: {}", sanitize(note)));
        }
        list(&imported.unsecured, "no security in the document");
        if imported.unsecured.iter().any(|route| route.auth.as_deref() == Some("deny")) {
            print_err(
                "help: to allow the denied ones, edit their `auth`, or pass `--unsecured PROVIDER` \
                 or `--unsecured none`",
            );
        } else if imported.unsecured.is_empty() && self.unsecured.is_some() {
            print_err("note: `--unsecured` has no effect, because every operation has security");
        }
        list(&imported.open, "security in the document, but also anonymous callers");
        if let Some(file) = &self.into
            && let Some(main) = main_file_without(file)
        {
            print_err(&sanitize(&format!(
                "warning: {} does not include {}, so these routes have no effect there; add the \
                 file to `include`",
                main.display(),
                file.display()
            )));
        }
        if imported.main_sections.is_empty() {
            return Ok(());
        }
        print_err(
            "note: tollgate.yaml needs these entries; merge them into its sections of the same \
             names, if it has those:",
        );
        match self.into {
            Some(_) => print_out(&imported.main_sections)?,
            // Wrapped lines could not be pasted. A write error cannot be reported.
            None => drop(io::stderr().write_all(imported.main_sections.as_bytes())),
        }
        Ok(())
    }
}

/// Fails if routes deny requests that the document allows, so that no script deploys them unseen.
fn fail_for(shortfalls: &[String]) -> CliResult {
    if shortfalls.is_empty() {
        return Ok(Exit::Success);
    }
    for shortfall in shortfalls {
        print_err(&format!("error: {}", sanitize(shortfall)));
    }
    let message = format!(
        "the routes are written, with {} stricter than the document",
        counted(shortfalls.len(), "route")
    );
    Err(CliError::new(Cause::Other, message, next::OWN_HELP))
}

/// The nearest `tollgate.yaml` beside or above `file`, if no such file includes it.
fn main_file_without(file: &Path) -> Option<PathBuf> {
    let resolved = fs::canonicalize(file).ok()?;
    let is_file = |path: &PathBuf| fs::canonicalize(path).is_ok_and(|path| path == resolved);
    let dirs = file.ancestors().skip(1).chain(resolved.ancestors().skip(1));
    let mut mains = dirs.map(|dir| dir.join("tollgate.yaml")).filter(|main| main.is_file());
    let is_included = mains.clone().any(|main| included_paths(&main).iter().any(is_file));
    mains.next().filter(|_| !is_included)
}

fn list(routes: &[ListedRoute], reason: &str) {
    if routes.is_empty() {
        return;
    }
    print_err(&format!("warning: {} with {reason}:", counted(routes.len(), "operation")));
    for ListedRoute { id, request, auth } in routes {
        let access = match auth.as_deref() {
            Some("deny") => "denied".to_owned(),
            Some("none") => "open to everyone".to_owned(),
            Some(name) => format!("auth: {name}"),
            None => "auth of `route_defaults`".to_owned(),
        };
        print_err(&sanitize(&format!("  {request} (route {id}): {access}")));
    }
}

fn provider(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.rsplit_once('=').filter(|(scheme, name)| !scheme.is_empty() && is_name(name));
    let (scheme, name) = pair.ok_or("expected a scheme and a provider, such as `OAuth2=corp`")?;
    Ok((scheme.to_owned(), name.to_owned()))
}

fn auth(text: &str) -> Result<String, &'static str> {
    let expected = "expected `none`, `deny`, or the name of a provider or requirement";
    is_name(text).then(|| text.to_owned()).ok_or(expected)
}

/// Reads just enough for the import to see that a file is too large.
fn read(file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Replaces a file at once, so that a node never loads a part. Its mode and links to it stay.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
    // No pattern such as `*.yaml` includes this name.
    let temporary = path.with_file_name(format!(".tollgate-import-{}.tmp", std::process::id()));
    let mut file = File::options().write(true).create_new(true).open(&temporary)?;
    let mut write = || {
        if let Ok(old) = fs::metadata(&path) {
            file.set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    // The user needs the first error, not that of the cleanup.
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}
