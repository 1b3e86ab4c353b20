//! Checks that the Dockerfile, units and manifests in `deploy/` agree with each other and the
//! binary.
//!
//! Neither a container engine nor Kubernetes takes part. `compose.rs` starts what the
//! compose file describes, `kubernetes.rs` reads the manifests.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::binary;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::startup::events;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::wait::{self, Probe};

/// Where every one of these files expects the binary.
const INSTALLED: &str = "/usr/bin/tollgate";

/// A node's shutdown time after SIGTERM: 5 s of drain notice, 10 s for calls in flight, 5 s for
/// statistics, and time for others to take over.
pub(crate) const SHUTDOWN_SECONDS: u64 = 25;

/// The text of a file of `deploy/`.
pub(crate) fn text(path: &str) -> anyhow::Result<String> {
    fs::read_to_string(deploy_dir().join(path)).with_context(|| path.to_owned())
}

/// The folder `deploy/`.
pub(crate) fn deploy_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy")
}

/// Fails unless the binary knows every flag of this command line.
pub(crate) fn expect_accepted(arguments: &[&str]) -> anyhow::Result<()> {
    let output = binary::command()?.args(arguments).arg("--help").output()?;
    ensure!(output.status.success(), "{arguments:?}: {output:?}");
    Ok(())
}

/// Fails unless the binary reads this variable.
pub(crate) fn expect_known(variable: &str) -> anyhow::Result<()> {
    let mut help_text = String::new();
    for command in [&["serve", "--help"][..], &["status", "--help"], &["--help"]] {
        let help = binary::command()?.args(command).output()?;
        help_text.push_str(&String::from_utf8(help.stdout)?);
    }
    let mut words = help_text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    ensure!(words.any(|word| word == variable), "tollgate knows no {variable}");
    Ok(())
}

/// Fails unless an image is pinned, and one of ours to this version.
pub(crate) fn expect_pinned(image: &str) -> anyhow::Result<()> {
    let (name, tag) = image.rsplit_once(':').with_context(|| format!("{image} has no tag"))?;
    ensure!(!tag.contains("latest"), "{image}");
    ensure!(name != "tollgate" || tag == env!("CARGO_PKG_VERSION"), "{image} is another version");
    Ok(())
}

/// Fails unless `tollgate check` accepts a configuration and finds no listener open to all. Paths
/// under `secrets` and the data directory are redirected to a temporary one.
pub(crate) fn expect_valid_config(config: &str, secrets: &str) -> anyhow::Result<()> {
    let here = tempfile::tempdir()?;
    let data = here.path().join("data");
    fs::create_dir(&data)?;
    fs::write(here.path().join("cluster.secret"), "the secret of nodes under test")?;
    let text = config.replace(&format!("${{file:{secrets}"), "${file:");
    let text = text.replace("/var/lib/tollgate", &data.to_string_lossy());
    let file = here.path().join("tollgate.yaml");
    fs::write(&file, &text)?;
    let output = binary::command()?.arg("check").arg(file).output()?;
    ensure!(output.status.success(), "{text}\n{output:?}");
    Ok(())
}

/// The parsed Dockerfile.
pub(crate) struct Image {
    /// Word and rest of each instruction.
    instructions: Vec<(String, String)>,
}

impl Image {
    /// Reads the Dockerfile.
    pub(crate) fn read() -> anyhow::Result<Self> {
        let text = text("docker/Dockerfile")?;
        let lines: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let joined = lines.join("\n").replace("\\\n", " ");
        let instructions = joined.lines().filter_map(|line| line.split_once(' '));
        let owned = |(word, rest): (&str, &str)| (word.to_owned(), rest.trim().to_owned());
        Ok(Self { instructions: instructions.map(owned).collect() })
    }

    /// The arguments of each instruction of this name.
    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.instructions.iter().filter(move |(word, _)| word == name);
        named.map(|(_, rest)| rest.as_str())
    }

    fn last(&self, name: &str) -> anyhow::Result<&str> {
        self.all(name).last().with_context(|| format!("no {name}"))
    }

    /// The variables that every container has.
    pub(crate) fn environment(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.all("ENV").flat_map(str::split_whitespace);
        all.filter_map(|variable| variable.split_once('=')).filter(|(name, _)| *name != "PATH")
    }

    /// The arguments of the health check's `tollgate`.
    pub(crate) fn health_check(&self) -> anyhow::Result<Vec<String>> {
        let (_, command) = self.last("HEALTHCHECK")?.split_once("CMD").context("no command")?;
        let mut command: Vec<String> = serde_json::from_str(command)?;
        ensure!(command.remove(0) == INSTALLED, "{command:?}");
        Ok(command)
    }
}

#[test]
fn dockerfile_is_consistent_and_non_root() -> anyhow::Result<()> {
    let image = Image::read()?;
    let entry: Vec<String> = serde_json::from_str(image.last("ENTRYPOINT")?)?;
    ensure!(entry == [INSTALLED], "{entry:?}");
    let health_check = image.health_check()?;
    expect_accepted(&health_check.iter().map(String::as_str).collect::<Vec<_>>())?;
    ensure!(image.last("FROM")? == "scratch", "the last stage has more than it needs");
    for base in image.all("FROM").filter(|base| *base != "scratch") {
        let base = base.split(' ').next().context("no base")?;
        let argument = base.strip_prefix("${").and_then(|name| name.strip_suffix('}'));
        let default =
            |name: &str| image.all("ARG").find_map(|one| one.strip_prefix(name)?.strip_prefix('='));
        let base = argument.map_or(Some(base), default).context("no default")?;
        expect_pinned(base)?;
        ensure!(base.starts_with("docker.io/"), "Podman has no default registry for {base}");
    }
    ensure!(image.last("USER")?.starts_with(|c: char| ('1'..='9').contains(&c)), "runs as root");
    for (variable, _) in image.environment() {
        expect_known(variable)?;
    }
    for listener in ["DECIDE", "HTTP", "EDGE", "ADMIN"] {
        let published = format!("TOLLGATE_{listener}_ADDRESS");
        ensure!(
            image.environment().any(|set| set == (published.as_str(), "[::]")),
            "no {published}"
        );
    }
    let run_steps: String = image.all("RUN").collect();
    // xtask/tests/packages copies this directory as the last stage does, and runs the result.
    let dist = "xtask dist $DIST_OPTIONS --only image --out /dist && mv /dist/image /image";
    ensure!(run_steps.contains(dist), "nothing creates /image: {run_steps}");
    for copied in image.all("COPY") {
        let words: Vec<_> = copied.split(' ').filter(|word| !word.starts_with("--")).collect();
        let [sources @ .., _] = words.as_slice() else { anyhow::bail!("COPY {copied}") };
        for source in sources {
            let is_there = match copied.contains("--from=build") {
                true => source.starts_with("/image/"),
                false => deploy_dir().join("..").join(source).exists(),
            };
            ensure!(is_there, "COPY {copied}: no {source}");
        }
    }
    Ok(())
}

/// The instructions' options that Docker 20.10 knows without BuildKit.
const PORTABLE_OPTIONS: [&str; 6] =
    ["--from", "--chown", "--interval", "--timeout", "--retries", "--start-period"];

#[test]
fn dockerfile_needs_no_buildkit() -> anyhow::Result<()> {
    for (instruction, rest) in &Image::read()?.instructions {
        for option in rest.split_whitespace().take_while(|word| word.starts_with("--")) {
            let name = option.split_once('=').map_or(option, |(name, _)| name);
            ensure!(PORTABLE_OPTIONS.contains(&name), "{instruction} {option}");
        }
        ensure!(!rest.contains("<<"), "a here-document: {instruction} {rest}");
    }
    ensure!(!text("docker/Dockerfile")?.contains("# syntax"), "names a BuildKit frontend");
    Ok(())
}

#[test]
fn systemd_configurations_are_valid() -> anyhow::Result<()> {
    expect_valid_config(&text("systemd/tollgate.yaml")?, "")?;
    expect_valid_config(&text("systemd/cluster.yaml")?, "")
}

/// The units, the second as one of its instances.
const UNITS: [(&str, &str); 2] =
    [("tollgate.service", "tollgate.service"), ("tollgate@.service", "tollgate@a.service")];

#[test]
fn units_match_binary_and_shutdown_time() -> anyhow::Result<()> {
    for (unit, _) in UNITS {
        let unit = text(&format!("systemd/{unit}"))?;
        let value = |key: &str| {
            let found = unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            found.with_context(|| format!("no {key}"))
        };
        let command = value("ExecStart")?.strip_prefix(INSTALLED).context("another binary")?;
        expect_accepted(&command.split_whitespace().collect::<Vec<_>>())?;
        let config =
            command.split_whitespace().find_map(|word| word.strip_prefix("/etc/tollgate/"));
        text(&format!("systemd/{}", config.context("no configuration")?))?;
        expect_known(value("Environment")?.split('=').next().context("no variable")?)?;
        let end: u64 = value("TimeoutStopSec")?.trim_end_matches('s').parse()?;
        ensure!(end > SHUTDOWN_SECONDS, "killed after {end} s");
        ensure!(value("StartLimitIntervalSec")? == "0", "given up for good after some failures");
        ensure!(value("ProcSubset").is_err(), "the boot id is hidden: see `os::boot_id`");
    }
    Ok(())
}

/// The values of a key in a unit, in their order.
fn unit_values<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
    unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
}

#[test]
fn units_report_failed_starts_and_reloads() -> anyhow::Result<()> {
    for (name, _) in UNITS {
        let unit = text(&format!("systemd/{name}"))?;
        // Debian 12's systemd has no `notify-reload`.
        ensure!(unit_values(&unit, "Type") == ["notify"], "{name}");
        ensure!(unit_values(&unit, "WatchdogSec") == ["30s"], "{name}");
        ensure!(unit_values(&unit, "Restart") == ["on-failure"], "{name}");
        let start = unit_values(&unit, "ExecStart").concat();
        let config = start.split(' ').find(|word| word.starts_with("/etc/"));
        let check = format!("{INSTALLED} check {}", config.context("no configuration")?);
        let reload = unit_values(&unit, "ExecReload");
        ensure!(reload == ["/bin/kill -HUP $MAINPID", check.as_str()], "{name}: {reload:?}");
    }
    Ok(())
}

#[test]
fn units_may_bind_low_ports() -> anyhow::Result<()> {
    for (name, _) in UNITS {
        let unit = text(&format!("systemd/{name}"))?;
        for key in ["CapabilityBoundingSet", "AmbientCapabilities"] {
            ensure!(unit_values(&unit, key) == ["CAP_NET_BIND_SERVICE"], "{name}: {key}");
        }
        let private_users = unit_values(&unit, "PrivateUsers");
        ensure!(private_users.is_empty(), "{name}: a user namespace voids the capability");
    }
    Ok(())
}

/// Runs its arguments where the boot id is as hidden as by `ProcSubset=pid`.
const WITHOUT_BOOT_ID: &str =
    "mount --bind /dev/null /proc/sys/kernel/random/boot_id && exec \"$0\" \"$@\"";

#[tokio::test]
async fn hidden_boot_id_is_logged() -> anyhow::Result<()> {
    let hidden = |program: &OsStr| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", WITHOUT_BOOT_ID]).arg(program);
        command
    };
    if !hidden("true".as_ref()).output().is_ok_and(|it| it.status.success()) {
        skip("deploy::files::hidden_boot_id_is_logged", "nothing can be mounted here");
        return Ok(());
    }
    let here = tempfile::tempdir()?;
    let held = [HeldPort::any()?, HeldPort::any()?, HeldPort::any()?];
    let [a, b, c] = held.each_ref().map(HeldPort::address);
    let config = format!(
        "listeners: {{grpc: {{address: \"127.0.0.1:0\"}}, http: {{address: \"127.0.0.1:0\"}}, \
         admin: {{address: \"127.0.0.1:0\"}}}}\n\
         cluster:\n  secret: \"${{env:SECRET}}\"\n  durability: os\n  data_dir: \"{}\"\n  \
         members: {{a: {{address: \"{}\"}}, b: {{address: \"{}\"}}, c: {{address: \"{}\"}}}}\n\
         telemetry: {{log_format: json}}\n",
        here.path().join("data").display(),
        a?,
        b?,
        c?
    );
    let file = here.path().join("tollgate.yaml");
    fs::write(&file, config)?;
    let mut command = hidden(binary::command()?.get_program());
    command.args(["serve", "--node", "a", "--config"]).arg(file).env_clear();
    command.env("SECRET", "the secret of nodes under test");
    command.env(ADMIN_SOCKET_VARIABLE, here.path().join("admin.sock"));
    let process = Process::start("tollgate", &mut command)?;
    // It waits for the others all the while.
    wait::until("a warning", Duration::from_secs(20), async || {
        match events(&process, "boot_id_unknown").first() {
            Some(_) => Probe::Ready(()),
            None => Probe::NotYet(process.log_tail()),
        }
    })
    .await
}

#[test]
fn units_pass_systemd_analyze() -> anyhow::Result<()> {
    let name = "deploy::files::units_pass_systemd_analyze";
    if !Command::new("systemd-analyze")
        .arg("--version")
        .output()
        .is_ok_and(|it| it.status.success())
    {
        skip(name, "no systemd-analyze");
        return Ok(());
    }
    let here = tempfile::tempdir()?;
    let installed = binary::command()?.get_program().to_string_lossy().into_owned();
    let mut units = Vec::new();
    for (unit, instance) in UNITS {
        let path = here.path().join(instance);
        fs::write(&path, text(&format!("systemd/{unit}"))?.replace(INSTALLED, &installed))?;
        units.push(path);
    }
    // An exposure of 10 is that of a unit that protects nothing; the threshold is ten times it.
    for verb in [&["verify", "--man=no"][..], &["security", "--offline=true", "--threshold=20"]] {
        let output = Command::new("systemd-analyze").args(verb).args(&units).output()?;
        // It may also complain about the host's own units.
        let errors = String::from_utf8_lossy(&output.stderr);
        let is_about_ours = errors.contains(&*here.path().to_string_lossy());
        ensure!(output.status.success() && !is_about_ours, "{verb:?}: {output:?}");
    }
    Ok(())
}

#[test]
fn runbook_names_only_existing_metrics() -> anyhow::Result<()> {
    let words = |text: &'static str| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let documented: Vec<_> = words(include_str!("../../../docs/reference/metrics.md")).collect();
    let runbook = words(include_str!("../../../docs/reference/alerts.md"));
    let named: Vec<_> = runbook.filter(|word| word.starts_with("tollgate_")).collect();
    ensure!(!named.is_empty());
    for name in named {
        ensure!(documented.contains(&name), "{name} is not in docs/reference/metrics.md");
    }
    Ok(())
}

/// Only the first of them runs against Envoy in CI.
#[test]
fn ext_proc_recipes_report_the_same_keys() {
    let keys = |text: &'static str| -> Vec<_> {
        let values = text.split("descriptor_key: ").skip(1);
        values.filter_map(|rest| rest.split([',', '\n']).next()).collect()
    };
    let envoy = keys(include_str!("../../../deploy/examples/envoy-ext-proc/envoy.yaml"));
    let gateway = keys(include_str!("../../../deploy/examples/envoy-gateway/ext-proc-report.yaml"));
    assert!(envoy.contains(&"ext_authz") && envoy == gateway, "{envoy:?}, {gateway:?}");
}

/// Argo CD renders without a cluster, and syncs whatever differs from the last time.
#[test]
fn chart_templates_are_deterministic_and_of_this_version() -> anyhow::Result<()> {
    let chart = deploy_dir().join("helm/tollgate");
    let read = |path: &Path| fs::read_to_string(path).with_context(|| path.display().to_string());
    for entry in fs::read_dir(chart.join("templates"))? {
        let text = read(&entry?.path())?;
        let mut words = text.split(|c: char| !c.is_alphanumeric());
        let is_impure = |word: &&str| {
            ["lookup", "now", "uuidv4", "genCA", "Revision", "IsInstall", "IsUpgrade"]
                .contains(word)
                || word.starts_with("rand")
        };
        ensure!(words.find(is_impure).is_none(), "{text}");
    }
    let metadata = read(&chart.join("Chart.yaml"))?;
    let version = env!("CARGO_PKG_VERSION");
    ensure!(metadata.contains(&format!("\nversion: {version}\nappVersion: {version}\n")));
    Ok(())
}
