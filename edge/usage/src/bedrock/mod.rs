//! Reads the answers of Amazon Bedrock's `Converse` and `InvokeModel`, and of their streams.

mod chunk;
mod fields;
mod frames;

pub(crate) use self::fields::{HEADERS, field};
pub(crate) use self::frames::FrameStream;
