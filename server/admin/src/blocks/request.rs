//! Validates the targets and terms of blocks.

use std::time::Duration;

use tollgate_admin_api::networks::{is_huge, is_private};
use tollgate_config::excerpt;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time_range::TimeRange;
use tollgate_registry::{Block, BlockTarget, ProviderScope};
use tollgate_service::snapshot::Authorization;

use crate::error::{ApiError, ApiResult};

/// Bytes of a name, an issuer or a reason.
const TEXT_BYTES_MAX: usize = 256;

/// Ten years. A larger number is probably a Unix time.
const SECONDS_MAX: u64 = 3_650 * 86_400;

/// The target that exactly one of these fields names.
pub(super) fn target(ip: &str, user: &str, issuer: &str, client: &str) -> ApiResult<BlockTarget> {
    match (ip, user, client) {
        (_, "", _) if !issuer.is_empty() => Err(ApiError::bad_request("`issuer` requires `user`")),
        (ip, "", "") if !ip.is_empty() => network(ip),
        ("", user, "") if !user.is_empty() => {
            Ok(BlockTarget::User { name: text("user", user)?, issuer: text("issuer", issuer)? })
        }
        ("", "", client) if !client.is_empty() => Ok(BlockTarget::Client(text("client", client)?)),
        _ => {
            Err(ApiError::bad_request("a block requires exactly one of `ip`, `user` and `client`"))
        }
    }
}

/// The target in an entry of an import.
pub(super) fn listed_target(entry: &str) -> ApiResult<BlockTarget> {
    match entry.split_once(':') {
        Some(("user", name)) => target("", name.trim(), "", ""),
        Some(("client", name)) => target("", "", "", name.trim()),
        _ => network(entry),
    }
}

pub(super) fn network(text: &str) -> ApiResult<BlockTarget> {
    BlockTarget::network(text).ok_or_else(|| {
        ApiError::bad_request(format!(
            "invalid network `{}`: expected an IP address or a CIDR range, such as `192.0.2.0/24`",
            excerpt(text)
        ))
    })
}

/// Validates a reason and a lifetime, and returns a maker of blocks that have them.
pub(super) fn terms(
    reason: &str,
    expires_seconds: u64,
    now: TimeRange,
) -> ApiResult<impl Fn(BlockTarget) -> Block + use<>> {
    if reason.trim().is_empty() {
        return Err(ApiError::bad_request(
            "`reason` is required: say why, for whoever finds the block",
        ));
    }
    if expires_seconds > SECONDS_MAX {
        let message =
            format!("`expires_seconds` must be at most {SECONDS_MAX}, found {expires_seconds}");
        return Err(ApiError::bad_request(message));
    }
    let reason = text("reason", reason)?;
    let until =
        (expires_seconds > 0).then(|| now.latest.plus(Duration::from_secs(expires_seconds)));
    Ok(move |target| Block {
        target,
        reason: reason.clone(),
        created: now.earliest,
        until,
        scope: ProviderScope::default(),
    })
}

/// Why a valid target is probably not what its author meant.
pub(super) fn doubt(target: &BlockTarget) -> Option<&'static str> {
    Some(match target {
        BlockTarget::Network(network) if network.prefix_len() == 0 => {
            "this blocks every address of its IP version"
        }
        BlockTarget::Network(network) if is_huge(network) => {
            "this blocks a large part of all addresses; check the prefix length"
        }
        BlockTarget::Network(network) if network.prefix_len() > 64 => {
            "an IPv6 client can usually choose any address of its /64; block that network"
        }
        BlockTarget::Network(_) => return None,
        BlockTarget::User { name, .. } | BlockTarget::Client(name) => match &**name {
            name if name.trim() != name => "the name starts or ends with a space",
            name if name.starts_with("ip:") || BlockTarget::network(name).is_some() => {
                "the name looks like an address; to block an address, use `ip`"
            }
            name if name.starts_with("user:") => {
                "`user:` is a prefix in counter labels; block the user without it"
            }
            _ => return None,
        },
    })
}

/// Warns of the networks of an import that may have the operator's own callers.
pub(super) fn reach_warning(blocks: &[Block]) -> Option<String> {
    let example = blocks.iter().map(|block| &block.target).find(|target| {
        matches!(target, BlockTarget::Network(network) if is_huge(network) || is_private(network))
    })?;
    Some(format!(
        "the list blocks private or very large networks, such as {example}; check that your own \
         callers and load balancers are outside them"
    ))
}

/// Refuses a network with a trusted proxy, whose block could deny all of that proxy's clients.
pub(super) fn refuse_proxies(
    target: BlockTarget,
    authorization: &Authorization,
) -> ApiResult<BlockTarget> {
    let BlockTarget::Network(network) = &target else { return Ok(target) };
    let mut proxies = authorization.all_proxies.iter();
    match proxies.find(|proxy| network.contains(*proxy) || proxy.contains(network)) {
        None => Ok(target),
        Some(proxy) => Err(ApiError::conflict(format!(
            "cannot block {network}, because it overlaps the trusted proxies in {proxy}; block the \
             client's own address"
        ))),
    }
}

fn text(field: &str, text: &str) -> ApiResult<Box<str>> {
    let message = match text.len() {
        length if length > TEXT_BYTES_MAX => {
            format!("`{field}` must be at most {TEXT_BYTES_MAX} bytes, found {length}")
        }
        _ if text.contains(is_unprintable) => {
            format!("`{field}` must not contain control characters")
        }
        _ => return Ok(text.into()),
    };
    Err(ApiError::bad_request(message))
}
