//! Renders the Helm chart with several sets of values, and validates the objects and the
//! configurations in them. `cargo xtask e2e kubernetes` installs it.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context as _, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::{binary, python, tool};

use crate::deploy::files::{Image, deploy_dir, expect_accepted, expect_pinned};
use crate::deploy::kubernetes::{POD_NAME, expect_schemas_hold, selects};

/// A large number must not turn into a float, nor braces into a template.
const CONFIG: &str = r#"{
  "providers": {"keys": {"api_key": {}}},
  "limits": {"plan": {"by": ["client"], "limit": 5000000000, "window": "month"}},
  "upstreams": {"shop": {"endpoints": ["http://shop:80"]}},
  "routes": [
    {"id": "a", "match": {"path": "/a"}, "auth": "none", "direct_response": {"body": "{{ a }}"}},
    {"id": "b", "match": {"path": "/*"}, "auth": "keys", "limits": ["plan"], "upstream": "shop"}
  ]
}"#;

/// Arguments of `--set`, each on top of [`CONFIG`].
const VARIANTS: [&str; 9] = [
    "replicas=3",
    "replicas=5,edge.enabled=true,edge.autoscaling.enabled=true,edge.service.type=LoadBalancer,\
     agent.namespaces={a,b},metrics.dashboards.enabled=true,commonLabels.team=api,tls.plaintext=true",
    "mode=single,edge.enabled=true,persistence.storageClass=fast,agent.namespaces={a},\
     tls.plaintext=true",
    "tls.secretName=a,tls.peerSecretName=b,edge.enabled=true,edge.tlsSecretName=c,\
     edge.tokenSecretName=d,secret.existingSecret=e,agent.namespaces={a}",
    "spread=preferred,persistence.enabled=false,secret.pepper=false,networkPolicy.enabled=false,\
     config.listeners.grpc.anonymous=true,config.listeners.http.allow_from={10.1.0.0/16},\
     nodeSelector.pool=api,imagePullSecrets[0].name=registry,priorityClassName=high,\
     omitUserIds=true,recoverFrom=/backup",
    "replicas=9,config.cluster.replicas=3,failureDomain=zone,edge.enabled=true",
    "secret.clusterKeys={next.secret,cluster.secret},edge.enabled=true,tls.peerSecretName=b,\
     config.cluster.tls.plaintext=send",
    "config.listeners.grpc.anonymous=false,config.listeners.http.anonymous=false,\
     config.limits.plan.metered=true,edge.enabled=true,agent.namespaces={a},tls.plaintext=true",
    "config.include={team.yaml},files.team\\.yaml=limits:\n  team:\n    by: []\n    rate: 1/s,\
     config.route_defaults.limits={team},edge.enabled=true,agent.namespaces={a},tls.secretName=a",
];

/// Replaces the network for the script of `helm test`, which runs each call under `timeout`.
const FAKE_PODS: &str = r#"timeout() {
  case "$*" in
    *nslookup*) printf 'Name: n-tollgate-edge-metrics.1.svc.test\nAddress: 192.0.2.1\n' ;;
    *192.0.2.1*) echo "$EDGE_METRICS" ;;
    *n-tollgate-2:*) printf 'tollgate_raft_has_leader 1\n%s\n' "$NODE_METRICS" ;;
    *) echo 'tollgate_raft_has_leader 1' ;;
  esac
}
"#;

struct Chart {
    helm: PathBuf,
    python: PathBuf,
    dir: TempDir,
}

impl Chart {
    fn or_skip(test: &str) -> anyhow::Result<Option<Self>> {
        let name = format!("deploy::chart::{test}");
        let Some(helm) = tool::or_skip(&name, "TOLLGATE_HELM") else { return Ok(None) };
        let Some(python) = python::or_skip(&name, "kubernetes_validate") else { return Ok(None) };
        Ok(Some(Self { helm, python, dir: tempfile::tempdir()? }))
    }

    fn template(&self, values: &str) -> anyhow::Result<Output> {
        self.helm(["template", "--kube-version=1.29"], values)
    }

    /// In YAML, the release's name is a boolean and its namespace a number, unless quoted.
    fn helm(&self, command: [&str; 2], values: &str) -> anyhow::Result<Output> {
        let mut helm = Command::new(&self.helm);
        helm.env("KUBECONFIG", self.dir.path().join("none"));
        helm.args(command).args(["n", "--namespace=1", "--set", values]);
        helm.arg("--set-json").arg(format!("config={}", CONFIG.parse::<Value>()?));
        Ok(helm.arg(deploy_dir().join("helm/tollgate")).output()?)
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("rendered.yaml")
    }

    fn render(&self, values: &str) -> anyhow::Result<Vec<Value>> {
        let output = self.template(values)?;
        ensure!(output.status.success(), "{values}: {}", String::from_utf8_lossy(&output.stderr));
        fs::write(self.file(), output.stdout)?;
        python::yaml(&self.python, &self.file())
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &Value) -> anyhow::Result<&'a Value> {
    let found = objects.iter().find(|one| one["kind"] == kind && one["metadata"]["name"] == *name);
    found.with_context(|| format!("no {kind} {name}"))
}

/// The pods and pod templates among the objects.
fn pods(objects: &[Value]) -> impl Iterator<Item = &Value> {
    objects.iter().filter_map(|one| match one["kind"] == "Pod" {
        true => Some(one),
        false => one["spec"].get("template"),
    })
}

/// Runs `tollgate check` on a ConfigMap's `data`, with secrets only in the directories `mounted`.
fn expect_valid(data: &Value, mounted: &[&str]) -> anyhow::Result<()> {
    let config = data["tollgate.yaml"].as_str().context("no tollgate.yaml")?;
    let (root, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let (issued, secret) = (ca.issue("localhost")?, "0123456789abcdef".repeat(2));
    for dir in mounted.iter().map(|dir| root.path().join(dir.trim_start_matches('/'))) {
        fs::create_dir_all(&dir)?;
        for (name, text) in
            [("tls.crt", &issued.cert), ("tls.key", &issued.key), ("ca.crt", &ca.pem())]
                .into_iter()
                .chain(
                    ["cluster.secret", "next.secret", "pepper", "token"]
                        .map(|name| (name, &secret)),
                )
        {
            fs::write(dir.join(name), text)?;
        }
    }
    let within =
        |text: &str, dir: &str| text.replace(dir, &format!("{}{dir}", root.path().display()));
    for (name, text) in data.as_object().into_iter().flatten() {
        fs::write(root.path().join(name), text.as_str().context("no text")?)?;
    }
    let file = root.path().join("tollgate.yaml");
    fs::write(&file, within(&within(config, "/run/secrets"), "/var/lib/tollgate"))?;
    let output = binary::command()?.arg("check").arg(file).output()?;
    let notes = String::from_utf8_lossy(&output.stderr);
    let is_clean = !notes.contains("would fail");
    ensure!(output.status.success() && is_clean, "{config}\n{notes}");
    ensure!(config.contains("5000000000") && config.contains("{{ a }}"), "{config}");
    Ok(())
}

/// Checks a pod's container against the level `restricted`, its volumes and the binary.
fn expect_runnable(objects: &[Value], pod: &Value, container: &Value) -> anyhow::Result<()> {
    let own = &container["securityContext"];
    let setting = |key: &str| own.get(key).unwrap_or(&pod["securityContext"][key]);
    ensure!(
        setting("runAsNonRoot") == true
            && setting("seccompProfile")["type"] == "RuntimeDefault"
            && own["allowPrivilegeEscalation"] == false
            && own["capabilities"] == json!({"drop": ["ALL"]}),
        "{pod}"
    );
    let image = container["image"].as_str().context("no image")?;
    expect_pinned(image)?;
    if image.starts_with("tollgate:") {
        expect_accepted(&items(&container["args"]).filter_map(Value::as_str).collect::<Vec<_>>())?;
    }
    let mounts = || items(&container["volumeMounts"]);
    let mounted: Vec<_> = mounts().filter_map(|mount| mount["mountPath"].as_str()).collect();
    for mount in mounts().filter(|mount| mount["name"] != "data") {
        let volume = items(&pod["volumes"]).find(|volume| volume["name"] == mount["name"]);
        if let Some(map) =
            volume.with_context(|| format!("no volume for {mount}"))?.get("configMap")
        {
            expect_valid(&find(objects, "ConfigMap", &map["name"])?["data"], &mounted)?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn every_variant_renders_valid_objects() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("every_variant_renders_valid_objects")? else { return Ok(()) };
    for values in VARIANTS {
        let objects = chart.render(values)?;
        expect_schemas_hold(&chart.python, &[chart.file()]).context(values)?;
        let mut specs: Vec<_> = pods(&objects).map(|pod| pod["spec"].clone()).collect();
        for patch in objects.iter().filter_map(|one| one["data"]["sidecar"].as_str()) {
            fs::write(chart.file(), patch)?;
            specs.push(
                python::yaml(&chart.python, &chart.file())?[0]["spec"]["template"]["spec"].take(),
            );
        }
        for spec in &specs {
            for container in items(&spec["containers"]).chain(items(&spec["initContainers"])) {
                expect_runnable(&objects, spec, container).context(values)?;
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn each_selector_matches_one_workload() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("each_selector_matches_one_workload")? else { return Ok(()) };
    let objects = chart.render(VARIANTS[1])?;
    let selectors = objects
        .iter()
        .filter_map(|one| one["spec"].get("selector").or_else(|| one["spec"].get("podSelector")));
    for selector in selectors.filter(|one| one.get(POD_NAME).is_none()) {
        let matched = pods(&objects).filter(|pod| selects(selector, &pod["metadata"]["labels"]));
        ensure!(matched.count() == 1, "{selector}");
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn only_restart_settings_replace_pods() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("only_restart_settings_replace_pods")? else { return Ok(()) };
    let templates = |values: &str| {
        let mut objects = chart.render(&format!("edge.enabled=true,{values}"))?;
        objects.retain(|one| one["kind"] == "StatefulSet" || one["kind"] == "Deployment");
        anyhow::Ok(pods(&objects).cloned().collect::<Vec<_>>())
    };
    let before = templates("replicas=3")?;
    ensure!(templates("replicas=5,config.limits.plan.limit=7")? == before);
    let spread = "replicas=9,config.cluster.replicas=3,config.counter_store.max_counters=5000000";
    ensure!(templates(spread)?[1] == before[1], "spreading the counters replaces the members");
    for values in ["config.telemetry.log_level=debug", "secret.clusterKeys={cluster.secret,b}"] {
        let after = templates(values)?;
        ensure!(before.len() == 2 && before.iter().zip(&after).all(|(old, new)| old != new));
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn edge_can_store_its_certificate() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("edge_can_store_its_certificate")? else { return Ok(()) };
    let objects = chart.render("edge.enabled=true")?;
    let pod = &find(&objects, "Deployment", &"n-tollgate-edge".into())?["spec"]["template"];
    let mut mounts = items(&pod["spec"]["containers"][0]["volumeMounts"]);
    ensure!(mounts.any(|it| it["mountPath"] == "/var/lib/tollgate" && it["readOnly"] != true));
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn nodes_mount_the_mark_of_their_directory() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("nodes_mount_the_mark_of_their_directory")? else {
        return Ok(());
    };
    let image = Image::read()?;
    let marks =
        image.environment().find(|(name, _)| *name == "TOLLGATE_MARK_DIR").context("no marks")?.1;
    for (mode, dir) in [("cluster", "/var/lib/tollgate"), ("single", "/var/lib/tollgate/single")] {
        let objects = chart.render(&format!("mode={mode}"))?;
        let pod = &find(&objects, "StatefulSet", &json!("n-tollgate"))?["spec"]["template"]["spec"];
        ensure!(items(&pod["containers"][0]["volumeMounts"]).any(|it| it["mountPath"] == marks));
        let secret =
            &items(&pod["volumes"]).find(|it| it["name"] == "mark").context("no volume")?["secret"];
        let hash = digest(&SHA256, dir.as_bytes());
        let name: String = hash.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        ensure!(secret["items"][0]["path"] == name && secret["optional"] == true, "{secret}");
        let job = find(&objects, "Job", &secret["secretName"])?;
        ensure!(job["metadata"]["annotations"]["helm.sh/hook"] == "post-install,post-upgrade");
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn operator_objects_select_the_services() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("operator_objects_select_the_services")? else {
        return Ok(());
    };
    let values =
        "edge.enabled=true,metrics.serviceMonitor.enabled=true,metrics.alerts.enabled=true";
    let (objects, name) = (chart.render(values)?, json!("n-tollgate"));
    let monitor = &find(&objects, "ServiceMonitor", &name)?["spec"];
    let scraped =
        objects.iter().filter(|one| selects(&monitor["selector"], &one["metadata"]["labels"]));
    let mut ports: Vec<_> = scraped.map(|service| &service["spec"]["ports"][0]["name"]).collect();
    ports.sort_by_key(|port| port.as_str());
    ensure!(items(&monitor["endpoints"]).map(|one| &one["port"]).eq(ports), "{monitor}");
    let alerts = python::yaml(&chart.python, &deploy_dir().join("prometheus/alerts.yaml"))?;
    ensure!(find(&objects, "PrometheusRule", &name)?["spec"] == alerts[0]);
    Ok(())
}

/// The metric of a process that runs the file in the ConfigMap `name`.
fn file_hash_metric(objects: &[Value], name: &str) -> anyhow::Result<String> {
    let file = &find(objects, "ConfigMap", &json!(name))?["data"]["tollgate.yaml"];
    let sum = digest(&SHA256, file.as_str().context("no tollgate.yaml")?.as_bytes());
    let hash = sum.as_ref().iter().take(6).fold(0_u64, |hash, byte| hash * 256 + u64::from(*byte));
    Ok(format!("tollgate_config_file_hash {hash}"))
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn helm_test_names_outdated_pods() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("helm_test_names_outdated_pods")? else { return Ok(()) };
    let old = chart.render("edge.enabled=true,files.a=old")?;
    let new = chart.render("edge.enabled=true,files.a=new,test.waitSeconds=0")?;
    let container = &find(&new, "Pod", &json!("n-tollgate-test"))?["spec"]["containers"][0];
    let script = container["args"][0].as_str().context("no script")?;
    let node = |objects: &[Value]| file_hash_metric(objects, "n-tollgate");
    let edge = |objects: &[Value]| file_hash_metric(objects, "n-tollgate-edge");
    let rejected = "tollgate_config_last_reload_success 0".to_owned();
    for (node_metrics, edge_metrics, expected) in [
        (node(&new)?, edge(&new)?, None),
        (String::new(), String::new(), None),
        (node(&old)?, edge(&new)?, Some("n-tollgate-2")),
        (node(&new)?, edge(&old)?, Some("192.0.2.1")),
        (rejected, edge(&new)?, Some("n-tollgate-2 rejected")),
    ] {
        let mut shell = Command::new("sh");
        for variable in items(&container["env"]) {
            shell.envs(variable["name"].as_str().zip(variable["value"].as_str()));
        }
        shell.env("NODE_METRICS", node_metrics).env("EDGE_METRICS", edge_metrics);
        let output = shell.arg("-c").arg(format!("{FAKE_PODS}{script}")).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success() == expected.is_none(), "{expected:?}: {output:?}");
        ensure!(expected.is_none_or(|text| printed.contains(text)), "{expected:?}: {printed}");
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn ineffective_values_are_rejected() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("ineffective_values_are_rejected")? else { return Ok(()) };
    for (values, expected) in [
        ("replicas=1", "mode: single"),
        ("replicas=7", "found 7"),
        ("replicas=16,config.cluster.replicas=3", "found 16"),
        ("replicas=4,config.cluster.replicas=5", "`replicas` is 4"),
        ("mode=single,replicas=5", "mode: cluster"),
        ("mode=single,edge.enabled=true,config.listeners.grpc.anonymous=false", "tokenSecretName"),
        ("config.limits.plan.metered=true", "grpc.anonymous"),
        ("config.include={a},files.a=limits:\n  b:\n    metered: true", "limit `b`"),
        ("networkPolicy.enabled=false", "grpc.anonymous"),
        ("agent.namespaces={a}", "tls.plaintext"),
        ("mode=single,edge.enabled=true", "tls.plaintext"),
        ("edge.enabled=true,edge.tokenSecretName=a", "tls.plaintext"),
        ("files.routes/a=b", "no directories"),
        ("replicaCount=5", "replicaCount"),
        ("edge.enable=true", "enable"),
        ("config.listeners.http.address=:80", "config.listeners.http.address"),
        ("config.listeners.edge.proxy_protocol=true", "edge.enabled"),
    ] {
        let output = chart.template(values)?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && printed.contains(expected), "{values}: {printed}");
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask interop` runs it"]
fn notes_warn_of_values_without_effect() -> anyhow::Result<()> {
    let Some(chart) = Chart::or_skip("notes_warn_of_values_without_effect")? else { return Ok(()) };
    for (values, expected) in [
        ("replicas=3", None),
        (VARIANTS[3], None),
        (VARIANTS[7], None),
        ("config.node.shutdown_delay=15s", None),
        ("config.node.shutdown_delay=1m30s", Some("at least 120")),
        ("config.node.drain_timeout=5m", Some("at least 325")),
        ("edge.service.type=LoadBalancer", Some("edge.enabled")),
        ("failureDomain=zone", Some("config.cluster.replicas")),
        ("config.agent.max_staleness=1m", Some("agent.namespaces")),
        ("persistence.enabled=false,persistence.storageClass=a", Some("persistence.enabled")),
    ] {
        let output = chart.helm(["install", "--dry-run=client"], values)?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let warning = printed.lines().find(|line| line.starts_with("Warning: "));
        let is_expected =
            expected.map_or(warning.is_none(), |text| warning.is_some_and(|it| it.contains(text)));
        ensure!(output.status.success() && is_expected, "{values}: {output:?}");
    }
    Ok(())
}
