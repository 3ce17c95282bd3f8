//! `print!` and `println!` for the subcommands. Those of `std` panic at a closed pipe, as in
//! `flurm status | head -1`; with these, a command finishes its work and keeps its exit status.

use std::fmt::Arguments;
use std::io::{self, ErrorKind, Write};

macro_rules! print {
    ($($argument:tt)*) => { $crate::cli::stdout::write(format_args!($($argument)*)) };
}

macro_rules! println {
    ($($argument:tt)*) => { print!("{}\n", format_args!($($argument)*)) };
}

/// Writes and flushes `text`.
///
/// # Panics
/// Like `std`'s macros, if the output fails for another reason than a closed pipe.
pub(super) fn write(text: Arguments<'_>) {
    let mut out = io::stdout().lock();
    if let Err(error) = out.write_fmt(text).and_then(|()| out.flush()) {
        assert!(error.kind() == ErrorKind::BrokenPipe, "cannot write to standard output: {error}");
    }
}
