//! Admin endpoints for blocks.

mod request;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use tollgate_admin_api::op::{self, BlockRequest, DeleteBlocksRequest};
use tollgate_admin_api::view::{
    BlockCreated, BlockRow, Blocks, BlocksDeleted, BlocksImported, RefusedBlock,
};
use tollgate_auth::Identity;
use tollgate_config::excerpt;
use tollgate_core::text::counted;
use tollgate_core::time::Wall;
use tollgate_raft::node::WriteError;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_registry::{Block, BlockError, BlockId, BlockTable, BlockTarget, Registry};
use tollgate_service::decide::Decider;
use tollgate_telemetry::time_format::rfc3339;

use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, ROWS_MAX, Write};
use crate::{codes, known_names, warnings};

/// Deleted blocks that a response lists.
const LISTED_MAX: usize = 100;

/// Targets that an audit event names.
const AUDITED_MAX: usize = 5;

/// Lists and changes blocks. The decider has the trusted proxies.
#[derive(Clone, Copy)]
pub(crate) struct BlockHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

/// One page of matching blocks.
impl Handle<op::ListBlocks> for BlockHandler<'_> {
    async fn handle(self, op: op::ListBlocks, _: &Call) -> ApiResult<Blocks> {
        self.require_store()?;
        let after = op.after.as_deref().map(parse_id).transpose()?;
        let wanted = op.ip.as_deref().map(request::network).transpose()?;
        let (contains, count, now) = (op.contains.as_deref(), op.limit, self.now());
        let is_match = |block: &Block| {
            let has = |text| block.reason.contains(text) || block.target.to_string().contains(text);
            block.is_active(now)
                && wanted.as_ref().is_none_or(|wanted| overlaps(wanted, &block.target))
                && contains.is_none_or(has)
        };
        let found = self.registry.blocks().list(after, count + 1, is_match);
        let blocks: Vec<_> = found.iter().take(count).map(|block| row(block)).collect();
        let is_cut = found.len() > count;
        Ok(Blocks {
            next: blocks.last().filter(|_| is_cut).map(|it| it.id.clone()),
            blocks,
            is_cut,
        })
    }
}

impl Handle<op::CreateBlock> for BlockHandler<'_> {
    async fn handle(self, op: op::CreateBlock, call: &Call) -> ApiResult<BlockCreated> {
        let write = call.write(op.dry_run);
        let BlockRequest { ip, user, issuer, client, reason, expires_seconds } = &op.body;
        let active = self.decider.snapshot();
        let target = request::target(ip, user, issuer, client)?;
        let target = request::refuse_proxies(target, &active.authorization)?;
        if !issuer.is_empty() {
            known_names::require_issuer(&active, "blocks", issuer)?;
        }
        let now = self.decider.ledger().time_range();
        let mut block = request::terms(reason, *expires_seconds, now)?(target);
        block.scope = self.registry.scope_for(issuer);
        let earlier = self.find(block.target.id());
        let warnings = [
            earlier.map(|it| format!("this replaces an earlier block: {}", terms_text(&it))),
            Some(issuer)
                .filter(|it| !it.is_empty())
                .and_then(|it| warnings::issuer(&active, "blocks", it)),
            request::doubt(&block.target).map(str::to_owned),
            block.until.and(warnings::clocks(self.decider, "this block may end late")),
        ];
        self.store(write, Action::BlockCreated, std::slice::from_ref(&block)).await?;
        let warnings = warnings.into_iter().flatten().collect();
        Ok(BlockCreated { block: row(&block), dry_run: write.dry_run, warnings })
    }
}

/// Blocks the valid targets. Public lists often have a few that are not.
impl Handle<op::ImportBlocks> for BlockHandler<'_> {
    async fn handle(self, op: op::ImportBlocks, call: &Call) -> ApiResult<BlocksImported> {
        let write = call.write(op.dry_run);
        let count = op.body.targets.len();
        if count > ROWS_MAX {
            let message = format!("`targets` must have at most {ROWS_MAX} entries, found {count}");
            return Err(ApiError::bad_request(message));
        }
        let now = self.decider.ledger().time_range();
        let block = request::terms(&op.body.reason, op.body.expires_seconds, now)?;
        let (active, mut blocks, mut refused) = (self.decider.snapshot(), Vec::new(), Vec::new());
        for (index, entry) in op.body.targets.iter().enumerate() {
            let target = request::listed_target(entry);
            match target.and_then(|target| request::refuse_proxies(target, &active.authorization)) {
                Ok(target) => blocks.push(block(target)),
                Err(error) => refused.push(RefusedBlock { index, message: error.message }),
            }
        }
        blocks.sort_by_cached_key(|block| block.target.id());
        blocks.dedup_by(|one, next| one.target == next.target);
        let imported = blocks.len();
        // A list must not shorten a block that was made for another reason.
        let outlasts = |old: &Block, new: &Block| {
            old.reason != new.reason
                && old.until.is_none_or(|old| new.until.is_some_and(|it| it <= old))
        };
        blocks.retain(|new| !self.find(new.target.id()).is_some_and(|old| outlasts(&old, new)));
        let replaced = blocks.iter().filter_map(|new| {
            let old = self.find(new.target.id()).filter(|old| old.reason != new.reason)?;
            Some(format!("this replaces a shorter block of {}: {}", old.target, terms_text(&old)))
        });
        let warnings = request::reach_warning(&blocks).into_iter();
        let ends = blocks.iter().find_map(|block| block.until);
        let warnings =
            warnings.chain(ends.and(warnings::clocks(self.decider, "these blocks may end late")));
        let warnings = warnings.chain(replaced.take(LISTED_MAX)).collect();
        if !blocks.is_empty() {
            self.store(write, Action::BlocksImported, &blocks).await?;
        }
        Ok(BlocksImported { imported, refused, dry_run: write.dry_run, warnings })
    }
}

impl Handle<op::DeleteBlock> for BlockHandler<'_> {
    async fn handle(self, op: op::DeleteBlock, call: &Call) -> ApiResult<BlocksDeleted> {
        let found = op.id.parse().ok().and_then(|id| self.find(id));
        let unknown =
            || ApiError::new(codes::NO_BLOCK, format!("unknown block `{}`", excerpt(&op.id)));
        self.remove(call.write(op.dry_run), &[found.ok_or_else(unknown)?]).await
    }
}

impl Handle<op::DeleteBlocks> for BlockHandler<'_> {
    async fn handle(self, op: op::DeleteBlocks, call: &Call) -> ApiResult<BlocksDeleted> {
        let DeleteBlocksRequest { ip, user, issuer, client, reason } = &op.body;
        let has_target = [ip, user, issuer, client].iter().any(|field| !field.is_empty());
        if has_target != reason.is_empty() {
            return Err(ApiError::bad_request(
                "set exactly one of `ip`, `user`, `client` and `reason`",
            ));
        }
        let (found, missing) = if has_target {
            let target = request::target(ip, user, issuer, client)?;
            let hint = self.covering(&target).map(|it| format!(", but {it}")).unwrap_or_default();
            (
                Vec::from_iter(self.find(target.id())),
                format!("{target} has no block of its own{hint}"),
            )
        } else {
            let now = self.now();
            let has_reason = |block: &Block| *block.reason == **reason && block.is_active(now);
            let found = self.registry.blocks().list(None, usize::MAX, has_reason);
            (found, format!("no block has the reason `{}`", excerpt(reason)))
        };
        if found.is_empty() {
            return Err(ApiError::new(codes::NO_BLOCK, missing));
        }
        self.remove(call.write(op.dry_run), &found).await
    }
}

impl BlockHandler<'_> {
    async fn store(&self, write: Write<'_>, action: Action, blocks: &[Block]) -> ApiResult<()> {
        self.require_store()?;
        if write.dry_run {
            return Ok(());
        }
        let all: Vec<_> = blocks.iter().collect();
        let is_in_doubt =
            |error: &BlockError| matches!(error, BlockError::NotWritten(it) if it.is_in_doubt());
        let unknown = || audit_blocks(audit::write_unknown, write, action, &all);
        audit::track(self.registry.block(blocks, self.now()), is_in_doubt, unknown).await?;
        audit_blocks(audit::write, write, action, &all);
        Ok(())
    }

    async fn remove(&self, write: Write<'_>, blocks: &[Arc<Block>]) -> ApiResult<BlocksDeleted> {
        for part in blocks.chunks(ROWS_MAX).filter(|_| !write.dry_run) {
            let part: Vec<_> = part.iter().map(Arc::as_ref).collect();
            let ids: Vec<_> = part.iter().map(|block| block.target.id()).collect();
            let unknown =
                || audit_blocks(audit::write_unknown, write, Action::BlocksDeleted, &part);
            audit::track(self.registry.unblock(&ids), WriteError::is_in_doubt, unknown).await?;
            audit_blocks(audit::write, write, Action::BlocksDeleted, &part);
        }
        let warnings = match blocks {
            [only] => Vec::from_iter(self.covering(&only.target)),
            _ => Vec::new(),
        };
        let rows = blocks.iter().take(LISTED_MAX).map(|block| row(block)).collect();
        Ok(BlocksDeleted { deleted: blocks.len(), blocks: rows, dry_run: write.dry_run, warnings })
    }

    fn require_store(&self) -> ApiResult<()> {
        let message = "this process has no blocks, because it is a standalone edge or is still \
                       starting; send the request to the admin listener of a node";
        if self.registry.has_store() { Ok(()) } else { Err(ApiError::conflict(message)) }
    }

    /// A sentence about another block of some of the same callers, if there is one.
    fn covering(&self, target: &BlockTarget) -> Option<String> {
        let now = self.now();
        let covers =
            |it: &Block| it.target != *target && overlaps(target, &it.target) && it.is_active(now);
        let other = self.registry.blocks().list(None, 1, covers).pop()?;
        Some(format!("{} is still blocked by block {}", other.target, other.target.id()))
    }

    /// The block with this ID, unless it has ended.
    fn find(&self, id: BlockId) -> Option<Arc<Block>> {
        self.registry.blocks().find(id).filter(|block| block.is_active(self.now()))
    }

    fn now(&self) -> Wall {
        self.decider.ledger().wall()
    }
}

/// A note for an identity that an operator describes, which has no issuer that a block could match.
pub(crate) fn with_issuer(blocks: &BlockTable, identity: &Identity, now: Wall) -> Option<String> {
    let applies = |block: &Block| {
        matches!(&block.target, BlockTarget::User { name, issuer }
            if identity.user.as_ref() == Some(name) && !issuer.is_empty() && block.is_active(now))
    };
    let block = blocks.list(None, 1, applies).pop()?;
    Some(format!("{} is blocked; pass a JWT of that issuer to see the denial", block.target))
}

pub(crate) fn row(block: &Block) -> BlockRow {
    let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let row = BlockRow {
        id: block.target.id().to_string(),
        reason: block.reason.to_string(),
        created_at: rfc3339(block.created),
        ends_at: block.until.map(rfc3339),
        ..BlockRow::default()
    };
    match &block.target {
        BlockTarget::Network(network) => BlockRow { ip: Some(network.to_string()), ..row },
        BlockTarget::User { name, issuer } => {
            BlockRow { user: text(name), issuer: text(issuer), ..row }
        }
        BlockTarget::Client(name) => BlockRow { client: text(name), ..row },
    }
}

/// Whether some caller can belong to both targets, by one address or one user name.
fn overlaps(one: &BlockTarget, other: &BlockTarget) -> bool {
    match (one, other) {
        (BlockTarget::Network(one), BlockTarget::Network(other)) => {
            one.contains(other) || other.contains(one)
        }
        (BlockTarget::User { name, .. }, BlockTarget::User { name: other, .. }) => name == other,
        _ => false,
    }
}

fn parse_id(text: &str) -> ApiResult<BlockId> {
    let message = || format!("`after` must be 32 hexadecimal digits, found `{}`", excerpt(text));
    text.parse().map_err(|()| ApiError::bad_request(message()))
}

fn terms_text(block: &Block) -> String {
    let until = block.until.map_or_else(|| "deleted".to_owned(), rfc3339);
    format!("until {until}, reason {:?}", block.reason)
}

/// Audits a change of blocks that have one reason.
fn audit_blocks(emit: fn(&AuditEvent<'_>), write: Write<'_>, action: Action, blocks: &[&Block]) {
    let targets: Vec<_> = blocks.iter().take(AUDITED_MAX).map(|it| it.target.to_string()).collect();
    let more = if blocks.len() > AUDITED_MAX { ", …" } else { "" };
    let (target, label) = (counted(blocks.len(), "block"), targets.join(", ") + more);
    let target = if let [only] = blocks { only.target.id().to_string() } else { target };
    let terms = blocks.first().map(|block| terms_text(block)).unwrap_or_default();
    let (before, after) = match action {
        Action::BlocksDeleted => (&*terms, NOTHING),
        _ => (NOTHING, &*terms),
    };
    let (target, label, before, after) = (&target, &label, &before, &after);
    emit(&AuditEvent { who: write.actor, action, target, label, before, after });
}
