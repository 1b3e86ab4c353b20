//! Binds names to request variables and bounds the tree's size and cost.
//!
//! The tree is rewritten on the way, so that a request pays only for what an expression needs:
//! `request.method` becomes one name, `claims.sub` one look into a map that has no claim but `sub`,
//! and a loop pays its steps before it begins.

use std::collections::BTreeSet;
use std::mem;

use cel::IdedExpr;
use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, SelectExpr, SourceInfo, operators,
};
use cel::common::types::CelInt;
use regex::Regex;

use super::cel_env::{OVER, Opaque};
use super::error::{ErrorKind, PolicyError};
use super::expression::Inputs;
use super::named::Member;
use super::parsing::ParsedExpr;
use super::variables::{RESPONSE_ROOTS, ROOTS, Table};

/// Names, values and operators of an expression.
pub(super) const NODES_MAX: usize = 1_000;

/// Maximum nesting. Evaluation recurses; a test runs the deepest on a small stack.
pub(super) const DEPTH_MAX: usize = 32;

/// Maximum loop nesting.
pub(super) const LOOPS_MAX: usize = 2;

/// Names in a pointer, as many as the reader of bodies follows.
pub(super) const POINTER_STEPS_MAX: usize = 16;

/// An expression with all names bound.
pub(super) struct BoundExpr {
    tree: IdedExpr,
    patterns: Vec<Opaque<Regex>>,
    selection: [Selection; Table::COUNT],
    pub(super) inputs: Inputs,
    /// The variables that it reads.
    pub(super) variables: BTreeSet<String>,
    /// The expression's string literals and patterns.
    pub(super) texts: Vec<Box<str>>,
    /// The functions of the strings extension that it calls.
    pub(super) string_functions: BTreeSet<&'static str>,
    /// The members of the request's body that it names.
    pub(super) members: Vec<Member>,
    /// Whether it names any of those, or a cookie.
    pub(super) has_named: bool,
}

/// Which entries of a table an expression can see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    /// Only the entries with these names.
    Named(Vec<Box<str>>),
    /// All: it iterates over them or uses a computed name.
    All,
}

impl Selection {
    pub(super) fn has(&self, name: &str) -> bool {
        match self {
            Self::Named(names) => names.iter().any(|one| **one == *name),
            Self::All => true,
        }
    }

    /// The names that appear in the expression.
    pub(super) fn names(&self) -> &[Box<str>] {
        match self {
            Self::Named(names) => names,
            Self::All => &[],
        }
    }
}

impl BoundExpr {
    /// Binds a tree.
    pub(super) fn bind(parsed: ParsedExpr) -> Result<Self, PolicyError> {
        let ParsedExpr { mut tree, source } = parsed;
        let mut binder = Binder::new(&source);
        binder.node(&mut tree)?;
        let Binder { patterns, selection, variables, texts, string_functions, members, .. } =
            binder;
        let mut inputs = Inputs::default();
        variables.iter().for_each(|variable| inputs.add(variable));
        let has_named = inputs.has_body || variables.contains(Table::Cookies.name());
        Ok(Self {
            tree,
            patterns,
            selection,
            inputs,
            variables,
            texts,
            string_functions,
            members,
            has_named,
        })
    }

    pub(super) fn expression(&self) -> &IdedExpr {
        &self.tree
    }

    pub(super) fn pattern(&self, index: usize) -> Option<&Opaque<Regex>> {
        self.patterns.get(index)
    }

    pub(super) fn selection(&self, table: Table) -> &Selection {
        &self.selection[table as usize]
    }
}

/// Goes through a tree once.
pub(super) struct Binder<'s> {
    source: &'s SourceInfo,
    pub(super) patterns: Vec<Opaque<Regex>>,
    pub(super) texts: Vec<Box<str>>,
    pub(super) string_functions: BTreeSet<&'static str>,
    pub(super) members: Vec<Member>,
    selection: [Selection; Table::COUNT],
    variables: BTreeSet<String>,
    /// The variables of the loops around the node, the innermost last.
    loops: Vec<String>,
    nodes: usize,
    depth: usize,
}

impl<'s> Binder<'s> {
    fn new(source: &'s SourceInfo) -> Self {
        let selection = [const { Selection::Named(Vec::new()) }; Table::COUNT];
        Self {
            source,
            patterns: Vec::new(),
            texts: Vec::new(),
            string_functions: BTreeSet::new(),
            members: Vec::new(),
            selection,
            variables: BTreeSet::new(),
            loops: Vec::new(),
            nodes: 0,
            depth: 0,
        }
    }

    pub(super) fn error(&self, id: u64, error: ErrorKind) -> PolicyError {
        PolicyError::at_node(self.source, id, error)
    }

    /// Binds a node and what is below it.
    pub(super) fn node(&mut self, node: &mut IdedExpr) -> Result<(), PolicyError> {
        self.nodes += 1;
        if self.nodes > NODES_MAX {
            return Err(self.error(node.id, ErrorKind::TooLarge));
        }
        if self.depth == DEPTH_MAX {
            return Err(self.error(node.id, ErrorKind::TooDeep));
        }
        self.depth += 1;
        node.expr = match mem::take(&mut node.expr) {
            Expr::Literal(LiteralValue::String(text)) => {
                self.texts.push(text.inner().into());
                Expr::Literal(LiteralValue::String(text))
            }
            literal @ Expr::Literal(_) => literal,
            Expr::Ident(name) => self.name(node.id, name)?,
            Expr::Select(select) => self.select(node.id, select)?,
            Expr::Call(call) => self.call(node.id, call)?,
            Expr::Comprehension(each) => self.comprehension(node.id, each)?,
            Expr::List(mut list) => {
                list.elements.iter_mut().try_for_each(|element| self.node(element))?;
                Expr::List(list)
            }
            Expr::Map(mut map) => {
                for entry in &mut map.entries {
                    let EntryExpr::MapEntry(entry) = &mut entry.expr else { continue };
                    self.node(&mut entry.key)?;
                    self.node(&mut entry.value)?;
                }
                Expr::Map(map)
            }
            Expr::Struct(_) | Expr::Unspecified => {
                return Err(self.error(node.id, ErrorKind::Struct));
            }
        };
        self.depth -= 1;
        Ok(())
    }

    /// Binds a bare identifier.
    fn name(&mut self, id: u64, name: String) -> Result<Expr, PolicyError> {
        // What macros put in begins with `@`.
        if self.loops.contains(&name) || name.starts_with('@') {
            return Ok(Expr::Ident(name));
        }
        match ROOTS.iter().find(|(root, _)| *root == name) {
            Some((_, [])) => {
                self.variables.insert(name.clone());
                if let Some(table) = Table::from_name(&name) {
                    self.selection[table as usize] = Selection::All;
                }
                Ok(Expr::Ident(name))
            }
            Some((_, fields)) => Err(self.error(id, ErrorKind::Root(name, fields))),
            None => Err(self.error(id, ErrorKind::Name(name))),
        }
    }

    /// `operand.field`, or whether there is one: `has(operand.field)`.
    fn select(&mut self, id: u64, select: SelectExpr) -> Result<Expr, PolicyError> {
        let SelectExpr { mut operand, field, test } = select;
        if !self.entry(&mut operand, &field)? {
            if let Some(variable) = self.variable(id, &operand, &field)? {
                self.variables.insert(variable.clone());
                return match Table::from_name(&variable) {
                    Some(table @ (Table::Body | Table::Cookies)) => {
                        Err(self.error(id, ErrorKind::Unnamed(table.name())))
                    }
                    _ if test => Ok(Expr::Ident(variable + "?")),
                    Some(table) if Table::OF_RESPONSE.contains(&table) => {
                        Err(self.error(id, ErrorKind::Unnamed(table.name())))
                    }
                    Some(table) => {
                        self.selection[table as usize] = Selection::All;
                        Ok(Expr::Ident(variable))
                    }
                    None => Ok(Expr::Ident(variable)),
                };
            }
            self.node(&mut operand)?;
        }
        if test {
            return Ok(Expr::Select(SelectExpr { operand, field, test }));
        }
        // Indexing is equivalent for a map and skips CEL's qualified-name lookup.
        let field = IdedExpr { id, expr: Expr::Literal(LiteralValue::String(field.into())) };
        Ok(call(operators::INDEX, vec![*operand, field]))
    }

    /// The variable for a field of a root.
    fn variable(
        &self,
        id: u64,
        operand: &IdedExpr,
        field: &str,
    ) -> Result<Option<String>, PolicyError> {
        let Expr::Ident(root) = &operand.expr else { return Ok(None) };
        match ROOTS.iter().find(|(name, fields)| name == root && !fields.is_empty()) {
            _ if self.loops.contains(root) => Ok(None),
            Some((_, fields)) if fields.contains(&field) => Ok(Some(format!("{root}.{field}"))),
            Some((_, fields)) => {
                let (root, field) = (root.clone(), field.to_owned());
                Err(self.error(id, ErrorKind::Field { root, field, fields }))
            }
            None => Ok(None),
        }
    }

    /// Whether `node` is a table; then its entry `name` is selected, and the node is bound.
    pub(super) fn entry(&mut self, node: &mut IdedExpr, name: &str) -> Result<bool, PolicyError> {
        let is_shadowed =
            |table: &Table| self.loops.iter().any(|it| table.name().split('.').next() == Some(it));
        let Some(table) = Table::from_node(node).filter(|it| !is_shadowed(it)) else {
            return Ok(false);
        };
        if matches!(table, Table::Body | Table::ResponseBody) && !name.starts_with('/') {
            return Err(self.error(node.id, ErrorKind::Pointer(table.name(), name.to_owned())));
        }
        if table == Table::Body {
            let steps = name.split('/').skip(1);
            if steps.clone().any(str::is_empty) || steps.count() > POINTER_STEPS_MAX {
                return Err(self.error(node.id, ErrorKind::Member));
            }
            self.member(name);
        }
        if table.has_headers() && name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(self.error(node.id, ErrorKind::UpperCase(name.to_owned())));
        }
        if let Selection::Named(names) = &mut self.selection[table as usize]
            && !names.iter().any(|one| **one == *name)
        {
            names.push(name.into());
        }
        self.variables.insert(table.name().to_owned());
        node.expr = Expr::Ident(table.name().to_owned());
        Ok(true)
    }

    /// A loop.
    fn comprehension(
        &mut self,
        id: u64,
        mut comprehension: Box<ComprehensionExpr>,
    ) -> Result<Expr, PolicyError> {
        // Released policies may name a loop's variable like a root of the response.
        if ROOTS
            .iter()
            .any(|(root, _)| *root == comprehension.iter_var && !RESPONSE_ROOTS.contains(root))
        {
            return Err(self.error(id, ErrorKind::Shadows(comprehension.iter_var)));
        }
        if self.loops.len() == LOOPS_MAX {
            return Err(self.error(id, ErrorKind::Loops));
        }
        self.node(&mut comprehension.iter_range)?;
        let before = self.nodes;
        self.loops.push(comprehension.iter_var.clone());
        // The other parts are a value or a name that the macro put in.
        self.node(&mut comprehension.loop_cond)?;
        self.node(&mut comprehension.loop_step)?;
        self.loops.pop();
        let steps = i64::try_from(self.nodes - before).unwrap_or(i64::MAX);
        let steps = Expr::Literal(LiteralValue::Int(CelInt::from(steps)));
        let list = mem::take(&mut comprehension.iter_range);
        comprehension.iter_range.expr =
            call(OVER, vec![meter(), list, IdedExpr { id, expr: steps }]);
        Ok(Expr::Comprehension(comprehension))
    }

    /// Whether `name` is the variable of the innermost loop.
    pub(super) fn is_element(&self, name: &str) -> bool {
        self.loops.last().is_some_and(|element| element == name)
    }
}

/// A call of a function by its name.
pub(super) fn call(function: &str, args: Vec<IdedExpr>) -> Expr {
    Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args })
}

/// The cost meter that our functions charge.
pub(super) fn meter() -> IdedExpr {
    IdedExpr { id: 0, expr: Expr::Ident("@meter".to_owned()) }
}
