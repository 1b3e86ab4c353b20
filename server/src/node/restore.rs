//! Decides at a start whether `--recover-from` applies, and whether data would be ignored without it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use tollgate_config::Config;
use tollgate_config::state_dir::SINGLE_NODE_DIR;
use tollgate_raft::backup::{REPLACED, RESTORED, RESTORING, SINGLE_NODE_NAME, is_restored_from};
use tollgate_raft::durable::{DataRequirement, DirLock, NodeIdentity, member_dirs};
use tollgate_raft::node::{Recovery, RecoveryTarget};
use tollgate_reload::Role;
use tollgate_service::ledger::StoredCounters;

use super::marks;
use crate::events::{self, log};

/// The restore that this start makes, if any. Adds to the process's `warnings`.
pub(super) fn plan(
    config: &Config,
    member: Option<&str>,
    role: Role,
    sources: &[PathBuf],
    warnings: &mut Vec<String>,
) -> anyhow::Result<Option<Recovery>> {
    let dir = match &config.cluster {
        _ if role != Role::Node => None,
        Some(cluster) => {
            let (name, _) = cluster.local_member(member)?;
            cluster.data.as_ref().map(|data| data.dir.join(name))
        }
        None => config.node.data.clone(),
    };
    let warning = match dir {
        None if sources.is_empty() => None,
        None if config.cluster.is_none() => {
            bail!("`--recover-from` needs a data directory; remove `node.data_dir: off`")
        }
        Some(dir) if sources.is_empty() => {
            forget_restore(&dir)?;
            check_replaced(&dir)?;
            let warning = check_other_data(config, &dir)?;
            check_required_data(config, &dir)?;
            warning
        }
        Some(dir) if is_restored_from(&dir, sources).with_context(|| cannot_use(&dir))? => {
            check_replaced(&dir)?;
            check_required_data(config, &dir)?;
            Some(format!(
                "ignoring `--recover-from`, because an earlier start has restored from the same \
                 path; omit the flag, or delete {} and {} to restore again",
                dir.join(RESTORED[0]).display(),
                dir.join(RESTORED[1]).display()
            ))
        }
        _ => {
            let read_node = StoredCounters::export;
            return Ok(Some(Recovery {
                sources: sources.to_vec(),
                read_node,
                target: target(config),
            }));
        }
    };
    if let Some(warning) = warning {
        log!(events::DATA_NOT_RESTORED, "{warning}");
        warnings.push(warning);
    }
    Ok(None)
}

fn target(config: &Config) -> RecoveryTarget {
    let Some(cluster) = &config.cluster else {
        return RecoveryTarget::Node(StoredCounters::import);
    };
    // Rules that cannot be read now may share counters.
    let has_shared_counters = config.uses_xds
        || config
            .domains()
            .map_or(true, |all| all.iter().any(|(_, rules, _)| rules.has_shared_counters()));
    RecoveryTarget::Cluster { is_group_count_set: cluster.groups.is_some(), has_shared_counters }
}

/// After a start without the flag, giving it again is deliberate.
fn forget_restore(dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !dir.join(RESTORING).exists(),
        "a restore into {} has not finished; repeat it with `tollgate serve --recover-from PATH`, \
         where that directory as PATH brings back the data from before",
        dir.display()
    );
    // A process that runs there may still have the flag.
    for path in RESTORED.map(|name| dir.join(name)) {
        if path.exists()
            && let Ok(Some(_lock)) = DirLock::try_acquire(dir)
        {
            fs::remove_file(path).with_context(|| cannot_use(dir))?;
        }
    }
    Ok(())
}

/// Refuses a directory whose data has gone on in another, where keys may have been revoked since.
fn check_replaced(dir: &Path) -> anyhow::Result<()> {
    let mark = dir.join(REPLACED);
    let Some(newer) = marks::read_mark(&mark) else { return Ok(()) };
    bail!(
        "the data in {} is outdated, because a restore has moved it to {}; take that back with \
         `tollgate serve --recover-from PATH`, where PATH is a backup or that directory; to go on \
         with the outdated data, run `rm {}`",
        dir.display(),
        newer.display(),
        mark.display()
    )
}

/// Refuses to start a new cluster beside a single node's data, or the reverse. If both kinds have
/// data, it returns a warning.
fn check_other_data(config: &Config, dir: &Path) -> anyhow::Result<Option<String>> {
    let is_member = config.cluster.is_some();
    let root = match dir.parent() {
        Some(parent) if is_member || dir.ends_with(SINGLE_NODE_DIR) => parent,
        _ => dir,
    };
    let has_run = dir.join("groups").exists() || dir.join("previous").exists();
    if let Some(name) = owner(root).filter(|name| is_member && !has_run && name != SINGLE_NODE_NAME)
    {
        bail!(
            "`cluster.data_dir` is {}, which has the data of member `{name}`; each member adds its \
             name to that path, so set it to the directory above",
            root.display()
        );
    }
    let member = member_dirs(root).into_values().next();
    let is_single = |it: &PathBuf| {
        it.join(StoredCounters::DIR).join("secret").exists()
            || owner(it).is_some_and(|name| name == SINGLE_NODE_NAME)
    };
    let single = [root.to_owned(), root.join(SINGLE_NODE_DIR)].into_iter().find(is_single);
    let (own, other, kind) = match is_member {
        true => (member, single, "a single node"),
        false => (single, member, "a cluster member"),
    };
    let Some(other) = other else { return Ok(None) };
    let at = other.display();
    let found = format!("{at} has the data of {kind}, which this node does not use");
    ensure!(
        own.is_some() || has_run,
        "{found}; take it over with `tollgate serve --recover-from {at}`, or move it away"
    );
    Ok(Some(format!("{found}; if it has been restored, move it away")))
}

/// An empty member may join, so a cluster checks the requirement at its bootstrap instead. But a member
/// whose own data lies elsewhere cannot know that its peers have not left theirs behind too.
fn check_required_data(config: &Config, dir: &Path) -> anyhow::Result<()> {
    let Some(requirement) = &config.node.requires_data else { return Ok(()) };
    // With any of these, the start reports the missing rest as damage.
    let has_data =
        ["identity", "groups/0/end", "counters/secret"].iter().any(|it| dir.join(it).exists());
    if has_data {
        return Ok(());
    }
    if config.cluster.is_some() {
        if let DataRequirement::OtherDir { dir: other, .. } = requirement
            && other.file_name() == dir.file_name()
        {
            bail!(
                "the directory {0} has no data, but an earlier start with this configuration has \
                 stored this member's data in {1}; undo the change of `cluster.data_dir` or of the \
                 environment, or move {1} to {0}; to copy the data from the other members instead, \
                 move {1} away, on one member at a time",
                dir.display(),
                other.display()
            );
        }
        return Ok(());
    }
    bail!(requirement.refusal(format!("the directory {} has no data", dir.display())))
}

fn owner(dir: &Path) -> Option<String> {
    Some(NodeIdentity::read(dir).ok()??.name)
}

fn cannot_use(dir: &Path) -> String {
    format!("cannot use the data directory {}", dir.display())
}
