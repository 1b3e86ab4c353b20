//! The entries of a request's context in which its body reaches a decision.
//!
//! Each entry is JSON: a list of what was found, or else `null` or the name of a [`BodyFault`]. The
//! body itself never travels from an edge to a node. A missing entry means that nobody read it.

/// Followed by a JSON pointer: the text of each occurrence of a member that a limit counts by.
pub const BODY_KEY: &str = "tollgate.body:";

/// Followed by a name: the text of each occurrence of a form's field.
pub const FORM_KEY: &str = "tollgate.form:";

/// Followed by a JSON pointer: the value of a member that expressions read, or each value if the
/// pointer has a `*`. A number with a fraction is a list with its text, which no second parser
/// rounds. A value that expressions cannot read is `{}`, and an element without the member `[]`.
pub const MEMBER_KEY: &str = "tollgate.member:";

/// The values of a form's `_method` fields.
pub const FORM_METHODS_KEY: &str = "tollgate.form_methods";

/// The body's bytes, its output cap or an empty text, its number of choices, and its model. A cap
/// that the upstream may ignore starts with `+`.
pub const REQUEST_SIZE_KEY: &str = "tollgate.request_size";

/// Present if the request has no body. It stands for every other entry, as an empty list.
pub const NO_BODY_KEY: &str = "tollgate.no_body";

/// Present if the edge will switch protocols, so that messages can follow instead of a body. The
/// decision does not get the hop-by-hop header that shows this.
pub const UPGRADE_KEY: &str = "tollgate.upgrade";

/// Bytes of one entry's values, which travel to a node in one small message.
pub const VALUE_BYTES_MAX: usize = 4 << 10;

crate::named_enum! {
    /// Why a body, or one of its members, is unreadable.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum BodyFault {
        /// The body exceeds its route's bound, or its proxy's.
        TooLarge = "too_large",
        /// The body has another media type or charset.
        MediaType = "media_type",
        /// The body is compressed, and an upstream may read it as it is.
        Encoding = "encoding",
        /// The method is `GET` or `HEAD`, so an upstream may ignore the body.
        Method = "method",
        /// The body is malformed or too complex.
        Syntax = "syntax",
        /// The body is a list or a single value where an object is expected.
        Batch = "batch",
        /// Parsers find different values.
        Ambiguous = "ambiguous",
    }
}
