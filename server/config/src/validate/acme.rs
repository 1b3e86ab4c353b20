//! Validates `tls.acme`. A file has one such certificate, which several addresses may serve.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Uri;
use tollgate_core::route::HostPattern;
use tollgate_listen::tls::ClientTls;

use super::secret::check_reference;
use super::{Field, Inputs};
use crate::Component;
use crate::acme::{Acme, ChallengeKind, ExternalAccount};
use crate::cluster::PeerSecret;
use crate::raw::lengths::{ACME_HOSTS_MAX, SEALING_KEYS_MAX};
use crate::raw::{RawAcme, RawConfig, RawExternalAccount};
use crate::report::excerpt;

const SEALING_KEY_BYTES_MIN: usize = 32;

pub(super) fn validate(
    root: &Field<'_>,
    raw: &RawConfig,
    inputs: &mut Inputs,
) -> Option<Arc<Acme>> {
    let (listeners, edge) = (root.key("listeners"), &raw.listeners.edge);
    let others = [
        ("grpc", &raw.listeners.grpc.tls),
        ("http", &raw.listeners.http.tls),
        ("admin", &raw.listeners.admin.tls),
    ];
    for (name, _) in others.into_iter().filter(|(_, tls)| tls.acme.is_some()) {
        let help = "set `cert` and `key` here, or move `acme` to `listeners.edge.tls`";
        listeners.key(name).key("tls").key("acme").reject("only the edge supports `acme`", help);
    }
    let first = listeners.key("edge");
    let list = first.key("additional_addresses");
    let more = list.items(&edge.additional_addresses).map(|(field, it)| (field, &it.tls));
    let addresses: Vec<_> = [(first, &edge.tls)].into_iter().chain(more).collect();
    let mut all = addresses.iter().filter_map(|(field, tls)| Some((field, tls.acme.as_ref()?)));
    let (address, acme) = all.next()?;
    for (other, _) in all.filter(|(_, other)| *other != acme) {
        other.key("tls").key("acme").reject(
            "all addresses must have the same `acme`",
            "list all hosts in one section, and repeat it with a YAML anchor",
        );
    }
    let tls = address.key("tls");
    let field = tls.key("acme");
    if let Some(remedy) = super::storage::remedy_for_off(raw) {
        let help = format!("{remedy}, because restarts would exhaust the CA's rate limits");
        let issue = match edge.decision_service.is_empty() {
            true => field.issue("`acme` requires a data directory").with_help(help),
            false => field
                .issue("a node cannot use this file: `acme` requires a data directory")
                .with_help(format!("ignore this if only edges read the file; or else {help}")),
        };
        inputs.require(Component::Node, issue);
    }
    let has_plain = addresses.iter().any(|(_, tls)| !tls.is_enabled());
    settings(&field, acme, has_plain, inputs).map(Arc::new)
}

fn settings(
    field: &Field<'_>,
    raw: &RawAcme,
    has_plain: bool,
    inputs: &mut Inputs,
) -> Option<Acme> {
    if !raw.accept_terms {
        field.key("accept_terms").reject_if_decoded(
            "the CA issues certificates only if you accept its terms of service",
            "read them, such as at https://letsencrypt.org/repository/, and set `accept_terms: true`",
        );
    }
    let directory = expand(&field.key("directory"), &raw.directory, inputs).unwrap_or_default();
    let is_https = |url: Uri| url.scheme_str() == Some("https") && url.host().is_some();
    if !directory.is_empty() && !directory.parse().is_ok_and(is_https) || raw.directory.is_empty() {
        field.key("directory").expected("an `https://` URL", &directory);
    }
    let email = expand(&field.key("email"), &raw.email, inputs).unwrap_or_default();
    if !email.is_empty() && (!email.contains('@') || email.contains([' ', ',', ':', '<', '?'])) {
        let help = "write one address such as `ops@example.com`, without a name or `mailto:`";
        field.key("email").reject("`email` is not an email address", help);
    }
    let challenges = match (&*raw.challenges, has_plain) {
        ([], true) => vec![ChallengeKind::Http, ChallengeKind::TlsAlpn],
        ([], false) => vec![ChallengeKind::TlsAlpn],
        (listed, _) => listed.to_vec(),
    };
    if challenges == [ChallengeKind::Http] && !has_plain {
        field.key("challenges").warn(
            "`http-01` needs an address without TLS, which this file lacks",
            "add `additional_addresses: [{address: \":80\", redirect_to_https: true}]`",
        );
    }
    let binding = raw.external_account.as_ref();
    let binding =
        binding.and_then(|it| external_account(&field.key("external_account"), it, inputs));
    let roots = (!raw.ca.is_empty()).then(|| inputs.base_dir.join(&raw.ca));
    let files = field.client_tls(ClientTls { identity: None, roots });
    inputs.key_files.extend(files.files().cloned());
    Some(Acme {
        hosts: hosts(&field.key("hosts"), &raw.hosts, inputs),
        directory,
        email,
        profile: raw.profile.clone(),
        challenges,
        external_account: binding,
        sealing_keys: sealing_keys(&field.key("sealing_keys"), &raw.sealing_keys, inputs),
        tls_fingerprint: files.fingerprint(),
        tls: field.key("ca").check(files.load())?,
    })
}

/// A setting that only nodes read.
fn expand(field: &Field<'_>, text: &str, inputs: &mut Inputs) -> Option<String> {
    inputs.expand_setting(field, text, Component::Node)
}

/// A value that both the nodes and the edges need.
fn expand_for_all(
    field: &Field<'_>,
    text: &str,
    is_secret: bool,
    inputs: &mut Inputs,
) -> Option<String> {
    let [value, _] = [Component::Node, Component::Edge].map(|component| match is_secret {
        true => inputs.expand_secret(field, text, component),
        false => inputs.expand_setting(field, text, component),
    });
    value
}

fn hosts(list: &Field<'_>, raw: &[String], inputs: &mut Inputs) -> Vec<String> {
    if raw.is_empty() {
        list.reject_if_decoded(
            "`acme` requires `hosts`",
            "list the DNS names that lead to the edge",
        );
    }
    let (fits, mut hosts) = (list.check_len(raw.len(), ACME_HOSTS_MAX), Vec::new());
    for (field, text) in list.items(raw).filter(|_| fits) {
        let Some(text) = expand_for_all(&field, text, false, inputs) else { continue };
        let is_name =
            |host: &str| !host.contains(['_', ':', '[']) && host.parse::<IpAddr>().is_err();
        match HostPattern::parse(&text) {
            Some(HostPattern::Exact(host)) if is_name(&host) && !text.contains(':') => {
                hosts.push(host.to_string());
            }
            Some(HostPattern::Suffix(_)) => field.reject(
                format!("`{}` is a wildcard, which needs the DNS-01 challenge", excerpt(&text)),
                "list each host, or obtain the certificate elsewhere and set `tls.cert`",
            ),
            _ => field.expected("a DNS name such as `api.example.com`, in Punycode", &text),
        }
    }
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

fn sealing_keys(list: &Field<'_>, raw: &[String], inputs: &mut Inputs) -> Vec<PeerSecret> {
    let fits = list.check_len(raw.len(), SEALING_KEYS_MAX);
    let keys = list.items(raw).filter(|_| fits).filter_map(|(field, text)| {
        field.check(check_reference(text))?;
        let key = expand_for_all(&field, text, true, inputs)?;
        if key.len() < SEALING_KEY_BYTES_MIN {
            field.reject(
                format!(
                    "a sealing key must be at least {SEALING_KEY_BYTES_MIN} bytes, found {}",
                    key.len()
                ),
                "generate one with `openssl rand -hex 32`",
            );
        }
        Some(PeerSecret::new(key.as_bytes()))
    });
    keys.collect()
}

fn external_account(
    section: &Field<'_>,
    raw: &RawExternalAccount,
    inputs: &mut Inputs,
) -> Option<ExternalAccount> {
    let field = section.key("secret");
    field.check(check_reference(&raw.secret))?;
    let text = inputs.expand_secret(&field, &raw.secret, Component::Node)?;
    // Some consoles show the key in plain base64.
    let key =
        URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_"));
    let key = field.check(key.or(Err("the HMAC key is not valid base64url")))?;
    let key_id = expand(&section.key("key_id"), &raw.key_id, inputs)?;
    Some(ExternalAccount { key_id, key: PeerSecret::new(&key) })
}
