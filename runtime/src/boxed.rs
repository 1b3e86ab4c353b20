//! Boxes large futures without copying them.

use std::pin::Pin;

/// [`Box::pin`] for hot paths. That builds a future on the stack and copies all of it, though a new
/// one holds only its arguments. Here the memory comes first, so only those are written.
#[inline]
pub fn pin_in_place<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    let memory = Box::new_uninit();
    Box::into_pin(Box::write(memory, make()))
}
