//! Request variables available to expressions, converted lazily.

use std::sync::OnceLock;

use cel::IdedExpr;
use cel::common::ast::Expr;
use cel::common::types::{CelInt, CelString};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use tollgate_core::time::NANOS_PER_SECOND;

use super::binding::BoundExpr;
use super::cel_env::{Meter, Opaque, STEP_BYTES, cel_bool};
use super::context::PolicyContext;
use super::values::{self, SizedValue};
use crate::IdentityField;

/// Every name that an expression can begin with, and its fields; a root without any is a value.
pub(super) const ROOTS: [(&str, &[&str]); 5] = [
    ("request", &["method", "path", "host", "query", "headers", "source_ip", "time"]),
    ("identity", &["user", "email", "client", "roles", "scopes", "tier", "provider", "anonymous"]),
    ("claims", &[]),
    ("route", &[]),
    ("context", &[]),
];

/// A map variable; only the entries that an expression can see are converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    Headers,
    Query,
    Claims,
    PolicyContext,
}

impl Table {
    const ALL: [Self; 4] = [Self::Headers, Self::Query, Self::Claims, Self::PolicyContext];
    pub(super) const COUNT: usize = Self::ALL.len();

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Headers => "request.headers",
            Self::Query => "request.query",
            Self::Claims => "claims",
            Self::PolicyContext => "context",
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }

    /// The table that a node spells. No loop's variable is named like a root.
    pub(super) fn from_node(node: &IdedExpr) -> Option<Self> {
        match &node.expr {
            Expr::Ident(name) => Self::from_name(name),
            Expr::Select(select) if !select.test => match &select.operand.expr {
                Expr::Ident(root) => Self::ALL.into_iter().find(|table| {
                    table.name().split_once('.') == Some((root.as_str(), select.field.as_str()))
                }),
                _ => None,
            },
            _ => None,
        }
    }

    /// Whether each of its names has a list of texts.
    pub(super) const fn has_lists(self) -> bool {
        matches!(self, Self::Headers | Self::Query)
    }
}

/// The variables of one request, for one expression.
pub(super) struct Variables<'a> {
    context: &'a PolicyContext<'a>,
    bound: &'a BoundExpr,
    meter: Opaque<Meter>,
    tables: [OnceLock<SizedValue<'a>>; Table::COUNT],
    roles: OnceLock<SizedValue<'a>>,
    scopes: OnceLock<SizedValue<'a>>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(context: &'a PolicyContext<'a>, bound: &'a BoundExpr) -> Self {
        let meter = Opaque(Meter::new());
        let (roles, scopes) = (OnceLock::new(), OnceLock::new());
        Self { context, bound, meter, tables: Default::default(), roles, scopes }
    }

    /// Whether the evaluation exceeded its step budget.
    pub(super) fn is_spent(&self) -> bool {
        self.meter.0.is_spent()
    }

    fn variable<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let PolicyContext { request, host, path, identity, route, now } = *self.context;
        match name {
            "request.method" => self.text(request.method),
            "request.path" => self.text(path),
            "request.host" => self.text(host),
            "request.source_ip" => {
                let source = request.source?.to_canonical().to_string();
                Some(CowVal::owned(CelString::from(source)))
            }
            "request.time" => {
                let seconds = now.as_nanos() / NANOS_PER_SECOND;
                Some(CowVal::owned(CelInt::from(i64::try_from(seconds).unwrap_or(i64::MAX))))
            }
            "identity.user" => self.text(identity.user.as_deref()?),
            "identity.email" => self.text(identity.email.as_deref()?),
            "identity.client" => self.text(identity.client.as_deref()?),
            "identity.tier" => self.text(identity.tier.as_deref()?),
            "identity.provider" => self.text(&identity.provider),
            "identity.anonymous" => Some(CowVal::Borrowed(cel_bool(identity.is_anonymous))),
            // An empty list would satisfy a policy that excludes a role.
            "identity.roles" if identity.is_unusable(IdentityField::Roles) => None,
            "identity.scopes" if identity.is_unusable(IdentityField::Scopes) => None,
            "identity.roles" => self.collection(&self.roles, || values::texts(&identity.roles)),
            "identity.scopes" => self.collection(&self.scopes, || values::texts(&identity.scopes)),
            "route" => self.text(route),
            _ => Table::from_name(name).and_then(|table| self.table(table)),
        }
    }

    fn text<'b>(&'b self, text: &'b str) -> Option<CowVal<'b, 'b>> {
        self.meter.0.spend(1 + text.len() / STEP_BYTES)?;
        Some(CowVal::owned(CelString::from(text)))
    }

    fn table<'b>(&'b self, table: Table) -> Option<CowVal<'b, 'b>> {
        let PolicyContext { request, identity, .. } = *self.context;
        let selection = self.bound.selection(table);
        self.collection(&self.tables[table as usize], || match table {
            Table::Headers => values::headers(&request.headers, selection),
            Table::Query => values::query(request.target, selection),
            Table::Claims => values::claims(identity.claims.as_deref(), selection),
            Table::PolicyContext => values::pairs(&request.context, selection),
        })
    }

    /// A collection, built once. Each access costs its size, since a loop may traverse it.
    fn collection<'b>(
        &'b self,
        cell: &'b OnceLock<SizedValue<'a>>,
        make: impl FnOnce() -> SizedValue<'a>,
    ) -> Option<CowVal<'b, 'b>> {
        let SizedValue { value, size } = cell.get_or_init(make);
        self.meter.0.spend(*size)?;
        let value: &'b (dyn Val + 'b) = value.as_ref();
        Some(CowVal::Borrowed(value))
    }
}

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        match name.strip_prefix('@') {
            Some("meter") => Some(CowVal::Borrowed(&self.meter)),
            Some(pattern) => {
                let pattern = self.bound.pattern(pattern.parse().ok()?)?;
                Some(CowVal::Borrowed(pattern))
            }
            None => match name.strip_suffix('?') {
                Some(name) => Some(CowVal::Borrowed(cel_bool(self.variable(name).is_some()))),
                None => self.variable(name),
            },
        }
    }
}
