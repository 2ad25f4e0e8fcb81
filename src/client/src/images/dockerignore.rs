//! The rules of `.dockerignore`, which exclude files from a build context (Docker's build reference, ".dockerignore
//! files").
//!
//! A pattern is matched as a nondeterministic finite automaton (NFA): the set of possible positions in the pattern
//! advances with each character of the path. So the time is bounded for every pattern.

use fizz_compose::text::{INVALID_BYTES_MARKER, NOT_TEXT};

/// The rules of a file, in order. The last rule that matches a path applies.
#[derive(Clone, Debug, Default)]
pub(crate) struct IgnoreRules {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
struct Rule {
    /// Whether the rule begins with `!`, which includes matching files again.
    is_exception: bool,
    /// The prefix of the pattern before its first wildcard. It shows which directories cannot be skipped.
    literal_prefix: String,
    tokens: Vec<Token>,
}

/// A token of a pattern. Each is a state of the automaton.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    /// This character.
    Char(char),
    /// `?`: one character other than `/`.
    AnyChar,
    /// `*`: any number of characters other than `/`.
    Star,
    /// `**` at the end, or at the beginning before literal text: any number of any characters.
    Anything,
    /// `**/`: any number of directories.
    Directories,
    /// `[a-z]`, `[^a-z]`: one character in, or not in, these ranges.
    Class { negated: bool, ranges: Vec<(char, char)> },
}

impl IgnoreRules {
    /// Parses the text of a file. The error names the invalid line.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        for (index, line) in text.lines().enumerate() {
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            if line.contains(INVALID_BYTES_MARKER) {
                return Err(format!("line {}: {NOT_TEXT}", index + 1));
            }
            let rule =
                Rule::parse(line.trim()).map_err(|error| format!("line {}: {error}", index + 1))?;
            rules.extend(rule);
        }
        Ok(Self { rules })
    }

    /// Whether the rules exclude a path, which is relative to the context.
    #[must_use]
    pub(crate) fn excludes(&self, path: &str) -> bool {
        let mut is_excluded = false;
        for rule in &self.rules {
            // A rule that would not change the result is skipped.
            if rule.is_exception == is_excluded && rule.matches_with_parents(path) {
                is_excluded = !rule.is_exception;
            }
        }
        is_excluded
    }

    /// Whether an excluded directory can be skipped, as no exception may match a file in it.
    #[must_use]
    pub(crate) fn can_skip(&self, directory: &str) -> bool {
        let directory_prefix = format!("{directory}/");
        !self.rules.iter().any(|rule| {
            rule.is_exception
                && (rule.literal_prefix.starts_with(&directory_prefix)
                    || directory_prefix.starts_with(&rule.literal_prefix))
        })
    }
}

impl Rule {
    fn parse(line: &str) -> Result<Option<Self>, String> {
        let (is_exception, pattern) = match line.strip_prefix('!') {
            Some(rest) => (true, rest.trim()),
            None => (false, line),
        };
        if is_exception && pattern.is_empty() {
            return Err("`!` needs a pattern after it".into());
        }
        let pattern = normalize(pattern);
        if pattern.is_empty() {
            return Ok(None);
        }
        let wildcard_index = pattern.find(['*', '?', '[', '\\']).unwrap_or(pattern.len());
        let literal_prefix = pattern.get(..wildcard_index).unwrap_or_default().to_owned();
        Ok(Some(Self { is_exception, literal_prefix, tokens: parse_tokens(&pattern)? }))
    }

    /// Whether the pattern matches a path or one of its parent directories.
    fn matches_with_parents(&self, path: &str) -> bool {
        let parents = path.match_indices('/').filter_map(|(index, _)| path.get(..index));
        parents.chain([path]).any(|path| self.matches(path))
    }

    /// Whether the pattern matches a path. Position `n` means that the first `n` tokens have matched.
    fn matches(&self, path: &str) -> bool {
        let mut positions = vec![false; self.tokens.len() + 1];
        self.activate(&mut positions, 0);
        for c in path.chars() {
            let mut next_positions = vec![false; positions.len()];
            for (position, token) in
                self.tokens.iter().enumerate().filter(|(position, _)| positions[*position])
            {
                match token {
                    Token::Star if c != '/' => self.activate(&mut next_positions, position),
                    Token::Anything => self.activate(&mut next_positions, position),
                    // The token matches any character, and may end after a separator.
                    Token::Directories => {
                        next_positions[position] = true;
                        if c == '/' {
                            self.activate(&mut next_positions, position + 1);
                        }
                    }
                    Token::AnyChar if c != '/' => self.activate(&mut next_positions, position + 1),
                    Token::Char(expected) if *expected == c => {
                        self.activate(&mut next_positions, position + 1)
                    }
                    Token::Class { negated, ranges }
                        if ranges.iter().any(|(first, last)| (*first..=*last).contains(&c))
                            != *negated =>
                    {
                        self.activate(&mut next_positions, position + 1);
                    }
                    Token::Star | Token::AnyChar | Token::Char(_) | Token::Class { .. } => {}
                }
            }
            positions = next_positions;
        }
        positions.last().copied().unwrap_or_default()
    }

    /// Marks a position as possible, and also those after it that can be reached without another character.
    fn activate(&self, positions: &mut [bool], position: usize) {
        positions[position] = true;
        if matches!(self.tokens.get(position), Some(Token::Star | Token::Anything)) {
            self.activate(positions, position + 1);
        }
        if matches!(self.tokens.get(position), Some(Token::Directories)) {
            self.activate(positions, position + 1);
        }
    }
}

/// Escapes a path, so that the pattern matches only this path.
pub(crate) fn escape(path: &str) -> String {
    let mut pattern = String::with_capacity(path.len());
    for c in path.chars() {
        if matches!(c, '*' | '?' | '[' | ']' | '\\') {
            pattern.push('\\');
        }
        pattern.push(c);
    }
    pattern
}

/// Normalizes a pattern like Go's `filepath.Clean`: removes `.`, `..`, empty segments, and slashes at both ends. A
/// pattern that leads out of the context keeps its `..`, and matches nothing.
fn normalize(pattern: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in pattern.split('/') {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|text| *text != "..") => drop(segments.pop()),
            ".." if pattern.starts_with('/') => {}
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

fn parse_tokens(pattern: &str) -> Result<Vec<Token>, String> {
    // Since Docker 23, `**.env` matches every path with that suffix. Before `/`, and before text with further
    // wildcards, `**` matches whole directories.
    if let Some(suffix) = pattern.strip_prefix("**")
        && !suffix.starts_with('/')
        && !suffix.contains(['*', '?', '[', ']', '\\'])
    {
        return Ok([Token::Anything].into_iter().chain(suffix.chars().map(Token::Char)).collect());
    }
    let mut tokens = Vec::new();
    let mut chars = pattern.chars().peekable();
    while let Some(c) = chars.next() {
        tokens.push(match c {
            '*' if chars.next_if_eq(&'*').is_some() => {
                chars.next_if_eq(&'/');
                if chars.peek().is_none() { Token::Anything } else { Token::Directories }
            }
            '*' => Token::Star,
            '?' => Token::AnyChar,
            '[' => parse_class(&mut chars)
                .ok_or_else(|| format!("`{pattern}` has a `[` without `]`"))?,
            '\\' => Token::Char(
                chars.next().ok_or_else(|| format!("`{pattern}` ends in a lone backslash"))?,
            ),
            c => Token::Char(c),
        });
    }
    Ok(tokens)
}

/// Parses a character class after its `[`.
fn parse_class(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Token> {
    let negated = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        let first = match chars.next()? {
            ']' if !ranges.is_empty() => return Some(Token::Class { negated, ranges }),
            '\\' => chars.next()?,
            c => c,
        };
        let mut last = first;
        if chars.next_if_eq(&'-').is_some() {
            last = match chars.next()? {
                ']' => {
                    ranges.extend([(first, first), ('-', '-')]);
                    return Some(Token::Class { negated, ranges });
                }
                '\\' => chars.next()?,
                c => c,
            };
        }
        ranges.push((first, last));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excluded<'a>(rules: &str, paths: &[&'a str]) -> Vec<&'a str> {
        let ignore = IgnoreRules::parse(rules).unwrap();
        paths.iter().copied().filter(|path| ignore.excludes(path)).collect()
    }

    #[test]
    fn the_examples_in_dockers_documentation_match() {
        let paths = [
            "temp",
            "temp/a",
            "somedir/temporary.txt",
            "somedir/temp",
            "somedir/subdir/temporary.txt",
            "tempa",
            "tempb/x",
            "a/tempb",
            "tempab",
        ];
        assert_eq!(
            excluded("# comment\n*/temp*\n*/*/temp*\ntemp?", &paths),
            [
                "somedir/temporary.txt",
                "somedir/temp",
                "somedir/subdir/temporary.txt",
                "tempa",
                "tempb/x",
                "a/tempb",
            ]
        );
        let go_paths = ["main.go", "a/b/c/x.go", "x.god", "a/go"];
        assert_eq!(excluded("**/*.go", &go_paths), ["main.go", "a/b/c/x.go"]);
    }

    #[test]
    fn the_last_matching_rule_applies() {
        let paths = ["README.md", "README-secret.md", "doc.md", "sub/doc.md"];
        assert_eq!(excluded("*.md\n!README.md", &paths), ["README-secret.md", "doc.md"]);
        let rules = "*.md\n!README*.md\nREADME-secret.md";
        assert_eq!(excluded(rules, &paths), ["README-secret.md", "doc.md"]);
        let rules = "*.md\nREADME-secret.md\n!README*.md";
        assert_eq!(excluded(rules, &paths), ["doc.md"]);
    }

    #[test]
    fn an_excluded_directory_excludes_its_content() {
        let paths = ["node_modules", "node_modules/a/b", "src/node_modules/a", "x"];
        assert_eq!(excluded("/node_modules/", &paths), ["node_modules", "node_modules/a/b"]);
        assert_eq!(excluded("**/node_modules", &paths), &paths[..3]);
        assert_eq!(excluded("*\n!src", &paths), ["node_modules", "node_modules/a/b", "x"]);
    }

    #[test]
    fn every_kind_of_wildcard_matches_as_in_docker() {
        for (rule, path, expected) in [
            ("**", "a/b", true),
            ("a/**", "a/b/c", true),
            ("a/**", "a", false),
            ("**/", "a", true),
            ("a/**/b", "a/b", true),
            ("a/**/b", "a/x/y/b", true),
            ("a/**/b", "ab", false),
            ("a**b", "ab", true),
            ("a**b", "ax/b", true),
            ("a**b", "axb", false),
            ("**.txt", "b/a.txt", true),
            ("**.txt", "a.txt", true),
            ("**.txt", "a.txt.x", false),
            ("**file", "dir/dir/file", true),
            ("**file", "dir/myfile", true),
            ("**/file", "dir/myfile", false),
            ("**.t*", "b/a.txt", false),
            ("**.t*", "b/.txt", true),
            ("a**.txt", "a/b.txt", false),
            ("**/**/*.txt", "dir/dir/file.txt", true),
            ("[a-c].x", "b.x", true),
            ("[^a-c].x", "b.x", false),
            ("[^a-c].x", "d.x", true),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("./a/../b", "b", true),
            ("/../b", "b", true),
            ("../b", "b", false),
            ("?", "/", false),
            ("a?c", "a/c", false),
            (".", "a", false),
            ("a.c", "abc", false),
        ] {
            assert_eq!(!excluded(rule, &[path]).is_empty(), expected, "{rule} on {path}");
        }
    }

    #[test]
    fn a_double_star_and_a_suffix_match_in_every_directory() {
        let paths = ["prod.env", "config/prod.env", "config/prod.environment", "tls/key.pem"];
        let excluded = excluded("**.env\n**.pem", &paths);
        assert_eq!(excluded, ["prod.env", "config/prod.env", "tls/key.pem"]);
    }

    #[test]
    fn an_escaped_path_matches_only_itself() {
        let path = "docker/[a*]?.x";
        assert_eq!(excluded(&escape(path), &[path, "docker/a.x", "docker/ab.x"]), [path]);
    }

    #[test]
    fn a_directory_is_skipped_unless_an_exception_may_match_in_it() {
        let ignore = IgnoreRules::parse("build\ndist\n!build/keep").unwrap();
        assert!(!ignore.can_skip("build"));
        assert!(ignore.can_skip("dist"));
        assert!(!IgnoreRules::parse("*\n!**/x").unwrap().can_skip("any"));
    }

    #[test]
    fn the_error_for_an_invalid_pattern_names_its_line() {
        assert!(IgnoreRules::parse("ok\n[a").unwrap_err().starts_with("line 2: "));
        assert!(IgnoreRules::parse("!").unwrap_err().contains("needs a pattern"));
    }

    #[test]
    fn many_stars_do_not_make_matching_slow() {
        let rule = "a*".repeat(200) + "b";
        assert_eq!(excluded(&rule, &["a".repeat(4000).as_str()]), Vec::<&str>::new());
    }
}
