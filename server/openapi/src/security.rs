//! What a document demands of an operation's callers, and how two such demands combine.

use std::collections::BTreeSet;

use tollgate_config::{Issue, excerpt};
use tollgate_core::plan::is_unprintable;

use crate::document::Document;
use crate::node::Node;

/// Alternatives of one operation, and schemes of one alternative.
const SCHEMES_MAX: usize = 16;

/// Scopes of one operation. More do not fit into a policy.
const SCOPES_MAX: usize = 128;

/// An operation's `security`: a request must meet all entries of one alternative.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Demand {
    pub(crate) alternatives: Vec<Vec<SchemeUse>>,
}

/// A security scheme that an operation names.
#[derive(Clone, PartialEq)]
pub(crate) struct SchemeUse {
    pub(crate) name: Node,
    pub(crate) scopes: BTreeSet<String>,
    /// The scheme, if a URI names it and the document's components do not have it.
    pub(crate) definition: Option<Node>,
}

/// Whether an operation needs a credential.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Security {
    #[default]
    Required,
    /// `{}` is one of the alternatives.
    Optional,
    Absent,
    /// Only in a record: the operation has no security, but had some at an earlier import.
    Lost,
}

impl Demand {
    /// An absent value is an error and never means "no security": the file may have been cut.
    pub(crate) fn read(list: &Node, document: &mut Document<'_>) -> Result<Self, Issue> {
        let too_many = |what: &str, max: usize| {
            list.error(format!("`security` has more than {max} {what}"), "remove some")
        };
        let mut alternatives = Vec::new();
        let mut scope_count = 0;
        for requirement in list.expect_list("`security`")? {
            let mut uses = Vec::new();
            for (name, scopes) in requirement.expect_map("an entry of `security`")? {
                let shown = excerpt(name.expect_str("a scheme's name")?);
                let what = format!("the scopes of `{shown}`");
                let scopes = scopes.expect_list(&what).map_err(|mut issue| {
                    issue.help = Some("write `[]` if the scheme needs no scopes".to_owned());
                    issue
                })?;
                scope_count += scopes.len();
                if scope_count > SCOPES_MAX {
                    return Err(too_many("scopes", SCOPES_MAX));
                }
                if uses.len().max(alternatives.len()) >= SCHEMES_MAX {
                    return Err(too_many("schemes", SCHEMES_MAX));
                }
                let scopes = scopes.iter().map(read_scope).collect::<Result<_, _>>()?;
                let (name, definition) = document.find_scheme(name)?;
                uses.push(SchemeUse { name, scopes, definition });
            }
            if !uses.is_empty() || !alternatives.iter().any(Vec::is_empty) {
                alternatives.push(uses);
            }
        }
        Ok(Self { alternatives })
    }

    pub(crate) fn security(&self) -> Security {
        if self.alternatives.iter().all(Vec::is_empty) {
            Security::Absent
        } else if self.alternatives.iter().any(Vec::is_empty) {
            Security::Optional
        } else {
            Security::Required
        }
    }

    pub(crate) fn uses(&self) -> impl Iterator<Item = &SchemeUse> {
        self.alternatives.iter().flatten()
    }

    /// Whether each caller who meets this demand also meets `other`.
    pub(crate) fn implies(&self, other: &Self) -> bool {
        if other.security() != Security::Required {
            return true;
        }
        let is_enough = |own: &Vec<SchemeUse>| other.alternatives.iter().any(|it| meets(own, it));
        self.security() == Security::Required && self.alternatives.iter().all(is_enough)
    }

    /// The demand that callers meet who meet both; `None` if it has too many alternatives.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        if other.security() == Security::Absent {
            return Some(self.clone());
        }
        if self.security() == Security::Absent {
            return Some(other.clone());
        }
        let mut alternatives: Vec<Vec<SchemeUse>> = Vec::new();
        // `{}` makes no alternative needless: a caller who has a credential is still identified.
        let is_needless = |uses: &[SchemeUse], beside: &[SchemeUse]| {
            meets(uses, beside) && uses.is_empty() == beside.is_empty()
        };
        for own in &self.alternatives {
            for theirs in &other.alternatives {
                let both = join(own, theirs);
                if !alternatives.iter().any(|it| is_needless(&both, it)) {
                    alternatives.retain(|it| !is_needless(it, &both));
                    alternatives.push(both);
                }
            }
        }
        if alternatives.len() > SCHEMES_MAX {
            return None;
        }
        Some(Self { alternatives })
    }
}

/// Whether the credentials of the alternative `own` suffice for `other`.
fn meets(own: &[SchemeUse], other: &[SchemeUse]) -> bool {
    other.iter().all(|needed| {
        own.iter().any(|it| it.name == needed.name && it.scopes.is_superset(&needed.scopes))
    })
}

fn join(own: &[SchemeUse], other: &[SchemeUse]) -> Vec<SchemeUse> {
    let mut both = own.to_vec();
    for added in other {
        match both.iter_mut().find(|it| it.name == added.name) {
            Some(same) => same.scopes.extend(added.scopes.iter().cloned()),
            None => both.push(added.clone()),
        }
    }
    both
}

fn read_scope(scope: &Node) -> Result<String, Issue> {
    /// Longer than the URLs that some issuers use as scopes.
    const BYTES_MAX: usize = 256;
    let text = scope.expect_str("a scope")?;
    if (1..=BYTES_MAX).contains(&text.len()) && !text.contains(is_unprintable) {
        return Ok(text.to_owned());
    }
    let help = format!("use 1 to {BYTES_MAX} bytes, without control characters");
    Err(scope.error(format!("invalid scope `{}`", excerpt(text)), help))
}
