//! The global allocator of the binary.
//!
//! Every allocation runs code of the crate that declares it, and the binary's own crate is not
//! optimized.

/// Fewer cycles and less memory per call than the system's allocator: see docs/adr/dependencies.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
