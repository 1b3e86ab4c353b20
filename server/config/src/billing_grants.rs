//! What callers with the admin role `billing` may put into API keys.

/// The roles, scopes and users that `billing` may hand out. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct BillingGrants {
    /// Roles of keys.
    pub roles: Vec<NamePattern>,
    /// Scopes of keys.
    pub scopes: Vec<NamePattern>,
    /// Users for whom keys act.
    pub users: Vec<NamePattern>,
    /// The prefixes of other providers' clients, for which `billing` makes no keys.
    pub foreign_clients: Vec<Box<str>>,
}

/// One name, or all names with the same start.
#[derive(Clone, Debug)]
pub enum NamePattern {
    /// This name.
    Exact(Box<str>),
    /// The names that start with this text.
    Prefix(Box<str>),
}

impl NamePattern {
    /// Reads a name that may end in `*`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('*') {
            None if !text.is_empty() => Some(Self::Exact(text.into())),
            Some((start, "")) => Some(Self::Prefix(start.into())),
            _ => None,
        }
    }

    /// Whether it stands for this name.
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Exact(own) => **own == *name,
            Self::Prefix(start) => name.starts_with(&**start),
        }
    }
}
