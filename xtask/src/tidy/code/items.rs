//! The part of the index that needs the syntax tree: parameters, modules and attribute scopes.

use std::ops::RangeInclusive;

use syn::ext::IdentExt as _;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Expr, ExprLit, FnArg, ImplItem, Lit, Pat};

use super::{Code, Located, Module, tokens};

pub(super) fn index(file: &syn::File, code: &mut Code) {
    Indexer { code, scope: file, modules: Vec::new() }.visit_file(file);
}

struct Indexer<'a> {
    code: &'a mut Code,
    /// The innermost node that can carry attributes.
    scope: &'a dyn Spanned,
    /// The enclosing inline modules.
    modules: Vec<String>,
}

impl Indexer<'_> {
    fn scope_lines(&self) -> RangeInclusive<usize> {
        let span = self.scope.span();
        span.start().line..=span.end().line
    }

    fn add_tuple_parameters(&mut self, signature: &syn::Signature) {
        for input in &signature.inputs {
            if let FnArg::Typed(parameter) = input
                && is_tuple(&parameter.pat)
            {
                self.code.tuple_parameters.push(Located::new(&signature.ident, parameter.span()));
            }
        }
    }
}

/// Defines visitor methods that make their node the scope of the attributes on it.
macro_rules! scopes {
    ($($method:ident: $node:ident,)*) => {$(
        fn $method(&mut self, node: &'a syn::$node) {
            let outer = std::mem::replace(&mut self.scope, node);
            visit::$method(self, node);
            self.scope = outer;
        }
    )*};
}

impl<'a> Visit<'a> for Indexer<'a> {
    scopes! {
        visit_item: Item,
        visit_impl_item: ImplItem,
        visit_trait_item: TraitItem,
        visit_variant: Variant,
        visit_field: Field,
        visit_field_value: FieldValue,
        visit_field_pat: FieldPat,
        visit_fn_arg: FnArg,
        visit_stmt: Stmt,
        visit_expr: Expr,
        visit_arm: Arm,
    }

    fn visit_attribute(&mut self, attribute: &'a syn::Attribute) {
        if is_test_only(attribute) {
            self.code.test_lines.push(self.scope_lines());
        }
    }

    fn visit_item_fn(&mut self, function: &'a syn::ItemFn) {
        self.add_tuple_parameters(&function.sig);
        visit::visit_item_fn(self, function);
    }

    fn visit_item_impl(&mut self, block: &'a syn::ItemImpl) {
        for item in &block.items {
            if let ImplItem::Fn(function) = item
                && block.trait_.is_none()
            {
                self.add_tuple_parameters(&function.sig);
            }
        }
        visit::visit_item_impl(self, block);
    }

    fn visit_trait_item_fn(&mut self, function: &'a syn::TraitItemFn) {
        self.add_tuple_parameters(&function.sig);
        visit::visit_trait_item_fn(self, function);
    }

    fn visit_item_mod(&mut self, module: &'a syn::ItemMod) {
        let name = module.ident.unraw().to_string();
        if module.content.is_none() {
            self.code.modules.push(Module {
                name: name.clone(),
                line: module.ident.span().start().line,
                parents: self.modules.clone(),
                path: module.attrs.iter().find_map(path_attribute),
            });
        }
        self.modules.push(name);
        visit::visit_item_mod(self, module);
        self.modules.pop();
    }

    fn visit_macro(&mut self, call: &'a syn::Macro) {
        if let Ok(items) = call.parse_body::<syn::File>() {
            let modules = self.modules.clone();
            Indexer { code: self.code, scope: &items, modules }.visit_file(&items);
        }
    }
}

fn is_tuple(pattern: &Pat) -> bool {
    match pattern {
        Pat::Tuple(tuple) => !tuple.elems.is_empty(),
        Pat::Reference(reference) => is_tuple(&reference.pat),
        Pat::Ident(binding) => binding.subpat.as_ref().is_some_and(|(_, inner)| is_tuple(inner)),
        _ => false,
    }
}

/// Matches `cfg(test)` and `cfg(all(test, …))`, but not `cfg(not(test))` or `cfg(any(test, …))`.
fn is_test_only(attribute: &syn::Attribute) -> bool {
    let syn::Meta::List(list) = &attribute.meta else { return false };
    let cfg = list.path.is_ident("cfg").then(|| tokens::compact(list.tokens.clone()));
    cfg.is_some_and(|cfg| cfg == "test" || cfg.starts_with("all(test,"))
}

fn path_attribute(attribute: &syn::Attribute) -> Option<String> {
    let syn::Meta::NameValue(pair) = &attribute.meta else { return None };
    let Expr::Lit(ExprLit { lit: Lit::Str(path), .. }) = &pair.value else { return None };
    pair.path.is_ident("path").then(|| path.value())
}
