//! Validates `webhooks`.

use std::ops::RangeInclusive;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use tollgate_auth::jwks::FetchPolicy;
use tollgate_listen::tls::ClientTls;

use super::authorization::check_name;
use super::secret::check_reference;
use super::{Field, Inputs};
use crate::Component;
use crate::raw::lengths::WEBHOOKS_MAX;
use crate::raw::{RawConfig, RawWebhook};
use crate::webhook::Webhook;

/// The length of a key, as the Standard Webhooks specification has it.
const SECRET_BYTES: RangeInclusive<usize> = 24..=64;

/// The valid webhooks. A process that is no node may lack their secrets.
pub(super) fn validate(root: &Field<'_>, raw: &RawConfig, inputs: &mut Inputs) -> Arc<[Webhook]> {
    let section = root.key("webhooks");
    if !section.check_len(raw.webhooks.len(), WEBHOOKS_MAX) {
        return Arc::default();
    }
    let all = raw.webhooks.iter();
    all.filter_map(|(name, raw)| webhook(&section.key(name), name, raw, inputs)).collect()
}

fn webhook(
    field: &Field<'_>,
    name: &str,
    raw: &RawWebhook,
    inputs: &mut Inputs,
) -> Option<Webhook> {
    check_name(field, name);
    if raw.events().is_empty() {
        field
            .key("events")
            .reject_if_decoded("`events` is empty", "remove `events` to get all of them");
    }
    let reach =
        FetchPolicy { insecure_http: raw.insecure_http, private_networks: raw.private_networks };
    let timeout = field.key("timeout").duration(raw.timeout);
    let url = inputs.expand_setting(&field.key("url"), &raw.url, Component::Node);
    let url = url.and_then(|url| check_url(&field.key("url"), &url, reach));
    let mut secrets = vec![secret(&field.key("secret"), &raw.secret, inputs)];
    if !raw.previous_secret.is_empty() {
        secrets.push(secret(&field.key("previous_secret"), &raw.previous_secret, inputs));
    }
    let roots = (!raw.ca.is_empty()).then(|| inputs.base_dir.join(&raw.ca));
    inputs.key_files.extend(roots.clone());
    let tls =
        field.key("ca").check(field.client_tls(ClientTls { identity: None, roots }).load())?;
    let (secrets, events) = (secrets.into_iter().collect::<Option<_>>()?, raw.events().to_vec());
    Some(Webhook { name: name.into(), url: url?, secrets, events, reach, tls, timeout })
}

/// No message quotes the URL, which may hold a secret.
fn check_url(field: &Field<'_>, text: &str, reach: FetchPolicy) -> Option<Uri> {
    let url = text.parse::<Uri>().ok().filter(|url| url.host().is_some_and(|it| !it.is_empty()));
    let (message, help) = match url.as_ref().map(|url| (url, url.scheme_str())) {
        Some((_, Some("http"))) if !reach.insecure_http => {
            ("a webhook's URL must use `https://`", "use TLS, or set `insecure_http: true`")
        }
        Some((url, _)) if url.authority().is_some_and(|it| it.as_str().contains('@')) => (
            "a webhook's URL cannot contain a user name or password",
            "verify the signature instead",
        ),
        Some((url, _)) if reach.address_error(url).is_some() => {
            ("the webhook's address is not public", "set `private_networks: true`")
        }
        Some((_, Some("http" | "https"))) => return url,
        _ => ("invalid webhook URL", "write it as `https://billing.example.com/events`"),
    };
    field.reject_if_decoded(message, help);
    None
}

fn secret(field: &Field<'_>, text: &str, inputs: &mut Inputs) -> Option<Box<[u8]>> {
    check_reference(text).map_err(|message| field.error_if_decoded(message)).ok()?;
    let text = inputs.expand_secret(field, text, Component::Node)?;
    let key = STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(&text)).ok();
    let key = key.filter(|key| SECRET_BYTES.contains(&key.len()));
    if key.is_none() {
        field.reject(
            "a webhook's secret must be `whsec_` followed by 24 to 64 bytes in base64",
            "create one with `echo whsec_$(openssl rand -base64 32)`",
        );
    }
    key.map(Into::into)
}
