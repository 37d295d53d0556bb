//! Parses the files in which Java programs have their logins (JAAS): sections with login modules.
//!
//! ```text
//! Client {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     username="kafka"
//!     password="secret";
//! };
//! ```
//!
//! The words are Java's: a value with a slash or with a digit at its beginning needs quotes, which
//! may be double or single. Errors show no part of a value.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// A section, which belongs to one use of a program, such as `Client`.
pub struct JaasSection {
    /// The name before the braces, such as `Client`.
    pub name: String,
    /// The login modules, in their order.
    pub modules: Vec<JaasLoginModuleEntry>,
}

/// A login module with its options, which may be secret.
#[derive(Clone)]
pub struct JaasLoginModuleEntry {
    /// The name of the Java class that implements the module.
    pub class: String,
    /// Its options by name.
    pub options: BTreeMap<String, String>,
    /// The error for a caller that rejects a value in curly quotes. They are part of the value.
    pub curly_quotes: Option<String>,
}

/// The quotes of word processors, in Unicode and in Windows-1252.
const CURLY_QUOTES: [char; 9] = [
    '“', '”', '„', '‘', '’', '\u{91}', '\u{92}', '\u{93}', '\u{94}',
];

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// Parses a file. The error names the line.
pub fn parse(text: &str) -> Result<Vec<JaasSection>, String> {
    let mut words = JaasTokenizer::new(text)?;
    let mut sections: Vec<JaasSection> = Vec::new();
    while words.next != JaasToken::End {
        let name = words.word("the name of a section")?;
        if sections.iter().any(|known| known.name == name) {
            return Err(words.fault(&format!("there is a second section {name}")));
        }
        words.symbol('{')?;
        let mut modules = Vec::new();
        while words.next != JaasToken::Symbol('}') {
            modules.push(login_module(&mut words)?);
        }
        words.symbol('}')?;
        words.symbol(';')?;
        sections.push(JaasSection { name, modules });
    }
    Ok(sections)
}

/// Parses the value of `sasl.jaas.config`: login modules without a section around them.
pub fn parse_modules(text: &str) -> Result<Vec<JaasLoginModuleEntry>, String> {
    let mut words = JaasTokenizer::new(text)?;
    let mut modules = Vec::new();
    while words.next != JaasToken::End {
        modules.push(login_module(&mut words)?);
    }
    Ok(modules)
}

fn login_module(words: &mut JaasTokenizer<'_>) -> Result<JaasLoginModuleEntry, String> {
    let parsed = class_and_options(words);
    let curly_quotes = words.curly_quote_line.take().map(|line| {
        format!("line {line}: a value is in curly quotes: replace them with straight ones (\")")
    });
    let open_quote = words
        .open_quote_line
        .take()
        .map(|line| format!("line {line}: a text in quotes has no end"));
    match parsed {
        Ok((class, options)) => Ok(JaasLoginModuleEntry {
            class,
            options,
            curly_quotes,
        }),
        Err(fault) => Err(curly_quotes.or(open_quote).unwrap_or(fault)),
    }
}

fn class_and_options(
    words: &mut JaasTokenizer<'_>,
) -> Result<(String, BTreeMap<String, String>), String> {
    let class = words.word("the class of a login module or }")?;
    let flag = words.word("required")?;
    if !FLAGS.iter().any(|known| flag.eq_ignore_ascii_case(known)) {
        // Any other word may be the rest of a password with a semicolon.
        let found = match flag.as_str() {
            "username" | "password" => &flag,
            _ => "another word",
        };
        return Err(words.fault(&format!(
            "expected required after the class of a login module, found {found}"
        )));
    }
    let mut options = BTreeMap::new();
    while words.next != JaasToken::Symbol(';') {
        let name = words.word("an option or ;")?;
        words.symbol('=')?;
        let value = words.word("a value, with quotes if it does not begin with a letter")?;
        options.insert(name, value);
    }
    words.symbol(';')?;
    Ok((class, options))
}

#[derive(PartialEq, Eq)]
enum JaasToken {
    /// A word, or a text in quotes.
    Word(String),
    Symbol(char),
    End,
}

/// A token as an error names it. Words and characters that are not syntax may be secret.
impl fmt::Display for JaasToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(_) => f.write_str("a word"),
            Self::Symbol(symbol @ ('{' | '}' | ';' | '=' | '#')) => write!(f, "{symbol}"),
            Self::Symbol(_) => f.write_str("a character that needs quotes"),
            Self::End => f.write_str("the end"),
        }
    }
}

struct JaasTokenizer<'t> {
    rest: Peekable<Chars<'t>>,
    next: JaasToken,
    next_line: usize,
    /// The line of the token that was taken last.
    line: usize,
    /// The line up to which the text was read.
    read_line: usize,
    /// The first line of the present module on which a word begins with a curly quote.
    curly_quote_line: Option<usize>,
    /// The same for a text in quotes that ends with its line, which Java accepts.
    open_quote_line: Option<usize>,
}

impl<'t> JaasTokenizer<'t> {
    fn new(text: &'t str) -> Result<Self, String> {
        let mut words = JaasTokenizer {
            rest: text.chars().peekable(),
            next: JaasToken::End,
            next_line: 1,
            line: 1,
            read_line: 1,
            curly_quote_line: None,
            open_quote_line: None,
        };
        words.advance()?;
        Ok(words)
    }

    fn fault(&self, fault: &str) -> String {
        format!("line {}: {fault}", self.line)
    }

    fn word(&mut self, expected: &str) -> Result<String, String> {
        match self.advance()? {
            JaasToken::Word(word) => Ok(word),
            found => Err(self.fault(&format!("expected {expected}, found {found}"))),
        }
    }

    fn symbol(&mut self, expected: char) -> Result<(), String> {
        match self.advance()? {
            JaasToken::Symbol(symbol) if symbol == expected => Ok(()),
            found => Err(self.fault(&format!("expected {expected}, found {found}"))),
        }
    }

    /// Returns the next token, and reads the one after it.
    fn advance(&mut self) -> Result<JaasToken, String> {
        self.line = self.next_line;
        let next = self.read()?;
        Ok(std::mem::replace(&mut self.next, next))
    }

    fn read(&mut self) -> Result<JaasToken, String> {
        loop {
            let Some(letter) = self.rest.next() else {
                self.next_line = self.read_line;
                return Ok(JaasToken::End);
            };
            match letter {
                '\n' => self.read_line += 1,
                '/' => self.skip_comment(),
                letter if letter <= ' ' => {}
                letter => {
                    self.next_line = self.read_line;
                    return self.read_token(letter);
                }
            }
        }
    }

    /// A slash begins a comment up to the end of the line, except before an asterisk.
    fn skip_comment(&mut self) {
        if self.rest.next_if_eq(&'*').is_none() {
            while self.rest.next_if(|letter| *letter != '\n').is_some() {}
            return;
        }
        let mut last = ' ';
        for letter in self.rest.by_ref() {
            self.read_line += usize::from(letter == '\n');
            if (last, letter) == ('*', '/') {
                return;
            }
            last = letter;
        }
    }

    fn read_token(&mut self, first: char) -> Result<JaasToken, String> {
        if matches!(first, '"' | '\'') {
            return self.read_quoted(first);
        }
        // In ISO-8859-1, the UTF-8 of each curly quote begins with these two characters.
        if CURLY_QUOTES.contains(&first) || (first == 'â' && self.rest.peek() == Some(&'\u{80}')) {
            self.curly_quote_line.get_or_insert(self.read_line);
        }
        let begins_word = is_in_word(first) && !matches!(first, '0'..='9' | '.' | '-');
        if !begins_word {
            return Ok(JaasToken::Symbol(first));
        }
        let mut word = String::from(first);
        while let Some(letter) = self.rest.next_if(|letter| is_in_word(*letter)) {
            word.push(letter);
        }
        Ok(JaasToken::Word(word))
    }

    fn read_quoted(&mut self, quote: char) -> Result<JaasToken, String> {
        let mut text = String::new();
        loop {
            match self.rest.next_if(|letter| *letter != '\n') {
                Some(letter) if letter == quote => return Ok(JaasToken::Word(text)),
                Some('\\') => text.extend(self.read_escaped()),
                Some(letter) => text.push(letter),
                None if self.rest.peek().is_some() => {
                    self.open_quote_line.get_or_insert(self.read_line);
                    return Ok(JaasToken::Word(text));
                }
                None => {
                    let line = self.read_line;
                    return Err(format!("line {line}: a text in quotes has no end"));
                }
            }
        }
    }

    /// The character after a backslash, or the one with an octal number.
    fn read_escaped(&mut self) -> Option<char> {
        let letter = self.rest.next()?;
        self.read_line += usize::from(letter == '\n');
        Some(match letter {
            '0'..='7' => {
                let digits_max = if letter <= '3' { 3 } else { 2 };
                let mut code = letter.to_digit(8)?;
                for _ in 1..digits_max {
                    let Some(digit) = self.rest.next_if(|next| next.is_digit(8)) else {
                        break;
                    };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            other => other,
        })
    }
}

fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric()
        || matches!(letter, '$' | '_' | '-' | '*' | '.')
        || letter >= '\u{a0}'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flat(text: &str) -> Result<Vec<String>, String> {
        let mut lines = Vec::new();
        for JaasSection { name, modules } in parse(text)? {
            lines.push(name);
            for JaasLoginModuleEntry { class, options, .. } in modules {
                lines.push(class);
                lines.extend(
                    options
                        .into_iter()
                        .map(|(name, value)| format!("{name}={value}")),
                );
            }
        }
        Ok(lines)
    }

    #[test]
    fn files_as_people_write_them() {
        let text = r#"
            /* The brokers' logins
             * of this cluster; */
            KafkaServer {
              org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED
                username="admin" password="a b;}" // not "this"
                "user_a@b"="1";
              a.B optional; };
            Client{a.Digest required username=kafka password="\"\\\101\n/*é";};
            Empty { };
        "#;
        let expected = [
            "KafkaServer",
            "org.apache.kafka.common.security.plain.PlainLoginModule",
            "password=a b;}",
            "user_a@b=1",
            "username=admin",
            "a.B",
            "Client",
            "a.Digest",
            "password=\"\\A\n/*é",
            "username=kafka",
            "Empty",
        ];
        assert_eq!(flat(text).unwrap(), expected);
        assert_eq!(flat(" // nothing").unwrap(), [""; 0]);
    }

    #[test]
    fn settings_have_modules_without_a_section() {
        let modules = parse_modules(r#"a.B required username='a"b' password="c'd";"#).unwrap();
        let [JaasLoginModuleEntry { class, options, .. }] = &modules[..] else {
            panic!("{} modules", modules.len());
        };
        assert_eq!(class, "a.B");
        assert_eq!(options["username"], "a\"b");
        assert_eq!(options["password"], "c'd");
        for text in [
            "a.B required password=se;cret word;",
            "a.B required password=se@cret;",
            "a.B required password=\"secret\"",
        ] {
            let error = parse_modules(text).map(drop).unwrap_err();
            assert!(!error.contains("cret") && !error.contains('@'), "{error}");
        }
    }

    #[test]
    fn errors_name_the_line_and_no_secret() {
        for (text, expected) in [
            (
                "Client {\n a.B required\n password=secret\n}",
                "line 4: expected an option or ;, found }",
            ),
            (
                "Client { a.B required; }",
                "line 1: expected ;, found the end",
            ),
            (
                "Client { a.B username=x; };",
                "expected required after the class of a login module, found username",
            ),
            (
                "Client { a.B required a=1x; };",
                "with quotes if it does not begin with a letter, found a character that needs quotes",
            ),
            (
                "Client { a.B required a=/x/y;\n};",
                "line 2: expected a value",
            ),
            (
                "Client { a.B required a=\"x;\n};",
                "line 1: a text in quotes has no end",
            ),
            ("A { };\n\nA { };", "line 3: there is a second section A"),
            (
                "# comment\nA { };",
                "line 1: expected the name of a section, found #",
            ),
            (
                "A { b.C required password secret; };",
                "expected =, found a word",
            ),
        ] {
            let error = flat(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
