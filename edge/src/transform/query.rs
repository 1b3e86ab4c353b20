//! A route's edits to the upstream query, always in this order: remove, rename, set, add.

use std::borrow::Cow;
use std::sync::Arc;

use percent_encoding::utf8_percent_encode;
use tollgate_core::query::decode;

use crate::rewrite::ENCODED;
use crate::template::{TemplateVars, TextTemplate};

/// Query parameter edits, by decoded name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryEdits {
    /// Parameters to remove.
    pub remove: Vec<Box<str>>,
    /// Parameters to rename, overwriting any of the new name.
    pub rename: Vec<(Box<str>, Box<str>)>,
    /// Parameters to overwrite.
    pub set: Vec<(Box<str>, TextTemplate)>,
    /// Parameters to append.
    pub add: Vec<(Box<str>, TextTemplate)>,
}

impl QueryEdits {
    /// The identity attributes that it uses.
    pub(crate) fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.set.iter().chain(&self.add).flat_map(|(_, value)| value.identity())
    }

    /// A path with its query after the changes. What is not named stays as it was spelled.
    pub(crate) fn apply(&self, target: &str, vars: &TemplateVars<'_>) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut all: Vec<(Cow<'_, str>, Cow<'_, str>)> = Vec::new();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let name = parameter.split('=').next().unwrap_or_default();
            all.push((decode(name), parameter.into()));
        }
        for name in &self.remove {
            all.retain(|(key, _)| **key != **name);
        }
        for (from, to) in &self.rename {
            if from != to && all.iter().any(|(key, _)| **key == **from) {
                all.retain(|(key, _)| **key != **to);
                for (name, parameter) in all.iter_mut().filter(|(key, _)| **key == **from) {
                    let value = parameter.split_once('=').map(|(_, value)| value);
                    let value = value.map_or_else(String::new, |value| format!("={value}"));
                    *parameter = format!("{}{value}", utf8_percent_encode(to, ENCODED)).into();
                    *name = Cow::Borrowed(to);
                }
            }
        }
        for (name, _) in &self.set {
            all.retain(|(key, _)| **key != **name);
        }
        for (name, value) in self.set.iter().chain(&self.add) {
            // A missing value omits the parameter.
            if let Some(value) = value.render(vars) {
                let name = utf8_percent_encode(name, ENCODED);
                let parameter = format!("{name}={}", utf8_percent_encode(&value, ENCODED));
                all.push((Cow::Borrowed(""), parameter.into()));
            }
        }
        let all: Vec<_> = all.iter().map(|(_, parameter)| &**parameter).collect();
        if all.is_empty() { path.to_owned() } else { format!("{path}?{}", all.join("&")) }
    }
}
