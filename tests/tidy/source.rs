//! A parser for the part of Rust's grammar that the rules need: the paths that a file uses, with their lines.
//!
//! Comments and literals are removed first. Then each path is expanded: `use std::{fs, io}` gives `std::fs` and `std::io`
//! (The Rust Reference, "Use declarations").

use std::{
    fmt,
    path::{Path, PathBuf},
};

/// A file and the paths that it uses.
pub(crate) struct Source {
    pub(crate) file: PathBuf,
    pub(crate) text: String,
    pub(crate) references: Vec<PathReference>,
    /// The last line before the file's own test module.
    pub(crate) last_code_line: usize,
    /// The text without comments and literals.
    code: String,
}

/// An expanded path and its line. A macro's name ends in `!`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PathReference {
    pub(crate) line: usize,
    pub(crate) path: Vec<String>,
    /// The name in this file: the last segment, or the one after `as`.
    pub(crate) name: String,
    pub(crate) role: Role,
}

/// Where a path is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// In an expression, a type or a pattern.
    Code,
    /// In a private `use`.
    Import,
    /// In a `pub use`, which re-exports it.
    Export,
}

impl Source {
    pub(crate) fn parse(file: &Path, text: String) -> Self {
        let is_rust = file.extension() == Some("rs".as_ref());
        let code = if is_rust { strip_comments_and_literals(&text) } else { String::new() };
        let test_offset = test_module_offset(&code).unwrap_or(code.len());
        Self {
            file: file.to_owned(),
            references: path_references(&code),
            last_code_line: code[..test_offset].lines().count(),
            text,
            code,
        }
    }

    /// The member crate of a file: `api` for `src/api/src/app.rs`.
    pub(crate) fn crate_name(&self) -> Option<&str> {
        let mut names = self.file.strip_prefix("src").ok()?.iter();
        let name = names.next()?.to_str()?;
        (names.next()? == "src").then_some(name)
    }

    /// The module's path, which begins with the name of its crate.
    pub(crate) fn module(&self) -> Vec<String> {
        let path = self.file.strip_prefix("src").unwrap_or(&self.file).with_extension("");
        let names = path.iter().map(|name| name.to_string_lossy().into_owned());
        names.filter(|name| !matches!(name.as_str(), "src" | "lib" | "mod")).collect()
    }

    /// Whether the file's own code uses a type, a constant or a function. A re-export is no use.
    pub(crate) fn uses(&self, name: &str) -> bool {
        let tokens = tokens(&self.code);
        let mut is_in_use_item = false;
        tokens.iter().enumerate().any(|(index, (line, token))| {
            is_in_use_item = *token == "use" || (is_in_use_item && *token != ";");
            let token_at = |index: Option<usize>| {
                index.and_then(|index| tokens.get(index)).map_or("", |pair| pair.1)
            };
            let (previous, next) = (token_at(index.checked_sub(1)), token_at(Some(index + 1)));
            let is_function = name.starts_with(char::is_lowercase);
            *token == name
                && !is_in_use_item
                && *line <= self.last_code_line
                && !matches!(previous, "." | "::" | "fn" | "mod")
                && (!is_function || next == "(")
        })
    }

    pub(crate) fn is_test(&self) -> bool {
        self.file.ends_with("tests.rs") || self.file.iter().any(|name| name == "tests")
    }

    pub(crate) fn code_lines(&self) -> usize {
        self.code.lines().take(self.last_code_line).filter(|line| !line.trim().is_empty()).count()
    }
}

impl fmt::Display for PathReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path.join("::"))
    }
}

/// Removes comments and literals, and keeps all line breaks.
fn strip_comments_and_literals(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |offset| offset + 2)
        } else if c == '"' {
            string_length(rest)
        } else if rest.starts_with("r#") || rest.starts_with("r\"") {
            raw_string_length(rest, code.chars().next_back())
        } else if c == '\'' {
            char_literal_length(rest)
        } else {
            0
        };
        if skipped == 0 {
            code.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            code.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            rest = &rest[skipped..];
        }
    }
    code
}

/// The length of the string literal at the start of `rest`.
fn string_length(rest: &str) -> usize {
    let mut is_escaped = false;
    let is_end = |c: char| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    };
    rest[1..].find(is_end).map_or(rest.len(), |offset| offset + 2)
}

/// The length of the raw string literal at the start of `rest`; 0 if the `r` belongs to a name.
fn raw_string_length(rest: &str, previous: Option<char>) -> usize {
    let hashes = rest[1..].chars().take_while(|c| *c == '#').count();
    let is_in_name = previous.is_some_and(|c| c != 'b' && (c.is_alphanumeric() || c == '_'));
    if is_in_name || !rest[1 + hashes..].starts_with('"') {
        return 0;
    }
    let terminator = format!("\"{}", "#".repeat(hashes));
    let body_start = 2 + hashes;
    rest[body_start..]
        .find(&terminator)
        .map_or(rest.len(), |offset| body_start + offset + terminator.len())
}

/// The length of the character literal at the start of `rest`; 0 if it is a lifetime.
fn char_literal_length(rest: &str) -> usize {
    let mut characters = rest[1..].chars();
    match (characters.next(), characters.next()) {
        (Some('\\'), Some(c)) => {
            let body_start = 2 + c.len_utf8();
            rest[body_start..].find('\'').map_or(0, |offset| offset + body_start + 1)
        }
        (Some(c), Some('\'')) => c.len_utf8() + 2,
        _ => 0,
    }
}

/// The offset of the file's own test module. Tests in a separate file are only declared here.
fn test_module_offset(code: &str) -> Option<usize> {
    let attributes = code.match_indices("#[cfg(test)]\n").map(|(offset, _)| offset);
    let is_module = |offset: &usize| {
        let declaration = code[*offset..].lines().nth(1).unwrap_or_default();
        declaration.ends_with('{') && declaration.split(' ').any(|word| word == "mod")
    };
    attributes.into_iter().find(is_module)
}

/// All paths in code without comments and literals.
fn path_references(code: &str) -> Vec<PathReference> {
    let tokens = tokens(code);
    let mut references = vec![];
    let mut role = Role::Code;
    let mut index = 0;
    while index < tokens.len() {
        match tokens[index].1 {
            ";" => role = Role::Code,
            // Only a visibility can precede `use` in an item.
            "use" if 0 < index && matches!(tokens[index - 1].1, "pub" | ")") => role = Role::Export,
            "use" => role = Role::Import,
            // The path in `pub(in path)` is not a use.
            "in" if 0 < index && tokens[index - 1].1 == "(" => {
                index += tokens[index..].iter().take_while(|pair| pair.1 != ")").count();
                continue;
            }
            _ => {}
        }
        let is_continued = 0 < index
            && tokens[index - 1].1 == "::"
            && 1 < index
            && can_end_path(tokens[index - 2].1);
        if is_word(tokens[index].1) && !is_continued {
            index = expand_path(&tokens, index, &mut vec![], role, &mut references);
        } else {
            index += 1;
        }
    }
    references
}

/// Adds the path or tree of paths at `index` to `references`, and returns the index after it.
fn expand_path(
    tokens: &[(usize, &str)],
    mut index: usize,
    path: &mut Vec<String>,
    role: Role,
    references: &mut Vec<PathReference>,
) -> usize {
    let prefix_length = path.len();
    let (mut line, mut alias) = (0, None);
    while let Some((token_line, token)) = tokens.get(index).copied() {
        line = token_line;
        index += 1;
        match token {
            "{" => {
                while tokens.get(index).is_some_and(|pair| pair.1 != "}") {
                    let is_branch = is_word(tokens[index].1) || tokens[index].1 == "*";
                    index = if is_branch {
                        expand_path(tokens, index, path, role, references)
                    } else {
                        index + 1
                    };
                }
                path.truncate(prefix_length);
                return index + 1;
            }
            "self" if !path.is_empty() => {}
            name => path.push(name.to_owned()),
        }
        match tokens.get(index).map(|pair| pair.1) {
            Some("::")
                if tokens
                    .get(index + 1)
                    .is_some_and(|pair| is_word(pair.1) || "{*".contains(pair.1)) =>
            {
                index += 1;
            }
            Some("!") => {
                if let Some(last) = path.last_mut() {
                    last.push('!');
                }
                break;
            }
            Some("as") => {
                alias = tokens.get(index + 1).map(|pair| pair.1);
                index += 2;
                break;
            }
            _ => break,
        }
    }
    let name = alias.or(path.last().map(String::as_str)).unwrap_or_default().to_owned();
    references.push(PathReference { line, path: path.clone(), name, role });
    path.truncate(prefix_length);
    index
}

/// The tokens with their lines: names and numbers, `::`, and other characters one by one.
fn tokens(code: &str) -> Vec<(usize, &str)> {
    let mut tokens = vec![];
    for (line, text) in (1..).zip(code.lines()) {
        let mut rest = text.trim_start();
        while let Some(c) = rest.chars().next() {
            let word_length =
                rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let length = match word_length {
                0 if rest.starts_with("::") => 2,
                0 => c.len_utf8(),
                length => length,
            };
            tokens.push((line, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

fn is_word(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_') && token != "as"
}

fn can_end_path(token: &str) -> bool {
    is_word(token) || token == ">"
}
