//! `tollgate create-secret`: generates a Kubernetes Secret from inside a pod.
//!
//! The image has no shell and no `kubectl`, and a chart that generates random values gets new ones
//! at every rendering.

use std::path::PathBuf;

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

The command finds the API server through `KUBERNETES_SERVICE_HOST` and
`KUBERNETES_SERVICE_PORT`, which every pod has.

Examples:
  tollgate create-secret tollgate-cluster --namespace tollgate --key pepper";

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
        let Self { name, namespace, keys, service_account: dir } = self;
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
        let target = format!("/api/v1/namespaces/{namespace}/secrets");
        let (status, body) = session.exchange(http::Method::POST, &target, &secret.to_string())?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match status {
            StatusCode::CREATED => print_out(&format!("Created Secret {namespace}/{name}\n"))?,
            // A quota's conflict has the same status.
            StatusCode::CONFLICT if body["reason"] == "AlreadyExists" => {
                print_out(&format!("Secret {namespace}/{name} exists and was not changed\n"))?;
            }
            _ => {
                let reason = sanitize(body["message"].as_str().unwrap_or("no reason given"));
                let message =
                    format!("cannot create Secret {namespace}/{name}: {status}: {reason}");
                return Err(CliError::new(Cause::HttpStatus(status), message, next::OWN_HELP));
            }
        }
        Ok(Exit::Success)
    }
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
