//! Parses Go templates (<https://pkg.go.dev/text/template>) for [`template`](super::template).

use std::str::Chars;

use serde_json::{Number, Value};

use super::template_functions::Function;

/// The most bytes of a template.
const TEMPLATE_BYTES_MAX: usize = 4096;

/// The most levels of nested blocks and groups.
const DEPTH_MAX: usize = 50;

/// The characters that Go treats as white space.
const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// A part of a template.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Text(String),
    /// `{{.Name}}`; `{{$name := .Name}}` prints nothing.
    Action(Pipeline),
    If {
        condition: Pipeline,
        body: Vec<Node>,
        else_body: Vec<Node>,
    },
    /// As `If`, but the value is the dot (`.`) inside `body`.
    With {
        value: Pipeline,
        body: Vec<Node>,
        else_body: Vec<Node>,
    },
    Range {
        list: Pipeline,
        body: Vec<Node>,
        else_body: Vec<Node>,
    },
    Break,
    Continue,
}

/// A pipeline: each command gets the value of the one before it as its
/// last argument. The last value is assigned to `variables`.
#[derive(Clone, Debug)]
pub(crate) struct Pipeline {
    /// The variables to which the value is assigned. Only a `range` can have two: the index or key, and the item.
    pub(crate) variables: Vec<String>,
    /// Whether the variables are declared (`:=`), and not only assigned (`=`).
    pub(crate) declares: bool,
    /// The commands, none of which is empty.
    pub(crate) commands: Vec<Command>,
}

/// A value, or a function with its arguments.
pub(crate) type Command = Vec<Operand>;

/// A value in a command.
#[derive(Clone, Debug)]
pub(crate) enum Operand {
    /// `.Name`: a field of the dot, which is the item in a `range`.
    Field(Vec<String>),
    /// `$item.Name`: a variable and its fields. `$`, whose name is
    /// empty, is the value for which the whole template is printed.
    Variable(String, Vec<String>),
    Literal(Value),
    Function(Function),
    /// `(index .Publishers 0).URL`: commands in parentheses, and fields of their value.
    Group(Vec<Command>, Vec<String>),
    /// `.Label`, the only method of Docker's rows. Its argument is the name of a label.
    Label,
}

/// The end of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockEnd {
    End,
    Else,
    EndOfTemplate,
}

/// Parses the template that begins at byte `start` of a text. An error has its position, in characters of the text.
pub(crate) fn parse(text: &str, start: usize) -> Result<Vec<Node>, String> {
    if text.len() > TEMPLATE_BYTES_MAX {
        return Err(format!("the template exceeds {TEMPLATE_BYTES_MAX} bytes"));
    }
    let mut parser = Parser {
        text,
        rest: text.get(start..).unwrap_or_default(),
        action_start: start,
        trims_next_text: false,
        variables: vec![String::new()],
        depth: 0,
        ranges: 0,
    };
    let (nodes, block_end) = parser.block()?;
    let keyword = match block_end {
        BlockEnd::EndOfTemplate => return Ok(nodes),
        BlockEnd::End => "end",
        BlockEnd::Else => "else",
    };
    let message = format!("`{{{{{keyword}}}}}` has no matching `if`, `range` or `with`");
    Err(parser.error_at(parser.action_start, &message))
}

struct Parser<'a> {
    text: &'a str,
    /// The part of the text that is not parsed yet.
    rest: &'a str,
    /// The byte at which the last action begins.
    action_start: usize,
    /// Whether the last action ended in ` -}}`, so that white space after it is dropped.
    trims_next_text: bool,
    /// The variables that are declared at this point.
    variables: Vec<String>,
    /// The number of enclosing blocks and groups.
    depth: usize,
    /// The number of enclosing `range` blocks.
    ranges: usize,
}

/// The end of an action.
struct ActionEnd<'a> {
    /// The text after the action.
    after: &'a str,
    /// Whether white space at the beginning of that text is dropped.
    trims_next_text: bool,
}

/// The variables that get the value of a pipeline.
struct Assignment {
    variables: Vec<String>,
    /// Whether they are new, as with `:=`.
    declares: bool,
}

impl<'a> Parser<'a> {
    /// The byte of the text that is parsed next.
    fn position(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// An error message with its position.
    fn error_at(&self, position: usize, message: &str) -> String {
        let before = self.text.get(..position).unwrap_or(self.text);
        format!("at character {}: {message}", before.chars().count() + 1)
    }

    /// Parses a nested block or group, up to [`DEPTH_MAX`] levels.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        if self.depth == DEPTH_MAX {
            let message = format!("nesting is limited to {DEPTH_MAX} levels");
            return Err(self.error_at(self.position(), &message));
        }
        self.depth += 1;
        let result = parse(self)?;
        self.depth -= 1;
        Ok(result)
    }

    /// Parses until an `end`, an `else`, or the end of the template.
    fn block(&mut self) -> Result<(Vec<Node>, BlockEnd), String> {
        let variable_count = self.variables.len();
        let mut nodes = Vec::new();
        let block_end = loop {
            if !self.enter_action(&mut nodes) {
                break BlockEnd::EndOfTemplate;
            }
            if self.skip_comment()? {
                continue;
            }
            let action_text = self.rest;
            match self.word() {
                "end" => {
                    self.close()?;
                    break BlockEnd::End;
                }
                // `else_branch` parses what follows.
                "else" => break BlockEnd::Else,
                keyword @ ("if" | "range" | "with") => {
                    nodes.push(self.nested(|parser| parser.branch(keyword))?);
                }
                keyword @ ("break" | "continue") => {
                    if self.ranges == 0 {
                        return Err(self.error_at(
                            self.action_start,
                            &format!("`{keyword}` is outside a `range`"),
                        ));
                    }
                    self.close()?;
                    nodes.push(if keyword == "break" { Node::Break } else { Node::Continue });
                }
                keyword @ ("block" | "define" | "template") => {
                    let message = format!("`{keyword}` is not supported; write the text inline");
                    return Err(self.error_at(self.action_start, &message));
                }
                _ => {
                    self.rest = action_text;
                    let pipeline = self.pipeline(1)?;
                    self.close()?;
                    nodes.push(Node::Action(pipeline));
                }
            }
        };
        self.variables.truncate(variable_count);
        Ok((nodes, block_end))
    }

    /// Parses the text before the next action, and enters the action. Returns false if there is none.
    fn enter_action(&mut self, nodes: &mut Vec<Node>) -> bool {
        let (text_before, action_text) = match self.rest.split_once("{{") {
            Some((text_before, action_text)) => (text_before, Some(action_text)),
            None => (self.rest, None),
        };
        self.action_start = self.position() + text_before.len();
        let trimmed = action_text
            .and_then(|action_text| action_text.strip_prefix('-'))
            .filter(|rest| rest.starts_with(SPACE));
        let text = unescaped(text_before);
        let text =
            if self.trims_next_text { text.trim_start_matches(SPACE) } else { text.as_str() };
        let text = if trimmed.is_some() { text.trim_end_matches(SPACE) } else { text };
        if !text.is_empty() {
            nodes.push(Node::Text(text.to_owned()));
        }
        self.rest = trimmed.or(action_text).unwrap_or_default();
        self.trims_next_text = false;
        action_text.is_some()
    }

    /// Skips a comment, if the action is one.
    fn skip_comment(&mut self) -> Result<bool, String> {
        let Some(comment) = self.rest.trim_start_matches(SPACE).strip_prefix("/*") else {
            return Ok(false);
        };
        let Some((_, after)) = comment.split_once("*/") else {
            return Err(self.error_at(self.action_start, "unclosed `/*`: expected `*/`"));
        };
        self.rest = after;
        self.close()?;
        Ok(true)
    }

    /// The end of the action, if it ends here.
    fn after_action(&self) -> Option<ActionEnd<'a>> {
        let rest = self.rest.trim_start_matches(SPACE);
        let follows_space = rest.len() < self.rest.len();
        if follows_space && let Some(after) = rest.strip_prefix("-}}") {
            return Some(ActionEnd { after, trims_next_text: true });
        }
        Some(ActionEnd { after: rest.strip_prefix("}}")?, trims_next_text: false })
    }

    /// Leaves the action, or fails if it does not end here.
    fn close(&mut self) -> Result<(), String> {
        if let Some(end) = self.after_action() {
            self.rest = end.after;
            self.trims_next_text = end.trims_next_text;
            return Ok(());
        }
        self.rest = self.rest.trim_start_matches(SPACE);
        Err(match self.rest.chars().next() {
            None => self.error_at(self.action_start, "unclosed `{{`: expected `}}`"),
            Some(')') => self.error_at(self.position(), "unexpected `)`"),
            Some(_) => self.error_at(self.position(), "expected `}}`"),
        })
    }

    /// Parses an `if`, a `range` or a `with` up to its `end`.
    fn branch(&mut self, keyword: &str) -> Result<Node, String> {
        let action_start = self.action_start;
        let variable_count = self.variables.len();
        let is_range = keyword == "range";
        let pipeline = self.pipeline(if is_range { 2 } else { 1 })?;
        self.close()?;
        self.ranges += usize::from(is_range);
        let (body, block_end) = self.block()?;
        self.ranges -= usize::from(is_range);
        let else_body = match block_end {
            BlockEnd::End => Some(Vec::new()),
            BlockEnd::Else => self.else_branch()?,
            BlockEnd::EndOfTemplate => None,
        };
        let Some(else_body) = else_body else {
            let message = format!("`{{{{{keyword}}}}}` has no matching `{{{{end}}}}`");
            return Err(self.error_at(action_start, &message));
        };
        self.variables.truncate(variable_count);
        Ok(match keyword {
            "range" => Node::Range { list: pipeline, body, else_body },
            "with" => Node::With { value: pipeline, body, else_body },
            _ => Node::If { condition: pipeline, body, else_body },
        })
    }

    /// Parses the part between an `else` and its `end`. `None` if the `end` is missing.
    fn else_branch(&mut self) -> Result<Option<Vec<Node>>, String> {
        let is_end = self.rest.trim_start_matches(SPACE).is_empty();
        if !is_end && self.after_action().is_none() {
            let position = self.position();
            return match self.word() {
                keyword @ ("if" | "with") => {
                    Ok(Some(vec![self.nested(|parser| parser.branch(keyword))?]))
                }
                _ => Err(self.error_at(position, "only `if` or `with` can follow an `else`")),
            };
        }
        self.close()?;
        let (nodes, block_end) = self.block()?;
        Ok((block_end == BlockEnd::End).then_some(nodes))
    }

    /// Parses a pipeline, and at most `variables_max` variables to which its value is assigned.
    fn pipeline(&mut self, variables_max: usize) -> Result<Pipeline, String> {
        let Assignment { variables, declares } = self.variables_to_set(variables_max)?;
        let commands = self.commands()?;
        if declares {
            self.variables.extend(variables.iter().cloned());
        }
        Ok(Pipeline { variables, declares, commands })
    }

    /// Parses variables like `$index, $item :=`, if there are any.
    fn variables_to_set(&mut self, count_max: usize) -> Result<Assignment, String> {
        let mut names = Vec::new();
        let mut rest = self.rest;
        while let Some(after) = rest.trim_start_matches(SPACE).strip_prefix('$') {
            let (name, after) = split_name(after);
            names.push(name.to_owned());
            let after = after.trim_start_matches(SPACE);
            if let Some(after) = after.strip_prefix(":=") {
                self.rest = after;
                return Ok(Assignment { variables: names, declares: true });
            }
            if let Some(after) = after.strip_prefix('=') {
                for name in &names {
                    self.check_variable(name, self.position())?;
                }
                self.rest = after;
                return Ok(Assignment { variables: names, declares: false });
            }
            match after.strip_prefix(',') {
                Some(after) if names.len() < count_max => rest = after,
                Some(_) | None => break,
            }
        }
        Ok(Assignment { variables: Vec::new(), declares: false })
    }

    /// Fails if a variable is not declared.
    fn check_variable(&self, name: &str, position: usize) -> Result<(), String> {
        if self.variables.iter().any(|variable| variable == name) {
            return Ok(());
        }
        let message =
            format!("undefined variable `${name}`; set it first: `{{{{${name} := .Name}}}}`");
        Err(self.error_at(position, &message))
    }

    /// Parses commands up to the end of the action, or to a `)`.
    fn commands(&mut self) -> Result<Vec<Command>, String> {
        let start = self.position();
        let mut commands = Vec::new();
        let mut command = Command::new();
        loop {
            let rest = self.rest.trim_start_matches(SPACE);
            let ends = rest.is_empty() || rest.starts_with(')') || self.after_action().is_some();
            let after = rest.strip_prefix('|');
            if !ends && after.is_none() {
                self.rest = rest;
                let position = self.position();
                let operand = self.operand()?;
                let is_first = commands.is_empty() && command.is_empty();
                let first_operand = command.first().unwrap_or(&operand);
                if !is_first && !matches!(first_operand, Operand::Function(_) | Operand::Label) {
                    return Err(self.error_at(position, "only a function takes arguments"));
                }
                command.push(operand);
                continue;
            }
            if command.is_empty() {
                let pipeline = self.text.get(start..self.position()).unwrap_or_default().trim();
                let message = format!("missing value in `{{{{{pipeline}}}}}`");
                return Err(self.error_at(self.position(), &message));
            }
            commands.push(std::mem::take(&mut command));
            match after {
                Some(after) => self.rest = after,
                None => return Ok(commands),
            }
        }
    }

    /// Parses an operand.
    fn operand(&mut self) -> Result<Operand, String> {
        let position = self.position();
        let rest = self.rest;
        if let Some(after) = rest.strip_prefix('.') {
            let fields = self.fields();
            if fields.is_empty() {
                self.rest = after;
            }
            return Ok(if fields == ["Label"] { Operand::Label } else { Operand::Field(fields) });
        }
        if let Some(after) = rest.strip_prefix('$') {
            let (name, after) = split_name(after);
            self.check_variable(name, position)?;
            self.rest = after;
            let fields = self.fields();
            let is_label = name.is_empty() && fields == ["Label"];
            return Ok(if is_label {
                Operand::Label
            } else {
                Operand::Variable(name.to_owned(), fields)
            });
        }
        if let Some(after) = rest.strip_prefix('(') {
            self.rest = after;
            let commands = self.nested(Self::commands)?;
            let after = self.rest.trim_start_matches(SPACE).strip_prefix(')');
            self.rest =
                after.ok_or_else(|| self.error_at(position, "unclosed `(`: expected `)`"))?;
            return Ok(Operand::Group(commands, self.fields()));
        }
        if let Some(after) = rest.strip_prefix('"') {
            self.rest = after;
            return self.quoted(position).map(|text| Operand::Literal(text.into()));
        }
        if let Some(after) = rest.strip_prefix('`') {
            let (text, after) = after
                .split_once('`')
                .ok_or_else(|| self.error_at(position, "unterminated string"))?;
            self.rest = after;
            return Ok(Operand::Literal(unescaped(text).into()));
        }
        if rest.starts_with(|letter: char| letter.is_ascii_digit() || "+-".contains(letter)) {
            return self.number(position);
        }
        match self.word() {
            "true" => Ok(Operand::Literal(true.into())),
            "false" => Ok(Operand::Literal(false.into())),
            "nil" => Ok(Operand::Literal(Value::Null)),
            "" if rest.starts_with('\'') => {
                Err(self.error_at(position, "strings need double quotes"))
            }
            "" => Err(self.error_at(position, "expected a value, `|` or `}}`")),
            name => match Function::find(name) {
                Ok(function) => Ok(Operand::Function(function)),
                Err(message) => Err(self.error_at(position, &message)),
            },
        }
    }

    /// Parses fields like `.Name.Name`, if there are any.
    fn fields(&mut self) -> Vec<String> {
        let mut fields = Vec::new();
        while let Some((name, after)) = self.rest.strip_prefix('.').map(split_name) {
            if name.is_empty() {
                break;
            }
            fields.push(name.to_owned());
            self.rest = after;
        }
        fields
    }

    /// Parses a text up to its closing quote.
    fn quoted(&mut self, position: usize) -> Result<String, String> {
        let mut text = String::new();
        let mut characters = self.rest.chars();
        loop {
            match characters.next() {
                None => return Err(self.error_at(position, "unterminated string")),
                Some('"') => break,
                Some('\\') => match escaped(&mut characters) {
                    Some(character) => text.push(character),
                    None => {
                        return Err(self.error_at(position, "invalid escape; write `\\` as `\\\\`"));
                    }
                },
                Some(character) => text.push(character),
            }
        }
        self.rest = characters.as_str();
        Ok(text)
    }

    /// Parses a number.
    fn number(&mut self, position: usize) -> Result<Operand, String> {
        let end =
            self.rest.find(|letter: char| !is_part_of_number(letter)).unwrap_or(self.rest.len());
        let (digits, after) = self.rest.split_at(end);
        self.rest = after;
        let integer = digits.parse::<i64>().ok().map(Number::from);
        let number = integer.or_else(|| Number::from_f64(digits.parse().ok()?));
        let number =
            number.ok_or_else(|| self.error_at(position, &format!("invalid number `{digits}`")))?;
        Ok(Operand::Literal(number.into()))
    }

    /// Parses a name. It is empty if there is none.
    fn word(&mut self) -> &'a str {
        let (word, after) = split_name(self.rest.trim_start_matches(SPACE));
        self.rest = after;
        word
    }
}

fn is_part_of_number(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "+-.".contains(letter)
}

/// Splits a text after the name at its beginning.
fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Replaces `\t` and `\n`, as shells pass them on without changes.
fn unescaped(text: &str) -> String {
    text.replace("\\t", "\t").replace("\\n", "\n")
}

/// The character that an escape sequence after a `\` denotes.
fn escaped(characters: &mut Chars<'_>) -> Option<char> {
    let digits = match characters.next()? {
        'n' => return Some('\n'),
        'r' => return Some('\r'),
        't' => return Some('\t'),
        character @ ('\\' | '"' | '\'') => return Some(character),
        'x' => 2,
        'u' => 4,
        _ => return None,
    };
    let digits: String = characters.by_ref().take(digits).collect();
    char::from_u32(u32::from_str_radix(&digits, 16).ok()?)
}
