//! `tollgate create-secret`: generates a Kubernetes Secret from inside a pod.
//!
//! The image has no shell and no `kubectl`, and a chart that generates random values gets new ones
//! at every rendering.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::client::Session;
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::init::random_secret;
use super::output::{print_out, sanitize};

const AFTER_HELP: &str = "\
The Helm chart runs this command in a Job. Each value is 32 random bytes in
hexadecimal, and is never printed. An existing Secret is neither read nor
changed, so the pod's service account needs only `create` on `secrets`.

With `--when-ready`, it waits two minutes for a ready pod, and otherwise
succeeds without creating the Secret. That needs `get` on the StatefulSet. The
chart uses such a Secret as the mark that its nodes have had data.

The command finds the API server through `KUBERNETES_SERVICE_HOST` and
`KUBERNETES_SERVICE_PORT`, which every pod has.

Examples:
  tollgate create-secret tollgate-cluster --namespace tollgate --key pepper";

/// The pause between two looks at a StatefulSet.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Looks at a StatefulSet. Helm gives a hook five minutes, and the Job's pod must start first.
const POLLS_MAX: u32 = 120;

/// Arguments of `tollgate create-secret`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct CreateSecretArgs {
    /// Name of the Secret
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the Secret
    #[arg(long, value_parser = object_name)]
    namespace: String,
    /// Key that gets a random value; repeatable
    #[arg(long = "key", value_name = "KEY", required = true)]
    keys: Vec<String>,
    /// Create the Secret only once this StatefulSet has a ready pod
    #[arg(long, value_name = "STATEFULSET", value_parser = object_name)]
    when_ready: Option<String>,
    /// Directory with the service account's `token` and `ca.crt`
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

/// Names become part of a URL, so only the characters of RFC 1123 pass.
fn object_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
    let is_valid = text.starts_with(char::is_alphanumeric) && text.bytes().all(is_allowed);
    let message = "expected lower-case letters, digits, `-` and `.`";
    is_valid.then(|| text.to_owned()).ok_or_else(|| message.to_owned())
}

impl CreateSecretArgs {
    pub(super) fn run(&self) -> CliResult {
        let Self { name, namespace, keys, when_ready, service_account: dir } = self;
        let values: anyhow::Result<Map<_, _>> =
            keys.iter().map(|key| Ok((key.clone(), random_secret()?.into()))).collect();
        let values =
            values.map_err(|error| CliError::from_error(Cause::Other, &error, next::OWN_HELP))?;
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name},
            "stringData": values,
        });
        let mut session = Session::https(&api_server()?, &dir.join("token"), dir.join("ca.crt"))?;
        if let Some(set) = when_ready
            && !wait_for_ready_pod(&mut session, namespace, set)?
        {
            print_out(&format!(
                "StatefulSet {namespace}/{set} has no ready pod, so Secret {namespace}/{name} was \
                 not created\n"
            ))?;
            return Ok(Exit::Success);
        }
        let target = format!("/api/v1/namespaces/{namespace}/secrets");
        let (status, body) = session.exchange(http::Method::POST, &target, &secret.to_string())?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match status {
            StatusCode::CREATED => print_out(&format!("Created Secret {namespace}/{name}\n"))?,
            // A quota's conflict has the same status.
            StatusCode::CONFLICT if body["reason"] == "AlreadyExists" => {
                print_out(&format!("Secret {namespace}/{name} exists and was not changed\n"))?;
            }
            _ => return Err(refusal(&format!("create Secret {namespace}/{name}"), status, &body)),
        }
        Ok(Exit::Success)
    }
}

fn wait_for_ready_pod(session: &mut Session, namespace: &str, set: &str) -> Result<bool, CliError> {
    let target = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{set}");
    for _ in 0..POLLS_MAX {
        let (status, body) = session.exchange(http::Method::GET, &target, "")?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status != StatusCode::OK {
            return Err(refusal(&format!("read StatefulSet {namespace}/{set}"), status, &body));
        }
        if body["status"]["readyReplicas"].as_u64().is_some_and(|ready| ready > 0) {
            return Ok(true);
        }
        session.pause(POLL_INTERVAL)?;
    }
    Ok(false)
}

fn refusal(action: &str, status: StatusCode, body: &Value) -> CliError {
    let reason = sanitize(body["message"].as_str().unwrap_or("no reason given"));
    let message = format!("cannot {action}: {status}: {reason}");
    CliError::new(Cause::HttpStatus(status), message, next::OWN_HELP)
}

fn api_server() -> Result<String, CliError> {
    let variable = |name: &str| {
        std::env::var(name).map_err(|_| {
            let message = format!("`{name}` is not set; run this command in a Kubernetes pod");
            CliError::new(Cause::Usage, message, next::OWN_HELP)
        })
    };
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    Ok(if host.contains(':') {
        format!("https://[{host}]:{port}")
    } else {
        format!("https://{host}:{port}")
    })
}
