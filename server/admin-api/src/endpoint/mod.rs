//! The parts of an operation's declaration, and the routing, parsing and encoding that follow from
//! them. The declarations themselves are in [`crate::op`].

mod body;
mod declare;
mod param;
mod request;
#[cfg(test)]
mod tests;

pub(crate) use self::body::Body;
pub(crate) use self::declare::operations;
pub(crate) use self::param::{AFTER, DRY_RUN, KEY, OPTIONAL_KEY, PAGE_SIZE, SCAN_SIZE, Value};
pub use self::param::{Kind, Param};
pub use self::request::{InvalidRequestError, Request};
use crate::role::Role;

/// A call of the admin API. Its fields are its parameters and its body.
pub trait Operation: Sized + Send + 'static {
    /// The body of a successful response.
    type Response: serde::Serialize + serde::de::DeserializeOwned;

    /// The declaration.
    const ENDPOINT: &'static Endpoint;

    /// Parses a path parameter, a query and a body.
    ///
    /// # Errors
    /// If one of them does not match the declaration.
    fn parse(param: &str, query: &str, body: &[u8]) -> Result<Self, InvalidRequestError>;

    /// Encodes the call.
    ///
    /// # Errors
    /// If JSON cannot express the body.
    fn to_request(&self) -> serde_json::Result<Request>;
}

/// Continues with the type of an operation that was chosen at run time.
pub trait Dispatch<O, R> {
    /// Runs for the operation `O`.
    fn dispatch(self) -> R;
}

/// The status of an error response, and its codes with their causes.
pub type ErrorDoc = (u16, &'static str);

/// Registers the schema of a body.
#[cfg(feature = "schema")]
pub type SchemaFn = fn(&mut schemars::SchemaGenerator) -> schemars::Schema;

/// The declaration of an operation.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    /// The operation's type. With a small first letter, it is the released OpenAPI operation ID.
    pub name: &'static str,
    /// The doc comment: a summary, and further paragraphs.
    pub doc: &'static str,
    /// The HTTP method.
    pub method: &'static str,
    /// The path. A segment in capitals is a parameter.
    pub path: &'static str,
    /// The minimum role, apart from `billing`.
    pub role: Role,
    /// The parameters of the path and the query.
    pub params: &'static [Param],
    /// The ways in which the operation differs from a plain one.
    pub options: &'static [EndpointOption],
    /// The schemas of the response and, if there is one, of the body.
    #[cfg(feature = "schema")]
    pub schemas: &'static [SchemaFn],
}

/// A property of some operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointOption {
    /// The role `billing` may call the operation too.
    Billing,
    /// The operation blocks on the disk, so it runs where it delays no other call.
    Blocking,
    /// The operation reads records, so the node first waits for all acknowledged changes.
    CatchUp,
    /// The operation has an error that other operations lack.
    Fails(ErrorDoc),
    /// The operation concerns only the process, so an agent serves it too.
    Local,
    /// The operation refuses a body, for this reason. Others without a body ignore one.
    NoBody(&'static str),
    /// The operation succeeds without a body, which is read as `{}`.
    OptionalBody,
    /// The operation returns pages, whose rows are in this field.
    Paged(&'static str),
    /// The operation has the errors of the store of records.
    Records,
    /// This method of `tollgate.v1.Admin` performs the operation, or a part of it.
    Rpc(&'static str),
    /// The response has a secret, and must not be cached.
    Secret,
}

impl Endpoint {
    /// Whether this endpoint declares the operation `O`.
    pub fn is<O: Operation>(&self) -> bool {
        self.name == O::ENDPOINT.name
    }

    /// Whether the operation has this option.
    pub fn has(&self, option: EndpointOption) -> bool {
        self.options.contains(&option)
    }

    /// The methods of `tollgate.v1.Admin` that perform the operation.
    pub fn rpcs(&self) -> impl Iterator<Item = &'static str> {
        self.options.iter().filter_map(|option| match option {
            EndpointOption::Rpc(method) => Some(*method),
            _ => None,
        })
    }

    /// The path with this text as its parameter, if it has one.
    pub fn path_with(&self, param: &str) -> String {
        match self.split_at_param() {
            Some((before, after)) => format!("{before}{param}{after}"),
            None => self.path.to_owned(),
        }
    }

    /// Extracts the path parameter.
    pub fn match_param<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (before, after) = self.split_at_param()?;
        path.strip_prefix(before)?.strip_suffix(after).filter(|param| !param.contains('/'))
    }

    fn split_at_param(&self) -> Option<(&'static str, &'static str)> {
        let start = self.path.find(|c: char| c.is_ascii_uppercase())?;
        let (before, rest) = self.path.split_at(start);
        Some((before, rest.trim_start_matches(|c: char| c.is_ascii_uppercase())))
    }
}
