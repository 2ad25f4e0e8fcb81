//! Parses the rule of a router, in the syntax of Traefik 2 or 3.

use std::rc::Rc;

use fizz_model::{
    HostName,
    spec::{PathMatch, Redirect},
};

use crate::{proxy_labels::matcher::Matcher, x_fizz::http::values};

/// The maximum depth of parentheses and negations.
const DEPTH_MAX: usize = 16;
/// The maximum number of hosts, paths and other conditions in a rule.
const CONDITIONS_MAX: usize = 256;

/// Regular expressions that match any host.
const ANY_HOST: [&str; 2] = [".+", ".*"];
/// Further regular expressions that stand for any label of a host name.
const ANY_LABEL: [&str; 6] =
    ["[^.]+", "[a-z0-9-]+", "[a-zA-Z0-9-]+", "[A-Za-z0-9-]+", "[\\w-]+", "[a-z0-9_-]+"];

/// A parsed rule.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) matcher: Rc<Matcher>,
    /// Why a part of the rule is not understood, if it is not.
    pub(super) unsupported: Option<String>,
}

pub(super) fn parse(text: &str) -> Rule {
    let mut parser = Parser { rest: text, unsupported: None, conditions: 0 };
    let matcher = match parser.disjunction(0) {
        Some(matcher) if parser.rest.trim().is_empty() => matcher,
        _ => {
            parser.unsupported =
                Some(format!("it is not a valid rule with at most {CONDITIONS_MAX} conditions"));
            Matcher::Unknown
        }
    };
    Rule { matcher: Rc::new(matcher), unsupported: parser.unsupported }
}

/// A recursive descent parser. Its methods return `None` for invalid syntax and beyond the limits.
struct Parser<'a> {
    rest: &'a str,
    unsupported: Option<String>,
    conditions: usize,
}

impl<'a> Parser<'a> {
    fn disjunction(&mut self, depth: usize) -> Option<Matcher> {
        let mut parts = vec![self.conjunction(depth)?];
        while self.accept("||") {
            parts.push(self.conjunction(depth)?);
        }
        Some(Matcher::Any(parts))
    }

    fn conjunction(&mut self, depth: usize) -> Option<Matcher> {
        let mut parts = vec![self.operand(depth)?];
        while self.accept("&&") {
            parts.push(self.operand(depth)?);
        }
        Some(Matcher::All(parts))
    }

    fn operand(&mut self, depth: usize) -> Option<Matcher> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.accept("!") {
            return Some(Matcher::Not(Box::new(self.operand(depth + 1)?)));
        }
        if self.accept("(") {
            let matcher = self.disjunction(depth + 1)?;
            return self.accept(")").then_some(matcher);
        }
        let (name, rest) = self.rest.split_once('(')?;
        self.rest = rest;
        let name =
            Some(name.trim()).filter(|name| name.bytes().all(|byte| byte.is_ascii_alphabetic()))?;
        let mut alternatives = Vec::new();
        while self.conditions < CONDITIONS_MAX {
            self.conditions += 1;
            let argument = self.string()?;
            alternatives.push(self.condition(name, argument));
            if !self.accept(",") {
                return self.accept(")").then_some(Matcher::Any(alternatives));
            }
        }
        None
    }

    /// A string in backticks, or in double quotes without escapes.
    fn string(&mut self) -> Option<&'a str> {
        let quote = ["`", "\""].into_iter().find(|quote| self.accept(quote))?;
        let (text, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        (quote == "`" || !text.contains('\\')).then_some(text)
    }

    fn accept(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn condition(&mut self, name: &str, argument: &str) -> Matcher {
        let not_plain =
            || format!("\"{argument}\" in `{name}` is not a plain host, wildcard or path");
        let matcher = match name.to_ascii_lowercase().as_str() {
            "host" | "hostheader" => argument.parse().ok().map(Matcher::Host),
            "hostregexp" => host_pattern(argument),
            "path" => path(argument, PathMatch::Exact),
            "pathprefix" => path(argument, PathMatch::Prefix),
            "pathregexp" => path_pattern(argument),
            _ => {
                self.unsupported
                    .get_or_insert(format!("routes match hosts and paths, not `{name}`"));
                return Matcher::Unknown;
            }
        };
        if matches!(matcher, None | Some(Matcher::HostPattern { name: None, .. } | Matcher::Any(_)))
        {
            self.unsupported.get_or_insert_with(not_plain);
        }
        matcher.unwrap_or(Matcher::Unknown)
    }
}

/// Traefik 2 has `{name}` in paths. The rule then matches some of the paths that begin with the text before it.
fn path(text: &str, kind: fn(String) -> PathMatch) -> Option<Matcher> {
    match text.split_once('{') {
        Some((prefix, _)) => some_paths_with(prefix),
        None => plain_path(text, kind),
    }
}

fn plain_path(path: &str, kind: fn(String) -> PathMatch) -> Option<Matcher> {
    values::check_path(path).ok()?;
    Some(Matcher::Path(values::normalise_path(kind(path.to_owned()))))
}

fn some_paths_with(prefix: &str) -> Option<Matcher> {
    Some(Matcher::Any(vec![Matcher::All(vec![
        plain_path(prefix, PathMatch::Prefix)?,
        Matcher::Unknown,
    ])]))
}

/// A `PathRegexp` that begins with `^` and a plain path.
fn path_pattern(pattern: &str) -> Option<Matcher> {
    let pattern = pattern.strip_prefix('^').filter(|pattern| !pattern.contains('|'))?;
    let is_plain = |symbol: char| symbol.is_ascii_alphanumeric() || "/-_".contains(symbol);
    let (prefix, rest) =
        pattern.split_at(pattern.find(|symbol| !is_plain(symbol)).unwrap_or(pattern.len()));
    match rest {
        "" | ".*" | ".*$" => plain_path(prefix, PathMatch::Prefix),
        "$" => plain_path(prefix, PathMatch::Exact),
        // These make the last character of the prefix optional.
        _ if rest.starts_with(['?', '*', '{']) => {
            some_paths_with(&prefix[..prefix.len().checked_sub(1)?])
        }
        _ => some_paths_with(prefix),
    }
}

/// A `HostRegexp`: a template such as `{name:.+}.example.com` in Traefik 2, or a regular expression in Traefik 3.
fn host_pattern(pattern: &str) -> Option<Matcher> {
    let pattern = match pattern.strip_prefix('{') {
        Some(template) => {
            let (variable, domain) =
                template.rsplit_once('}').filter(|(variable, _)| !variable.contains('}'))?;
            let expression = variable.split_once(':').map_or("[^.]+", |(_, expression)| expression);
            let is_plain = ANY_HOST.contains(&expression) || ANY_LABEL.contains(&expression);
            let expression =
                if is_plain { expression.to_owned() } else { format!("(?:{expression})") };
            format!("^{expression}{}$", domain.replace('.', "\\."))
        }
        None if pattern.contains(":[") || pattern.contains(":.") || pattern.contains(".{") => {
            return None;
        }
        None => pattern.to_owned(),
    };
    let expression = pattern.trim_start_matches('^').trim_end_matches('$');
    let (first_label, domain) =
        expression.split_at(expression.find("\\.").unwrap_or(expression.len()));
    let is_deep = ANY_HOST.contains(&first_label);
    if is_deep && domain.is_empty() {
        return Some(Matcher::All(Vec::new()));
    }
    let is_wildcard = is_deep || ANY_LABEL.contains(&first_label);
    let name =
        format!("{}{}", if is_wildcard { "*" } else { first_label }, domain.replace("\\.", "."));
    let name =
        if is_wildcard || !expression.contains('*') { name.parse::<HostName>().ok() } else { None };
    let is_anchored = pattern.starts_with('^') && pattern.ends_with('$');
    let regex = Rc::new(Redirect::compile(&pattern).ok()?);
    Some(Matcher::HostPattern {
        regex,
        is_wider_than_name: name.is_none() || is_deep || !is_anchored,
        name,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy_labels::matcher::Match::{self, Maybe, No, Yes};

    /// Evaluates a rule for the cell `HOST/PREFIX`, or `HOST/PATH$`.
    fn evaluate(rule: &Rule, cell: &str) -> Match {
        let (host, path) = cell.split_at(cell.find('/').unwrap());
        let exact = path.strip_suffix('$').map(|path| PathMatch::Exact(path.to_owned()));
        let path = exact.unwrap_or_else(|| PathMatch::Prefix(path.to_owned()));
        rule.matcher.matches(host.parse().ok().as_ref(), Some(&path))
    }

    #[test]
    fn a_rule_of_hosts_and_paths_matches_a_cell_wholly_or_not_at_all() {
        for (text, matched, unmatched) in [
            ("Host(`A.test`)", "a.test/x", "/"),
            ("Host(\"a\", `b`) && PathPrefix(`/x`,`/y`)", "b/y", "b/"),
            ("Host(`a`) || Host(`b`) && Path(`/x`)", "b/x$", "b/x"),
            (" ( Host(`a`)||Host(`b`) ) && Path( `/` ) ", "a/$", "a/"),
            ("Host(`a`) && !PathPrefix(`/x`)", "a/y", "a/xy"),
            ("HostRegexp(`{name}.a.test`, `b.test`)", "*.a.test/", "x.y.a.test/"),
            (r"HostRegexp(`^[a-z0-9-]+\.a\.test$`)", "x.a.test/", "/"),
            (r"HostRegexp(`^.+\.a\.test$`)", "x.y.a.test/", "*.b.test/"),
            ("HostRegexp(`{any:.+}`) && PathRegexp(`^/x/.*`)", "/x/", "/x$"),
        ] {
            let rule = parse(text);
            assert_eq!([evaluate(&rule, matched), evaluate(&rule, unmatched)], [Yes, No], "{text}");
            assert_eq!(rule.unsupported, None, "{text}");
        }
    }

    #[test]
    fn a_part_that_is_not_understood_may_match_any_request() {
        let hosts: Vec<String> =
            (0..=CONDITIONS_MAX).map(|index| format!("Host(`h{index}`)")).collect();
        for (text, cells) in [
            ("Host(`a`) && !Method(`GET`)", [Maybe, Maybe, No]),
            ("Host(`a`) || Method(`GET`)", [Yes, Yes, Maybe]),
            ("Host(`a`) && Path(`/x/{id:[0-9]+}`)", [No, Maybe, No]),
            ("PathRegexp(`^/x/y?`)", [No, Maybe, No]),
            ("PathRegexp(`^/y|/z`)", [Maybe; 3]),
            (r"HostRegexp(`^(a|b)$`)", [Yes, Yes, Maybe]),
            ("Host(``)", [Maybe; 3]),
            ("Host('a')", [Maybe; 3]),
            ("Host(`a`) Path(`/x`)", [Maybe; 3]),
            ("", [Maybe; 3]),
            (&"(".repeat(100_000), [Maybe; 3]),
            (&hosts.join("||"), [Maybe; 3]),
        ] {
            let rule = parse(text);
            assert_eq!(["a/", "a/x/", "/"].map(|cell| evaluate(&rule, cell)), cells, "{text}");
            assert!(rule.unsupported.is_some(), "{text}");
        }
    }
}
