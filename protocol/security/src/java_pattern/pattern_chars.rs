//! The characters of a pattern. Those between `\Q` and `\E` are marked as literals.

/// A character of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegexPatternChar {
    /// A character that may have a special meaning.
    Plain(char),
    /// A literal character.
    Quoted(char),
}

/// Reads the characters of a pattern.
pub struct RegexPatternCharReader {
    pattern_chars: Vec<RegexPatternChar>,
    at: usize,
    /// A construct that was read and has its meaning in Java only for text in ASCII.
    pub ascii_only: Option<String>,
}

impl RegexPatternCharReader {
    /// Creates a reader for a pattern.
    pub fn new(pattern: &str) -> RegexPatternCharReader {
        let mut pattern_chars = Vec::new();
        let mut rest = pattern;
        while let Some(first) = rest.chars().next() {
            if let Some(behind) = rest.strip_prefix(r"\Q") {
                let (quoted, behind) = behind.split_once(r"\E").unwrap_or((behind, ""));
                pattern_chars.extend(quoted.chars().map(RegexPatternChar::Quoted));
                rest = behind;
                continue;
            }
            // `\\Q` is a backslash and a Q.
            let length = match first {
                '\\' => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
                first => first.len_utf8(),
            };
            pattern_chars.extend(rest[..length].chars().map(RegexPatternChar::Plain));
            rest = &rest[length..];
        }
        RegexPatternCharReader {
            pattern_chars,
            at: 0,
            ascii_only: None,
        }
    }

    /// Returns the next character without consuming it.
    pub fn peek(&self) -> Option<RegexPatternChar> {
        self.pattern_chars.get(self.at).copied()
    }

    /// Consumes and returns the next character.
    pub fn next(&mut self) -> Option<RegexPatternChar> {
        let next = self.peek();
        self.at += usize::from(next.is_some());
        next
    }

    /// Consumes `text` if it comes next, and returns whether it did.
    pub fn take(&mut self, text: &str) -> bool {
        let found = self.starts_with(text);
        if found {
            self.at += text.chars().count();
        }
        found
    }

    /// Returns whether `text` comes next.
    pub fn starts_with(&self, text: &str) -> bool {
        let mut pattern_chars = self.pattern_chars[self.at..].iter();
        text.chars()
            .all(|char| pattern_chars.next() == Some(&RegexPatternChar::Plain(char)))
    }

    /// Reads `name>`.
    pub fn take_group_name(&mut self) -> Result<String, String> {
        let mut name = String::new();
        while let Some(RegexPatternChar::Plain(char)) = self.peek()
            && char.is_ascii_alphanumeric()
        {
            name.push(char);
            self.at += 1;
        }
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic());
        match is_name && self.take(">") {
            true => Ok(name),
            false => Err(
                "the name of a group must have only letters and digits, followed by >".to_owned(),
            ),
        }
    }

    /// Reads `2}`, `2,}` or `2,3}`; the opening brace was read.
    pub fn take_times(&mut self) -> Result<String, String> {
        let mut times = String::new();
        while let Some(RegexPatternChar::Plain(char @ ('0'..='9' | ',' | '}'))) = self.next() {
            times.push(char);
            if char == '}' {
                break;
            }
        }
        let numbers = times
            .strip_suffix('}')
            .map(|text| text.split_once(',').unwrap_or((text, text)));
        let number = |digits: &str| digits.parse::<u32>().ok();
        let is_valid = numbers.is_some_and(|(min, max)| match (number(min), max) {
            (Some(_), "") => true,
            (Some(min), max) => number(max).is_some_and(|max| min <= max),
            (None, _) => false,
        });
        match is_valid {
            true => Ok(times),
            false => Err("a repetition must have the form {2}, {2,} or {2,3}".to_owned()),
        }
    }

    /// Reads the hexadecimal code of a character: two digits after `\x`, four after `\u`, or any
    /// number of digits in braces.
    pub fn take_hexadecimal(&mut self, digits: usize) -> Result<char, String> {
        let is_braced = digits == 2 && self.take("{");
        let mut number = 0;
        let mut count = 0;
        while is_braced || count < digits {
            if is_braced && self.take("}") {
                break;
            }
            let digit = match self.next() {
                Some(RegexPatternChar::Plain(char)) => char.to_digit(16),
                _ => None,
            };
            let invalid = || "invalid hexadecimal code of a character".to_owned();
            number = number * 16 + digit.ok_or_else(invalid)?;
            count += 1;
            if number > u32::from(char::MAX) {
                break;
            }
        }
        char::from_u32(number).ok_or_else(|| "invalid code of a character".to_owned())
    }
}
