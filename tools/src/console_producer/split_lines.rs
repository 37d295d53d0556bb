//! Splits input into lines that end with LF, CR, CRLF or the end of the input, as Java's
//! BufferedReader does.

use std::io::{self, BufRead, ErrorKind};

/// Reads lines from an input.
pub struct ConsoleProducerLineSplitter<R> {
    input: R,
    /// Whether the last line ended with CR, so that a following LF is skipped. Waiting for the LF
    /// at once would block on a terminal that sends only CR.
    skips_line_feed: bool,
}

impl<R: BufRead> ConsoleProducerLineSplitter<R> {
    pub fn new(input: R) -> ConsoleProducerLineSplitter<R> {
        ConsoleProducerLineSplitter {
            input,
            skips_line_feed: false,
        }
    }

    /// Returns the next line without its line ending.
    pub fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        loop {
            let bytes = match self.input.fill_buf() {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read?,
            };
            let Some(first) = bytes.first() else {
                return Ok((!line.is_empty()).then_some(line));
            };
            if std::mem::take(&mut self.skips_line_feed) && *first == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            line.extend_from_slice(&bytes[..end.unwrap_or(bytes.len())]);
            self.skips_line_feed = end.is_some_and(|end| bytes[end] == b'\r');
            let taken = end.map_or(bytes.len(), |end| end + 1);
            self.input.consume(taken);
            if end.is_some() {
                return Ok(Some(line));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn line_endings_are_recognised_across_reads() {
        for (input, expected) in [
            ("a\nb\r\nc\rd", &["a", "b", "c", "d"][..]),
            ("a\r\n\r\n\n\r\rb\r\n", &["a", "", "", "", "", "b"]),
            ("a\r", &["a"]),
            ("\n", &[""]),
            ("", &[]),
        ] {
            for read_bytes in 1..6 {
                let reads = BufReader::with_capacity(read_bytes, input.as_bytes());
                let mut lines = ConsoleProducerLineSplitter::new(reads);
                let next = || lines.next().expect("reading from memory");
                let read: Vec<Vec<u8>> = std::iter::from_fn(next).collect();
                let expected: Vec<&[u8]> = expected.iter().map(|line| line.as_bytes()).collect();
                assert_eq!(read, expected, "{input:?} in reads of {read_bytes} bytes");
            }
        }
    }
}
