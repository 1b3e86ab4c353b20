//! Validates the choice between a named data directory, the default one and none.

use std::path::{Path, PathBuf};

use tollgate_raft::durable::{DataRequirement, Durability};
use tollgate_raft::node::DataOptions;

use super::Field;
use crate::raw::{RawCluster, RawConfig, RawDurability};

/// The value of `data_dir` that keeps nothing.
const OFF: &str = "off";

/// The directory that `node.data_dir` names.
pub(super) fn node_dir(
    section: &Field<'_>,
    config: &RawConfig,
    base_dir: &Path,
) -> Option<PathBuf> {
    let text = &config.node.data_dir;
    if !text.is_empty() && !config.cluster.members.is_empty() {
        section
            .key("data_dir")
            .reject("`node.data_dir` cannot be used in a cluster", "use `cluster.data_dir`");
    }
    named_dir(text, base_dir)
}

/// The directory that `cluster.data_dir` names, with its durability.
pub(super) fn cluster_data(
    section: &Field<'_>,
    raw: &RawCluster,
    base_dir: &Path,
) -> Option<DataOptions> {
    let field = section.key("durability");
    if raw.data_dir == OFF && raw.durability != RawDurability::Memory && field.is_written() {
        field.reject_if_decoded(
            "a `durability` of `os` or `disk` needs a data directory, but `data_dir` is `off`",
            "remove one of the two keys",
        );
    }
    Some(DataOptions { dir: named_dir(&raw.data_dir, base_dir)?, durability: durability(raw) })
}

/// See [`Config::default_data`](crate::Config::default_data).
pub(super) fn default_data(config: &RawConfig) -> Option<Durability> {
    let (_, text) = config.data_dir();
    text.is_empty().then(|| durability(&config.cluster))
}

pub(super) fn requirement(section: &Field<'_>, config: &RawConfig) -> Option<DataRequirement> {
    if !config.node.require_data {
        return None;
    }
    if let Some(remedy) = remedy_for_off(config) {
        section.key("require_data").reject("`node.require_data` needs a data directory", remedy);
    }
    Some(DataRequirement::Setting)
}

/// How to get a data directory, if the file turns it off.
pub(super) fn remedy_for_off(config: &RawConfig) -> Option<String> {
    let (section, text) = config.data_dir();
    (text == OFF).then(|| format!("remove `{section}.data_dir: off`, or name a directory there"))
}

/// How to get counters onto the disk, if the file keeps them in memory.
pub(super) fn remedy_for_memory(config: &RawConfig) -> Option<String> {
    let cluster = &config.cluster;
    if !cluster.members.is_empty() && cluster.durability == RawDurability::Memory {
        return Some("set `cluster.durability` to `os` or `disk`".to_owned());
    }
    remedy_for_off(config)
}

fn named_dir(text: &str, base_dir: &Path) -> Option<PathBuf> {
    if text.is_empty() || text == OFF { None } else { Some(base_dir.join(text)) }
}

fn durability(raw: &RawCluster) -> Durability {
    match raw.durability {
        RawDurability::Memory => Durability::Memory,
        RawDurability::Os => Durability::Os,
        RawDurability::Disk => Durability::Disk,
    }
}
