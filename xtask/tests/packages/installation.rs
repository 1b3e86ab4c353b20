//! Installs each package into an empty root and exceeds a limit there.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::root::{NOBODY, Root, can_chroot};
use crate::smoke::{DEMO_CHECK, LOOPBACK, Server};
use crate::{XTASK, missing_prerequisite, read, run, skip};

const LICENCES: [&str; 2] = ["doc/tollgate/LICENSE", "doc/tollgate/THIRD-PARTY-NOTICES"];
const COMPLETIONS: [&str; 2] =
    ["bash-completion/completions/tollgate", "fish/vendor_completions.d/tollgate.fish"];
const CONFIG: &str = "/etc/tollgate/tollgate.yaml";
const UNIT: &str = "/usr/lib/systemd/system/tollgate.service";

/// A request body for a limit of the packaged configuration.
const LOGIN_CHECK: &str =
    r#"{"subject": {"limit": {"name": "login", "values": {"ip": "192.0.2.1", "account": "ann"}}}}"#;

/// One test for all formats, so that the binary is packaged only once.
#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn installed_packages_enforce_limits() -> Result<()> {
    let name = "installed_packages_enforce_limits";
    let Some(binary) = std::env::var_os("TOLLGATE_BIN") else {
        return skip(name, "TOLLGATE_BIN is not set");
    };
    if let Some(reason) = missing_prerequisite() {
        return skip(name, &reason);
    }
    let out = tempfile::tempdir()?;
    let mut dist = Command::new(XTASK);
    let paths =
        run(dist.args(["dist", "--fast", "--binary"]).arg(binary).arg("--out").arg(out.path()))?;
    let [tarball, deb, image, chart, _checksums] = paths.lines().collect::<Vec<_>>()[..] else {
        bail!("unexpected output: {paths}");
    };
    check_tarball(tarball).context("tarball")?;
    check_image(Path::new(image)).context("image")?;
    check_chart(chart).context("chart")?;
    if !can_chroot() {
        return skip(name, "not root: ran the tarball and image without chroot, and not the .deb");
    }
    check_deb(deb).context("deb")
}

fn check_chart(archive: &str) -> Result<()> {
    let Some(helm) = std::env::var_os("TOLLGATE_HELM") else {
        return skip("installed_packages_enforce_limits", "no TOLLGATE_HELM: left out the chart");
    };
    let values = ["--kube-version=1.29", "--set=metrics.dashboards.enabled=true"];
    let rendered = run(Command::new(helm).args(["template", "a", archive]).args(values))?;
    ensure!(rendered.contains("StatefulSet") && rendered.contains("edge.json"), "{rendered}");
    Ok(())
}

fn check_tarball(archive: &str) -> Result<()> {
    let root = Root::new()?;
    let prefix = root.path("/usr/local");
    run(Command::new("install").arg("-d").arg(&prefix))?;
    run(Command::new("tar").args(["-xzf", archive, "--strip-components=1", "-C"]).arg(prefix))?;
    for files in [LICENCES, COMPLETIONS, ["man/man1/tollgate.1", "zsh/site-functions/_tollgate"]] {
        root.expect_files("/usr/local/share", &files)?;
    }
    let binary = "/usr/local/bin/tollgate";
    let sections = run(Command::new("readelf").arg("-SW").arg(root.path(binary)))?;
    ensure!(!sections.contains(".debug_line"), "not stripped: {sections}");

    root.add_libraries(binary)?;
    root.create_private_dir("/run", NOBODY)?;
    let mut command = root.command(NOBODY, "TOLLGATE_ADMIN_SOCKET=/run/admin.sock", &[binary]);
    Server::start(command.envs(LOOPBACK))?.check_limit(DEMO_CHECK)
}

/// Follows the instructions of the Dockerfile that `dist` derives from the last stage.
fn check_image(image: &Path) -> Result<()> {
    let root = Root::new()?;
    let dockerfile = read(&image.join("Dockerfile"))?.replace("\\\n", " ");
    let (_, stage) = dockerfile.rsplit_once("\nFROM ").context("no FROM")?;
    for copy in stage.lines().filter_map(|line| line.strip_prefix("COPY ")) {
        ensure!(!copy.contains("--from"), "needs another stage: {copy}");
        let words: Vec<_> = copy.split(' ').collect();
        let [flags @ .., source, destination] = &words[..] else { bail!("invalid COPY: {copy}") };
        let source = image.join(source);
        run(Command::new("install").arg("-d").arg(root.path(destination)))?;
        run(Command::new("cp").arg("-aT").arg(source).arg(root.path(destination)))?;
        if let Some(owner) = flags.iter().find_map(|flag| flag.strip_prefix("--chown=")) {
            root.set_owner(destination, owner)?;
        }
    }
    root.expect_files("/usr/share", &LICENCES)?;
    root.expect_files("/etc", &["ssl/certs/ca-certificates.crt", "nsswitch.conf"])?;
    ensure!(root.path("/bin/ratelimit").read_link()? == Path::new("/usr/bin/tollgate"));

    let command = |json: &str| -> Result<Command> {
        let argv: Vec<&str> = serde_json::from_str(json)?;
        Ok(root.command(value(stage, "USER ")?, value(stage, "ENV ")?, &argv))
    };
    let mut server = Server::start(command(value(stage, "ENTRYPOINT ")?)?.envs(LOOPBACK))?;
    server.check_limit(DEMO_CHECK)?;
    let (_, health_check) = value(stage, "HEALTHCHECK ")?.split_once("CMD").context("no CMD")?;
    run(&mut command(health_check)?).map(drop)
}

/// Installs, configures, upgrades, runs, removes and purges the package.
fn check_deb(deb: &str) -> Result<()> {
    let depends = run(Command::new("dpkg-deb").args(["--field", deb, "Depends"]))?;
    ensure!(depends.contains("libc6 (>= ") && depends.contains("systemd-sysusers"), "{depends}");
    let root = Root::new()?;
    run(Command::new("install").arg("-d").arg(root.path("/var/lib/dpkg/updates")))?;
    dpkg(&root, "--install", deb)?;
    for files in
        [LICENCES, COMPLETIONS, ["man/man1/tollgate.1.gz", "zsh/vendor-completions/_tollgate"]]
    {
        root.expect_files("/usr/share", &files)?;
    }
    let modified = dpkg(&root, "--verify", "tollgate")?;
    ensure!(modified.is_empty(), "{modified}");

    let config = read(&root.path(CONFIG))?
        .replace("{allow_from:", "{address: '127.0.0.1:0', allow_from:")
        .replace("  admin:\n", "  admin:\n    address: '127.0.0.1:0'\n");
    ensure!(config.matches("127.0.0.1:0").count() == 3, "a listener is not on loopback: {config}");
    fs::write(root.path(CONFIG), &config)?;
    dpkg(&root, "--install", deb)?;
    ensure!(read(&root.path(CONFIG))? == config, "the upgrade replaced the configuration");
    start_unit(&root)?.check_limit(LOGIN_CHECK)?;

    let wants = root.path("/etc/systemd/system/multi-user.target.wants");
    fs::create_dir_all(&wants)?;
    symlink(UNIT, wants.join("tollgate.service"))?;
    dpkg(&root, "--remove", "tollgate")?;
    ensure!(!root.path("/usr/bin/tollgate").exists() && root.path(CONFIG).exists());
    dpkg(&root, "--purge", "tollgate")?;
    ensure!(!root.path(CONFIG).exists() && !wants.join("tollgate.service").is_symlink());
    ensure!(root.path("/var/lib/tollgate").exists(), "the purge deleted the state");
    Ok(())
}

fn dpkg(root: &Root, action: &str, package: &str) -> Result<String> {
    let mut dpkg = Command::new("dpkg");
    dpkg.arg("--root").arg(root.path("/")).arg("--log=/dev/null");
    // The root has no shell and no other packages. Container hosts exclude documentation.
    dpkg.args(["--force-script-chrootless,depends,unsafe-io", "--path-include=*"]);
    run(dpkg.args([action, package]))
}

/// Starts the installed unit's command with its user, directories and environment.
fn start_unit(root: &Root) -> Result<Server> {
    let unit = read(&root.path(UNIT))?;
    let passwd = read(&root.path("/etc/passwd"))?;
    let account = value(&passwd, &format!("{}:x:", value(&unit, "User=")?))?;
    let user = account.split(':').take(2).collect::<Vec<_>>().join(":");
    root.create_private_dir(&format!("/run/{}", value(&unit, "RuntimeDirectory=")?), &user)?;
    let names = value(&unit, "StateDirectory=")?.split(' ');
    let state: Vec<_> = names.map(|name| format!("/var/lib/{name}")).collect();
    for dir in &state {
        root.create_private_dir(dir, &user)?;
    }
    let mut environment = vec![format!("STATE_DIRECTORY={}", state[0])];
    environment.extend(
        unit.lines().filter_map(|line| line.strip_prefix("Environment=")).map(str::to_owned),
    );
    let argv: Vec<_> = value(&unit, "ExecStart=")?.split(' ').collect();
    root.add_libraries(argv[0])?;
    Server::start(&mut root.command(&user, &environment.join(" "), &argv))
}

/// The rest of the first line that starts with `key`.
fn value<'a>(text: &'a str, key: &str) -> Result<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)).with_context(|| format!("no `{key}`"))
}
