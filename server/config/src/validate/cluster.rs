//! Validates the `cluster` section.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use tollgate_listen::tls::{ClientAuth, ClientCertPolicy, KeyPairFiles, Protocol, Tls};
use tollgate_raft::durable::Durability;
use tollgate_raft::meta::NAME_BYTES_MAX;
use tollgate_raft::node::{DataOptions, HEARTBEATS_MIN, Timers};

use super::listeners::key_of;
use super::{Validator, secret};
use crate::cluster::{Cluster, Member, MemberListeners, PeerSecret};
use crate::document::KeyPath;
use crate::quantity::HumanDuration;
use crate::raw;
use crate::report::excerpt;

/// Allowed cluster sizes: odd for a clear majority, and no larger than a decision needs.
const CLUSTER_SIZES: [usize; 2] = [3, 5];

impl Validator<'_> {
    pub(super) fn cluster(&mut self, raw: &raw::RawCluster, base_dir: &Path) -> Option<Cluster> {
        let section = KeyPath::Root.key("cluster");
        let groups = self.integer(&section.key("groups"), raw.groups, raw::GROUPS);
        let level = &section.key("feature_level_max");
        self.integer(level, raw.feature_level_max, raw::FEATURE_LEVEL);
        let timers = self.timers(&section, raw);
        let preferred_leaders = self.preferred_leaders(&section, raw);
        let members = self.members(&section.key("members"), &raw.members);
        let listen = self.ip_address(&section.key("listen"), &raw.listen);
        let tls = self.cluster_tls(&section.key("tls"), &raw.tls, base_dir);
        if raw.members.is_empty() {
            self.refuse_without_members(&section, raw);
            return None;
        }
        let is_member = raw.members.contains_key(&raw.node)
            || self.document.is_reported(&section.key("members").key(&raw.node));
        if !raw.node.is_empty() && !is_member {
            let message = format!("`{}` is none of `members`", excerpt(&raw.node));
            self.issues.push(self.document.issue(&section.key("node"), message));
        }
        let secret = self.secret(&section.key("secret"), &raw.secret, base_dir)?;
        let node = (!raw.node.is_empty()).then(|| raw.node.clone());
        let groups = u32::try_from(groups).unwrap_or(1);
        let data = self.data(&section, raw, base_dir);
        Some(Cluster {
            node,
            members,
            secret,
            tls,
            listen,
            groups,
            data,
            feature_level_max: level_max(raw),
            timers,
            preferred_leaders,
        })
    }

    fn timers(&mut self, section: &KeyPath<'_>, raw: &raw::RawCluster) -> Timers {
        let heartbeat = self.duration_in(&section.key("heartbeat"), raw.heartbeat, raw::HEARTBEAT);
        let (key_path, min) = (section.key("election"), heartbeat.saturating_mul(HEARTBEATS_MIN));
        let election =
            raw.election.map(|length| self.duration_in(&key_path, length, raw::ELECTION));
        if let Some(found) = raw.election.filter(|found| found.0 < min)
            && !self.has_errors_in("cluster")
        {
            let min = HumanDuration(min);
            let message =
                format!("expected at least {HEARTBEATS_MIN} heartbeats, {min}, found {found}");
            self.issues.push(self.document.issue(&key_path, message));
        }
        Timers { heartbeat, election }
    }

    fn preferred_leaders(&mut self, section: &KeyPath<'_>, raw: &raw::RawCluster) -> Vec<String> {
        let (list, members) = (section.key("preferred_leaders"), section.key("members"));
        for (index, name) in raw.preferred_leaders.iter().enumerate() {
            if !raw.members.contains_key(name) && !self.document.is_reported(&members) {
                let message = format!("`{}` is not in `cluster.members`", excerpt(name));
                self.issues.push(self.document.issue(&list.index(index), message));
            }
        }
        BTreeSet::from_iter(&raw.preferred_leaders).into_iter().cloned().collect()
    }

    fn data(
        &mut self,
        section: &KeyPath<'_>,
        raw: &raw::RawCluster,
        base_dir: &Path,
    ) -> Option<DataOptions> {
        let durability = match raw.durability {
            raw::RawDurability::Memory => Durability::Memory,
            raw::RawDurability::Os => Durability::Os,
            raw::RawDurability::Disk => Durability::Disk,
        };
        if raw.data_dir.is_empty() {
            let is_reported = self.document.is_reported(&section.key("data_dir"));
            if durability != Durability::Memory && !is_reported {
                let issue = self.document.issue(&section.key("durability"), "needs `data_dir`");
                self.issues.push(issue.with_help("write a folder: `data_dir: /var/lib/tollgate`"));
            }
            return None;
        }
        Some(DataOptions { dir: base_dir.join(&raw.data_dir), durability })
    }

    fn refuse_without_members(&mut self, section: &KeyPath<'_>, raw: &raw::RawCluster) {
        if self.document.is_reported(&section.key("members")) {
            return;
        }
        for (key, text) in [
            ("node", &raw.node),
            ("secret", &raw.secret),
            ("tls", &raw.tls.cert),
            ("listen", &raw.listen),
            ("data_dir", &raw.data_dir),
        ] {
            if !text.is_empty() {
                let message = "goes with `members`, of which there are none";
                self.issues.push(self.document.issue(&section.key(key), message));
            }
        }
    }

    /// Either all three files are set, or none.
    fn cluster_tls(
        &mut self,
        section: &KeyPath<'_>,
        raw: &raw::RawClusterTls,
        base_dir: &Path,
    ) -> Option<Tls> {
        let files = [("cert", &raw.cert), ("key", &raw.key), ("ca", &raw.ca)];
        let missing = files.iter().filter(|(_, path)| path.is_empty());
        let missing: Vec<_> = missing.map(|(key, _)| *key).collect();
        if missing.len() == files.len() {
            return None;
        }
        for key in &missing {
            let message = "is not set; `cert`, `key` and `ca` go together";
            self.issues.push(self.document.issue(&section.key(key), message));
        }
        if !missing.is_empty() {
            return None;
        }
        let [cert, key, ca] = files.map(|(_, path)| base_dir.join(path));
        let clients = ClientCertPolicy { ca, auth: ClientAuth::Require, names: Vec::new() };
        let tls =
            Tls { pair: KeyPairFiles { cert, key }, others: Vec::new(), clients: Some(clients) };
        if let Err(error) = tls.check(Protocol::Cluster) {
            let key = match key_of(&tls, &error) {
                "client_ca" => "ca",
                key => key,
            };
            self.issues.push(self.document.issue(&section.key(key), error.to_string()));
        }
        Some(tls)
    }

    fn members(
        &mut self,
        section: &KeyPath<'_>,
        raw: &BTreeMap<String, raw::RawMember>,
    ) -> BTreeMap<String, Member> {
        // One that could not be decoded is a member, too.
        if !raw.is_empty()
            && !CLUSTER_SIZES.contains(&raw.len())
            && !self.document.is_reported(section)
        {
            let message = format!("expected 3 or 5 members, found {}", raw.len());
            self.issues.push(self.document.issue(section, message));
            return BTreeMap::new();
        }
        let mut addresses = BTreeSet::new();
        let mut members = BTreeMap::new();
        for (name, member) in raw {
            let key_path = section.key(name);
            self.member_name(&key_path, name);
            let address = key_path.key("address");
            if !is_host_port(&member.address) {
                let message = format!(
                    "expected a name or an IP address, and a port, found \"{}\"",
                    excerpt(&member.address)
                );
                let issue = self.document.issue(&address, message);
                self.issues.push(issue.with_help("write it as `10.0.0.1:7600`"));
            } else if !addresses.insert(&member.address) {
                let message = "another member has this address";
                self.issues.push(self.document.issue(&address, message));
            }
            let parent = key_path.key("listeners");
            let listeners = MemberListeners {
                decide: self.ip_address(&parent.key("decide"), &member.listeners.decide),
                http: self.ip_address(&parent.key("http"), &member.listeners.http),
                admin: self.ip_address(&parent.key("admin"), &member.listeners.admin),
                edge: self.ip_address(&parent.key("edge"), &member.listeners.edge),
            };
            let member = Member { address: member.address.clone(), listeners };
            members.insert(name.clone(), member);
        }
        members
    }

    fn member_name(&mut self, key_path: &KeyPath<'_>, name: &str) {
        let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len());
        if !fits || !name.bytes().all(allowed) {
            let message = format!(
                "a member's name is 1 to {NAME_BYTES_MAX} of `a`-`z`, `0`-`9`, `.`, `_` and `-`"
            );
            self.issues.push(self.document.issue(key_path, message));
        }
    }

    /// An address that may be left empty.
    fn ip_address(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<SocketAddr> {
        let parsed = text.parse().ok();
        if parsed.is_none() && !text.is_empty() {
            let message = format!("expected an IP address and a port, found \"{}\"", excerpt(text));
            self.issues.push(self.document.issue(key_path, message));
        }
        parsed
    }

    pub(super) fn duration_in(
        &mut self,
        key_path: &KeyPath<'_>,
        HumanDuration(length): HumanDuration,
        range: RangeInclusive<Duration>,
    ) -> Duration {
        let (min, max) = range.into_inner();
        if length < min || length > max {
            let [min, max, length] = [min, max, length].map(|one| HumanDuration(one).to_string());
            let message = format!("expected {min} to {max}, found {length}");
            self.issues.push(self.document.issue(key_path, message));
        }
        length
    }

    /// Reads the cluster secret. Errors never include it.
    fn secret(
        &mut self,
        key_path: &KeyPath<'_>,
        text: &str,
        base_dir: &Path,
    ) -> Option<PeerSecret> {
        let read = match text {
            "" => Err("members need a secret".to_owned()),
            _ => secret::resolve_secret(text, base_dir),
        };
        let fits = |bytes: &Vec<u8>| {
            (raw::SECRET_BYTES.min..=raw::SECRET_BYTES.max).contains(&(bytes.len() as u64))
        };
        let read = read.and_then(|bytes| {
            let error = format!("expected 16 to 1024 bytes, found {}", bytes.len());
            Some(bytes).filter(fits).ok_or(error)
        });
        match read {
            Ok(bytes) => Some(PeerSecret::new(&bytes)),
            Err(message) => {
                let issue = self.document.issue(key_path, message);
                let help = "make one: `openssl rand -hex 32 > cluster.secret`, and write \
                            `secret: ${file:cluster.secret}`";
                self.issues.push(issue.with_help(help));
                None
            }
        }
    }
}

/// Whether it is a host and a port that is not zero.
fn is_host_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_ip = text.parse::<SocketAddr>().is_ok();
    let is_name = !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'));
    port.parse::<u16>().is_ok_and(|port| port > 0) && (is_ip || is_name)
}

/// The highest feature level that the node accepts; `None` for all it supports.
pub(super) fn level_max(raw: &raw::RawCluster) -> Option<u32> {
    u32::try_from(raw.feature_level_max).ok().filter(|level| *level > 0)
}
