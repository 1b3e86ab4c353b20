//! A node's persisted identity, and whether it may resume under it.
//!
//! The file sits beside the group directories and is written at every start and clean shutdown. It
//! alone grants no vote: an id is valid only with a log that has everything acknowledged under it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use prost::Message;
use tollgate_runtime::private_fs;

use super::dir::write_atomic;
use super::segments::{segment_name, segment_number};
use super::{Durability, LogEnd};
use crate::meta::{ClusterId, is_valid_name};
use crate::types::NodeId;

const FILE: &str = "identity";
const MAGIC: [u8; 8] = *b"TOLLNODE";

/// The format that this version writes, and the only one that it reads.
const VERSION: u16 = 1;

const PREFIX_LEN: usize = MAGIC.len() + size_of::<u16>() + size_of::<u32>();

/// Bytes of the file, at most.
const BYTES_MAX: u64 = 4 << 10;

/// Version of the on-disk semantics, raised when an older version would misread the files. Entry
/// contents follow the cluster's feature level.
pub const FEATURE_LEVEL: u32 = 1;

/// A node's identity during its last run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster that the node was a member of.
    pub cluster: ClusterId,
    /// The node's configured name.
    pub name: String,
    /// The id of that incarnation.
    pub node: NodeId,
    /// The lowest durability of the stored logs.
    pub durability: Durability,
    /// The kernel boot id, if known.
    pub boot: Option<String>,
    /// Whether the node shut down cleanly, after all of its logs were closed.
    pub is_clean: bool,
    /// The feature level of the stored logs and states.
    pub feature_level: u32,
}

/// Why an identity was not read.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file is damaged.
    #[error("the node's identity file is corrupt")]
    Corrupt,
    /// The logs beside the file lack this segment, and all later ones.
    #[error("the logs are older than the identity file: groups/0/{} is missing", segment_name(*.0))]
    OlderLogs(u64),
    /// A newer version wrote the file.
    #[error(
        "the data directory was written by a newer version of Tollgate (format {version}, \
             feature level {level}); upgrade this node"
    )]
    Newer {
        /// The file's format version.
        version: u16,
        /// The feature level of the stored logs and states.
        level: u32,
    },
    /// The file cannot be read.
    #[error("cannot read the node's identity file: {0}")]
    Io(#[from] io::Error),
}

#[derive(Clone, PartialEq, Message)]
struct IdentityMessage {
    #[prost(fixed64, tag = "1")]
    cluster_high: u64,
    #[prost(fixed64, tag = "2")]
    cluster_low: u64,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(fixed64, tag = "4")]
    node: NodeId,
    #[prost(uint32, tag = "5")]
    durability: u32,
    #[prost(string, optional, tag = "6")]
    boot: Option<String>,
    #[prost(bool, tag = "7")]
    is_clean: bool,
    #[prost(uint32, tag = "8")]
    feature_level: u32,
    /// The last segment of group 0. Each run begins one, so this tells the runs apart.
    #[prost(uint64, tag = "9")]
    segment: u64,
}

/// Entries of `cluster.data_dir` among which members' directories are looked for.
const ENTRIES_MAX: usize = 1_000;

/// The members that have a data directory in `root`, by name.
pub fn member_dirs(root: &Path) -> BTreeMap<String, PathBuf> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten().take(ENTRIES_MAX);
    let member = |dir: PathBuf| {
        let name = NodeIdentity::read(&dir).ok()??.name;
        dir.ends_with(&name).then_some((name, dir))
    };
    entries.map(|entry| entry.path()).filter_map(member).collect()
}

impl NodeIdentity {
    /// Reads the identity of this folder; `None` if no node ran in it.
    ///
    /// # Errors
    ///
    /// If there is one that cannot be read.
    pub fn read(dir: &Path) -> Result<Option<Self>, IdentityError> {
        let file = dir.join(FILE);
        match fs::metadata(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
            Ok(metadata) if metadata.len() > BYTES_MAX => return Err(IdentityError::Corrupt),
            Ok(_) => {}
        }
        let (identity, segment) = Self::decode(&fs::read(&file)?)?;
        match last_segment(dir) {
            Some(found) if found < segment => Err(IdentityError::OlderLogs(segment)),
            _ => Ok(Some(identity)),
        }
    }

    /// Writes it, in the place of the old one. Returns when it is on the disk.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then the old one is still there.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        private_fs::create_dir(dir)?;
        write_atomic(dir, FILE, &self.encode(last_segment(dir).unwrap_or(0)))
    }

    /// Whether the node may resume under its previous id, which requires logs with everything it
    /// acknowledged. `are_logs_intact` means all logs exist and opened; `durability` and `boot` are
    /// the current setting and boot id.
    ///
    /// Otherwise the node discards its logs and takes a new id.
    pub fn can_resume(
        &self,
        are_logs_intact: bool,
        durability: Durability,
        boot: Option<&str>,
    ) -> bool {
        let is_same_boot = boot.is_some() && self.boot.as_deref() == boot;
        // What survived depends on the previous durability, not the new one.
        let is_complete = match self.durability {
            Durability::Memory => false,
            Durability::Os => self.is_clean || is_same_boot,
            Durability::Disk => true,
        };
        are_logs_intact && is_complete && durability != Durability::Memory
    }

    fn encode(&self, segment: u64) -> Vec<u8> {
        let body = IdentityMessage {
            cluster_high: (self.cluster.0 >> 64) as u64,
            cluster_low: self.cluster.0 as u64,
            name: self.name.clone(),
            node: self.node,
            durability: match self.durability {
                Durability::Memory => 0,
                Durability::Os => 1,
                Durability::Disk => 2,
            },
            boot: self.boot.clone(),
            is_clean: self.is_clean,
            feature_level: self.feature_level,
            segment,
        }
        .encode_to_vec();
        let version = VERSION.to_le_bytes();
        [&MAGIC, &version[..], &checksum(VERSION, &body).to_le_bytes(), &body].concat()
    }

    fn decode(mut file: &[u8]) -> Result<(Self, u64), IdentityError> {
        if file.len() < PREFIX_LEN || !file.starts_with(&MAGIC) {
            return Err(IdentityError::Corrupt);
        }
        file.advance(MAGIC.len());
        let (version, expected) = (file.get_u16_le(), file.get_u32_le());
        if checksum(version, file) != expected {
            return Err(IdentityError::Corrupt);
        }
        if version != VERSION {
            return Err(IdentityError::Newer { version, level: 0 });
        }
        let body = IdentityMessage::decode(file).map_err(|_| IdentityError::Corrupt)?;
        let level = body.feature_level;
        if level > FEATURE_LEVEL {
            return Err(IdentityError::Newer { version, level });
        }
        let durability = match body.durability {
            0 => Durability::Memory,
            1 => Durability::Os,
            2 => Durability::Disk,
            _ => return Err(IdentityError::Corrupt),
        };
        if body.node == 0 || !is_valid_name(&body.name) {
            return Err(IdentityError::Corrupt);
        }
        let identity = Self {
            cluster: ClusterId(u128::from(body.cluster_high) << 64 | u128::from(body.cluster_low)),
            name: body.name,
            node: body.node,
            durability,
            boot: body.boot,
            is_clean: body.is_clean,
            feature_level: level,
        };
        Ok((identity, body.segment))
    }
}

/// The last segment that group 0 has, or has had. An identity that was set aside lies among its groups.
fn last_segment(dir: &Path) -> Option<u64> {
    let group = ["groups/0", "0"].into_iter().map(|it| dir.join(it)).find(|it| it.is_dir())?;
    // Damage within the group is that group's alone.
    let recorded = LogEnd::read(&group).ok().map(|end| end.written.segment);
    let files = fs::read_dir(group).ok()?.flatten();
    files.filter_map(|file| segment_number(file.file_name().to_str()?)).max().max(recorded)
}

fn checksum(version: u16, body: &[u8]) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&version.to_le_bytes());
    checksum.update(body);
    checksum.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> NodeIdentity {
        NodeIdentity {
            cluster: ClusterId(0x1234_5678_9abc_def0_1122),
            name: "a".into(),
            node: 77,
            durability: Durability::Os,
            boot: Some("this one".into()),
            is_clean: false,
            feature_level: FEATURE_LEVEL,
        }
    }

    #[test]
    fn identity_round_trips_through_disk() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(NodeIdentity::read(dir.path()).unwrap(), None);
        let path = dir.path().join("data");
        let first = identity();
        first.write(&path).unwrap();
        assert_eq!(NodeIdentity::read(&path).unwrap(), Some(first.clone()));
        let second = NodeIdentity { is_clean: true, boot: None, ..first };
        second.write(&path).unwrap();
        assert_eq!(NodeIdentity::read(&path).unwrap(), Some(second));
    }

    #[test]
    fn logs_of_an_earlier_run_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let segment = |number| dir.path().join("groups/0").join(segment_name(number));
        fs::create_dir_all(dir.path().join("groups/0")).unwrap();
        fs::write(segment(2), "").unwrap();
        identity().write(dir.path()).unwrap();
        assert!(NodeIdentity::read(dir.path()).is_ok());
        fs::rename(segment(2), segment(1)).unwrap();
        assert!(matches!(NodeIdentity::read(dir.path()), Err(IdentityError::OlderLogs(2))));
    }

    #[test]
    fn truncated_or_flipped_identity_is_rejected() {
        let encoded = identity().encode(3);
        for cut in 0..encoded.len() {
            assert!(matches!(NodeIdentity::decode(&encoded[..cut]), Err(IdentityError::Corrupt)));
        }
        for at in 0..encoded.len() * 8 {
            let mut flipped = encoded.clone();
            flipped[at / 8] ^= 1 << (at % 8);
            assert!(
                matches!(NodeIdentity::decode(&flipped), Err(IdentityError::Corrupt)),
                "bit {at}"
            );
        }
        let newer = NodeIdentity { feature_level: FEATURE_LEVEL + 1, ..identity() }.encode(3);
        assert!(matches!(
            NodeIdentity::decode(&newer),
            Err(IdentityError::Newer { version: 1, level: 2 })
        ));
    }

    #[test]
    fn resuming_requires_all_acknowledged_data() {
        use Durability::{Disk, Memory, Os};
        let all = [Memory, Os, Disk];
        for (written, is_clean, is_same_boot) in all.into_iter().flat_map(|written| {
            [(false, false), (false, true), (true, false), (true, true)]
                .map(|(clean, boot)| (written, clean, boot))
        }) {
            let node = NodeIdentity { durability: written, is_clean, ..identity() };
            let boot = Some(if is_same_boot { "this one" } else { "another" });
            let is_complete = written == Disk || written == Os && (is_clean || is_same_boot);
            for requested in all {
                assert!(!node.can_resume(false, requested, boot));
                assert_eq!(
                    node.can_resume(true, requested, boot),
                    is_complete && requested != Memory
                );
            }
        }
    }

    #[test]
    fn unknown_boot_id_never_matches() {
        let unknown = NodeIdentity { boot: None, ..identity() };
        assert!(!unknown.can_resume(true, Durability::Os, None));
    }
}
