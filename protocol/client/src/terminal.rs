//! Keeps texts of other clients from controlling the terminal that a tool prints to. What goes to a pipe or a
//! file is not changed.
//!
//! A control character is shown as `\u001b`, so that JSON stays valid, and a byte that is not UTF-8 as `\xff`.

use std::borrow::Cow;
use std::io::{self, IsTerminal, StderrLock, StdoutLock, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns to the first column and erases the line.
const ERASE_LINE: &[u8] = b"\r\x1b[2K";

static IS_STDOUT_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
static IS_PROGRESS_BAR_SHOWN: AtomicBool = AtomicBool::new(false);

/// A stream that escapes control characters except line breaks and tabs, if it is a terminal.
///
/// A character must not be split between two writes: its parts are escaped then.
pub struct TerminalEscapingWriter<W> {
    stream: W,
    is_terminal: bool,
}

/// Returns standard output. All that tools print there goes through it.
pub fn stdout() -> TerminalEscapingWriter<StdoutLock<'static>> {
    TerminalEscapingWriter {
        stream: io::stdout().lock(),
        is_terminal: *IS_STDOUT_TERMINAL,
    }
}

/// Returns standard error. Text replaces the line of a progress bar, which is then drawn below it.
pub fn stderr() -> TerminalEscapingWriter<StderrLock<'static>> {
    let mut stream = io::stderr().lock();
    if IS_PROGRESS_BAR_SHOWN.load(Ordering::Relaxed) {
        // The text that follows fails in the same way.
        let _ = stream.write_all(ERASE_LINE);
    }
    TerminalEscapingWriter {
        is_terminal: stream.is_terminal(),
        stream,
    }
}

/// Records whether the last line of standard error is a progress bar.
pub fn set_progress_bar_shown(is_shown: bool) {
    IS_PROGRESS_BAR_SHOWN.store(is_shown, Ordering::Relaxed);
}

/// Escapes a name or a value for a row of standard output. On a terminal its line breaks and tabs are escaped
/// too, since they would look like other rows and columns.
pub fn cell(text: &str) -> Cow<'_, str> {
    match *IS_STDOUT_TERMINAL {
        true => single_line(text),
        false => Cow::Borrowed(text),
    }
}

/// Escapes all control characters, wherever the text goes.
pub fn single_line(text: &str) -> Cow<'_, str> {
    escaped(text, controls_terminal)
}

impl<W: Write> Write for TerminalEscapingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.stream.write(bytes);
        }
        let is_escaped = |c| controls_terminal(c) && c != '\n' && c != '\t';
        for chunk in bytes.utf8_chunks() {
            let text = escaped(chunk.valid(), is_escaped);
            self.stream.write_all(text.as_bytes())?;
            for byte in chunk.invalid() {
                write!(self.stream, "\\x{byte:02x}")?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Control characters, and Unicode's separators of lines and controls of the direction of text.
fn controls_terminal(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, is_escaped: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        match is_escaped(c) {
            true => shown.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => shown.push(c),
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(bytes: &[u8], is_terminal: bool) -> Vec<u8> {
        let stream = Vec::new();
        let mut writer = TerminalEscapingWriter {
            stream,
            is_terminal,
        };
        writer.write_all(bytes).unwrap();
        writer.stream
    }

    #[test]
    fn only_a_terminal_gets_escapes() {
        let text = "ä\t\u{1b}[2J\r\u{7f}\u{9b}\u{202e}\n";
        let bytes = [text.as_bytes(), b"\x9b\xc2"].concat();
        let shown = "ä\t\\u001b[2J\\u000d\\u007f\\u009b\\u202e\n\\x9b\\xc2";
        assert_eq!(written(&bytes, true), shown.as_bytes());
        assert_eq!(written(&bytes, false), bytes);
    }

    #[test]
    fn no_two_bytes_control_a_terminal() {
        for pair in (0..=u16::MAX).map(u16::to_be_bytes) {
            let shown = String::from_utf8(written(&pair, true)).unwrap();
            let is_control = |c: char| c.is_control() && c != '\n' && c != '\t';
            assert!(!shown.contains(is_control), "{pair:?}");
        }
    }
}
