//! `$VAR`, `${VAR}` and the operators `:-` `-` `:+` `+` `:?` `?` in a text, the *template*.
//!
//! Follows the interpolation chapter of the Compose specification and, where that is silent, what `docker compose`
//! does: an operand ends at the matching closing brace, which must be on the same line.

use std::fmt::Write as _;

/// The maximum depth of nested operands.
pub const NESTING_MAX: usize = 64;

/// The maximum length of an interpolated text.
pub const RESULT_BYTES_MAX: usize = 4 << 20;

/// The error of a text that cannot be interpolated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The syntax of a variable reference is invalid.
    #[error(
        "invalid interpolation format: \"{}\"; write $VAR, ${{VAR}} or ${{VAR:-default}}, or $$ for a literal $", excerpt(.0)
    )]
    Invalid(String),
    /// A variable with `:?` or `?` has no value.
    #[error("required variable {name} is missing a value{}; set it", format_reason(.reason))]
    Required {
        /// The variable's name.
        name: String,
        /// The message after `:?` or `?`.
        reason: String,
    },
    /// Operands are nested deeper than [`NESTING_MAX`].
    #[error("variables are nested more than {NESTING_MAX} levels deep; simplify the expression")]
    TooDeep,
    /// The result is longer than [`RESULT_BYTES_MAX`].
    #[error("the result would be longer than {RESULT_BYTES_MAX} bytes; shorten it")]
    TooLong,
}

/// The reason behind a colon; nothing without a reason.
fn format_reason(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(": {reason}") }
}

/// The beginning of a text, with `...` if it is shortened.
fn excerpt(text: &str) -> String {
    const SHOWN_CHARS: usize = 200;
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}

/// The source of the values of variables.
pub trait Variables {
    /// The value of a variable, if it is set.
    fn get(&self, name: &str) -> Option<String>;
    /// Records that a variable is unset and has no default.
    fn report_unset(&mut self, name: &str);
}

/// Replaces every variable in a text.
pub fn substitute(text: &str, variables: &mut dyn Variables) -> Result<String, TemplateError> {
    let mut result = String::with_capacity(text.len());
    expand(text, variables, &mut result, 0)?;
    Ok(result)
}

/// A token of a template.
#[derive(Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// Text without a reference.
    Text(&'a str),
    /// `$$`, the escape for `$`.
    Dollar,
    /// `$name` or `${name}`.
    Variable(&'a str),
    /// `${name` operator operand `}`.
    Expression(&'a str, Operator, &'a str),
    /// `${` with anything else after it.
    Invalid,
}

/// The operator of an expression. With `or_empty` (the forms with `:`), a variable with an empty value counts as unset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operator {
    /// `:-` or `-`: the operand replaces an unset variable.
    Default { or_empty: bool },
    /// `:+` or `+`: the operand replaces a set variable.
    Alternative { or_empty: bool },
    /// `:?` or `?`: an unset variable is an error with the operand as its message.
    Required { or_empty: bool },
}

/// Appends the interpolated text to `result`.
fn expand(
    text: &str,
    variables: &mut dyn Variables,
    result: &mut String,
    depth: usize,
) -> Result<(), TemplateError> {
    if depth > NESTING_MAX {
        return Err(TemplateError::TooDeep);
    }
    for token in Tokens::new(text) {
        match token {
            Token::Text(text) => result.push_str(text),
            Token::Dollar => result.push('$'),
            Token::Variable(name) => match variables.get(name) {
                Some(value) => result.push_str(&value),
                None => variables.report_unset(name),
            },
            Token::Expression(name, operator, operand) => {
                apply_operator(name, operator, operand, variables, result, depth)?;
            }
            Token::Invalid => return Err(TemplateError::Invalid(text.into())),
        }
        if result.len() > RESULT_BYTES_MAX {
            return Err(TemplateError::TooLong);
        }
    }
    Ok(())
}

fn apply_operator(
    name: &str,
    operator: Operator,
    operand: &str,
    variables: &mut dyn Variables,
    result: &mut String,
    depth: usize,
) -> Result<(), TemplateError> {
    let value = variables.get(name);
    let (Operator::Default { or_empty }
    | Operator::Alternative { or_empty }
    | Operator::Required { or_empty }) = operator;
    let is_set = value.as_ref().is_some_and(|text| !or_empty || !text.is_empty());
    match (operator, is_set) {
        (Operator::Default { .. }, false) | (Operator::Alternative { .. }, true) => {
            expand(operand, variables, result, depth + 1)
        }
        (Operator::Required { .. }, false) => {
            let mut reason = String::new();
            expand(operand, variables, &mut reason, depth + 1)?;
            Err(TemplateError::Required { name: name.into(), reason })
        }
        (Operator::Default { .. } | Operator::Required { .. }, true)
        | (Operator::Alternative { .. }, false) => {
            result.push_str(&value.unwrap_or_default());
            Ok(())
        }
    }
}

/// The tokens of a template, from left to right.
pub(super) struct Tokens<'a> {
    text: &'a str,
    offset: usize,
    /// The end of the current line and the offset of its last `}`, which is where an operand can end at most. Cached,
    /// so that a long line is searched once.
    current_line: Option<(usize, Option<usize>)>,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, offset: 0, current_line: None }
    }

    /// The offset of the last `}` on the line of `from`, if it is not before `from`.
    fn last_brace_of_line(&mut self, from: usize) -> Option<usize> {
        let (_, brace) = match self.current_line {
            Some(line) if from < line.0 => line,
            _ => {
                let rest = &self.text[from..];
                let end = rest.find('\n').unwrap_or(rest.len());
                let line = (from + end, rest[..end].rfind('}').map(|offset| from + offset));
                *self.current_line.insert(line)
            }
        };
        brace.filter(|brace| *brace >= from)
    }

    /// Parses the expression that begins with `${`, and moves past it.
    fn parse_braced(&mut self) -> Token<'a> {
        let name_start = self.offset + 2;
        let name = leading_name(&self.text[name_start..]);
        let name_end = name_start + name.len();
        let rest = &self.text[name_end..];
        if name.is_empty() {
            return self.skip_invalid();
        }
        if rest.starts_with('}') {
            self.offset = name_end + 1;
            return Token::Variable(name);
        }
        let or_empty = rest.starts_with(':');
        let operator = match rest.as_bytes().get(usize::from(or_empty)) {
            Some(b'-') => Operator::Default { or_empty },
            Some(b'+') => Operator::Alternative { or_empty },
            Some(b'?') => Operator::Required { or_empty },
            _ => return self.skip_invalid(),
        };
        let operand_start = name_end + 1 + usize::from(or_empty);
        let Some(last_brace) = self.last_brace_of_line(operand_start) else {
            return self.skip_invalid();
        };
        let end = self.offset
            + 1
            + matching_brace(&self.text[self.offset + 1..=last_brace])
                .unwrap_or(last_brace - self.offset - 1);
        self.offset = end + 1;
        Token::Expression(name, operator, &self.text[operand_start..end])
    }

    fn skip_invalid(&mut self) -> Token<'a> {
        self.offset += 2;
        Token::Invalid
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let rest = &self.text[self.offset..];
        if rest.is_empty() {
            return None;
        }
        let bytes = rest.as_bytes();
        if bytes[0] != b'$' {
            let end = rest.find('$').unwrap_or(rest.len());
            self.offset += end;
            return Some(Token::Text(&rest[..end]));
        }
        match bytes.get(1) {
            Some(b'$') => {
                self.offset += 2;
                Some(Token::Dollar)
            }
            Some(b'{') => Some(self.parse_braced()),
            _ => {
                let name = leading_name(&rest[1..]);
                self.offset += 1 + name.len();
                // A dollar sign without a name stays as it is.
                Some(if name.is_empty() { Token::Text("$") } else { Token::Variable(name) })
            }
        }
    }
}

/// The variable name at the beginning of a text; empty if there is none.
fn leading_name(text: &str) -> &str {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|c: char| c != '_' && !c.is_ascii_alphanumeric());
    &text[..end.unwrap_or(text.len())]
}

/// The offset of the brace that closes the first one, in a text that begins with `{`. `None` if the braces are
/// unbalanced. As in `docker compose`, the character after an opening brace is skipped.
fn matching_brace(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut bytes = text.bytes().enumerate();
    while let Some((index, byte)) = bytes.next() {
        match byte {
            b'{' => {
                depth += 1;
                bytes.next();
            }
            b'}' if depth <= 1 => return Some(index),
            b'}' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// A reference to a variable, as `fizz config --variables` lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariableReference {
    /// The variable's name.
    pub name: String,
    /// The default value, after `:-` or `-`.
    pub default: String,
    /// The alternative value, after `:+` or `+`.
    pub alternative: String,
    /// Whether `:?` or `?` requires a value.
    pub required: bool,
}

/// The variables that a text refers to, including those in operands.
#[must_use]
pub fn variable_references(text: &str) -> Vec<VariableReference> {
    let mut references = Vec::new();
    collect(text, &mut references, 0);
    references
}

fn collect(text: &str, references: &mut Vec<VariableReference>, depth: usize) {
    if depth > NESTING_MAX {
        return;
    }
    for token in Tokens::new(text) {
        match token {
            Token::Variable(name) => references
                .push(VariableReference { name: name.into(), ..VariableReference::default() }),
            Token::Expression(name, operator, operand) => {
                let mut reference =
                    VariableReference { name: name.into(), ..VariableReference::default() };
                match operator {
                    Operator::Default { .. } => reference.default = operand.into(),
                    Operator::Alternative { .. } => reference.alternative = operand.into(),
                    Operator::Required { .. } => reference.required = true,
                }
                let has_references = !reference.required;
                references.push(reference);
                if has_references {
                    collect(operand, references, depth + 1);
                }
            }
            Token::Text(_) | Token::Dollar | Token::Invalid => {}
        }
    }
}

/// Doubles every `$`, so that interpolating the result returns the text.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (index, part) in text.split('$').enumerate() {
        let _infallible = write!(escaped, "{}{part}", if index == 0 { "" } else { "$$" });
    }
    escaped
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Default)]
    struct TestVariables {
        values: BTreeMap<&'static str, &'static str>,
        unset: Vec<String>,
    }

    impl Variables for TestVariables {
        fn get(&self, name: &str) -> Option<String> {
            self.values.get(name).map(|value| (*value).into())
        }
        fn report_unset(&mut self, name: &str) {
            self.unset.push(name.into());
        }
    }

    fn test_variables() -> TestVariables {
        let values = BTreeMap::from([("FOO", "first"), ("BAR", ""), ("J", r#"{"j":2}"#)]);
        TestVariables { values, ..TestVariables::default() }
    }

    fn interpolate(text: &str) -> String {
        substitute(text, &mut test_variables()).unwrap_or_else(|error| format!("! {error}"))
    }

    #[test]
    fn operators_distinguish_unset_and_empty_variables() {
        for (text, result) in [
            ("$FOO-bar", "first-bar"),
            ("${FOO}", "first"),
            ("<${MISSING}|$BAR>", "<|>"),
            ("${MISSING:-d}${MISSING-d}", "dd"),
            ("${BAR:-d}|${BAR-d}|${FOO:-d}", "d||first"),
            ("${MISSING:+p}|${MISSING+p}|${BAR:+p}|${BAR+p}|${FOO:+p}", "|||p|p"),
            ("${FOO:?why}${BAR?why}", "first"),
            ("${BAR:-/a:-b}", "/a:-b"),
            ("?ok ${BAR:-d} :+", "?ok d :+"),
        ] {
            assert_eq!(interpolate(text), result, "{text}");
        }
    }

    #[test]
    fn operands_can_be_nested() {
        for (text, result) in [
            ("${MISSING-$FOO}", "first"),
            ("${MISSING:-${BAR:-${FOO}}}!", "first!"),
            ("${BAR:-${FOO} ${FOO}} ${FOO}", "first first first"),
            ("${BAR+$FOO ${FOO:+second}}", "first second"),
            (r#"${MISSING:-{"a": {"b": 1}}} ${FOO}"#, r#"{"a": {"b": 1}} first"#),
            ("${MISSING:-{}}", "{}"),
            ("${MISSING:-$J}", r#"{"j":2}"#),
        ] {
            assert_eq!(interpolate(text), result, "{text}");
        }
    }

    #[test]
    fn dollar_signs_without_a_name_stay() {
        for text in ["a $ string", "^REGEX$", "$}", "$", "$1", "100%", "€", "$é"] {
            assert_eq!(interpolate(text), text);
        }
        assert_eq!(interpolate("$${FOO} $$FOO $$$FOO"), "${FOO} $FOO $first");
    }

    #[test]
    fn malformed_expressions_are_errors() {
        for text in [
            "${",
            "${}",
            "${ }",
            "${ FOO}",
            "${FOO }",
            "${FOO!}",
            "${1}",
            "${FOO:-x",
            "${FOO:-a\nb}",
        ] {
            assert!(
                interpolate(text).starts_with("! invalid interpolation format: \"${"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_missing_required_variable_is_an_error_with_its_message() {
        assert_eq!(
            interpolate("${GONE:?ask ${FOO}}"),
            "! required variable GONE is missing a value: ask first; set it"
        );
        assert_eq!(interpolate("${GONE?}"), "! required variable GONE is missing a value; set it");
        assert!(interpolate("${BAR:?no}").starts_with("! required variable BAR"));
    }

    #[test]
    fn unset_variables_of_unused_operands_are_not_reported() {
        let mut variables = test_variables();
        substitute("${A:+${A}}${FOO?${B}}${C:-${D}}$E", &mut variables).unwrap();
        assert_eq!(variables.unset, ["D", "E"]);
    }

    #[test]
    fn nesting_and_length_are_bounded() {
        const MIB: usize = 1 << 20;
        assert_eq!(
            substitute(&"${A:-".repeat(MIB / 5), &mut test_variables())
                .map_err(|error| matches!(error, TemplateError::Invalid(_))),
            Err(true)
        );
        let nested = "${A:-".repeat(1000) + &"}".repeat(1000);
        assert_eq!(substitute(&nested, &mut test_variables()), Err(TemplateError::TooDeep));
        assert_eq!(interpolate(&"${A:-}".repeat(MIB / 6)), "");
        let mut long = TestVariables {
            values: BTreeMap::from([("L", &*"x".repeat(MIB).leak())]),
            ..TestVariables::default()
        };
        assert_eq!(substitute(&"$L".repeat(100), &mut long), Err(TemplateError::TooLong));
    }

    #[test]
    fn references_in_operands_are_listed() {
        let names: Vec<String> = variable_references("$A ${B:-${C}} ${D:?x} $$E")
            .into_iter()
            .map(|reference| reference.name)
            .collect();
        assert_eq!(names, ["A", "B", "C", "D"]);
        assert_eq!(escape("a$b$$"), "a$$b$$$$");
    }
}
