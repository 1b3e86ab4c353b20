//! Validates the `cluster` section.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;

use tollgate_listen::tls::{ClientAuth, ClientCertPolicy, KeyPairFiles, Protocol, Tls};
use tollgate_raft::meta::{LEVEL_FLOOR, MEMBERS_MAX, NAME_BYTES_MAX, is_valid_name};
use tollgate_raft::network::{SECRET_BYTES_MAX, SECRET_BYTES_MIN};
use tollgate_raft::node::{HEARTBEATS_MIN, Timers};

use super::listeners::key_of;
use super::{Field, secret, storage};
use crate::cluster::{
    AutoJoin, Cluster, Layout, Member, MemberListeners, PeerSecret, Plaintext, is_host_port,
    is_member_name,
};
use crate::quantity::HumanDuration;
use crate::raw;
use crate::report::excerpt;

pub(super) fn validate(
    root: &Field<'_>,
    raw: &raw::RawCluster,
    base_dir: &Path,
) -> Option<Cluster> {
    let section = root.key("cluster");
    let groups = raw.groups.map(|groups| section.key("groups").integer(groups) as u32);
    let layout = layout(&section, raw);
    check_level(&section.key("max_feature_level"), raw);
    let timers = timers(&section, raw);
    let preferred_leaders = preferred_leaders(&section, raw);
    let members = members(&section.key("members"), &raw.members, raw.replicas.is_some());
    let auto_join = auto_join(&section.key("auto_join"), &raw.auto_join);
    let listen = ip_address(&section.key("listen"), &raw.listen);
    let tls = cluster_tls(&section.key("tls"), &raw.tls, base_dir);
    let plaintext = plaintext(&section.key("tls").key("plaintext"), &raw.tls);
    if raw.members.is_empty() {
        refuse_without_members(&section, raw);
        return None;
    }
    let is_member =
        raw.members.contains_key(&raw.node) || section.key("members").key(&raw.node).is_reported();
    if !raw.node.is_empty() && !is_member {
        match auto_join {
            Some(_) => member_name(&section.key("node"), &raw.node),
            None => report_unknown_member(&section.key("node"), &raw.node, raw),
        }
    }
    let (secret, second_secret) = peer_secrets(&section.key("secret"), &raw.secret, base_dir)?;
    let node = (!raw.node.is_empty()).then(|| raw.node.clone());
    let data = storage::cluster_data(&section, raw, base_dir);
    Some(Cluster {
        node,
        members,
        auto_join,
        secret,
        second_secret,
        tls,
        plaintext,
        listen,
        groups,
        layout,
        data,
        feature_level_max: level_max(raw),
        timers,
        preferred_leaders,
    })
}

fn layout(section: &Field<'_>, raw: &raw::RawCluster) -> Layout {
    let field = section.key("replicas");
    match raw.replicas.map(|replicas| replicas as usize) {
        Some(found) if !raw::REPLICAS.contains(&found) => {
            field.error(format!("`replicas` must be 3 or 5, found {found}"));
        }
        Some(_) if raw.members.is_empty() && !section.key("members").is_reported() => {
            field.requires("cluster.members");
        }
        Some(found) if (1..found).contains(&raw.members.len()) => field.warn(
            format!("`replicas` is {found}, but `members` lists only {}", raw.members.len()),
            "list more members, or the cluster survives fewer failures than its replicas would",
        ),
        _ => {}
    }
    let is_set = raw.replicas.is_some() || field.is_reported();
    let check_zone = |field: &Field<'_>, zone: &String| match zone.is_empty() {
        false if !is_set => field.requires("cluster.replicas"),
        false if !is_valid_name(zone) => field.reject(
            format!("invalid zone `{}`", excerpt(zone)),
            format!("use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`"),
        ),
        _ => {}
    };
    let zone = own_zone(&section.key("zone"), raw);
    check_zone(&section.key("zone"), &zone);
    let mut zones = BTreeMap::new();
    for (name, member) in raw.members.iter().filter(|(_, member)| !member.zone.is_empty()) {
        check_zone(&section.key("members").key(name).key("zone"), &member.zone);
        zones.insert(name.clone(), member.zone.clone());
    }
    let field = section.key("replace_after");
    if !is_set && raw.replace_after != Default::default() {
        field.requires("cluster.replicas");
    }
    let replace_after = field.duration(raw.replace_after);
    let replicas = raw.replicas.and_then(|replicas| u32::try_from(replicas).ok());
    Layout { replicas, zone, zones, replace_after }
}

/// Nodes that share a file get their zones from the environment.
fn own_zone(field: &Field<'_>, raw: &raw::RawCluster) -> String {
    let variable = std::env::var_os("TOLLGATE_ZONE");
    let Some(zone) = variable.filter(|_| raw.zone.is_empty() && raw.replicas.is_some()) else {
        return raw.zone.clone();
    };
    if zone.is_empty() {
        field.error("`TOLLGATE_ZONE` is empty; set it to this node's zone, or unset it".to_owned());
    }
    zone.to_string_lossy().into_owned()
}

fn auto_join(section: &Field<'_>, raw: &raw::RawAutoJoin) -> Option<AutoJoin> {
    let remove_after = section.key("remove_after").duration(raw.remove_after);
    if raw.address.is_empty() {
        if raw.remove_after != Default::default() {
            section.key("remove_after").requires("cluster.auto_join.address");
        }
        return None;
    }
    let auto_join = AutoJoin { address: raw.address.clone(), remove_after };
    let example = auto_join.address_of("a");
    if example == raw.address || !is_host_port(&example) {
        let form = "a host with `{name}` and a port, such as `{name}.internal:7600`";
        section.key("address").expected(form, &raw.address);
    }
    Some(auto_join)
}

fn timers(section: &Field<'_>, raw: &raw::RawCluster) -> Timers {
    let heartbeat = section.key("heartbeat_interval").duration(raw.heartbeat_interval);
    let (field, min) = (section.key("election_timeout"), heartbeat.saturating_mul(HEARTBEATS_MIN));
    let election = raw.election_timeout.map(|length| field.duration(length));
    if let Some(found) = raw.election_timeout.map(|it| it.unchecked).filter(|found| found.0 < min)
        && !section.section("cluster").has_errors()
    {
        let min = HumanDuration(min);
        field.error(format!(
            "`election_timeout` must be at least {HEARTBEATS_MIN} times `heartbeat_interval`, \
             which is {min} in total, found {found}"
        ));
    }
    Timers { heartbeat, election }
}

fn preferred_leaders(section: &Field<'_>, raw: &raw::RawCluster) -> Vec<String> {
    let (list, members) = (section.key("preferred_leaders"), section.key("members"));
    for (index, name) in raw.preferred_leaders.iter().enumerate() {
        if !raw.members.contains_key(name) && !members.is_reported() {
            report_unknown_member(&list.index(index), name, raw);
        }
    }
    BTreeSet::from_iter(&raw.preferred_leaders).into_iter().cloned().collect()
}

fn report_unknown_member(field: &Field<'_>, name: &str, raw: &raw::RawCluster) {
    let known = raw.members.keys().map(String::as_str);
    field.unknown("cluster member", name, known, "use a name from `cluster.members`");
}

fn refuse_without_members(section: &Field<'_>, raw: &raw::RawCluster) {
    if section.key("members").is_reported() {
        return;
    }
    for (key, text) in [
        ("node", &raw.node),
        ("auto_join", &raw.auto_join.address),
        ("secret", &raw.secret.as_slice().concat()),
        ("tls", &raw.tls.cert),
        ("listen", &raw.listen),
        ("data_dir", &raw.data_dir),
    ] {
        if !text.is_empty() {
            section.key(key).requires("cluster.members");
        }
    }
}

/// Either all three files are set, or none.
fn cluster_tls(section: &Field<'_>, raw: &raw::RawClusterTls, base_dir: &Path) -> Option<Tls> {
    let files = [("cert", &raw.cert), ("key", &raw.key), ("ca", &raw.ca)];
    let missing = files.iter().filter(|(_, path)| path.is_empty());
    let missing: Vec<_> = missing.map(|(key, _)| *key).collect();
    if missing.len() == files.len() {
        return None;
    }
    for key in &missing {
        section.key(key).reject(
            format!("`cluster.tls` is missing `{key}`"),
            "set all of `cert`, `key` and `ca`",
        );
    }
    if !missing.is_empty() {
        return None;
    }
    let [cert, key, ca] = files.map(|(_, path)| base_dir.join(path));
    let clients = ClientCertPolicy { ca, crl: None, auth: ClientAuth::Require, names: Vec::new() };
    let tls = Tls::new(KeyPairFiles { cert, key }, Some(clients));
    if !section.is_offline()
        && let Err(error) = tls.check(Protocol::Cluster)
    {
        let key = match key_of(&tls, &error) {
            "client_ca" => "ca",
            key => key,
        };
        section.key(key).error(error);
    }
    Some(tls)
}

fn plaintext(field: &Field<'_>, raw: &raw::RawClusterTls) -> Plaintext {
    let (plaintext, verb, next) = match raw.plaintext {
        raw::RawPlaintext::Refuse => return Plaintext::Refuse,
        raw::RawPlaintext::Send => (Plaintext::Send, "makes", "set `plaintext: accept`"),
        raw::RawPlaintext::Accept => (Plaintext::Accept, "accepts", "remove `plaintext`"),
    };
    if raw.cert.is_empty() {
        field.requires("cluster.tls.cert");
    } else {
        field.warn(
            format!(
                "the change to certificates is unfinished: this member still {verb} connections \
                 that prove only the secret"
            ),
            format!("once all members run with this setting, {next} and restart each"),
        );
    }
    plaintext
}

fn members(
    section: &Field<'_>,
    raw: &BTreeMap<String, raw::RawMember>,
    has_replicas: bool,
) -> BTreeMap<String, Member> {
    // One that could not be decoded is a member, too.
    let (found, is_large) = (raw.len(), (3..=MEMBERS_MAX).contains(&raw.len()));
    let is_valid = raw::REPLICAS.contains(&found) || has_replicas && is_large;
    if !raw.is_empty() && !is_valid && !section.is_reported() {
        let sizes = if has_replicas { format!("3 to {MEMBERS_MAX}") } else { "3 or 5".to_owned() };
        let help = is_large.then_some("to spread the counters over the members, set `replicas: 3`");
        section
            .error_with_help(format!("a cluster must have {sizes} members, found {found}"), help);
        return BTreeMap::new();
    }
    let mut addresses = BTreeSet::new();
    let mut members = BTreeMap::new();
    for (name, member) in raw {
        let field = section.key(name);
        member_name(&field, name);
        let address = field.key("address");
        if !is_host_port(&member.address) {
            let message = format!("invalid member address `{}`", excerpt(&member.address));
            address
                .error_with_help(message, Some("write a host and a port, such as `10.0.0.1:7600`"));
        } else if !addresses.insert(&member.address) {
            address.error(format!("two members have the address `{}`", excerpt(&member.address)));
        }
        let parent = field.key("listeners");
        let listeners = MemberListeners {
            decide: ip_address(&parent.key("grpc"), &member.listeners.grpc),
            http: ip_address(&parent.key("http"), &member.listeners.http),
            admin: ip_address(&parent.key("admin"), &member.listeners.admin),
            edge: ip_address(&parent.key("edge"), &member.listeners.edge),
        };
        let member = Member { address: member.address.clone(), listeners };
        members.insert(name.clone(), member);
    }
    members
}

fn member_name(field: &Field<'_>, name: &str) {
    if !is_member_name(name) {
        field.reject(
            format!("invalid member name `{}`", excerpt(name)),
            format!("use 1 to {NAME_BYTES_MAX} lower-case letters, digits, `.`, `_` and `-`"),
        );
    }
}

/// An address that may be left empty.
fn ip_address(field: &Field<'_>, text: &str) -> Option<SocketAddr> {
    let parsed = text.parse().ok();
    if parsed.is_none() && !text.is_empty() {
        field.expected("an IP address and a port, such as `0.0.0.0:7600`", text);
    }
    parsed
}

/// The secret to present, and another one to accept.
fn peer_secrets(
    field: &Field<'_>,
    raw: &raw::RawSecrets,
    base_dir: &Path,
) -> Option<(PeerSecret, Option<PeerSecret>)> {
    match raw.as_slice() {
        [only] => Some((peer_secret(field, only, base_dir)?, None)),
        [first, second] => {
            let first = peer_secret(&field.index(0), first, base_dir);
            let second = peer_secret(&field.index(1), second, base_dir)?;
            if first.as_ref() == Some(&second) {
                field.warn("both cluster secrets are the same", "generate a new secret");
            } else {
                field.warn(
                    "the rotation of the cluster secret is unfinished: two secrets are accepted",
                    "remove the old secret once all members and edges run with the new one first",
                );
            }
            Some((first?, Some(second)))
        }
        list => {
            field.error(format!("`secret` must list one or two secrets, found {}", list.len()));
            None
        }
    }
}

/// Reads a cluster secret. Errors never include it.
fn peer_secret(field: &Field<'_>, text: &str, base_dir: &Path) -> Option<PeerSecret> {
    let read = match text {
        "" => Err("a cluster requires `cluster.secret`".to_owned()),
        _ => secret::resolve_secret(field, text, base_dir),
    };
    let fits = |bytes: &Vec<u8>| (SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&bytes.len());
    let read = read.and_then(|bytes| {
        let error = format!(
            "the cluster secret must be {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes, found {}",
            bytes.len()
        );
        Some(bytes).filter(fits).ok_or(error)
    });
    match read {
        Ok(bytes) => Some(PeerSecret::new(&bytes)),
        Err(message) => {
            let help = "generate a secret with `openssl rand -hex 32 > cluster.secret`, and write \
                        `secret: ${file:cluster.secret}`";
            field.error_with_help(message, Some(help));
            None
        }
    }
}

/// Refuses a feature level at which this version cannot write.
fn check_level(field: &Field<'_>, raw: &raw::RawCluster) {
    field.integer(raw.max_feature_level);
    if let Some(level) = level_max(raw)
        && level < LEVEL_FLOOR
    {
        field.reject(
            format!(
                "`max_feature_level` is {level}, but this version needs at least {LEVEL_FLOOR}"
            ),
            "remove the setting; if members with a lower level are running, stop them all first, \
             or raise their level with version 0.1.4",
        );
    }
}

/// The highest feature level that the node accepts; `None` for all it supports.
pub(super) fn level_max(raw: &raw::RawCluster) -> Option<u32> {
    u32::try_from(raw.max_feature_level.unchecked).ok().filter(|level| *level > 0)
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
