//! Gives a subject the values under which routes count the same caller.

use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{LimitUse, NamedLimit, NamedLimits, Subject};

use super::DecisionApi;
use crate::snapshot::ActiveConfig;

/// Whether blocks deny a call. They deny no refund or reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocks {
    Apply,
    Ignore,
}

impl DecisionApi {
    /// The subject with its values as routes count them; `None` if it has those already.
    pub(super) fn as_counted(
        &self,
        active: &ActiveConfig,
        subject: &Subject,
        blocks: Blocks,
    ) -> Option<Subject> {
        let counted = |limit| self.respell(active, limit, blocks);
        let kind = match subject.kind.as_ref()? {
            Kind::Limit(limit) => Kind::Limit(counted(limit)?),
            Kind::Limits(all) => {
                let limits = all.limits.iter().map(|LimitUse { limit, hits }| LimitUse {
                    limit: limit.as_ref().and_then(counted).or_else(|| limit.clone()),
                    hits: *hits,
                });
                Kind::Limits(NamedLimits { limits: limits.collect() })
            }
            Kind::Descriptors(_) | Kind::Inline(_) => return None,
        };
        Some(Subject { kind: Some(kind) })
    }

    fn respell(
        &self,
        active: &ActiveConfig,
        limit: &NamedLimit,
        blocks: Blocks,
    ) -> Option<NamedLimit> {
        let sources = &active.authorization.value_sources;
        let mut counted = None;
        for (key, value) in &limit.values {
            let Some(respelled) = sources.respell(&limit.name, key, value) else { continue };
            // A block of one IPv6 address does not cover its /64, so the plan needs the address.
            if blocks == Blocks::Apply && key == "ip" && self.is_blocked(active, value) {
                continue;
            }
            let copy = counted.get_or_insert_with(|| limit.clone());
            copy.values.insert(key.clone(), respelled.into_owned());
        }
        counted
    }

    fn is_blocked(&self, active: &ActiveConfig, address: &str) -> bool {
        let blocks = &active.authorization.blocks;
        if blocks.is_empty() {
            return false;
        }
        let now = self.shared.decider.ledger().time_range().earliest;
        blocks.for_address(address.parse().ok(), now).is_some()
    }
}
