//! The JSON Schema of `tollgate.yaml`, from which editors complete keys and show what they mean.
//!
//! It validates each key in isolation. Only `tollgate check` checks constraints between keys. A test
//! derives it from `raw/`, so the binary holds only the text.

/// The schema as pretty JSON that ends in a line break.
pub const SCHEMA: &str = include_str!("../../../../docs/reference/tollgate.schema.json");

#[cfg(test)]
mod tests;

#[cfg(test)]
mod reference_tests;
