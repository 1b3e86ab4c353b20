//! `tollgate cluster`: cluster status, membership and backups.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::StatusCode;
use tollgate_admin_api::op::{self, ClusterRequest};
use tollgate_admin_api::view::{ClusterChanged, ClusterView, GroupView};
use tollgate_core::text::counted;

use super::client::{AdminClient, Reply, Watch};
use super::cluster_status::{is_degraded, text};
use super::confirm::{ConfirmArgs, RunMode};
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{Style, print_err, sanitize};

/// The interval between checks of a removal.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Checks within which the node must know that a member is leaving.
const LEAVING_POLLS_MAX: u32 = 50;
/// Checks in a row after which a group without a leader is not just holding an election.
const LEADERLESS_POLLS_MAX: u32 = 75;
/// Checks in a row without progress after which the removal needs an operator.
const IDLE_POLLS_MAX: u32 = 150;

const AFTER_HELP: &str = "\
The default subcommand is `status`. During a leader election, `add`, `remove`
and `transfer` retry for 3 s and then fail with `no_leader`.

Examples:
  tollgate cluster status                  show members and leaders
  tollgate cluster add d                   allow node d to join
  tollgate cluster remove d --dry-run      check whether d can be removed
  tollgate cluster transfer 1 b            make b the leader of group 1
  tollgate cluster snapshot /backup/today  save the surviving replicas";

const ADD_HELP: &str = "\
After this command, start the node with a configuration whose `cluster.members`
lists it and the other members. Without `cluster.replicas`, a file lists three
or five members, so to grow to five, list both new members, then add and start
each.

A member that restarts or moves to another machine rejoins under its name
without this command. A removed member needs this command and a restart. With
`cluster.auto_join`, no node needs it.

Examples:
  tollgate cluster add d
  tollgate serve --config cluster.yaml --node d  then, on the new machine";

const REMOVE_HELP: &str = "\
The command fails if no quorum would remain. The removed process returns 503
(`removed`) for counted requests regardless of `on_unavailable`. It also rejects
API keys, JWTs and admin tokens, and fails its readiness checks. To restore it,
run `tollgate cluster add` and restart it.

With `cluster.replicas`, the command first waits until the member's replicas
have moved to others. It fails if one of their groups has no leader for 15 s,
or if no move is under way for 30 s. The cluster gives a move up after
`cluster.replace_after` without progress. The removal goes on if the command
fails or is interrupted, and `tollgate cluster add` cancels it.

If two members remain with `cluster.durability: memory`, restarting either one
stops the cluster. Add a third member first.

A removed host still has the cluster's secret. See `docs/operations/cluster.md`
if you no longer trust that host.

Examples:
  tollgate cluster remove d --dry-run
  tollgate cluster remove d --yes  then stop its process";

const TRANSFER_HELP: &str = "\
Leadership returns to the group's usual leader after the cluster has been stable
for a few seconds. To move it for good, set `cluster.preferred_leaders`.

Examples:
  tollgate cluster transfer 1 b";

const SNAPSHOT_HELP: &str = "\
The snapshot has the newest replica of each group that any running member has.
The command needs the admin socket. Unlike `tollgate backup`, it works without a
quorum, also on a member that is still starting. It then warns of each group
that may be stale.

Examples:
  tollgate cluster snapshot /backup/today
  tollgate serve --config cluster.yaml --node a --recover-from /backup/today
        bootstrap a new cluster from the snapshot";

const STATUS_HELP: &str = "\
The output also reports problems between nodes, such as a wrong secret or an
unreachable address. Without `--exit-code` or `--fail-on-degraded`, the command
exits with 0 in any state of the cluster. It exits with 1 if the node is still
starting, and prints what the node waits for.

Examples:
  tollgate cluster status
  tollgate cluster status --watch=1s
  tollgate cluster status --exit-code -o name  for scripts
  tollgate cluster status --fail-on-degraded   before you restart a member
  tollgate cluster status -o json | jq '.groups[] | {group, leader, term}'
  tollgate cluster status --socket /run/tollgate.sock";

/// Arguments of `tollgate cluster`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show members, groups and leaders as this node sees them
    #[command(after_help = STATUS_HELP)]
    Status {
        /// Exit with 10 if this node knows no leader for some group
        #[arg(long, conflicts_with = "watch")]
        exit_code: bool,
        /// Exit with 10 unless all members and links are up and every group has a leader
        #[arg(long, conflicts_with = "watch")]
        fail_on_degraded: bool,
        /// Add a hash of each group's state, equal on nodes with the same `applied_index`; as
        /// expensive as a snapshot
        #[arg(long)]
        hashes: bool,
        #[command(flatten)]
        watch: Watch,
    },
    /// Allow a new member to join
    #[command(after_help = ADD_HELP)]
    Add {
        /// Name of the new member
        name: String,
        /// Check the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a member from the cluster
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// Name of the member
        name: String,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
    /// Transfer a group's leadership to a member
    #[command(after_help = TRANSFER_HELP)]
    Transfer {
        /// Group number; group 0 holds membership and records
        group: u32,
        /// Name of the new leader
        name: String,
        /// Check the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// Write all counters and records to a directory on the node's machine
    #[command(after_help = SNAPSHOT_HELP)]
    Snapshot {
        /// Target directory; must be empty or absent
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Print the result without writing a snapshot
        #[arg(long)]
        dry_run: bool,
    },
}

impl ClusterArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.command {
            ClusterCommand::Status { exit_code, fail_on_degraded, hashes, watch } => {
                let view =
                    self.reach.show(*watch, &op::Cluster { hashes: *hashes }, names, text)?;
                let fails = *exit_code && !view.is_whole || *fail_on_degraded && is_degraded(&view);
                return Ok(if fails { Exit::Unhealthy } else { Exit::Success });
            }
            ClusterCommand::Add { name, dry_run } => {
                let view = self.reach.call(&op::Cluster { hashes: false })?.read()?;
                let (verbs, what) = match view.members.iter().any(|it| it.name == *name) {
                    true => {
                        (["Cancelled", "Would cancel"], format!("the removal of member {name}"))
                    }
                    false => (["Invited", "Would invite"], format!("{name} to join the cluster")),
                };
                self.change(ClusterRequest::Add(name.clone()), *dry_run, verbs, &what)?;
            }
            ClusterCommand::Remove { name, consent } => {
                let change = format!("remove member `{name}` from the cluster");
                let command_line = format!("tollgate cluster remove {}", sanitize(name));
                let dry_run = consent.confirm(&change, name, &command_line)? == RunMode::DryRun;
                let what = format!("member {name}");
                let body = ClusterRequest::Remove(name.clone());
                let changed = self.reach.call(&op::ChangeCluster { dry_run, body })?;
                if !dry_run {
                    self.wait_until_removed(name)?;
                }
                self.confirm(&changed, if dry_run { "Would remove" } else { "Removed" }, &what)?;
            }
            ClusterCommand::Transfer { group, name, dry_run } => {
                let change = ClusterRequest::Transfer(op::LeadershipTransfer {
                    group: *group,
                    to: name.clone(),
                });
                let what = format!("leadership of Raft group {group} to member {name}");
                self.change(change, *dry_run, ["Transferred", "Would transfer"], &what)?;
            }
            ClusterCommand::Snapshot { folder: dir, dry_run } => {
                let absolute = std::path::absolute(dir);
                let absolute = absolute.map_err(|error| {
                    let message =
                        format!("invalid snapshot directory `{}`: {error}", dir.display());
                    CliError::new(Cause::Usage, message, next::OWN_HELP)
                })?;
                let what = format!("a snapshot to {}", absolute.display());
                let change = ClusterRequest::Snapshot(absolute);
                self.change(change, *dry_run, ["Saved", "Would save"], &what)?;
            }
        }
        Ok(Exit::Success)
    }

    /// `verbs` start the confirmation of the change and of its dry run; `what` follows them.
    fn change(
        &self,
        body: ClusterRequest,
        dry_run: bool,
        verbs: [&str; 2],
        what: &str,
    ) -> Result<(), CliError> {
        let [done, would] = verbs;
        let changed = self.reach.call(&op::ChangeCluster { dry_run, body })?;
        self.confirm(&changed, if dry_run { would } else { done }, what)
    }

    /// Waits while a member hands its replicas over, because its process must not stop before.
    fn wait_until_removed(&self, name: &str) -> Result<(), CliError> {
        let (mut session, mut shown, mut was_leaving) = (self.reach.session()?, None, false);
        let (mut told, mut leaderless_polls) = (BTreeSet::new(), 0);
        let mut idle_polls = 0;
        // The node may learn of the removal a moment after its leader.
        for polls in 0.. {
            let view = self.reach.call(&op::Cluster { hashes: false })?.read()?;
            let member = view.members.iter().find(|member| member.name == name);
            let is_gone =
                view.node == name && view.troubles.iter().any(|it| it.contains("was removed"));
            let Some(member) = member.filter(|_| view.layout.is_some() && !is_gone) else { break };
            if !member.leaving && (was_leaving || polls > LEAVING_POLLS_MAX) {
                let message = format!("the removal of member `{}` was cancelled", sanitize(name));
                return Err(CliError::new(
                    Cause::HttpStatus(StatusCode::CONFLICT),
                    message,
                    next::STATUS,
                ));
            }
            was_leaving = member.leaving;
            let held = view.groups.iter().filter(|it| it.replicas.contains(&member.name));
            match held.clone().find(|it| it.leader.is_none()) {
                Some(group) if leaderless_polls >= LEADERLESS_POLLS_MAX => {
                    let reason = format!("Raft group {} has no leader", group.group);
                    return Err(stalled_removal(name, &reason));
                }
                Some(_) => leaderless_polls += 1,
                None => leaderless_polls = 0,
            }
            let left = held.filter(|it| it.group != 0).count();
            match obstacle(&view.groups).filter(|_| shown == Some(left)) {
                Some(reason) if idle_polls >= IDLE_POLLS_MAX => {
                    return Err(stalled_removal(name, &reason));
                }
                Some(_) => idle_polls += 1,
                None => idle_polls = 0,
            }
            if shown.replace(left) != Some(left) && left > 0 {
                print_err(&format!(
                    "Moving {} from member {}",
                    counted(left, "replica"),
                    sanitize(name)
                ));
            }
            // A problem of the cluster may be why nothing moves.
            let troubles = view.troubles.iter().filter(|_| polls > LEAVING_POLLS_MAX);
            for trouble in troubles.filter(|it| told.insert((*it).clone())) {
                print_err(&format!("warning: {}", sanitize(trouble)));
            }
            session.pause(POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn confirm(
        &self,
        changed: &Reply<ClusterChanged>,
        verb: &str,
        what: &str,
    ) -> Result<(), CliError> {
        super::output::print_warnings(&changed.read()?.warnings);
        let summary = format!("{verb} {what}");
        let text = |changed: &ClusterChanged, _: &Style| changed_text(&summary, changed);
        self.reach.print(changed, |one: &ClusterChanged| vec![one.name.clone()], text)
    }
}

/// Why no replica is on its way; `None` if one is.
fn obstacle(groups: &[GroupView]) -> Option<String> {
    if groups.first().is_some_and(|meta| meta.leader.is_none()) {
        return Some("Raft group 0 has no leader".to_owned());
    }
    let led = || groups.iter().filter(|group| group.leader.is_some());
    let stalled: BTreeSet<_> = led().flat_map(|group| &group.stalled_to).collect();
    for group in led() {
        if group.moving_to.iter().any(|to| !group.replicas.contains(to) && !stalled.contains(to)) {
            return None;
        }
    }
    Some(match stalled.first() {
        Some(to) => format!("the move to member `{}` makes no progress", sanitize(to)),
        None => "no other member is ready to take its place".to_owned(),
    })
}

fn stalled_removal(name: &str, reason: &str) -> CliError {
    let name = sanitize(name);
    let message = format!(
        "member `{name}` is still leaving: {reason}; the removal goes on once that changes, \
         and `tollgate cluster add {name}` cancels it"
    );
    CliError::new(Cause::HttpStatus(StatusCode::SERVICE_UNAVAILABLE), message, next::CLUSTER)
}

/// The node's first sentence repeats the summary. Any others are advice, such as how to recover.
fn changed_text(summary: &str, changed: &ClusterChanged) -> String {
    let advice = changed.now.split_once(". ").map(|(_, advice)| advice);
    std::iter::once(summary).chain(advice).map(|line| sanitize(line) + "\n").collect()
}

fn names(view: &ClusterView) -> Vec<String> {
    view.members.iter().map(|member| member.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_advancing_copy_is_progress() {
        let obstacle = |moving_to: &str, stalled_to: &str| {
            let names = |letters: &str| letters.chars().map(String::from).collect();
            let group = GroupView {
                leader: Some("a".to_owned()),
                replicas: names("abc"),
                moving_to: names(moving_to),
                stalled_to: names(stalled_to),
                ..GroupView::default()
            };
            obstacle(&[group])
        };
        assert_eq!(obstacle("abd", ""), None);
        assert_eq!(obstacle("abe", "d"), None);
        assert!(obstacle("abd", "d").unwrap().contains("`d`"));
        assert!(obstacle("", "").is_some() && obstacle("ab", "").is_some());
    }
}
