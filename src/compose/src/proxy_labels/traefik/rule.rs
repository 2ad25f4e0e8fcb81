//! Parses the rule of a router, in the syntax of Traefik 2 or 3, into the sets of requests that it matches.

use fizz_model::spec::PathMatch;

use crate::{proxy_labels::claim::Requests, x_fizz::http::values};

/// The maximum depth of parentheses and negations.
const DEPTH_MAX: usize = 16;
/// The maximum number of alternatives in a rule. Each `&&` can multiply them.
const ALTERNATIVES_MAX: usize = 256;

/// Regular expressions that match any host.
const ANY_HOST: [&str; 2] = [".+", ".*"];
/// Further regular expressions that stand for any label of a host name.
const ANY_LABEL: [&str; 6] =
    ["[^.]+", "[a-z0-9-]+", "[a-zA-Z0-9-]+", "[A-Za-z0-9-]+", "[\\w-]+", "[a-z0-9_-]+"];

/// A parsed rule.
#[derive(Debug)]
pub(super) struct Rule {
    /// The requests that it matches. A part that is not understood counts as matching all requests.
    pub(super) alternatives: Vec<Requests>,
    /// Why the rule is not understood, if it is not.
    pub(super) unsupported: Option<String>,
    /// Whether it looks at the client's address.
    pub(super) matches_clients: bool,
}

pub(super) fn parse(text: &str) -> Rule {
    let mut parser = Parser { rest: text, unsupported: None, matches_clients: false };
    let alternatives = parser.disjunction(0).filter(|_| parser.rest.trim().is_empty());
    let alternatives = alternatives.unwrap_or_else(|| {
        parser.unsupported =
            Some(format!("it is not a valid rule with at most {ALTERNATIVES_MAX} alternatives"));
        vec![Requests::default()]
    });
    if alternatives.is_empty() {
        parser.unsupported = Some("no request can match it".to_owned());
    }
    Rule { alternatives, unsupported: parser.unsupported, matches_clients: parser.matches_clients }
}

/// A recursive descent parser. Its methods return `None` for invalid syntax and beyond the limits.
struct Parser<'a> {
    rest: &'a str,
    unsupported: Option<String>,
    matches_clients: bool,
}

impl<'a> Parser<'a> {
    fn disjunction(&mut self, depth: usize) -> Option<Vec<Requests>> {
        let mut alternatives = self.conjunction(depth)?;
        while self.accept("||") {
            alternatives.extend(self.conjunction(depth)?);
            alternatives = bounded(alternatives)?;
        }
        Some(alternatives)
    }

    fn conjunction(&mut self, depth: usize) -> Option<Vec<Requests>> {
        let mut alternatives = self.operand(depth)?;
        while self.accept("&&") {
            let others = self.operand(depth)?;
            let pairs =
                alternatives.iter().flat_map(|a| others.iter().filter_map(|b| a.intersection(b)));
            alternatives = bounded(pairs.take(ALTERNATIVES_MAX + 1).collect())?;
        }
        Some(alternatives)
    }

    fn operand(&mut self, depth: usize) -> Option<Vec<Requests>> {
        if DEPTH_MAX < depth {
            return None;
        }
        if self.accept("!") {
            self.operand(depth + 1)?;
            return Some(vec![self.unknown("routes do not support `!`".to_owned())]);
        }
        if self.accept("(") {
            let alternatives = self.disjunction(depth + 1)?;
            return self.accept(")").then_some(alternatives);
        }
        let (name, rest) = self.rest.split_once('(')?;
        self.rest = rest;
        let name =
            Some(name.trim()).filter(|name| name.bytes().all(|byte| byte.is_ascii_alphabetic()))?;
        let mut alternatives = Vec::new();
        loop {
            let argument = self.string()?;
            alternatives.push(self.matcher(name, argument));
            if !self.accept(",") {
                return self.accept(")").then_some(alternatives).and_then(bounded);
            }
        }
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

    fn matcher(&mut self, name: &str, argument: &str) -> Requests {
        let path = |kind: fn(String) -> PathMatch| {
            let path = values::check_path(argument).ok().map(|()| kind(argument.to_owned()));
            path.map(|path| Requests { host: None, path: values::normalise_path(path) })
        };
        let requests = match name.to_ascii_lowercase().as_str() {
            "host" | "hostheader" => host(argument),
            "hostregexp" => host_pattern(argument),
            "path" => path(PathMatch::Exact),
            "pathprefix" => path(PathMatch::Prefix),
            other => {
                self.matches_clients |= other == "clientip";
                return self.unknown(format!("routes match hosts and paths, not `{name}`"));
            }
        };
        requests.unwrap_or_else(|| {
            self.unknown(format!(
                "\"{argument}\" in `{name}` is not a plain host, wildcard or path"
            ))
        })
    }

    /// Records a part that is not understood.
    fn unknown(&mut self, reason: String) -> Requests {
        self.unsupported.get_or_insert(reason);
        Requests::default()
    }
}

fn bounded(alternatives: Vec<Requests>) -> Option<Vec<Requests>> {
    (alternatives.len() <= ALTERNATIVES_MAX).then_some(alternatives)
}

fn host(name: &str) -> Option<Requests> {
    Some(Requests { host: Some(name.parse().ok()?), path: PathMatch::default() })
}

/// The hosts of a `HostRegexp` that is a wildcard: `{name:.+}.example.com` in Traefik 2, `^.+\.example\.com$` in Traefik 3.
fn host_pattern(pattern: &str) -> Option<Requests> {
    let (first_label, domain) = match pattern.strip_prefix('{') {
        Some(template) => {
            let (variable, domain) = template.split_once('}')?;
            (
                variable.split_once(':').map_or("[^.]+", |(_, expression)| expression),
                domain.to_owned(),
            )
        }
        None => {
            let expression = pattern.trim_start_matches('^').trim_end_matches('$');
            let (first_label, domain) =
                expression.split_at(expression.find("\\.").unwrap_or(expression.len()));
            (first_label, domain.replace("\\.", "."))
        }
    };
    let is_any_host = ANY_HOST.contains(&first_label);
    if domain.is_empty() && is_any_host {
        Some(Requests::default())
    } else if is_any_host || ANY_LABEL.contains(&first_label) {
        host(&format!("*{domain}"))
    } else {
        host(&format!("{first_label}{domain}")).filter(|_| !pattern.contains(['{', '*']))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alternatives(rule: &Rule) -> String {
        let describe = |Requests { host, path }: &Requests| {
            let end = if matches!(path, PathMatch::Exact(_)) { "$" } else { "" };
            format!("{}{}{end}", host.as_ref().map_or("", |host| host.as_str()), path.as_str())
        };
        rule.alternatives.iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_rule_becomes_alternatives_of_host_and_path() {
        for (text, expected) in [
            ("Host(`A.test`)", "a.test/"),
            ("Host(\"a\", `b`) && PathPrefix(`/x`,`/y`)", "a/x a/y b/x b/y"),
            ("Host(`a`) || Host(`b`) && Path(`/x`)", "a/ b/x$"),
            (" ( Host(`a`)||Host(`b`) ) && Path( `/` ) ", "a/$ b/$"),
            ("PathPrefix(`/x`) && (PathPrefix(`/x/y`) || Path(`/z`))", "/x/y"),
            ("HostRegexp(`{any:.+}`) || HostRegexp(`^.+$`)", "/ /"),
            ("HostRegexp(`{name}.a.test`, `b.test`)", "*.a.test/ b.test/"),
            (r"HostRegexp(`^[a-z0-9-]+\.a\.test$`)", "*.a.test/"),
        ] {
            let rule = parse(text);
            assert_eq!(
                (alternatives(&rule).as_str(), rule.unsupported),
                (expected, None),
                "{text}"
            );
        }
    }

    #[test]
    fn a_part_that_is_not_understood_matches_all_requests() {
        let hosts: Vec<String> =
            (0..=ALTERNATIVES_MAX).map(|index| format!("Host(`h{index}`)")).collect();
        for (text, expected) in [
            ("Host(`a`) && !PathPrefix(`/x`)", "a/"),
            ("Host(`a`) && Method(`GET`) && Path(`/x`)", "a/x$"),
            ("Host(`a`) && Path(`/{id:[0-9]+}`)", "a/"),
            (r"HostRegexp(`^(a|b)\.test$`)", "/"),
            ("Host(``)", "/"),
            ("Host(`a`) && Host(`b`)", ""),
            ("Host('a')", "/"),
            ("Host(`a`) Path(`/x`)", "/"),
            ("", "/"),
            (&"(".repeat(100_000), "/"),
            (&hosts.join("||"), "/"),
        ] {
            let rule = parse(text);
            assert_eq!(alternatives(&rule), expected, "{text}");
            assert!(rule.unsupported.is_some(), "{text}");
        }
    }
}
