//! HOT PATH: adds a decision's rate-limit headers to a response that may have its own.
//!
//! An intermediary must not make the upstream's quota look more permissive
//! (draft-ietf-httpapi-ratelimit-headers, "Intermediaries"). So lists are extended, and of two sets
//! of `X-RateLimit-*` headers the tighter one stays.

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::limit::headers as names;

use super::edits::HeaderEdits;

/// A greater `X-RateLimit-Reset` is a time since 1970, a lesser one a wait in seconds.
const EPOCH_MIN: u64 = 1_000_000_000;

type Header = (HeaderName, HeaderValue);

/// Adds the decision's headers to an allowed response that `edits` were already applied to.
#[inline]
pub(crate) fn add(headers: &mut HeaderMap, mut own: Vec<Header>, edits: &HeaderEdits) {
    if own.is_empty() {
        return;
    }
    if headers.keys().any(|name| name.as_str().starts_with("x-ratelimit-")) {
        keep_tighter(headers, &mut own, edits);
    }
    if !edits.remove.is_empty() || !edits.rename.is_empty() || !edits.set.is_empty() {
        own.retain(|(name, _)| !is_set(edits, name.as_str()));
        own =
            own.into_iter().filter_map(|(name, value)| edit(name, value, edits, headers)).collect();
    }
    // One more for the request ID.
    let _ = headers.try_reserve(own.len() + 1);
    for (name, value) in own {
        headers.append(name, value);
    }
}

/// Removes and renames the rate-limit headers of a denial or an error, to which no other edit applies.
pub(crate) fn edit_denial(headers: &mut HeaderMap, edits: &HeaderEdits) {
    let edited = edits.remove.iter().chain(edits.rename.iter().map(|(from, _)| from));
    for name in edited {
        if names::ALL.iter().any(|own| name == own)
            && let Some(value) = headers.remove(name)
        {
            let kept = edit(name.clone(), value, edits, headers);
            headers.extend(kept);
        }
    }
}

/// Removes or renames one header. If the upstream's header has taken the new name, this one keeps
/// its own, so that a rename can set the upstream's header aside.
fn edit(
    name: HeaderName,
    value: HeaderValue,
    edits: &HeaderEdits,
    headers: &HeaderMap,
) -> Option<Header> {
    if edits.remove.contains(&name) {
        return None;
    }
    let renamed = edits.rename.iter().find(|(from, to)| *from == name && !headers.contains_key(to));
    Some((renamed.map_or(name, |(_, to)| to.clone()), value))
}

/// Drops either the upstream's `X-RateLimit-*` headers or the decision's. Mixed, they would
/// describe no limit.
#[cold]
fn keep_tighter(headers: &mut HeaderMap, own: &mut Vec<Header>, edits: &HeaderEdits) {
    let trio = [names::X_LIMIT, names::X_REMAINING, names::X_RESET];
    if is_upstream_tighter(headers, own) == Some(true) {
        own.retain(|(name, _)| trio.iter().all(|other| name != other));
    } else if own.iter().any(|(name, _)| name == names::X_REMAINING) {
        for name in trio.into_iter().filter(|name| !is_set(edits, name)) {
            headers.remove(name);
        }
    }
}

fn is_set(edits: &HeaderEdits, name: &str) -> bool {
    edits.set.iter().any(|(set, _)| set == name)
}

/// Whether the upstream has less left, or as much and a later reset. `None` if it does not say.
fn is_upstream_tighter(headers: &HeaderMap, own: &[Header]) -> Option<bool> {
    let own = |name: &str| own.iter().find(|(own, _)| own == name)?.1.to_str().ok();
    // Some upstreams send fractions of a second.
    let number = |text: &str| text.split('.').next()?.trim().parse::<u64>().ok();
    let upstream = |name| number(headers.get(name)?.to_str().ok()?);
    let remaining = number(own(names::X_REMAINING)?)?;
    let other = upstream(names::X_REMAINING)?;
    if other != remaining {
        return Some(other < remaining);
    }
    let reset = upstream(names::X_RESET)?;
    if reset >= EPOCH_MIN {
        return Some(reset > number(own(names::X_RESET)?)?);
    }
    // The list has the decision's waits.
    let (items, before) = (own(names::RATE_LIMIT)?.split(", "), format!(";r={remaining};t="));
    let waits = items.filter_map(|item| number(item.split_once(&before)?.1.split(';').next()?));
    Some(reset > waits.max()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "x-ratelimit-limit: 9|x-ratelimit-remaining: 4|x-ratelimit-reset: 1800000030|\
                       ratelimit: \"a\";r=4;t=30;a=4;w=30";

    fn parse(lines: &str) -> Vec<Header> {
        let pairs = lines.split('|').filter_map(|line| line.split_once(": "));
        pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn values(headers: &HeaderMap, name: &str) -> String {
        let all: Vec<_> = headers.get_all(name).iter().map(|it| it.to_str().unwrap()).collect();
        all.join(", ")
    }

    fn merged(upstream: &str, edits: &HeaderEdits) -> HeaderMap {
        let mut headers = parse(upstream).into_iter().collect();
        add(&mut headers, parse(OWN), edits);
        headers
    }

    #[test]
    fn upstream_items_and_tighter_headers_stay() {
        for (remaining, reset, limit) in [
            ("0", "1", "7"),
            ("5", "99", "9"),
            ("4", "31", "7"),
            ("4", "29", "9"),
            ("4", "1800000031.5", "7"),
            ("4", "1800000029", "9"),
            ("some", "1", "9"),
        ] {
            let upstream = format!(
                "ratelimit: \"up\";r=0|x-ratelimit-limit: 7|x-ratelimit-remaining: {remaining}|\
                 x-ratelimit-reset: {reset}"
            );
            let headers = merged(&upstream, &HeaderEdits::default());
            assert_eq!(values(&headers, "x-ratelimit-limit"), limit, "{upstream}");
            assert_eq!(values(&headers, "ratelimit"), "\"up\";r=0, \"a\";r=4;t=30;a=4;w=30");
            assert_eq!(headers.len(), 5, "{upstream}");
        }
    }

    #[test]
    fn edits_act_on_the_decisions_headers() {
        let name = HeaderName::from_static;
        let edits = HeaderEdits {
            remove: vec![name("x-ratelimit-limit"), name("x-ratelimit-reset"), name("allow")],
            rename: vec![(name("x-ratelimit-remaining"), name("x-left"))],
            ..HeaderEdits::default()
        };
        let headers = merged("", &edits);
        assert_eq!((headers.len(), &*values(&headers, "x-left")), (2, "4"));
        // The upstream's header was renamed first.
        assert_eq!(values(&merged("x-left: 1", &edits), "x-ratelimit-remaining"), "4");
        let mut denial: HeaderMap = parse(&format!("{OWN}|allow: GET")).into_iter().collect();
        edit_denial(&mut denial, &edits);
        assert_eq!((denial.len(), &*values(&denial, "x-left")), (3, "4"));
    }
}
