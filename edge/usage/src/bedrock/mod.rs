//! Reads the binary streams of Amazon Bedrock's `Converse` and `InvokeModel`.

mod chunk;
mod frames;

pub(crate) use self::frames::FrameStream;
