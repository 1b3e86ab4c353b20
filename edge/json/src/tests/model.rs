//! A reference model of the edits on parsed values.

use proptest::prelude::*;
use serde_json::{Map, Value};

use crate::node::index;
use crate::pointer::Token;
use crate::{Edits, Pointer};

/// Few names, so that they collide.
fn any_name() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "c", "0", "1", "ä/~"]).prop_map(str::to_owned)
}

pub(super) fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        ".{0,4}".prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 30, 5, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::btree_map(any_name(), inner, 0..5)
                .prop_map(|all| Value::from(all.into_iter().collect::<Map<_, _>>())),
        ]
    })
}

/// A pointer to one place.
pub(super) fn any_pointer() -> impl Strategy<Value = Pointer> {
    prop::collection::vec(any_name(), 0..4).prop_map(|names| Pointer::from_names(names).unwrap())
}

/// Pointers that may select several values.
fn any_pointers() -> impl Strategy<Value = Vec<Pointer>> {
    let token = prop_oneof![3 => any_name(), 1 => Just("*".to_owned())];
    let pointer =
        prop::collection::vec(token, 0..4).prop_map(|names| Pointer::from_names(names).unwrap());
    prop::collection::vec(pointer, 0..3)
}

prop_compose! {
    pub(super) fn any_edits()(
        unwrap in prop::option::weighted(0.2, any_pointer()),
        keep in any_pointers(),
        remove in any_pointers(),
        rename in any_pointers(),
        set in any_pointers(),
        name in any_name(),
        value in any_json(),
        wrap in prop::option::weighted(0.2, any_pointer()),
    ) -> Edits<Value> {
        let rename = rename.into_iter().map(|pointer| (pointer, name.as_str().into())).collect();
        let set = set.into_iter().map(|pointer| (pointer, value.clone())).collect();
        Edits { unwrap, keep, remove, rename, set, wrap }
    }
}

/// A value as text, with spaces and escapes by the bits of a number.
pub(super) fn pretty(value: &Value, spaces: u64) -> String {
    let mut bits = (0..64).cycle().map(|bit| spaces >> bit & 1 == 1);
    let mut text = String::new();
    write(value, &mut bits, &mut text);
    text
}

fn write(value: &Value, bits: &mut dyn Iterator<Item = bool>, text: &mut String) {
    let mut space =
        |text: &mut String| text.push_str(if bits.next() == Some(true) { " \n" } else { "" });
    space(text);
    match value {
        Value::Array(all) => {
            text.push('[');
            for (at, one) in all.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                write(one, bits, text);
            }
            text.push(']');
        }
        Value::Object(all) => {
            text.push('{');
            for (at, (name, one)) in all.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                match (&**name, bits.next()) {
                    ("a", Some(true)) => text.push_str(r#""\u0061""#),
                    _ => text.push_str(&Value::from(name.as_str()).to_string()),
                }
                text.push(':');
                write(one, bits, text);
            }
            text.push('}');
        }
        other => text.push_str(&other.to_string()),
    }
}

pub(super) fn edited(mut root: Value, edits: &Edits<Value>) -> Value {
    if let Some(part) = &edits.unwrap {
        let mut found = Value::Null;
        each(&mut root, part.tokens(), &mut |node| found = node.clone());
        root = found;
    }
    if !edits.keep.is_empty() {
        let retained: Vec<_> = edits.keep.iter().map(Pointer::tokens).collect();
        root = keep(&root, &retained).unwrap_or(Value::Null);
    }
    // Marking shifts no index, so the order of the pointers cannot matter.
    for pointer in &edits.remove {
        each(&mut root, pointer.tokens(), &mut |node| *node = REMOVED.into());
    }
    sweep(&mut root);
    for (pointer, to) in &edits.rename {
        if let Some((Token::Name(from), parents)) = pointer.tokens().split_last() {
            each(&mut root, parents, &mut |node| {
                if let Value::Object(all) = node
                    && let Some(value) = all.remove(&**from)
                {
                    all.insert(to.to_string(), value);
                }
            });
        }
    }
    for (pointer, value) in &edits.set {
        at(&mut root, pointer.tokens(), &mut |node| *node = value.clone());
    }
    if let Some(position) = &edits.wrap {
        let inner = std::mem::replace(&mut root, Value::Object(Map::new()));
        at(&mut root, position.tokens(), &mut |node| *node = inner.clone());
    }
    root
}

/// Marks a value for removal; longer than any generated string.
const REMOVED: &str = "marked for removal";

fn sweep(node: &mut Value) {
    match node {
        Value::Object(all) => {
            all.retain(|_, one| one != REMOVED);
            all.values_mut().for_each(sweep);
        }
        Value::Array(all) => {
            all.retain(|one| one != REMOVED);
            all.iter_mut().for_each(sweep);
        }
        root if root == REMOVED => *root = Value::Null,
        _ => {}
    }
}

fn each(node: &mut Value, tokens: &[Token], visit: &mut dyn FnMut(&mut Value)) {
    let Some((token, rest)) = tokens.split_first() else { return visit(node) };
    match (node, token) {
        (Value::Object(all), Token::Wildcard) => {
            all.values_mut().for_each(|one| each(one, rest, visit));
        }
        (Value::Array(all), Token::Wildcard) => {
            all.iter_mut().for_each(|one| each(one, rest, visit));
        }
        (Value::Object(all), Token::Name(name)) => {
            all.get_mut(&**name).into_iter().for_each(|one| each(one, rest, visit));
        }
        (Value::Array(all), Token::Name(name)) => {
            let found = index(name).and_then(|at| all.get_mut(at));
            found.into_iter().for_each(|one| each(one, rest, visit));
        }
        _ => {}
    }
}

pub(super) fn at(node: &mut Value, tokens: &[Token], change: &mut dyn FnMut(&mut Value)) {
    let Some((token, rest)) = tokens.split_first() else { return change(node) };
    let Token::Name(name) = token else {
        match node {
            Value::Object(all) => all.values_mut().for_each(|one| at(one, rest, change)),
            Value::Array(all) => all.iter_mut().for_each(|one| at(one, rest, change)),
            _ => {}
        }
        return;
    };
    if let Value::Array(all) = node
        && let Some(one) = index(name).and_then(|at| all.get_mut(at))
    {
        return at(one, rest, change);
    }
    if node.is_null() {
        *node = Value::Object(Map::new());
    }
    if let Value::Object(all) = node {
        at(all.entry(&**name).or_insert(Value::Null), rest, change);
    }
}

pub(super) fn merge(to: &mut Value, other: Value) {
    match (to, other) {
        (Value::Object(ours), Value::Object(theirs)) => {
            for (name, value) in theirs {
                match ours.get_mut(&name) {
                    Some(existing) => merge(existing, value),
                    None => drop(ours.insert(name, value)),
                }
            }
        }
        (to, other) => *to = other,
    }
}

fn keep(node: &Value, retained: &[&[Token]]) -> Option<Value> {
    if retained.iter().any(|tokens| tokens.is_empty()) {
        return Some(node.clone());
    }
    let below = |is: &dyn Fn(&str) -> bool| -> Vec<&[Token]> {
        let split = retained.iter().filter_map(|tokens| tokens.split_first());
        let fits = |first: &Token| match first {
            Token::Wildcard => true,
            Token::Name(name) | Token::AnyCase(name) => is(name),
        };
        split.filter(|(first, _)| fits(first)).map(|(_, rest)| rest).collect()
    };
    let stays = |node: &Value, below: &[&[Token]]| {
        if below.is_empty() { None } else { keep(node, below) }
    };
    match node {
        Value::Object(all) => {
            let retained = all.iter().filter_map(|(name, one)| {
                Some((name.clone(), stays(one, &below(&|key| key == name))?))
            });
            Some(retained.collect::<Map<_, _>>().into())
        }
        Value::Array(all) => {
            let retained = all.iter().enumerate();
            let retained =
                retained.filter_map(|(at, one)| stays(one, &below(&|key| index(key) == Some(at))));
            Some(retained.collect::<Vec<_>>().into())
        }
        _ => None,
    }
}
