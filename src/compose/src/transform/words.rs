//! Splits a command line into words, as `docker compose` splits `command: echo "hello world"`.
//!
//! The syntax is that of go-shellwords: quotes and backslashes work as in a shell, but there are no variables. The text
//! from an unquoted operator on is ignored, because no shell runs the command.

/// The words of a command line, and the text from an operator such as `;` or `|` on, which is ignored.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CommandWords {
    pub(super) words: Vec<String>,
    pub(super) ignored: Option<String>,
}

/// Splits a command line. `None` if a quote or a parenthesis is not closed.
pub(super) fn split(line: &str) -> Option<CommandWords> {
    let mut splitter = Splitter::default();
    for (offset, c) in line.char_indices() {
        match splitter.push_char(c) {
            CharResult::Continue => {}
            CharResult::Operator => return splitter.finish(Some(line[offset..].to_owned())),
            CharResult::Invalid => return None,
        }
    }
    splitter.finish(None)
}

/// The result of processing one character.
enum CharResult {
    Continue,
    /// The character is an operator, which ends the command.
    Operator,
    /// The syntax is invalid.
    Invalid,
}

#[derive(Default)]
struct Splitter {
    words: Vec<String>,
    word: String,
    /// Whether `word` has begun. It can be an empty word in quotes.
    has_word: bool,
    escaped: bool,
    quote: Option<char>,
    in_backquotes: bool,
    /// Whether the current character is inside `$(...)`.
    in_substitution: bool,
}

impl Splitter {
    fn push_char(&mut self, character: char) -> CharResult {
        if self.escaped {
            self.escaped = false;
            self.push_to_word(match character {
                't' => '\t',
                'n' => '\n',
                other => other,
            });
            return CharResult::Continue;
        }
        match character {
            '\\' if self.quote != Some('\'') => self.escaped = true,
            ' ' | '\t' | '\r' | '\n' => self.push_space(character),
            '"' | '\'' if !self.in_substitution && self.quote.is_none_or(|c| c == character) => {
                self.has_word |= self.quote.is_some();
                self.quote = if self.quote.is_some() { None } else { Some(character) };
            }
            '`' if self.quote.is_none() && !self.in_substitution => {
                self.in_backquotes = !self.in_backquotes;
                self.push_to_word(character);
            }
            '(' if self.quote.is_none() && !self.in_backquotes => {
                if self.in_substitution || !self.word.ends_with('$') {
                    return CharResult::Invalid;
                }
                self.in_substitution = true;
                self.push_to_word(character);
            }
            ')' if self.quote.is_none() && !self.in_backquotes => {
                self.in_substitution = !self.in_substitution;
                self.push_to_word(character);
            }
            ';' | '&' | '|' | '<' | '>' if self.is_unquoted() => {
                // In `2>file`, the digit is a file descriptor and belongs to the operator.
                let has_descriptor =
                    character == '>' && self.word.starts_with(|c: char| c.is_ascii_digit());
                self.has_word &= !has_descriptor;
                return CharResult::Operator;
            }
            other => self.push_to_word(other),
        }
        CharResult::Continue
    }

    fn is_unquoted(&self) -> bool {
        self.quote.is_none() && !self.in_backquotes && !self.in_substitution
    }

    fn push_to_word(&mut self, character: char) {
        self.word.push(character);
        self.has_word = true;
    }

    fn push_space(&mut self, character: char) {
        if !self.is_unquoted() {
            self.word.push(character);
        } else if self.has_word {
            self.words.push(std::mem::take(&mut self.word));
            self.has_word = false;
        }
    }

    fn finish(mut self, ignored: Option<String>) -> Option<CommandWords> {
        if self.escaped || !self.is_unquoted() {
            return None;
        }
        if self.has_word {
            self.words.push(self.word);
        }
        Some(CommandWords { words: std::mem::take(&mut self.words), ignored })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_like_in_a_shell() {
        for (line, words) in [
            ("", vec![]),
            ("  ", vec![]),
            ("bundle exec thin -p 3000", vec!["bundle", "exec", "thin", "-p", "3000"]),
            ("echo \"hello world\"", vec!["echo", "hello world"]),
            ("echo 'a \"b\"' c", vec!["echo", "a \"b\"", "c"]),
            ("echo \"it's\"", vec!["echo", "it's"]),
            ("a\\ b c", vec!["a b", "c"]),
            ("''", vec![""]),
            ("a '' b", vec!["a", "", "b"]),
            ("--x=\"a b\"c", vec!["--x=a bc"]),
            ("'a\\n'", vec!["a\\n"]),
            ("a\\nb", vec!["a\nb"]),
            ("echo $(date +%s)", vec!["echo", "$(date +%s)"]),
            ("echo `date now`", vec!["echo", "`date now`"]),
            ("sh -c 'a; b | c'", vec!["sh", "-c", "a; b | c"]),
            ("héé ß", vec!["héé", "ß"]),
        ] {
            assert_eq!(
                split(line).map(|words| words.words),
                Some(words.iter().map(|word| (*word).to_owned()).collect()),
                "{line}"
            );
        }
    }

    #[test]
    fn the_text_from_an_operator_on_is_ignored() {
        let split_at_operator =
            |line: &str| split(line).map(|words| (words.words.join("+"), words.ignored)).unwrap();
        assert_eq!(split_at_operator("a b; c"), ("a+b".to_owned(), Some("; c".to_owned())));
        assert_eq!(split_at_operator("a && b"), ("a".to_owned(), Some("&& b".to_owned())));
        assert_eq!(split_at_operator("a 2>x"), ("a".to_owned(), Some(">x".to_owned())));
    }

    #[test]
    fn unclosed_quotes_and_parentheses_are_errors() {
        for line in ["echo \"a", "echo 'a", "a\\", "a (b)", "a)", "$(a", "`a"] {
            assert_eq!(split(line), None, "{line}");
        }
    }
}
