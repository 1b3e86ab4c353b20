//! Divides the groups of a backup, so that the restored cluster has more.
//!
//! A slot's group is the slot modulo the number of groups. So with a multiple of that number, each
//! new group takes its counters from one old group. A counter does not store its slot, but its label
//! usually tells it. Any other counter is copied to all parts, and expires where it is not used.

use tollgate_core::command::slot_of_label;
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::plan::Label;
use tollgate_core::replica::View;

use super::backup::Recovery;
use crate::events::{self, log};
use crate::machine::StateView;
use crate::meta::ClusterSpec;
use crate::types::LogId;

type Groups = Vec<(LogId, StateView)>;

/// The spec and the counter groups that `recovery` asks for.
pub(super) fn divide(
    spec: ClusterSpec,
    groups: Groups,
    recovery: &Recovery,
) -> Result<(ClusterSpec, Groups), String> {
    let (stored, wanted) = (spec.groups(), recovery.groups.unwrap_or(spec.groups()));
    let parts = Some(wanted / stored).filter(|parts| *parts > 1 && wanted.is_multiple_of(stored));
    let Some(divided) = parts.and_then(|parts| spec.divided(parts)) else {
        if wanted != stored {
            log!(
                events::GROUPS_NOT_DIVIDED,
                stored,
                wanted,
                "the restored cluster keeps the snapshot's {stored} Raft groups, because \
                 `cluster.groups` is no multiple of that"
            );
        }
        return Ok((spec, groups));
    };
    let secret = spec.key_secret();
    let group_of = |label: &str| {
        let may_be_shared = recovery.has_shared_counters && Label::domain_of(label) != NAMED_DOMAIN;
        slot_of_label(label, &secret).filter(|_| !may_be_shared).map(|slot| divided.group(slot))
    };
    let mut result = Groups::new();
    for (group, (last, view)) in (1..=wanted).zip(groups.iter().cycle()) {
        let StateView::Counters(view) = view else { continue };
        if let Some(label) = billed_labels(view).find(|label| group_of(label).is_none()) {
            return Err(format!(
                "cannot divide the snapshot into {wanted} Raft groups: the usage of `{}` would count \
                 twice, because its values are too long; set `cluster.groups` to {stored}",
                Label::printable(label)
            ));
        }
        let part = view.divide(|label| group_of(label).is_none_or(|own| own == group));
        result.push((*last, StateView::Counters(Box::new(part))));
    }
    Ok((divided, result))
}

/// The labels of the counters that have credits or a usage history.
fn billed_labels(view: &View) -> impl Iterator<Item = &str> {
    let billed =
        view.slots().filter(|slot| slot.bucket.account().is_some_and(|it| it.has_records()));
    billed.map(|slot| slot.text)
}
