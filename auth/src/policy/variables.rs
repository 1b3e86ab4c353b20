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
pub(super) const ROOTS: [(&str, &[&str]); 7] = [
    (
        "request",
        &["method", "path", "host", "query", "headers", "cookies", "body", "source_ip", "time"],
    ),
    (
        "identity",
        &["user", "email", "client", "roles", "scopes", "tier", "provider", "anonymous", "labels"],
    ),
    ("claims", &[]),
    ("route", &[]),
    ("context", &[]),
    ("response", &["status", "grpc_status", "headers", "trailers", "body"]),
    ("usage", &["input", "output", "total", "cache_read", "cache_write", "reasoning", "model"]),
];

/// The roots that only a cost can read.
pub(super) const RESPONSE_ROOTS: [&str; 2] = ["response", "usage"];

/// Values of variables by name, such as `request.path`.
pub(crate) type Values = serde_json::Map<String, serde_json::Value>;

tollgate_core::named_enum! {
    /// A map variable; only the entries that an expression can see are converted.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Table {
        Headers = "request.headers",
        Query = "request.query",
        Claims = "claims",
        PolicyContext = "context",
        Labels = "identity.labels",
        Body = "request.body",
        Cookies = "request.cookies",
        ResponseHeaders = "response.headers",
        ResponseTrailers = "response.trailers",
        ResponseBody = "response.body",
    }
}

impl Table {
    pub(super) const COUNT: usize = Self::ALL.len();
    pub(super) const OF_RESPONSE: [Self; 3] =
        [Self::ResponseHeaders, Self::ResponseTrailers, Self::ResponseBody];

    /// The tables whose entries an expression must name.
    pub(super) const NAMED: [Self; 5] = [
        Self::Body,
        Self::Cookies,
        Self::ResponseHeaders,
        Self::ResponseTrailers,
        Self::ResponseBody,
    ];

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }

    /// The table that a node spells.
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
        self.has_headers() || matches!(self, Self::Query)
    }

    /// Whether its names are those of headers.
    pub(super) const fn has_headers(self) -> bool {
        matches!(self, Self::Headers | Self::ResponseHeaders | Self::ResponseTrailers)
    }
}

/// The variables of one request, for one expression.
pub(super) struct Variables<'a> {
    /// `None` once the request has ended.
    context: Option<&'a PolicyContext<'a>>,
    /// The variables of a response, and those that were saved or read from its request.
    saved: &'a [&'a Values],
    bound: &'a BoundExpr,
    meter: Opaque<Meter>,
    tables: [OnceLock<SizedValue<'a>>; Table::COUNT - Table::NAMED.len()],
    roles: OnceLock<SizedValue<'a>>,
    scopes: OnceLock<SizedValue<'a>>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(
        context: Option<&'a PolicyContext<'a>>,
        saved: &'a [&'a Values],
        bound: &'a BoundExpr,
    ) -> Self {
        let meter = Opaque(Meter::new());
        let (roles, scopes) = (OnceLock::new(), OnceLock::new());
        Self { context, saved, bound, meter, tables: Default::default(), roles, scopes }
    }

    /// Whether the evaluation exceeded its step budget.
    pub(super) fn is_spent(&self) -> bool {
        self.meter.0.is_spent()
    }

    pub(super) fn variable<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        if let Some(value) = self.saved.iter().find_map(|values| values.get(name)) {
            let SizedValue { value, size } = values::from_json(value);
            self.meter.0.spend(size)?;
            return Some(CowVal::Owned(value));
        }
        let PolicyContext { request, host, path, identity, route, now } = *self.context?;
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
        let PolicyContext { request, identity, .. } = *self.context?;
        let selection = self.bound.selection(table);
        self.collection(self.tables.get(table as usize)?, || match table {
            Table::Headers => values::headers(&request.headers, selection),
            Table::Query => values::query(request, selection),
            Table::Claims => values::claims(identity.claims.as_deref(), selection),
            Table::Labels => values::pairs(identity.all_labels(), selection),
            _ => values::pairs(request.context.iter().copied(), selection),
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
