//! The manifests in `deploy/kubernetes` are valid and consistent with each other.
//!
//! Schemas do not check names: they accept a selector that matches no pod, or a probe of a closed
//! port. Expected values are read from the configuration.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::python;

use crate::deploy::files::{
    SHUTDOWN_SECONDS, deploy_dir, expect_accepted, expect_known, expect_pinned, expect_valid_config,
};

/// Applied by hand: a template, and a policy for other namespaces.
const NOT_APPLIED: [&str; 2] = ["backends.yaml", "secret.yaml"];

/// The label by which a Service selects one pod.
pub(super) const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

const KUSTOMIZATION: &str = "kustomization.yaml";

/// The manifests, without the file that lists them.
fn files() -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(deploy_dir().join("kubernetes"))? {
        let path = entry?.path();
        let is_yaml = path.extension().is_some_and(|extension| extension == "yaml");
        if is_yaml && !path.ends_with(KUSTOMIZATION) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// All objects, and the node configuration in them.
struct Manifests {
    objects: Vec<Value>,
    /// `tollgate.yaml` as the pods get it.
    text: String,
    config: Value,
}

impl Manifests {
    fn read(python: &Path) -> anyhow::Result<Self> {
        let mut objects = Vec::new();
        for file in files()? {
            objects.extend(python::yaml(python, &file)?);
        }
        let mut read = Self { objects, text: String::new(), config: Value::Null };
        let text = read.one("ConfigMap", "tollgate")?["data"]["tollgate.yaml"].as_str();
        read.text = text.context("no tollgate.yaml")?.to_owned();
        let here = tempfile::tempdir()?;
        let file = here.path().join("tollgate.yaml");
        fs::write(&file, &read.text)?;
        read.config = python::yaml(python, &file)?.remove(0);
        Ok(read)
    }

    fn by_kind(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    fn one(&self, kind: &str, name: &str) -> anyhow::Result<&Value> {
        let found = self.by_kind(kind).find(|object| object["metadata"]["name"] == name);
        found.with_context(|| format!("no {kind} {name}"))
    }

    fn set(&self) -> anyhow::Result<&Value> {
        Ok(&self.one("StatefulSet", "tollgate")?["spec"])
    }

    fn container(&self) -> anyhow::Result<&Value> {
        Ok(&self.set()?["template"]["spec"]["containers"][0])
    }

    /// The container's ports by name.
    fn ports(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        let mut ports = BTreeMap::new();
        for port in all(&self.container()?["ports"])? {
            let name = port["name"].as_str().context("a port without a name")?;
            ports.insert(name.to_owned(), port["containerPort"].as_u64().context("no number")?);
        }
        Ok(ports)
    }
}

fn all(list: &Value) -> anyhow::Result<&Vec<Value>> {
    list.as_array().with_context(|| format!("no list: {list}"))
}

fn text<'a>(value: &'a Value, what: &str) -> anyhow::Result<&'a str> {
    value.as_str().with_context(|| format!("{what} is no text: {value}"))
}

fn manifests_or_skip(name: &str) -> anyhow::Result<Option<Manifests>> {
    python::or_skip(name, "yaml").map(|python| Manifests::read(&python)).transpose()
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn kubernetes_takes_every_manifest() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::kubernetes_takes_every_manifest";
    let Some(python) = python::or_skip(name, "kubernetes_validate") else { return Ok(()) };
    expect_schemas_hold(
        &python,
        &[files()?, vec![deploy_dir().join("agent/kubernetes.yaml")]].concat(),
    )
}

/// Validates manifests against the oldest and the newest supported Kubernetes.
pub(super) fn expect_schemas_hold(python: &Path, files: &[PathBuf]) -> anyhow::Result<()> {
    for version in ["1.29", "1.37"] {
        let mut validate = Command::new(python);
        validate.args(["-m", "kubernetes_validate", "--strict", "-k", version]);
        let output = validate.args(files).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        // A kind that it does not know is a warning to it.
        let is_known = printed.lines().all(|line| line.starts_with("INFO"));
        ensure!(
            output.status.success() && is_known && !printed.is_empty(),
            "{version}: {output:?}"
        );
    }
    Ok(())
}

#[test]
fn kustomization_lists_every_manifest() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::kustomization_lists_every_manifest";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let list =
        python::yaml(&python, &deploy_dir().join("kubernetes").join(KUSTOMIZATION))?.remove(0);
    let listed = all(&list["resources"])?.iter().filter_map(Value::as_str);
    let mut listed: Vec<_> = listed.chain(NOT_APPLIED).collect();
    listed.sort_unstable();
    let files = files()?;
    let names: Vec<_> = files.iter().filter_map(|file| file.file_name()?.to_str()).collect();
    ensure!(names == listed, "{names:?} are there, {listed:?} are listed");
    for image in all(&list["images"])? {
        let (name, tag) = (text(&image["name"], "name")?, text(&image["newTag"], "newTag")?);
        expect_pinned(&format!("{name}:{tag}"))?;
    }
    Ok(())
}

#[test]
fn configured_members_match_the_pods() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::configured_members_match_the_pods";
    let Some(manifests) = manifests_or_skip(name)? else { return Ok(()) };
    expect_valid_config(&manifests.text, "/run/secrets/tollgate/")?;
    let set = manifests.set()?;
    ensure!(set["podManagementPolicy"] == "Parallel", "the first pod would wait for the second");
    let (port, cluster) = (manifests.ports()?["peer"], &manifests.config["cluster"]);
    ensure!(cluster["auto_join"]["address"] == format!("{{name}}:{port}"), "{cluster}");
    for ordinal in 0..15 {
        let pod = format!("tollgate-{ordinal}");
        let service = &manifests.one("Service", &pod)?["spec"];
        ensure!(service["selector"][POD_NAME] == pod, "{service}");
        ensure!(service["publishNotReadyAddresses"] == true, "pods would wait for each other");
        let is_listed = cluster["members"][&pod]["address"] == format!("{pod}:{port}");
        ensure!(is_listed == (ordinal < 3), "{cluster}");
    }
    // Released, and immutable in a cluster that has applied them.
    ensure!(manifests.one("Service", "tollgate")?["spec"]["clusterIP"] == "None");
    ensure!(set["serviceName"] == "tollgate-peers", "{set}");
    ensure!(set["selector"] == json!({"matchLabels": {"app.kubernetes.io/name": "tollgate"}}));
    Ok(())
}

#[test]
fn no_machine_gets_two_members() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::no_machine_gets_two_members";
    let Some(manifests) = manifests_or_skip(name)? else { return Ok(()) };
    let set = manifests.set()?;
    let spread = all(&set["template"]["spec"]["topologySpreadConstraints"])?;
    let by_machine = spread.iter().find(|one| one["topologyKey"] == "kubernetes.io/hostname");
    let by_machine = by_machine.context("members may share a machine")?;
    ensure!(by_machine["whenUnsatisfiable"] == "DoNotSchedule", "{by_machine}");
    ensure!(by_machine["nodeTaintsPolicy"] == "Honor", "tainted machines would count as empty");
    // With fewer machines than this, none may have more than `maxSkew`.
    ensure!(
        by_machine["maxSkew"] == 1 && by_machine["minDomains"] == set["replicas"],
        "{by_machine}"
    );
    Ok(())
}

/// Whether a selector matches these labels. An empty one, which would match all, is refused.
pub(super) fn selects(selector: &Value, labels: &Value) -> bool {
    let expected = selector.get("matchLabels").unwrap_or(selector).as_object();
    expected.is_some_and(|expected| {
        !expected.is_empty() && expected.iter().all(|(name, value)| labels[name] == *value)
    })
}

#[test]
fn every_selector_matches_the_pods() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::every_selector_matches_the_pods";
    let Some(manifests) = manifests_or_skip(name)? else { return Ok(()) };
    let set = manifests.set()?;
    let policy = &manifests.one("NetworkPolicy", "tollgate")?["spec"];
    let mut selectors = vec![&set["selector"], &policy["podSelector"]];
    let services = manifests.by_kind("Service").map(|service| &service["spec"]["selector"]);
    selectors.extend(services.filter(|selector| selector.get(POD_NAME).is_none()));
    selectors.extend(manifests.by_kind("PodDisruptionBudget").map(|one| &one["spec"]["selector"]));
    let spread = all(&set["template"]["spec"]["topologySpreadConstraints"])?;
    selectors.extend(spread.iter().map(|constraint| &constraint["labelSelector"]));
    // Peers reach each other.
    for rule in all(&policy["ingress"])?.iter().filter(|rule| rule["ports"][0]["port"] == "peer") {
        ensure!(all(&rule["from"])?.len() == 1, "peers alone speak to peers: {rule}");
        selectors.push(&rule["from"][0]["podSelector"]);
    }
    ensure!(selectors.len() == 10, "{selectors:?}");
    for selector in selectors {
        let labels = &set["template"]["metadata"]["labels"];
        ensure!(selects(selector, labels), "{selector} does not take {labels}");
    }
    Ok(())
}

#[test]
fn named_ports_match_node_listeners() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::named_ports_match_node_listeners";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let manifests = Manifests::read(&python)?;
    let ports = manifests.ports()?;
    for (name, port) in ports.iter().filter(|(name, _)| *name != "peer") {
        // The port is named after the listener's label in logs and metrics.
        let key = if name == "decide" { "grpc" } else { name };
        let address = manifests.config["listeners"][key]["address"].as_str();
        let address = address.with_context(|| format!("no listener {name}"))?;
        // Loopback is nothing that a kubelet, Prometheus or a caller could reach.
        ensure!(address == format!("[::]:{port}"), "{name} listens at {address}");
    }
    let container = manifests.container()?;
    for (probe, path) in
        [("startupProbe", "/livez"), ("readinessProbe", "/readyz"), ("livenessProbe", "/livez")]
    {
        let get = &container[probe]["httpGet"];
        ensure!(get["path"] == path && get["port"] == "admin", "{probe}: {get}");
    }
    for service in manifests.by_kind("Service") {
        for port in all(&service["spec"]["ports"])? {
            let target = ports.get(text(&port["targetPort"], "targetPort")?);
            ensure!(target == port["port"].as_u64().as_ref(), "{port}");
        }
    }
    let policy = &manifests.one("NetworkPolicy", "tollgate")?["spec"];
    let mut ruled = Vec::new();
    for rule in all(&policy["ingress"])? {
        ensure!(!all(&rule["from"])?.is_empty(), "open to everybody: {rule}");
        for port in all(&rule["ports"])? {
            ruled.push(text(&port["port"], "port")?);
        }
    }
    ruled.sort_unstable();
    ensure!(ruled.iter().copied().eq(ports.keys()), "{ruled:?} are ruled, {ports:?} are open");
    Ok(())
}

#[test]
fn pod_has_mounts_and_grace_period() -> anyhow::Result<()> {
    let name = "deploy::kubernetes::pod_has_mounts_and_grace_period";
    let Some(manifests) = manifests_or_skip(name)? else { return Ok(()) };
    let (set, container) = (manifests.set()?, manifests.container()?);
    let pod = &set["template"]["spec"];
    let end = pod["terminationGracePeriodSeconds"].as_u64().context("no time to end")?;
    ensure!(end > SHUTDOWN_SECONDS, "killed after {end} s");
    expect_pinned(text(&container["image"], "image")?)?;
    let arguments = all(&container["args"])?.iter().filter_map(Value::as_str).collect::<Vec<_>>();
    expect_accepted(&arguments)?;
    let mut paths = vec![*arguments.last().context("no configuration")?];
    for variable in all(&container["env"])? {
        expect_known(text(&variable["name"], "name")?)?;
        paths.extend(variable["value"].as_str());
    }
    let cluster = &manifests.config["cluster"];
    let secret = text(&cluster["secret"], "secret")?;
    let secret = secret.strip_prefix("${file:").and_then(|path| path.strip_suffix('}'));
    paths.extend([secret.context("a secret without a file")?, text(&cluster["data_dir"], "data")?]);
    let mounts = all(&container["volumeMounts"])?;
    for path in paths {
        let is_mounted = |mount: &Value| {
            let dir = mount["mountPath"].as_str();
            dir.is_some_and(|dir| Path::new(path).starts_with(dir))
        };
        ensure!(mounts.iter().any(is_mounted), "{path} is on no volume");
    }
    let claims = all(&set["volumeClaimTemplates"])?.iter().map(|claim| &claim["metadata"]["name"]);
    let volumes = all(&pod["volumes"])?;
    let mut named: Vec<_> = volumes.iter().map(|volume| &volume["name"]).chain(claims).collect();
    for mount in mounts {
        let found = named.iter().position(|name| **name == mount["name"]);
        named.swap_remove(found.with_context(|| format!("no volume for {mount}"))?);
    }
    ensure!(named.is_empty(), "{named:?} are mounted nowhere");
    for volume in volumes {
        for (kind, name) in [
            ("ConfigMap", &volume["configMap"]["name"]),
            ("Secret", &volume["secret"]["secretName"]),
        ] {
            name.as_str().map(|name| manifests.one(kind, name)).transpose()?;
        }
    }
    Ok(())
}
