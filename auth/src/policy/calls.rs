//! Supported operators and functions, and their rewrites.

use cel::IdedExpr;
use cel::common::ast::{CallExpr, Expr, LiteralValue, operators as op};
use cel::common::types::CelBool;
use tollgate_core::re2;

use super::binding::{Binder, call, meter};
use super::cel_env::{ADD, CONTAINS_IP, MATCHES, Opaque, STRING};
use super::error::{ErrorKind, PolicyError, excerpt};
use super::named::has_wildcard;
use super::strings::{self, QUOTE, Signature};
use super::variables::Table;
use crate::trusted_proxy::parse_network;

/// Loops, which the parser knows.
pub(super) const MACROS: &[&str] = &["exists", "all", "exists_one", "filter"];
/// Supported methods.
pub(super) const METHODS: &[&str] =
    &["size", "contains", "startsWith", "endsWith", "matches", "containsIP"];
/// Supported global functions.
pub(super) const FUNCTIONS: &[&str] =
    &["has", "size", "matches", "int", "double", "string", "isIP", "ip", "cidr", "network"];

const OPERATORS: [&str; 19] = [
    op::CONDITIONAL,
    op::LOGICAL_AND,
    op::LOGICAL_OR,
    op::LOGICAL_NOT,
    op::SUBSTRACT,
    op::ADD,
    op::MULTIPLY,
    op::DIVIDE,
    op::MODULO,
    op::EQUALS,
    op::NOT_EQUALS,
    op::GREATER_EQUALS,
    op::LESS_EQUALS,
    op::GREATER,
    op::LESS,
    op::NEGATE,
    op::INDEX,
    op::IN,
    // Of macros alone.
    op::NOT_STRICTLY_FALSE,
];

/// Bytes of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 512 << 10;

impl Binder<'_> {
    /// A call of an operator or function.
    pub(super) fn call(&mut self, id: u64, mut expr: CallExpr) -> Result<Expr, PolicyError> {
        if let Some(signature) = string_function(&mut expr) {
            return self.string_call(id, signature, expr);
        }
        let name = expr.func_name.as_str();
        let is_supported = match expr.target {
            Some(_) => METHODS.contains(&name),
            None => FUNCTIONS.contains(&name) || OPERATORS.contains(&name),
        };
        if !is_supported {
            return Err(self.error(id, ErrorKind::Function(expr.func_name)));
        }
        match name {
            "matches" => return self.matches(id, expr),
            op::ADD => return self.add(id, expr.args),
            "containsIP" => return self.contains_ip(id, expr),
            "cidr" => return Err(self.error(id, ErrorKind::Network)),
            _ => {}
        }
        if matches!(name, op::INDEX | op::IN) && self.bind_lookup(&mut expr)? {
            self.note_members(&expr);
            return Ok(Expr::Call(expr));
        }
        if let Some(target) = &mut expr.target {
            self.node(target)?;
        }
        expr.args.iter_mut().try_for_each(|argument| self.node(argument))?;
        if matches!(expr.func_name.as_str(), op::EQUALS | op::NOT_EQUALS) {
            self.check_comparison(id, &expr.args)?;
        }
        self.note_members(&expr);
        if expr.func_name == op::LOGICAL_NOT {
            // Equivalent, and avoids the error that the CEL library builds for each `!`.
            expr.func_name = op::CONDITIONAL.to_owned();
            expr.args.extend([false, true].map(|value| {
                let value = LiteralValue::Boolean(CelBool::from(value));
                IdedExpr { id, expr: Expr::Literal(value) }
            }));
        }
        Ok(Expr::Call(expr))
    }

    /// Binds a table lookup by literal name, if this is one: `table['name']`, `'name' in table`.
    fn bind_lookup(&mut self, expr: &mut CallExpr) -> Result<bool, PolicyError> {
        let (table, name) = match expr.args.as_mut_slice() {
            [table, name] if expr.func_name == op::INDEX => (table, name),
            [name, table] => (table, name),
            _ => return Ok(false),
        };
        let is_body = Table::from_node(table) == Some(Table::Body);
        match string_literal(name) {
            Some(name) if is_body && expr.func_name == op::IN && has_wildcard(name) => {
                Err(self.error(table.id, ErrorKind::Wildcard(name.to_owned())))
            }
            Some(name) => self.entry(table, name),
            None => Ok(false),
        }
    }

    /// `left + right`. In a loop the parser puts it in, too: for `filter`, `exists_one` and `map`.
    fn add(&mut self, id: u64, mut args: Vec<IdedExpr>) -> Result<Expr, PolicyError> {
        if args.first().is_some_and(is_macro_var) {
            let is_filter = match args.get(1).map(|added| &added.expr) {
                Some(Expr::List(list)) => list
                    .elements
                    .iter()
                    .all(|added| matches!(&added.expr, Expr::Ident(name) if self.is_element(name))),
                _ => true,
            };
            return if is_filter {
                Ok(call(op::ADD, args))
            } else {
                Err(self.error(id, ErrorKind::Map))
            };
        }
        args.iter_mut().try_for_each(|argument| self.node(argument))?;
        args.insert(0, meter());
        Ok(call(ADD, args))
    }

    /// A call of the strings extension, which pays before it runs.
    fn string_call(
        &mut self,
        id: u64,
        Signature { name, takes }: Signature,
        expr: CallExpr,
    ) -> Result<Expr, PolicyError> {
        if !takes.contains(&expr.args.len()) {
            return Err(
                self.error(id, ErrorKind::Arguments { name, takes, found: expr.args.len() })
            );
        }
        self.string_functions.insert(name);
        let literal =
            IdedExpr { id, expr: Expr::Literal(LiteralValue::String(name.to_owned().into())) };
        let mut args = vec![meter(), literal];
        for mut operand in expr.target.map(|target| *target).into_iter().chain(expr.args) {
            self.node(&mut operand)?;
            args.push(operand);
        }
        Ok(call(STRING, args))
    }

    /// `text.matches('pattern')` or `matches(text, 'pattern')`: the pattern is compiled here, once.
    fn matches(&mut self, id: u64, expr: CallExpr) -> Result<Expr, PolicyError> {
        let mut args: Vec<_> = expr.target.map(|target| *target).into_iter().collect();
        args.extend(expr.args);
        let [searched, pattern] = args.as_mut_slice() else {
            return Err(self.error(id, ErrorKind::Function(expr.func_name)));
        };
        let Some(source) = string_literal(pattern) else {
            return Err(self.error(pattern.id, ErrorKind::Pattern));
        };
        let compiled = re2::compile(source, PATTERN_BYTES_MAX)
            .map_err(|cause| self.error(pattern.id, ErrorKind::Regex(excerpt(&cause))))?;
        self.texts.push(source.into());
        pattern.expr = Expr::Ident(format!("@{}", self.patterns.len()));
        self.patterns.push(Opaque(compiled));
        self.node(searched)?;
        Ok(call(MATCHES, args))
    }

    /// `cidr('network').containsIP(address)`, as in Kubernetes. A mistake in the network would
    /// otherwise show only in requests.
    fn contains_ip(&mut self, id: u64, expr: CallExpr) -> Result<Expr, PolicyError> {
        let mut args = match expr.target.map(|target| target.expr) {
            Some(Expr::Call(cidr)) if cidr.func_name == "cidr" && cidr.target.is_none() => {
                cidr.args
            }
            _ => Vec::new(),
        };
        let is_literal = |node| string_literal(node).and_then(parse_network).is_some();
        if !matches!(&*args, [network] if is_literal(network)) || expr.args.len() != 1 {
            return Err(self.error(id, ErrorKind::Network));
        }
        args.extend(expr.args);
        args.iter_mut().try_for_each(|argument| self.node(argument))?;
        Ok(call(CONTAINS_IP, args))
    }

    /// Refuses comparing a string with a header's value list: they are never equal, so `!=` would
    /// always allow.
    fn check_comparison(&self, id: u64, args: &[IdedExpr]) -> Result<(), PolicyError> {
        let [left, right] = args else { return Ok(()) };
        for (values, other) in [(left, right), (right, left)] {
            let Expr::Call(values) = &values.expr else { continue };
            let Some(IdedExpr { expr: Expr::Ident(table), .. }) = values.args.first() else {
                continue;
            };
            let table = Table::from_name(table).filter(|table| table.has_lists());
            if let Some(table) = table
                && values.func_name == op::INDEX
                && string_literal(other).is_some()
            {
                return Err(self.error(id, ErrorKind::Values(table.name())));
            }
        }
        Ok(())
    }
}

/// The function of the strings extension that is called, if any. The parser takes the namespace of
/// `strings.quote` for a target, which this removes.
fn string_function(expr: &mut CallExpr) -> Option<Signature> {
    let target = expr.target.as_ref()?;
    if expr.func_name == "quote" && matches!(&target.expr, Expr::Ident(name) if name == "strings") {
        expr.target = None;
        return Some(Signature { name: QUOTE, takes: 1..=1 });
    }
    strings::METHODS.into_iter().find(|it| it.name == expr.func_name)
}

/// Whether the node is a variable that a macro introduced.
fn is_macro_var(node: &IdedExpr) -> bool {
    matches!(&node.expr, Expr::Ident(name) if name.starts_with('@'))
}

/// The value of a string literal.
fn string_literal(node: &IdedExpr) -> Option<&str> {
    match &node.expr {
        Expr::Literal(LiteralValue::String(string_literal)) => Some(string_literal.inner()),
        _ => None,
    }
}
