//! Standard output and error as every command writes them. Whoever reads may go away before the end
//! (`ottla topic list | head -n 1`): that is no error, and never a panic. In this crate and in the server's `print!`,
//! `println!` and `eprintln!` are the ones from here.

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

/// As std's, but nobody need read it.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::stdio::out(::std::format_args!($($text)*)) };
}

/// As std's, but nobody need read it.
#[macro_export]
macro_rules! println {
    () => { $crate::stdio::out(::std::format_args!("\n")) };
    ($($text:tt)*) => { $crate::stdio::out(::std::format_args!("{}\n", ::std::format_args!($($text)*))) };
}

/// As std's, but nobody need read it.
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::stdio::err(::std::format_args!("{}\n", ::std::format_args!($($text)*))) };
}

/// Writes to standard output. What cannot be written there for another reason than a reader who left, such as a full
/// disk, ends the process with code 1: half an answer is none.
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

/// Whether somebody may still read standard output. A pipe tells when its reader has left, also while nothing is written:
/// what goes on until Ctrl-C ends then, too.
#[must_use]
pub fn is_read() -> bool {
    let stdout = io::stdout();
    let mut asked = [PollFd::new(&stdout, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    match poll(&mut asked, Some(&at_once)) {
        Ok(_) => !asked[0].revents().contains(PollFlags::ERR),
        Err(_) => true,
    }
}

/// How a word stands out on a terminal; the numbers are the terminal's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    /// Something is wrong.
    Red = 31,
    /// All is well.
    Green = 32,
    /// Worth a look.
    Yellow = 33,
}

/// The text in a colour, on a terminal alone.
pub fn coloured(text: &str, colour: Colour) -> String {
    let no_color = std::env::var_os("NO_COLOR");
    let term = std::env::var_os("TERM");
    if shows_colours(io::stdout().is_terminal(), no_color.as_deref(), term.as_deref()) {
        format!("\x1b[{}m{text}\x1b[0m", colour as u8)
    } else {
        text.to_owned()
    }
}

/// A terminal shows colours unless `NO_COLOR` has a value (no-color.org), or it cannot.
fn shows_colours(is_terminal: bool, no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    is_terminal && no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term != "dumb")
}

/// Draws a screen in place, where there is one: cleared, and from its first line on.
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
