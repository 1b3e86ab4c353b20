//! Imports configuration and API keys from other software.

mod csv_file;
mod field;
pub(crate) mod jwt_authn;
mod keys;
mod kong;
mod kong_plugins;
pub(crate) mod missing;
mod restriction;
mod text_file;

pub(crate) use self::csv_file::csv_keys;
use self::field::Field;
pub(crate) use self::keys::{KeyEntry, KeyFile};
pub(crate) use self::kong::kong_keys;
pub(crate) use self::text_file::read_text;
