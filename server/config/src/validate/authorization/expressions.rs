//! Compiles the CEL expressions of a file, each text once: files repeat them, and each takes a
//! moment.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use tollgate_auth::{Expression, Policy, PolicyError, Renames, ResultType, parse_network};
use tollgate_edge::ProtectedHeaders;

use super::{Field, former_names};

type Compiled<T> = Result<Arc<T>, PolicyError>;

/// The expressions that were compiled so far.
#[derive(Default)]
pub(super) struct Expressions {
    /// `None` for one whose error is reported.
    policies: RefCell<HashMap<String, Option<Arc<Policy>>>>,
    others: RefCell<HashMap<(String, ResultType), Compiled<Expression>>>,
    renames: Arc<Renames>,
}

impl Expressions {
    pub(super) fn new(renames: Arc<Renames>) -> Self {
        Self { renames, ..Self::default() }
    }

    /// The condition in `text`; `None` if it is empty or invalid.
    pub(super) fn policy(&self, field: &Field<'_>, text: &str) -> Option<Arc<Policy>> {
        if text.is_empty() {
            return None;
        }
        // nginx's `allow` has an address.
        let help = "this key is a CEL expression; to allow only some addresses, use the route's \
                    `allow_from`";
        let report = |error| field.error_with_help(error, parse_network(text).map(|_| help));
        let compile = || {
            self.refuse_former_names(field, text);
            Policy::compile(text).map_err(report).ok().map(Arc::new)
        };
        self.policies.borrow_mut().entry(text.to_owned()).or_insert_with(compile).clone()
    }

    /// After a rename, `identity.tier != 'OLD'` would hold for every caller.
    pub(super) fn refuse_former_names(&self, field: &Field<'_>, text: &str) {
        let Renames { tiers, providers, .. } = &*self.renames;
        for (variable, aliases) in [("identity.tier", tiers), ("identity.provider", providers)] {
            if let Some(former) = former_names::find(text, variable, aliases) {
                field.reject(
                    format!("`{variable}` is never `{former}`, which is a former name"),
                    format!("write `{}`", aliases.current(former)),
                );
            }
        }
    }

    /// Whether any of them reads `identity.labels`.
    pub(super) fn reads_labels(&self) -> bool {
        self.policies.borrow().values().flatten().any(|policy| policy.reads_labels())
            || self.others.borrow().values().flatten().any(|other| other.reads_labels())
    }

    /// Protects the request headers that the expressions read.
    pub(super) fn protect_headers(&self, protected: &mut ProtectedHeaders) {
        let (policies, others) = (self.policies.borrow(), self.others.borrow());
        let of_policies = policies.values().flatten().map(|policy| policy.header_names());
        for names in of_policies.chain(others.values().flatten().map(|it| it.header_names())) {
            match names {
                Some(names) => names.iter().for_each(|name| protected.add_judged(name)),
                None => protected.add_reserved("*"),
            }
        }
    }

    /// The expression in `text`.
    pub(super) fn expression(&self, text: &str, result: ResultType) -> Compiled<Expression> {
        let compile = || Expression::compile(text, result).map(Arc::new);
        self.others.borrow_mut().entry((text.to_owned(), result)).or_insert_with(compile).clone()
    }
}
