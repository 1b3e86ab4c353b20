//! `request.body` and `request.cookies`, of which an expression reads only the entries it names.
//!
//! They are read before the expression runs. CEL ignores an error beside `true ||`, and `in` has
//! none, so an entry that upstreams may read differently must fail the whole evaluation.

use cel::IdedExpr;
use cel::common::ast::{CallExpr, Expr, LiteralValue, operators as op};
use serde_json::Value;
use tollgate_core::request_body::MEMBER_KEY;

use super::Policy;
use super::binding::Binder;
use super::variables::{Table, Values};
use crate::body::{self, BodyError};
use crate::{AuthRequest, Denial, cookies, reasons};

/// A member of the body, as one expression uses it.
#[derive(Debug)]
pub(super) struct Member {
    /// The key of the member's entry in the request's context.
    key: Box<str>,
    /// Whether its value is read, and not only its presence.
    is_read: bool,
    /// The types of the literals that it is compared with.
    types: Vec<&'static str>,
}

impl Policy {
    /// The context keys of the members of the body that the expression reads.
    pub fn body_keys(&self) -> impl Iterator<Item = &str> {
        self.bound.members.iter().map(|member| &*member.key)
    }

    /// Refuses a request in which a member or cookie that the expression names is unreadable.
    #[inline]
    pub(crate) fn check_request(&self, request: &AuthRequest<'_>) -> Result<(), Box<Denial>> {
        if self.bound.has_named { self.read_named(request).map(drop) } else { Ok(()) }
    }

    /// The values of both variables, if the expression reads them.
    #[inline(never)]
    pub(super) fn read_named(&self, request: &AuthRequest<'_>) -> Result<Values, Box<Denial>> {
        let (mut members, mut found) = (Values::new(), Values::new());
        for member in &self.bound.members {
            members.extend(member.read(request)?.map(|it| (member.pointer().to_owned(), it)));
        }
        for name in self.bound.selection(Table::Cookies).names() {
            let value = cookies::unambiguous(&request.headers, name).ok_or_else(|| {
                let message = format!("send the cookie `{name}` once, without needless escapes");
                Denial::with_message(reasons::AMBIGUOUS_VALUE, &message)
            })?;
            found.extend(value.map(|text| (name.to_string(), text.into())));
        }
        let all = [(Table::Body, members), (Table::Cookies, found)].into_iter();
        let all = all.filter(|(table, _)| self.reads(table.name()));
        Ok(all.map(|(table, values)| (table.name().to_owned(), values.into())).collect())
    }
}

impl Member {
    fn pointer(&self) -> &str {
        &self.key[MEMBER_KEY.len()..]
    }

    fn read(&self, request: &AuthRequest<'_>) -> Result<Option<Value>, Box<Denial>> {
        let place = || format!("`{}` in the JSON body", self.pointer());
        let refuse = |error: BodyError| Box::new(error.to_denial(&place()));
        let mut values: Vec<Value> = body::entry(request, &self.key).map_err(refuse)?;
        if !self.is_read {
            // A cost from the response saves its values, which may be long or secret.
            return Ok(values.pop().map(|_| Value::Null));
        }
        for value in &mut values {
            if value.as_array().is_some_and(Vec::is_empty) {
                *value = Value::Null;
            }
            if let Some(fraction) = value.get(0).and_then(|it| it.as_str()?.parse::<f64>().ok()) {
                *value = fraction.into();
            }
            let found = match value {
                Value::Null => continue,
                Value::Bool(_) => "boolean",
                Value::Number(_) => "number",
                Value::String(_) => "string",
                Value::Array(_) | Value::Object(_) => return Err(refuse(BodyError::Value)),
            };
            // To CEL `"true"` is not `true`, but many upstreams convert it.
            if let Some(expected) = self.types.first().filter(|_| !self.types.contains(&found)) {
                let message = format!("{} must be a {expected}, found a {found}", place());
                return Err(Denial::with_message(reasons::INVALID_VALUE, &message).into());
            }
        }
        Ok(if has_wildcard(self.pointer()) { Some(values.into()) } else { values.pop() })
    }
}

impl Binder<'_> {
    /// The member at this pointer, which is added if it is new.
    pub(super) fn member(&mut self, pointer: &str) -> &mut Member {
        let known = self.members.iter().position(|it| it.pointer() == pointer);
        let at = known.unwrap_or(self.members.len());
        if known.is_none() {
            let key = format!("{MEMBER_KEY}{pointer}").into();
            self.members.push(Member { key, is_read: false, types: Vec::new() });
        }
        &mut self.members[at]
    }

    /// Notes how a bound call uses members of the body.
    pub(super) fn note_members(&mut self, call: &CallExpr) {
        if let Some(pointer) = indexed_pointer(call) {
            self.member(pointer).is_read = true;
        }
        let ([left, right], op::EQUALS | op::NOT_EQUALS | op::IN) = (&*call.args, &*call.func_name)
        else {
            return;
        };
        for (one, other) in [(left, right), (right, left)] {
            let Expr::Call(index) = &one.expr else { continue };
            let Some(pointer) = indexed_pointer(index) else { continue };
            let literals = match &other.expr {
                Expr::List(list) => &list.elements,
                _ => std::slice::from_ref(other),
            };
            self.member(pointer).types.extend(literals.iter().filter_map(literal_type));
        }
    }
}

pub(super) fn has_wildcard(pointer: &str) -> bool {
    pointer.split('/').any(|token| token == "*")
}

/// The pointer of a bound `request.body['/pointer']`.
fn indexed_pointer(call: &CallExpr) -> Option<&str> {
    let [table, pointer] = &*call.args else { return None };
    match (&table.expr, &pointer.expr) {
        (Expr::Ident(table), Expr::Literal(LiteralValue::String(pointer)))
            if call.func_name == op::INDEX && table == Table::Body.name() =>
        {
            Some(pointer.inner())
        }
        _ => None,
    }
}

fn literal_type(node: &IdedExpr) -> Option<&'static str> {
    match &node.expr {
        Expr::Literal(LiteralValue::String(_)) => Some("string"),
        Expr::Literal(LiteralValue::Boolean(_)) => Some("boolean"),
        Expr::Literal(LiteralValue::Int(_) | LiteralValue::UInt(_) | LiteralValue::Double(_)) => {
            Some("number")
        }
        _ => None,
    }
}

#[cfg(test)]
#[path = "named_tests.rs"]
mod tests;
