//! Sets of characters, such as `[a-z&&[^b]]`, `\w` and `\p{Alpha}`.
//!
//! A set has a bit for each ASCII character and a single one for all others, since names of topics
//! have only ASCII characters. Sets that in Java have some of the others are noted in the reader.

use super::pattern_chars::{RegexPatternChar, RegexPatternCharReader};

/// A set of characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegexCharacterClass {
    ascii: u128,
    others: bool,
}

impl RegexCharacterClass {
    /// The set of all characters.
    pub const ALL: RegexCharacterClass = RegexCharacterClass {
        ascii: u128::MAX,
        others: true,
    };
    const NONE: RegexCharacterClass = RegexCharacterClass {
        ascii: 0,
        others: false,
    };

    /// Creates a set with one ASCII character.
    pub fn of(char: char) -> RegexCharacterClass {
        RegexCharacterClass::matching(|other| other == char)
    }

    fn matching(is_in: impl Fn(char) -> bool) -> RegexCharacterClass {
        let chars = (0..128u8).filter(|byte| is_in(char::from(*byte)));
        RegexCharacterClass {
            ascii: chars.fold(0, |set, byte| set | (1 << byte)),
            others: false,
        }
    }

    fn not(self) -> RegexCharacterClass {
        RegexCharacterClass {
            ascii: !self.ascii,
            others: !self.others,
        }
    }

    fn or(self, other: RegexCharacterClass) -> RegexCharacterClass {
        RegexCharacterClass {
            ascii: self.ascii | other.ascii,
            others: self.others | other.others,
        }
    }

    fn and(self, other: RegexCharacterClass) -> RegexCharacterClass {
        RegexCharacterClass {
            ascii: self.ascii & other.ascii,
            others: self.others & other.others,
        }
    }

    fn has(self, char: char) -> bool {
        char.is_ascii() && (self.ascii >> (char as u32)) & 1 == 1
    }

    /// Adds each letter in the other case, if case is ignored.
    pub fn in_any_case(self, ignores_case: bool) -> RegexCharacterClass {
        let either =
            |char: char| self.has(char.to_ascii_lowercase()) || self.has(char.to_ascii_uppercase());
        match ignores_case {
            true => self.or(RegexCharacterClass::matching(|char| {
                char.is_ascii_alphabetic() && either(char)
            })),
            false => self,
        }
    }

    /// Writes the set as a list of characters.
    pub fn write(self, out: &mut String) {
        let listed = if self.others { self.not() } else { self };
        let count = listed.ascii.count_ones();
        match (count, self.others) {
            (0, true) => out.push_str("(?s:.)"),
            (0, false) => out.push_str(r"[^\x{0}-\x{10FFFF}]"),
            _ => {
                out.push_str(if self.others { "[^" } else { "[" });
                let chars = (0..128u8).filter(|byte| listed.has(char::from(*byte)));
                chars.for_each(|byte| out.push_str(&format!(r"\x{byte:02X}")));
                out.push(']');
            }
        }
    }

    /// Parses a set including its `]`; the `[` was read.
    pub fn parse(
        pattern_chars: &mut RegexPatternCharReader,
        ignores_case: bool,
        depth_max: usize,
    ) -> Result<RegexCharacterClass, String> {
        if depth_max == 0 {
            return Err("sets of characters are nested too deeply".to_owned());
        }
        let is_negated = pattern_chars.take("^");
        // The operands before and after the last &&.
        let mut before: Option<RegexCharacterClass> = None;
        let mut part: Option<RegexCharacterClass> = None;
        let mut begins_with_set = false;
        while part.is_none() || !pattern_chars.take("]") {
            if pattern_chars.starts_with("&&") {
                return Err("missing operand before && in a set".to_owned());
            }
            let is_set = pattern_chars.take("[");
            let item = match is_set {
                true => RegexCharacterClass::parse(pattern_chars, ignores_case, depth_max - 1)?,
                false => RegexCharacterClass::parse_item(pattern_chars, ignores_case)?,
            };
            begins_with_set = part.map_or(is_set, |_| begins_with_set);
            if before.is_some() && begins_with_set && !is_set {
                return Err(
                    "after && in a set, nested sets and single characters cannot be combined"
                        .to_owned(),
                );
            }
            part = Some(part.map_or(item, |part| part.or(item)));
            if pattern_chars.take("&&") {
                if ["]", "&", "^"]
                    .iter()
                    .any(|text| pattern_chars.starts_with(text))
                {
                    return Err("after && in a set, ], & and ^ are not supported".to_owned());
                }
                before = part
                    .take()
                    .map(|part| before.map_or(part, |before| before.and(part)));
            }
        }
        let part = part.unwrap_or(RegexCharacterClass::NONE);
        let set = before.map_or(part, |before| before.and(part));
        Ok(if is_negated { set.not() } else { set })
    }

    /// Parses a character, a range of characters, or a named set.
    fn parse_item(
        pattern_chars: &mut RegexPatternCharReader,
        ignores_case: bool,
    ) -> Result<RegexCharacterClass, String> {
        let first = RegexCharacterClass::parse_char(pattern_chars, ignores_case)?;
        let is_range = pattern_chars.starts_with("-")
            && !["-]", "-["]
                .iter()
                .any(|text| pattern_chars.starts_with(text));
        let set = match first.only_char() {
            Some(low) if is_range => {
                pattern_chars.next();
                let high =
                    RegexCharacterClass::parse_char(pattern_chars, ignores_case)?.only_char();
                let high = high.filter(|high| low <= *high);
                let high = high.ok_or("invalid range in a set of characters")?;
                RegexCharacterClass::matching(|char| (low..=high).contains(&char))
            }
            _ => first,
        };
        Ok(set.in_any_case(ignores_case))
    }

    fn parse_char(
        pattern_chars: &mut RegexPatternCharReader,
        ignores_case: bool,
    ) -> Result<RegexCharacterClass, String> {
        match pattern_chars.next() {
            None => Err("a set of characters is not closed".to_owned()),
            Some(RegexPatternChar::Plain('\\')) => {
                RegexCharacterClass::parse_escape(pattern_chars, ignores_case)
            }
            Some(RegexPatternChar::Plain(char) | RegexPatternChar::Quoted(char)) => {
                RegexCharacterClass::of_ascii(char)
            }
        }
    }

    fn of_ascii(char: char) -> Result<RegexCharacterClass, String> {
        match char.is_ascii() {
            true => Ok(RegexCharacterClass::of(char)),
            false => Err(format!("{char} is not supported in a set of characters")),
        }
    }

    fn only_char(self) -> Option<char> {
        let is_one = self.ascii.count_ones() == 1 && !self.others;
        is_one.then(|| char::from(self.ascii.trailing_zeros() as u8))
    }

    /// Parses an escape sequence for one or more characters; the backslash was read.
    pub fn parse_escape(
        pattern_chars: &mut RegexPatternCharReader,
        ignores_case: bool,
    ) -> Result<RegexCharacterClass, String> {
        let Some(RegexPatternChar::Plain(pattern_char) | RegexPatternChar::Quoted(pattern_char)) =
            pattern_chars.next()
        else {
            return Err("the pattern ends with a backslash".to_owned());
        };
        if matches!(pattern_char, 'h' | 'H' | 'v' | 'V') {
            pattern_chars.ascii_only = Some(format!(r"\{pattern_char}"));
        }
        let set = match pattern_char.to_ascii_lowercase() {
            'd' => RegexCharacterClass::matching(|char| char.is_ascii_digit()),
            'w' => {
                RegexCharacterClass::matching(|char| char.is_ascii_alphanumeric() || char == '_')
            }
            's' => RegexCharacterClass::matching(|char| matches!(char, ' ' | '\t'..='\r')),
            'h' => RegexCharacterClass::matching(|char| matches!(char, ' ' | '\t')),
            'v' => RegexCharacterClass::matching(|char| matches!(char, '\n'..='\r')),
            'p' => RegexCharacterClass::parse_property(pattern_chars, ignores_case)?,
            _ => {
                return match pattern_char {
                    't' => Ok(RegexCharacterClass::of('\t')),
                    'n' => Ok(RegexCharacterClass::of('\n')),
                    'r' => Ok(RegexCharacterClass::of('\r')),
                    'f' => Ok(RegexCharacterClass::of('\x0c')),
                    'a' => Ok(RegexCharacterClass::of('\x07')),
                    'e' => Ok(RegexCharacterClass::of('\x1b')),
                    'x' => RegexCharacterClass::of_ascii(pattern_chars.take_hexadecimal(2)?),
                    'u' => RegexCharacterClass::of_ascii(pattern_chars.take_hexadecimal(4)?),
                    pattern_char if pattern_char.is_ascii_alphanumeric() => {
                        Err(format!(r"\{pattern_char} is not supported here"))
                    }
                    pattern_char => RegexCharacterClass::of_ascii(pattern_char),
                };
            }
        };
        Ok(if pattern_char.is_ascii_uppercase() {
            set.not()
        } else {
            set
        })
    }

    /// Parses `L` or `{Alpha}` after `\p`.
    fn parse_property(
        pattern_chars: &mut RegexPatternCharReader,
        ignores_case: bool,
    ) -> Result<RegexCharacterClass, String> {
        let mut name = String::new();
        let is_braced = pattern_chars.take("{");
        while let Some(RegexPatternChar::Plain(char)) = pattern_chars.next() {
            if is_braced && char == '}' {
                break;
            }
            name.push(char);
            if !is_braced {
                break;
            }
        }
        let is_in: fn(char) -> bool = match name.as_str() {
            // With (?i), the meaning depends on the version of Java.
            "Lower" | "Ll" | "Upper" | "Lu" if ignores_case => {
                return Err(format!(
                    r"\p{{{name}}} is not supported where case is ignored"
                ));
            }
            "Lower" | "Ll" => |char| char.is_ascii_lowercase(),
            "Upper" | "Lu" => |char| char.is_ascii_uppercase(),
            "Alpha" | "L" | "IsAlphabetic" => |char| char.is_ascii_alphabetic(),
            "Digit" | "N" | "Nd" | "IsDigit" => |char| char.is_ascii_digit(),
            "Alnum" => |char| char.is_ascii_alphanumeric(),
            "Punct" => |char| char.is_ascii_punctuation(),
            "P" | "IsPunctuation" => {
                |char| char.is_ascii_punctuation() && !"$+<=>^`|~".contains(char)
            }
            "Graph" => |char| char.is_ascii_graphic(),
            "Print" => |char| char.is_ascii_graphic() || char == ' ',
            "Blank" => |char| matches!(char, ' ' | '\t'),
            "Cntrl" => |char| char.is_ascii_control(),
            "XDigit" => |char| char.is_ascii_hexdigit(),
            "Space" => |char| matches!(char, ' ' | '\t'..='\r'),
            "ASCII" => |_| true,
            _ => return Err(format!(r"\p{{{name}}} is not supported")),
        };
        // The categories of Unicode have one or two letters.
        if name.len() <= 2 || name.starts_with("Is") {
            pattern_chars.ascii_only = Some(format!(r"\p{{{name}}}"));
        }
        Ok(RegexCharacterClass::matching(is_in))
    }
}
