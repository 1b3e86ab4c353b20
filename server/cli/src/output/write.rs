//! Writing results and words about them. A reader that has seen enough is no failure, a full disk is
//! one, and neither ends the process with a panic as `print!` does.

use std::io::{self, IsTerminal as _, Write};

use super::colour::When;
use super::fold::{COLUMNS, folded};
use super::terminal;
use crate::exit::Cause;
use crate::failure::{Failure, next};

/// Writes a result to standard output.
///
/// # Errors
/// If it cannot be written though somebody still reads.
pub fn result(text: &str) -> Result<(), Failure> {
    write(&mut io::stdout().lock(), text)
}

/// Writes words about a result, as a line of standard error. Where that is not possible, there is
/// nobody to tell.
pub fn words(text: &str) {
    let mut to = io::stderr().lock();
    drop(match terminal::width(&to) {
        Some(width) => writeln!(to, "{}", folded(text, width)),
        None => writeln!(to, "{text}"),
    });
}

/// Writes what `clap` says: what is wrong with a call to standard error, or help to standard output. That is for
/// people wherever it goes, so a pager gets it folded, too.
pub(crate) fn clap_says(error: &clap::Error) {
    let is_wrong = error.use_stderr();
    let is_terminal = if is_wrong { io::stderr().is_terminal() } else { terminal::reads() };
    let (said, look_up) = (error.render(), |name: &str| std::env::var_os(name));
    let paints = When::Auto.paints(look_up, is_terminal);
    let text = if paints { said.ansi().to_string() } else { said.to_string() };
    if is_wrong {
        // The next line says it for the very command.
        let text = text.split("\nFor more information").next().unwrap_or_default();
        words(text.trim_end());
    } else {
        let width = terminal::width(&io::stdout()).unwrap_or(COLUMNS);
        // Nobody can be told who does not read.
        drop(result(&folded(&text, width)));
    }
}

fn write(to: &mut impl Write, text: &str) -> Result<(), Failure> {
    match to.write_all(text.as_bytes()).and_then(|()| to.flush()) {
        Ok(()) => Ok(()),
        // `| head` has seen enough.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => {
            let what = format!("cannot write the answer: {error}");
            Err(Failure::new(Cause::Other, what, next::STATUS))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;

    use super::*;

    #[test]
    fn a_full_device_is_a_failure_and_a_reader_that_left_is_none() {
        let mut full = OpenOptions::new().write(true).open("/dev/full").unwrap();
        let failure = write(&mut full, "text").unwrap_err();
        assert!(failure.what().starts_with("cannot write the answer: "), "{failure}");
        let (reader, mut writer) = io::pipe().unwrap();
        drop(reader);
        write(&mut writer, "text").unwrap();
    }
}
