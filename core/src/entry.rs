//! A descriptor entry, the unit that keys are hashed from and rules are matched against.

/// One `key = value` pair of a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry<'a> {
    /// The pair's key.
    pub key: &'a str,
    /// The pair's value; may be empty.
    pub value: &'a str,
}
