//! A route's edits to the upstream query, always in this order: remove, rename, set, add.

use std::borrow::Cow;
use std::sync::Arc;

use percent_encoding::utf8_percent_encode;
use tollgate_core::lenient_name::is_read_as;
use tollgate_core::query::{Parameter, Syntax, decode, parameters};

use crate::parameter_name::escape_semicolons;
use crate::rewrite::ENCODED;
use crate::template::{TemplateVars, TextTemplate};

/// Servers ignore parameters beyond a limit, usually 1,000 (Node.js, PHP). In a query with this many,
/// the route's own parameters come first, so that a client cannot push them out.
const PARAMETERS_READ_MIN: usize = 100;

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
    /// Whether other spellings of a name, such as `Debug` and `debug[]`, are left alone.
    pub exact_names: bool,
}

impl QueryEdits {
    /// The identity attributes that it uses.
    pub(crate) fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.set.iter().chain(&self.add).flat_map(|(_, value)| value.identity())
    }

    /// Whether an edit inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.set.iter().chain(&self.add).any(|(_, value)| value.is_personal())
    }

    /// A path with its query after the changes. What is not named stays as it was spelled.
    pub(crate) fn apply(&self, target: &str, vars: &TemplateVars<'_>) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut all = self.edit_existing(query);
        let existing = all.len();
        for (name, value) in self.set.iter().chain(&self.add) {
            // A missing value omits the parameter.
            if let Some(value) = value.render_encoded(vars) {
                all.push(format!("{}={value}", utf8_percent_encode(name, ENCODED)).into());
            }
        }
        if query.matches(['&', ';']).count() >= PARAMETERS_READ_MIN {
            all.rotate_left(existing);
        }
        if all.is_empty() { path.to_owned() } else { format!("{path}?{}", all.join("&")) }
    }

    /// The first name in `remove` that some server finds in a query.
    pub(crate) fn first_removed(&self, query: &str) -> Option<&str> {
        let syntax = if self.exact_names { Syntax::Strict } else { Syntax::Lenient };
        let is_sent =
            |name: &&str| parameters(query, syntax).any(|it| self.matches(&decode(it.name), name));
        self.remove.iter().map(|name| &**name).find(is_sent)
    }

    /// The raw parameters that remain of a query, under their new names.
    fn edit_existing<'a>(&'a self, query: &'a str) -> Vec<Cow<'a, str>> {
        let mut all: Vec<(Cow<'_, str>, Cow<'_, str>)> = Vec::new();
        for Parameter { text, name, .. } in parameters(query, Syntax::Strict) {
            let is_controlled = |sent: &str| !self.exact_names && self.controls(sent);
            all.push((decode(name), escape_semicolons(text, is_controlled)));
        }
        for name in &self.remove {
            all.retain(|(key, _)| !self.matches(key, name));
        }
        for (from, to) in self.rename.iter().filter(|(from, to)| from != to) {
            if all.iter().any(|(key, _)| self.matches(key, from)) {
                all.retain(|(key, _)| self.matches(key, from) || !self.matches(key, to));
            }
            for (name, parameter) in all.iter_mut().filter(|(key, _)| self.matches(key, from)) {
                // `tag[]` stays a list.
                let keys = name.get(from.len()..).filter(|rest| rest.starts_with('['));
                let renamed = format!("{to}{}", keys.unwrap_or_default());
                let value = parameter.find('=').and_then(|at| parameter.get(at..));
                let encoded = utf8_percent_encode(&renamed, ENCODED);
                *parameter = format!("{encoded}{}", value.unwrap_or_default()).into();
                *name = renamed.into();
            }
        }
        for (name, _) in &self.set {
            all.retain(|(key, _)| !self.matches(key, name));
        }
        all.into_iter().map(|(_, parameter)| parameter).collect()
    }

    fn matches(&self, sent: &str, name: &str) -> bool {
        if self.exact_names { sent == name } else { is_read_as(sent, name) }
    }

    /// Whether an edit removes or overwrites the parameter.
    fn controls(&self, sent: &str) -> bool {
        let renamed = self.rename.iter().flat_map(|(from, to)| [from, to]);
        let set = self.set.iter().map(|(name, _)| name);
        self.remove.iter().chain(renamed).chain(set).any(|name| self.matches(sent, name))
    }
}
