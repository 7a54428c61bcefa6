//! Standard output and standard error, whose reader may have gone, as behind `| head`.
//!
//! A command then still does its work, and its exit code gives the outcome. Only a command whose job is to print ends early.

use std::io::{self, Write};

/// Hides the standard library's macro in this crate, because that one panics in a closed pipe.
macro_rules! eprintln {
    ($($argument:tt)*) => {
        $crate::pipes::tell(format_args!($($argument)*))
    };
}

/// Standard output. Output is dropped once the reader has closed the pipe.
pub(crate) struct Stdout;

pub(crate) fn tell(line: std::fmt::Arguments<'_>) {
    // There is no other place to report this failure.
    writeln!(io::stderr(), "{line}").ok();
}

pub(crate) fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().write(bytes).or_else(|error| unless_closed(error, bytes.len()))
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush().or_else(|error| unless_closed(error, ()))
    }
}

fn unless_closed<T>(error: io::Error, instead: T) -> io::Result<T> {
    if is_closed(&error) { Ok(instead) } else { Err(error) }
}
