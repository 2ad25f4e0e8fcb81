//! Go templates for the option `--format`: fields, pipelines, functions, variables, `if`, `range` and `with`. This is a
//! part of the language of <https://pkg.go.dev/text/template>. The other parts of it are errors.
//!
//! As in Go, `dot` is the current value, which a template writes as `.`.

use serde_json::Value;

use super::{
    printf::text,
    template_functions::{Function, is_true},
    template_parser::{Command, Node, Operand, Pipeline, parse},
};

/// A parsed template.
#[derive(Clone, Debug)]
pub(crate) struct Template(Vec<Node>);

impl Template {
    /// Parses the template that begins at byte `start` of a text. An error has its position in the text.
    pub(crate) fn parse(text: &str, start: usize) -> Result<Self, String> {
        parse(text, start).map(Self)
    }

    /// Prints the template for a value, such as a row of a list. `labels` are those of the row, if it can have any.
    pub(crate) fn print(&self, value: &Value, labels: Option<&Value>) -> Result<String, String> {
        self.print_with(value, labels, false)
    }

    /// Prints the template for the headings of a table, which functions
    /// do not change. `has_labels` tells whether the rows have labels.
    pub(crate) fn print_headings(
        &self,
        headings: &Value,
        has_labels: bool,
    ) -> Result<String, String> {
        self.print_with(headings, has_labels.then_some(&Value::Null), true)
    }

    fn print_with(
        &self,
        root: &Value,
        labels: Option<&Value>,
        are_headings: bool,
    ) -> Result<String, String> {
        let variables = vec![("", root.clone())];
        let mut printer = Printer { variables, labels, are_headings, printed: String::new() };
        printer.print(&self.0, root)?;
        Ok(printer.printed)
    }
}

/// What follows after a part of a template was printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    /// The next part.
    Next,
    /// The next item of the `range`, after a `continue`.
    Continue,
    /// The end of the `range`, after a `break`.
    Break,
}

/// The state while a template is printed.
struct Printer<'a> {
    /// The variables by name. Those of inner blocks come last.
    variables: Vec<(&'a str, Value)>,
    /// The labels of the row by name, if it can have any.
    labels: Option<&'a Value>,
    /// Whether the values are the headings of a table.
    are_headings: bool,
    printed: String,
}

impl<'a> Printer<'a> {
    /// Prints a block. Its variables are removed after it.
    fn print(&mut self, nodes: &'a [Node], dot: &Value) -> Result<Flow, String> {
        let variable_count = self.variables.len();
        let mut flow = Flow::Next;
        for node in nodes {
            flow = self.print_node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.variables.truncate(variable_count);
        Ok(flow)
    }

    fn print_node(&mut self, node: &'a Node, dot: &Value) -> Result<Flow, String> {
        let variable_count = self.variables.len();
        let flow = match node {
            Node::Text(text) => {
                self.printed.push_str(text);
                Flow::Next
            }
            Node::Action(pipeline) => {
                let value = self.evaluate(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    self.printed.push_str(&text(&value));
                }
                // Variables that an action declares stay until the end of the block.
                return Ok(Flow::Next);
            }
            Node::If { condition, body, else_body } => {
                let is_met = is_true(&self.evaluate(condition, dot)?);
                self.print(if is_met { body } else { else_body }, dot)?
            }
            Node::With { value, body, else_body } => {
                let value = self.evaluate(value, dot)?;
                if is_true(&value) {
                    self.print(body, &value)?
                } else {
                    self.print(else_body, dot)?
                }
            }
            Node::Range { list, body, else_body } => self.range(list, body, else_body, dot)?,
            Node::Break => Flow::Break,
            Node::Continue => Flow::Continue,
        };
        self.variables.truncate(variable_count);
        Ok(flow)
    }

    fn range(
        &mut self,
        list: &'a Pipeline,
        body: &'a [Node],
        else_body: &'a [Node],
        dot: &Value,
    ) -> Result<Flow, String> {
        let value = self.run(&list.commands, dot)?;
        let items: Vec<(Value, Value)> = match value {
            Value::Null => Vec::new(),
            Value::Array(items) => {
                items.into_iter().enumerate().map(|(index, item)| (index.into(), item)).collect()
            }
            Value::Object(fields) => {
                let mut fields: Vec<(String, Value)> = fields.into_iter().collect();
                fields.sort_by(|a, b| a.0.cmp(&b.0));
                fields.into_iter().map(|(name, value)| (name.into(), value)).collect()
            }
            Value::Bool(_) | Value::Number(_) | Value::String(_) if self.are_headings => {
                self.printed.push_str(&text(&value));
                return Ok(Flow::Next);
            }
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Err(format!("`range` needs a list, not `{value}`"));
            }
        };
        if items.is_empty() {
            return self.print(else_body, dot);
        }
        let variable_count = self.variables.len();
        for (index, item) in items {
            match list.variables.as_slice() {
                [index_name, item_name] => {
                    self.set(index_name, index, list.declares);
                    self.set(item_name, item.clone(), list.declares);
                }
                names => {
                    for name in names {
                        self.set(name, item.clone(), list.declares);
                    }
                }
            }
            let flow = self.print(body, &item)?;
            self.variables.truncate(variable_count);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    /// Evaluates a pipeline, and assigns the value to its variables.
    fn evaluate(&mut self, pipeline: &'a Pipeline, dot: &Value) -> Result<Value, String> {
        let value = self.run(&pipeline.commands, dot)?;
        for name in &pipeline.variables {
            self.set(name, value.clone(), pipeline.declares);
        }
        Ok(value)
    }

    /// Sets a variable, or declares a new one.
    fn set(&mut self, name: &'a str, value: Value, is_new: bool) {
        let variable = self.variables.iter_mut().rev().find(|variable| variable.0 == name);
        match variable {
            Some(variable) if !is_new => variable.1 = value,
            Some(_) | None => self.variables.push((name, value)),
        }
    }

    /// Evaluates the commands of a pipeline.
    fn run(&self, commands: &[Command], dot: &Value) -> Result<Value, String> {
        let mut last: Option<Value> = None;
        for command in commands {
            last = Some(match command.split_first() {
                Some((Operand::Function(function), operands)) => {
                    self.call(*function, operands, last, dot)?
                }
                Some((Operand::Label, operands)) => self.label(operands, last, dot)?,
                Some((operand, _)) => self.value(operand, dot)?,
                None => Value::Null,
            });
        }
        Ok(last.unwrap_or_default())
    }

    /// Calls a function with its arguments. `piped` is the value of the
    /// previous command, which becomes the last argument.
    fn call(
        &self,
        function: Function,
        operands: &[Operand],
        piped: Option<Value>,
        dot: &Value,
    ) -> Result<Value, String> {
        let mut values = Vec::with_capacity(operands.len() + 1);
        for value in operands.iter().map(|operand| self.value(operand, dot)).chain(piped.map(Ok)) {
            values.push(value?);
            if !self.are_headings && values.last().is_some_and(|last| function.is_decided_by(last))
            {
                break;
            }
        }
        if self.are_headings {
            Ok(function.call_with_headings(&values))
        } else {
            function.call(&values)
        }
    }

    fn value(&self, operand: &Operand, dot: &Value) -> Result<Value, String> {
        match operand {
            Operand::Field(path) => self.field(dot, path),
            Operand::Variable(name, path) => {
                let variable = self.variables.iter().rev().find(|variable| variable.0 == name);
                self.field(variable.map_or(&Value::Null, |variable| &variable.1), path)
            }
            Operand::Literal(value) => Ok(value.clone()),
            Operand::Function(function) => self.call(*function, &[], None, dot),
            Operand::Group(commands, path) => self.field(&self.run(commands, dot)?, path),
            Operand::Label => self.label(&[], None, dot),
        }
    }

    /// The value of the label that an argument names. It is empty if the row has no such label.
    fn label(
        &self,
        operands: &[Operand],
        piped: Option<Value>,
        dot: &Value,
    ) -> Result<Value, String> {
        let Some(labels) = self.labels else { return self.field(dot, &["Label".to_owned()]) };
        let names = operands.iter().map(|operand| self.value(operand, dot)).chain(piped.map(Ok));
        let names = names.collect::<Result<Vec<Value>, String>>()?;
        let [Value::String(name)] = names.as_slice() else {
            return Err("`.Label` takes the name of one label: `{{.Label \"NAME\"}}`".to_owned());
        };
        if self.are_headings {
            // Docker makes the heading of such a column in the same way.
            let last = name.rsplit('.').next().unwrap_or(name);
            return Ok(last.replace(['-', '_'], " ").into());
        }
        Ok(labels.get(name).cloned().unwrap_or_else(|| "".into()))
    }

    /// The value of a field of a value, or of its fields.
    fn field(&self, value: &Value, path: &[String]) -> Result<Value, String> {
        let mut value = value;
        for name in path {
            let Some(fields) = value.as_object() else {
                if self.are_headings {
                    break;
                }
                return Err(format!("`{value}` has no field `.{name}`"));
            };
            value = fields.get(name).ok_or_else(|| {
                let names: Vec<&str> = fields.keys().map(String::as_str).collect();
                format!("unknown field `.{name}`; available fields: {}", names.join(", "))
            })?;
        }
        Ok(value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn printed(source: &str) -> Result<String, String> {
        let row = json!({
            "Name": "shop-web-1", "State": "running", "Health": "", "ExitCode": 0,
            "Ports": "80/tcp, 81/tcp",
            "Publishers": [
                {"URL": "0.0.0.0", "TargetPort": 80, "PublishedPort": 8080, "Protocol": "tcp"},
                {"URL": "::", "TargetPort": 81, "PublishedPort": 8081, "Protocol": "udp"},
            ],
        });
        let labels = json!({"com.docker.swarm.node-id": "n1", "tier": "front"});
        Template::parse(source, 0)?.print(&row, Some(&labels))
    }

    #[test]
    fn templates_are_printed_as_in_go() {
        for (source, expected) in [
            ("{{.Name}}\t{{ .ExitCode }}", "shop-web-1\t0"),
            ("{{json .Name}} {{json .ExitCode}}", "\"shop-web-1\" 0"),
            ("{{.Publishers}}", "[{0.0.0.0 80 8080 tcp} {:: 81 8081 udp}]"),
            ("{{upper .State}} {{.State | title | lower}}", "RUNNING running"),
            ("{{pad .State 1 2}}|{{pad .Health 1 2}}|", " running  ||"),
            ("{{title .Name}} {{title \"up 5 minutes\"}}", "Shop-Web-1 Up 5 Minutes"),
            ("{{join (split .Ports \", \") \"+\"}}", "80/tcp+81/tcp"),
            ("{{truncate .Name 4}} {{len .Publishers}}", "shop 2"),
            ("{{(index .Publishers 1).PublishedPort}}", "8081"),
            (
                "{{range .Publishers}}{{$.Name}}:{{.PublishedPort}} {{end}}.",
                "shop-web-1:8080 shop-web-1:8081 .",
            ),
            ("{{if .Health}}a{{else if eq .State \"exited\" \"running\"}}b{{else}}c{{end}}", "b"),
            ("{{if and (eq .ExitCode 0) (not .Health)}}well{{end}}", "well"),
            ("a {{- .State -}} b", "arunningb"),
            ("plain", "plain"),
            (
                r#"{{printf "%s:%d" .Name .ExitCode}} {{.Name | printf "%-12s|"}}"#,
                "shop-web-1:0 shop-web-1  |",
            ),
            (
                "{{println .Name .ExitCode}}{{print .Name .ExitCode 1}}",
                "shop-web-1 0\nshop-web-10 1",
            ),
            (
                "{{index .Publishers 0 \"URL\"}} {{slice .Name 0 4}}{{slice .Name 8}}",
                "0.0.0.0 shop-1",
            ),
            (r#"a\tb\n{{"\t\"\\\x41\u00e9}}"}}{{`\t"`}}"#, "a\tb\n\t\"\\Aé}}\t\""),
            (r#"{{.Label "tier"}} {{.Label "none"}}{{.Label "tier" | upper}}"#, "front FRONT"),
            (r#"{{if eq (.Label "tier") "front"}}{{json ($.Label "tier")}}{{end}}"#, "\"front\""),
        ] {
            assert_eq!(printed(source).as_deref(), Ok(expected), "{source}");
        }
    }

    #[test]
    fn values_are_compared_as_in_go() {
        for (condition, expected) in [
            ("eq .ExitCode 0", true),
            ("eq .State \"exited\" \"running\"", true),
            ("ne .State \"running\"", false),
            ("lt .ExitCode 1", true),
            ("le 1 1", true),
            ("gt 1.5 1", true),
            ("ge 1 2", false),
            ("gt \"b\" \"a\"", true),
            ("lt 10 9", false),
            ("eq .Health nil", false),
            ("eq true false", false),
            ("or .Health (gt (len .Publishers) 1)", true),
            ("and .Health (index .Publishers 7)", false),
            ("or .State (index .Publishers 7)", true),
            ("not (and .Name .Health)", true),
            (".ExitCode | eq 0", true),
        ] {
            let source = format!("{{{{if {condition}}}}}true{{{{else}}}}false{{{{end}}}}");
            assert_eq!(printed(&source), Ok(expected.to_string()), "{source}");
        }
    }

    #[test]
    fn variables_exist_until_the_end_of_their_block() {
        for (source, expected) in [
            ("{{$x := .Name}}{{$x}} {{ $x | upper }}", "shop-web-1 SHOP-WEB-1"),
            (
                "{{range $i, $e := .Publishers}}{{if $i}}, {{end}}{{$i}}={{$e.TargetPort}}{{end}}",
                "0=80, 1=81",
            ),
            ("{{range $e := .Publishers}}{{$e.URL}}{{.Protocol}} {{end}}", "0.0.0.0tcp ::udp "),
            (
                "{{range $name, $value := index .Publishers 0}}{{$name}} {{end}}",
                "Protocol PublishedPort TargetPort URL ",
            ),
            ("{{$n := 0}}{{range .Publishers}}{{$n = .TargetPort}}{{end}}{{$n}}", "81"),
            ("{{$x := 1}}{{if true}}{{$x := 2}}{{$x}}{{end}}{{$x}}", "21"),
            (
                "{{with $p := index .Publishers 1}}{{.URL}}{{$p.TargetPort}}{{$.Name}}{{end}}",
                "::81shop-web-1",
            ),
            ("{{with .Health}}{{.}}{{else}}none{{end}}", "none"),
            ("{{with .Health}}a{{else with .State}}{{.}}{{end}}", "running"),
            ("{{if $x := .Health}}{{$x}}{{else}}[{{$x}}]{{end}}", "[]"),
            ("{{range .Publishers}}{{.URL}}{{break}}{{end}}", "0.0.0.0"),
            (
                "{{range .Publishers}}{{if eq .TargetPort 80}}{{continue}}{{end}}{{.URL}}{{end}}",
                "::",
            ),
            ("{{range split .Health \",\"}}[{{.}}]{{else}}none{{end}}", "[]"),
            ("a{{/* what {{ }} this is */}}b {{- /* and */ -}} c", "abc"),
            ("{{ if true }}\n  a\n{{- else }}b{{ end -}}\n\n", "\n  a"),
        ] {
            assert_eq!(printed(source).as_deref(), Ok(expected), "{source}");
        }
    }

    #[test]
    fn syntax_errors_have_their_position() {
        for (source, expected) in [
            ("{{.Name}} {{foo}}", "at character 13: unknown function `foo`"),
            ("é {{.Name", "at character 3: unclosed `{{`: expected `}}`"),
            ("{{.Name}}{{if .Name}}a", "at character 10: `{{if}}` has no matching `{{end}}`"),
            ("{{if .Name}}a{{else}}b{{else}}c{{end}}", "at character 1: `{{if}}` has no matching"),
            ("{{range .Publishers}}{{else .Name}}{{end}}", "at character 28: only `if` or `with`"),
            ("{{eq .Name 'a'}}", "at character 12: strings need double quotes"),
            ("{{eq .Name \"a}}", "at character 12: unterminated string"),
            ("{{.Name | .State}}", "at character 11: only a function takes arguments"),
            ("{{.Name | }}", "missing value in `{{.Name |}}`"),
            ("{{$y = 1}}", "undefined variable `$y`"),
            ("{{if true}}{{$x := 1}}{{end}}{{$x}}", "at character 32: undefined variable `$x`"),
            ("{{len 1x}}", "at character 7: invalid number `1x`"),
            ("{{break}}", "`break` is outside a `range`"),
            ("{{.Label}}", "`.Label` takes the name of one label"),
            ("{{.Label .Publishers}}", "`.Label` takes the name of one label"),
            ("{{define \"a\"}}{{end}}", "`define` is not supported"),
            ("{{end .Name}}", "at character 7: expected `}}`"),
            ("{{.Name, .State}}", "at character 8: expected a value"),
            ("{{/* a }}", "unclosed `/*`: expected `*/`"),
        ] {
            let error = printed(source).unwrap_err();
            assert!(error.contains(expected), "{source}: {error}");
        }
        let nested = |depth: usize| "{{if 1}}".repeat(depth) + "a" + &"{{end}}".repeat(depth);
        assert_eq!(printed(&nested(50)).as_deref(), Ok("a"));
        assert!(printed(&nested(51)).unwrap_err().contains("limited to 50 levels"));
        assert!(printed(&format!("{{{{{}1", "(".repeat(4_000))).is_err());
    }

    #[test]
    fn errors_list_the_known_fields_and_functions() {
        for (source, expected) in [
            ("{{.Nam}}", "unknown field `.Nam`; available fields: Name, State,"),
            ("{{sprintf .Name}}", "unknown function `sprintf`; available functions: and, eq,"),
            ("{{.Name", "unclosed `{{`: expected `}}`"),
            ("{{}}", "missing value in `{{}}`"),
            ("{{if .Name}}", "`{{if}}` has no matching `{{end}}`"),
            ("{{.Name}}{{end}}", "`{{end}}` has no matching"),
            ("{{.Name .State}}", "only a function takes arguments"),
            ("{{upper .Name .State}}", "invalid arguments for `upper`"),
            ("{{range .Name}}{{end}}", "`range` needs a list"),
            ("{{(.Name}}", "unclosed `(`: expected `)`"),
            ("{{.Name)}}", "unexpected `)`"),
            ("{{$name}}", "undefined variable `$name`"),
            ("{{eq .ExitCode \"0\"}}", "invalid arguments for `eq`: `0 \"0\"`"),
            ("{{lt .Name}}", "invalid arguments for `lt`"),
        ] {
            let error = printed(source).unwrap_err();
            assert!(error.contains(expected), "{source}: {error}");
        }
        assert!(printed(&"{{if .}}".repeat(1_000)).is_err());
    }

    #[test]
    fn functions_do_not_change_headings() {
        let headings = json!({"Name": "NAME", "Publishers": "PUBLISHERS"});
        let source =
            "{{lower .Name}}\t{{(index .Publishers 0).URL}}\t{{range .Publishers}}x{{end}}";
        let printed = Template::parse(source, 0).unwrap().print_headings(&headings, false);
        assert_eq!(printed.as_deref(), Ok("NAME\tPUBLISHERS\tPUBLISHERS"));
        let source =
            "{{$n := .Name}}{{printf \"%s (%d)\" $n .Publishers}}\t{{with .Name}}{{.}}{{end}}";
        let printed = Template::parse(source, 0).unwrap().print_headings(&headings, false);
        assert_eq!(printed.as_deref(), Ok("NAME (PUBLISHERS)\tNAME"));
    }
}
