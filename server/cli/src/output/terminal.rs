//! Terminal detection and width.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;

/// Whether standard output is a terminal.
pub(crate) fn is_stdout_tty() -> bool {
    io::stdout().is_terminal()
}

/// Whether a prompt is possible: it goes to standard error, and the reply comes from standard
/// input.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Whether the terminal can redraw in place.
pub(crate) fn can_redraw() -> bool {
    is_stdout_tty() && std::env::var_os("TERM").is_none_or(|terminal| terminal != "dumb")
}

/// The terminal's width; `None` if it is unknown or there is no terminal.
pub(super) fn width(output: &(impl IsTerminal + AsFd)) -> Option<usize> {
    if !output.is_terminal() {
        return None;
    }
    let size = rustix::termios::tcgetwinsize(output).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}
