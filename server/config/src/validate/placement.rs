//! Validates where and how a subrequest's result enters a composed response.

use http::HeaderName;
use tollgate_edge::{Leg, Placement};
use tollgate_json::{Join, Pointer};

use super::Field;
use super::actions::editable_header;
use super::transform::{pointer, single_pointer};
use crate::raw::{RawConflict, RawLeg};
use crate::report::excerpt;

/// Headers that describe one subrequest's body, or that the edge computes from all of them.
const NOT_COPIED: [&str; 9] = [
    "content-type",
    "content-encoding",
    "content-range",
    "content-digest",
    "etag",
    "last-modified",
    "cache-control",
    "expires",
    "vary",
];

pub(super) fn placement(field: &Field<'_>, raw: &RawLeg) -> Option<(Pointer, Placement)> {
    let target = field.key("target");
    let Some(join) = &raw.join else {
        let at = match &*raw.target {
            "" => Pointer::from_names([raw.name.clone()]).ok(),
            text => single_pointer(&target, text),
        };
        let is_appended = raw.on_conflict == Some(RawConflict::Append);
        return Some((at?, if is_appended { Placement::Append } else { Placement::Replace }));
    };
    if raw.on_conflict.is_some() {
        field.key("on_conflict").error("`on_conflict` and `join` cannot be used together");
    }
    if !raw.target.contains("/*/") || raw.target.ends_with("/*") {
        field.key("join").reject(
            "`join` requires a `target` inside each element of a list",
            "write a pointer with `*` and a new member, such as `target: /posts/*/author`",
        );
        return None;
    }
    let section = field.key("join");
    let key = |name, text: &str| {
        let field = section.key(name);
        if text.is_empty() { pointer(&field, text) } else { single_pointer(&field, text) }
    };
    let (local, foreign) = (key("local", &join.local), key("foreign", &join.foreign));
    let join = Join { local: local?, foreign: foreign?, is_many: join.many };
    Some((pointer(&target, &raw.target)?, Placement::Join(join)))
}

pub(super) fn copied_headers(field: &Field<'_>, names: &[String]) -> Box<[HeaderName]> {
    let headers = field.items(names).filter_map(|(field, text)| {
        let name = editable_header(&field, text)?;
        if NOT_COPIED.contains(&name.as_str()) || name.as_str().ends_with("-cache-control") {
            field.reject(
                format!("header `{name}` does not apply to the composed response"),
                "remove it; the edge sets the body's headers and the cache headers by itself",
            );
        } else if text.contains('*') {
            field.reject("`copy_headers` does not support wildcards", "list each header");
        }
        Some(name)
    });
    headers.collect()
}

/// Warns of each subrequest whose result can replace an earlier one's, unless it says so.
pub(super) fn warn_about_conflicts(section: &Field<'_>, raw: &[RawLeg], legs: &[Leg]) {
    let merged = || raw.iter().zip(legs).enumerate().filter(|(_, (raw, _))| raw.join.is_none());
    for (index, (raw, leg)) in merged().filter(|(_, (raw, _))| raw.on_conflict.is_none()) {
        let own = written(raw, leg);
        let conflict = merged().take_while(|(at, _)| *at < index).find_map(|(_, (raw, leg))| {
            Some((&raw.name, written(raw, leg).into_iter().find(|at| own.contains(at))?))
        });
        if let Some((earlier, at)) = conflict {
            section.index(index).key("name").warn(
                format!(
                    "the result of subrequest `{}` replaces that of `{}` at `{}`, unless both are \
                     objects",
                    excerpt(&raw.name),
                    excerpt(earlier),
                    excerpt(&at)
                ),
                "set `on_conflict: append` to concatenate lists, `on_conflict: replace` to keep \
                 this, or another `target`",
            );
        }
    }
}

/// Rejects each join whose list no other subrequest can supply.
pub(super) fn check_join_targets(section: &Field<'_>, legs: &[Leg]) {
    let path = |leg: &Leg| format!("{}/", leg.at.to_string().trim_end_matches('/'));
    let is_join = |leg: &Leg| matches!(leg.placement, Placement::Join(_));
    for (index, join) in legs.iter().enumerate().filter(|(_, leg)| is_join(leg)) {
        let target = path(join);
        let list = target.split("*/").next().unwrap_or_default();
        let supplies = |leg| list.starts_with(&path(leg)) || path(leg).starts_with(list);
        if !legs.iter().filter(|leg| !is_join(leg)).any(supplies) {
            section.index(index).key("target").reject(
                format!(
                    "no subrequest has its result at `{}`",
                    excerpt(list.trim_end_matches('/'))
                ),
                "start the pointer with another subrequest's `name` or `target`",
            );
        }
    }
}

/// The places that a subrequest is known to write. At the root only objects merge, so it has none
/// there unless its edits name members.
fn written(raw: &RawLeg, leg: &Leg) -> Vec<String> {
    let edits = &raw.response_body;
    let base =
        leg.at.to_string().trim_end_matches('/').to_owned() + edits.wrap.trim_end_matches('/');
    let members: Vec<_> = edits.keep.iter().filter(|_| edits.rename.is_empty()).collect();
    match (members.is_empty(), base.is_empty()) {
        (true, false) => vec![base],
        _ => members.into_iter().chain(edits.set.keys()).map(|it| format!("{base}{it}")).collect(),
    }
}
