//! Standard output and error for all commands. A reader that exits early (`ottla topic list | head -n 1`)
//! causes neither an error nor a panic. The tools and the server use the `print!`, `println!` and
//! `eprintln!` defined here.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::fmt::Arguments;
use std::io::{self, IsTerminal as _, Write as _};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The text with U+FFFD in place of each control character other than line feed and tab. Clients choose group ids, client ids
/// and the like, and a terminal would obey the escape sequences in them.
#[must_use]
pub fn without_controls(text: &str) -> Cow<'_, str> {
    let is_control = |c: char| c.is_control() && c != '\n' && c != '\t';
    if text.contains(is_control) { text.replace(is_control, "\u{fffd}").into() } else { text.into() }
}

/// Like `std::print!`, but ignores a closed pipe.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::stdio::out(::std::format_args!($($text)*)) };
}

/// Like `std::println!`, but ignores a closed pipe.
#[macro_export]
macro_rules! println {
    () => { $crate::stdio::out(::std::format_args!("\n")) };
    ($($text:tt)*) => { $crate::stdio::out(::std::format_args!("{}\n", ::std::format_args!($($text)*))) };
}

/// Like `std::eprintln!`, but ignores write errors.
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::stdio::err(::std::format_args!("{}\n", ::std::format_args!($($text)*))) };
}

/// Writes to standard output. Any error other than a closed pipe, such as a full disk, exits with status 1,
/// because the output is incomplete.
pub fn out(text: Arguments<'_>) {
    let written = io::stdout().lock().write_fmt(text);
    if let Err(error) = written.and_then(|()| io::stdout().flush())
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        err(format_args!("cannot write to standard output: {error}\n"));
        std::process::exit(1);
    }
}

/// Writes to standard error.
pub fn err(text: Arguments<'_>) {
    let _ = io::stderr().lock().write_fmt(text);
}

/// Returns whether standard output still has a reader. It detects a closed pipe without writing, so that
/// commands that run until Ctrl-C can exit.
#[must_use]
pub fn is_read() -> bool {
    let stdout = io::stdout();
    let mut fds = [PollFd::new(&stdout, PollFlags::empty())];
    let no_wait = Timespec { tv_sec: 0, tv_nsec: 0 };
    match poll(&mut fds, Some(&no_wait)) {
        Ok(_) => !fds[0].revents().contains(PollFlags::ERR),
        Err(_) => true,
    }
}

/// A terminal colour. The discriminant is its ANSI code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    /// An error.
    Red = 31,
    /// Success.
    Green = 32,
    /// A warning.
    Yellow = 33,
}

/// Colours the text if standard output is a terminal that allows colours.
pub fn coloured(text: &str, colour: Colour) -> String {
    let no_color = std::env::var_os("NO_COLOR");
    let term = std::env::var_os("TERM");
    if shows_colours(io::stdout().is_terminal(), no_color.as_deref(), term.as_deref()) {
        format!("\x1b[{}m{text}\x1b[0m", colour as u8)
    } else {
        text.to_owned()
    }
}

/// Colours need a terminal that is not `dumb`, and an unset or empty `NO_COLOR` (no-color.org).
fn shows_colours(is_terminal: bool, no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    is_terminal && no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term != "dumb")
}

/// Clears the screen and moves the cursor home, if standard output is a terminal.
pub fn clear_screen() {
    if io::stdout().is_terminal() {
        print!("\x1b[H\x1b[2J");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_for_terminals_of_people_who_want_them() {
        let shows = |terminal, no_color: Option<&str>, term: Option<&str>| {
            shows_colours(terminal, no_color.map(OsStr::new), term.map(OsStr::new))
        };
        assert!(shows(true, None, Some("xterm")) && shows(true, Some(""), None));
        assert!(!shows(false, None, Some("xterm")), "a pipe or a file");
        assert!(!shows(true, Some("1"), Some("xterm")) && !shows(true, None, Some("dumb")));
    }
}
