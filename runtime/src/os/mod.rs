//! The facilities that only Linux has, and their substitutes on macOS.
//!
//! `linux.rs` and `portable.rs` have the same interface, and no other module of the product asks
//! for the system. The substitutes use only portable calls, so their tests also run on Linux.

#[cfg(target_os = "linux")]
mod inotify;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
pub mod portable;
#[cfg(any(test, not(target_os = "linux")))]
mod scanner;

#[cfg(target_os = "linux")]
pub use self::linux::*;
#[cfg(not(target_os = "linux"))]
pub use self::portable::*;

/// Selects the entries of watched directories that matter, by their absolute paths.
pub type Filter = Box<dyn Fn(&std::path::Path) -> bool + Send>;
