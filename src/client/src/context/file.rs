//! `contexts.yaml`: the user's contexts, and which of them is the current one.
//!
//! ```yaml
//! contexts:
//!   prod:
//!     ssh: [ops@node1, ops@node2]
//!   ci:
//!     at: [node1, node2]
//!     token_file: /home/ops/.config/fizz/ci.token
//! current: prod
//! ```
//!
//! The file is kept as a YAML tree, so that rewriting it preserves keys that only a newer release knows.

use fizz_compose::{
    json,
    print::{self, Style},
    problem::Problems,
    suggest,
    tree::{Entry, Map, Node, Path, Position, Value},
    yaml::parse,
};
use serde_json::{Value as Json, json};

use super::address::NodeAddress;

/// The name of the context for this machine's daemon. The file has no entry for it.
pub const DEFAULT_CONTEXT: &str = "default";

/// The path of the daemon's socket where none is configured.
pub const DEFAULT_SOCKET: &str = "/run/fizz/fizz.sock";

/// The longest path of a Unix socket, without the terminating null byte (unix(7)).
pub(super) const SOCKET_PATH_BYTES_MAX: usize = 107;

/// How commands reach a daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    /// The key `ssh`: the nodes for SSH, as ssh(1) accepts them. The first that answers is used.
    pub ssh_nodes: Vec<String>,
    /// The key `at`: the nodes whose API is used by TLS. The first that answers is used. Without any, and without
    /// `ssh_nodes`, the daemon is on this machine.
    pub tls_nodes: Vec<String>,
    /// The file with the access token for `tls_nodes`.
    pub token_file: Option<String>,
    /// The path of the daemon's socket, on the node or on this machine. `None` is [`DEFAULT_SOCKET`].
    pub socket: Option<String>,
    /// The configuration file for `ssh` instead of the user's own.
    pub ssh_config: Option<String>,
}

impl Context {
    /// The path of the daemon's socket.
    pub fn socket(&self) -> &str {
        self.socket.as_deref().unwrap_or(DEFAULT_SOCKET)
    }

    /// The option of `fizz context` for its nodes, and the nodes. There are none if the daemon is on this machine.
    pub fn nodes(&self) -> (&'static str, &[String]) {
        if self.tls_nodes.is_empty() {
            ("--ssh", &self.ssh_nodes)
        } else {
            ("--at", &self.tls_nodes)
        }
    }
}

/// All contexts of a user.
#[derive(Clone, Debug)]
pub struct Contexts {
    /// The root of the YAML document.
    root: Map,
}

impl Contexts {
    /// Parses the file. Problems refer to it by `name`.
    pub(super) fn parse(name: &str, text: &[u8]) -> Result<Self, Problems> {
        let mut problems = Problems::default();
        let source = problems.add_source(name);
        let documents = parse(text, source, &mut problems).unwrap_or_default();
        let mut contexts = Self { root: Map::new() };
        match documents.into_iter().next() {
            None | Some(Node { value: Value::Null, .. }) => {}
            Some(Node { value: Value::Map(root), .. }) => contexts.root = root,
            Some(node) => problems.error(
                node.position,
                Path::default(),
                "expected a mapping; write `contexts:` with a name for each daemon below it",
            ),
        }
        contexts.check(&mut problems);
        if problems.has_errors() { Err(problems) } else { Ok(contexts) }
    }

    fn check(&self, problems: &mut Problems) {
        let contexts = self.root.get("contexts").map(|entry| &entry.node);
        let path = Path::default().key("contexts");
        match contexts.map(|node| (&node.value, node.position)) {
            None | Some((Value::Null, _)) => {}
            Some((Value::Map(contexts), _)) => {
                for (name, entry) in contexts {
                    let path = path.key(name);
                    if let Err(reason) = check_name(name) {
                        problems.error(entry.key_position, path.clone(), reason);
                    }
                    parse_context(&entry.node, &path, problems);
                }
            }
            Some((Value::Scalar(_) | Value::List(_), position)) => {
                problems.error(
                    position,
                    path,
                    "expected a mapping; add one `NAME: settings` entry for each context",
                );
            }
        }
        let Some(current) = self.root.get("current").map(|entry| &entry.node) else { return };
        let name = current.as_text().unwrap_or_default();
        if name != DEFAULT_CONTEXT && !self.contains(name) && current.value != Value::Null {
            let names = self.names().chain([DEFAULT_CONTEXT]);
            let reason = format!(
                "context `{name}` does not exist; choose another, or remove this line{}",
                suggest::did_you_mean(name, names)
            );
            problems.error(current.position, Path::default().key("current"), reason);
        }
    }

    /// The names of the contexts, without `default`.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.entries().into_iter().flatten().map(|(name, _)| name.as_str())
    }

    /// The context with a name, or the message that there is none.
    pub fn find(&self, name: &str) -> Result<Context, String> {
        let Some(entry) = self.entries().and_then(|entries| entries.get(name)) else {
            return Err(if name == DEFAULT_CONTEXT {
                format!("`{DEFAULT_CONTEXT}` is the built-in context for the local daemon")
            } else {
                let names = self.names().chain([DEFAULT_CONTEXT]);
                format!(
                    "context `{name}` does not exist{}\n  hint: list contexts with `fizz context ls`",
                    suggest::did_you_mean(name, names)
                )
            });
        };
        Ok(parse_context(&entry.node, &Path::default(), &mut Problems::default()))
    }

    /// The name of the current context.
    pub fn current(&self) -> &str {
        let current = self.root.get("current").and_then(|entry| entry.node.as_text());
        current.unwrap_or(DEFAULT_CONTEXT)
    }

    /// A context with its name and all keys of the file, also those that this release does not know.
    pub fn describe(&self, name: &str) -> Json {
        let keys = self
            .entries()
            .and_then(|entries| entries.get(name))
            .map(|entry| json::from_tree(&entry.node));
        let mut description = json!({"name": name});
        if let (Some(description), Some(Json::Object(keys))) = (description.as_object_mut(), keys) {
            description.extend(keys.into_iter().filter(|(key, _)| key != "name"));
        }
        description
    }

    /// Adds a context. Its name must be unused.
    pub fn add(&mut self, name: &str, context: &Context) -> Result<(), String> {
        check_name(name)?;
        if self.contains(name) {
            return Err(format!(
                "context `{name}` already exists; remove it with `fizz context rm {name}`, or choose another name"
            ));
        }
        let contexts = self.root.entry("contexts".into()).or_insert_with(|| to_entry(&json!({})));
        if contexts.node.value == Value::Null {
            *contexts = to_entry(&json!({}));
        }
        let entries = contexts.node.as_map_mut().ok_or("`contexts` is not a mapping")?;
        entries.insert(name.to_owned(), to_entry(&json!({})));
        self.replace(name, context)
    }

    /// Replaces the settings of a context. Keys that this release does not know are kept.
    pub fn replace(&mut self, name: &str, context: &Context) -> Result<(), String> {
        self.find(name)?;
        let entries = self.root.get_mut("contexts").and_then(|entry| entry.node.as_map_mut());
        let keys = entries.and_then(|entries| entries.get_mut(name)?.node.as_map_mut());
        let keys = keys.ok_or_else(|| format!("context `{name}` is not a mapping"))?;
        for (key, value) in [
            ("ssh", json!(context.ssh_nodes)),
            ("at", json!(context.tls_nodes)),
            ("token_file", json!(context.token_file)),
            ("socket", json!(context.socket)),
            ("ssh_config", json!(context.ssh_config)),
        ] {
            if value.is_null() || value == json!([]) {
                keys.remove(key)
            } else {
                keys.insert(key.into(), to_entry(&value))
            };
        }
        Ok(())
    }

    /// Removes a context. If it was the current one, `default` becomes current.
    pub fn remove(&mut self, name: &str) -> Result<(), String> {
        self.find(name)?;
        if self.current() == name {
            self.root.remove("current");
        }
        let entries = self.root.get_mut("contexts").and_then(|entry| entry.node.as_map_mut());
        if let Some(entries) = entries {
            entries.remove(name);
        }
        Ok(())
    }

    /// Makes a context the current one.
    pub fn set_current(&mut self, name: &str) -> Result<(), String> {
        if name == DEFAULT_CONTEXT {
            self.root.remove("current");
            return Ok(());
        }
        self.find(name)?;
        self.root.insert("current".into(), to_entry(&json!(name)));
        Ok(())
    }

    /// The contexts as the text of the file.
    pub(super) fn to_yaml(&self) -> String {
        let root = Node::new(Value::Map(self.root.clone()), Position::default());
        print::yaml(&root, Style::Tree)
    }

    fn contains(&self, name: &str) -> bool {
        self.entries().is_some_and(|entries| entries.contains_key(name))
    }

    fn entries(&self) -> Option<&Map> {
        self.root.get("contexts")?.node.as_map()
    }
}

fn to_entry(value: &Json) -> Entry {
    Entry { key_position: Position::default(), node: json::to_tree(value) }
}

/// Parses the entry of a context. Keys that this release does not know are skipped.
fn parse_context(node: &Node, path: &Path, problems: &mut Problems) -> Context {
    let mut context = Context::default();
    let Some(keys) = node.as_map() else {
        problems.error(
            node.position,
            path.clone(),
            "expected a mapping; write `ssh: [USER@NODE]` or `at: [NODE]` below the name",
        );
        return context;
    };
    for (key, entry) in keys {
        let path = path.key(key);
        let node = &entry.node;
        match key.as_str() {
            "ssh" | "at" => {
                let nodes = node.as_list().unwrap_or(std::slice::from_ref(node)).iter();
                if key == "ssh" {
                    context.ssh_nodes = nodes
                        .map(|node| checked_text(node, check_destination, &path, problems))
                        .collect();
                } else {
                    context.tls_nodes = nodes
                        .map(|node| checked_text(node, check_address, &path, problems))
                        .collect();
                }
            }
            "token_file" => {
                context.token_file = Some(checked_text(node, check_file, &path, problems))
            }
            "socket" => context.socket = Some(checked_text(node, check_socket, &path, problems)),
            "ssh_config" => {
                context.ssh_config = Some(checked_text(node, check_file, &path, problems))
            }
            _ => {}
        }
    }
    if !context.ssh_nodes.is_empty() && !context.tls_nodes.is_empty() {
        let reason = "`ssh` and `at` are mutually exclusive; remove one";
        problems.error(node.position, path.clone(), reason);
    }
    context
}

/// The text of a node. It is reported as a problem if it fails the check.
fn checked_text(
    node: &Node,
    check: fn(&str) -> Result<(), String>,
    path: &Path,
    problems: &mut Problems,
) -> String {
    let text = node.as_text().unwrap_or_default();
    if let Err(reason) = check(text) {
        problems.error(node.position, path.clone(), reason);
    }
    text.to_owned()
}

/// Checks the name of a context.
pub fn check_name(name: &str) -> Result<(), String> {
    if name == DEFAULT_CONTEXT {
        return Err(format!(
            "`{DEFAULT_CONTEXT}` is reserved for the local daemon; use another name"
        ));
    }
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(is_name_character)
    {
        return Err(format!(
            "`{name}` is not a valid context name; use letters, digits, `_`, `.` and `-`, starting with a letter or \
             digit"
        ));
    }
    Ok(())
}

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-')
}

/// Checks a node for ssh(1). `ssh` would take a text that begins with a dash for an option.
pub fn check_destination(text: &str) -> Result<(), String> {
    let invalid = |reason: &str| Err(format!("`{text}` is not a valid SSH destination; {reason}"));
    let address = text.strip_prefix("ssh://");
    let host = address.unwrap_or(text).rsplit('@').next().unwrap_or_default();
    if host.is_empty() || text.starts_with('-') || host.starts_with('-') {
        return invalid("use HOST, USER@HOST or ssh://USER@HOST:PORT");
    }
    if !address.unwrap_or(text).chars().all(is_destination_character) {
        return invalid(
            "use HOST, USER@HOST or ssh://USER@HOST:PORT, and put the socket path in `socket`",
        );
    }
    if address.is_none() && host.matches(':').count() == 1 {
        return invalid(&format!("for a port, use `ssh://{text}` or set it in ssh_config(5)"));
    }
    Ok(())
}

fn is_destination_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_.-@:%+=[]\\".contains(c)
}

/// Checks the path of a daemon's socket. ssh(1) expands `%` and `$` in it, and splits it at `:`.
pub fn check_socket(path: &str) -> Result<(), String> {
    if !path.starts_with('/') || !is_literal(path) || path.len() > SOCKET_PATH_BYTES_MAX {
        return Err(format!(
            "`{path}` is not a valid socket path; use an absolute path of at most {SOCKET_PATH_BYTES_MAX} letters, \
             digits, `/`, `_`, `.` and `-`"
        ));
    }
    Ok(())
}

/// Checks the path of a file: it must be absolute.
fn check_file(path: &str) -> Result<(), String> {
    if std::path::Path::new(path).is_absolute() {
        Ok(())
    } else {
        Err(format!("`{path}` is not an absolute file path"))
    }
}

/// Checks the address of a node's API.
pub fn check_address(text: &str) -> Result<(), String> {
    text.parse::<NodeAddress>().map(drop)
}

/// Whether a path has only characters that neither ssh(1) nor a shell expands.
pub(super) fn is_literal(path: &str) -> bool {
    path.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '/' | '_' | '.' | '-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_contexts(text: &str) -> Contexts {
        Contexts::parse("contexts.yaml", text.as_bytes()).unwrap()
    }

    fn problems(text: &str) -> String {
        Contexts::parse("contexts.yaml", text.as_bytes()).unwrap_err().to_string()
    }

    fn prod() -> Context {
        Context { ssh_nodes: vec!["ops@node1".into(), "ops@node2".into()], ..Context::default() }
    }

    #[test]
    fn contexts_are_added_selected_and_removed() {
        let mut contexts = parse_contexts("");
        assert_eq!((contexts.current(), contexts.names().count()), (DEFAULT_CONTEXT, 0));
        contexts.add("prod", &prod()).unwrap();
        contexts.set_current("prod").unwrap();
        let text =
            "contexts:\n  prod:\n    ssh:\n      - ops@node1\n      - ops@node2\ncurrent: prod\n";
        assert_eq!(contexts.to_yaml(), text);
        let mut parsed = parse_contexts(text);
        assert_eq!((parsed.current(), parsed.find("prod")), ("prod", Ok(prod())));
        assert!(parsed.add("prod", &prod()).unwrap_err().contains("fizz context rm prod"));
        parsed.remove("prod").unwrap();
        assert_eq!((parsed.current(), parsed.names().count()), (DEFAULT_CONTEXT, 0));
        contexts.set_current(DEFAULT_CONTEXT).unwrap();
        assert_eq!(contexts.current(), DEFAULT_CONTEXT);
    }

    #[test]
    fn unknown_keys_are_kept() {
        let text = "contexts:\n  ci:\n    by:\n      - node1\n    key_file: /ci.key\nnews: 1\n";
        let mut contexts = parse_contexts(text);
        assert_eq!(contexts.find("ci"), Ok(Context::default()));
        assert_eq!(contexts.describe("ci")["key_file"], "/ci.key");
        contexts.add("prod", &prod()).unwrap();
        contexts.remove("prod").unwrap();
        contexts.replace("ci", &prod()).unwrap();
        assert_eq!(contexts.find("ci"), Ok(prod()));
        contexts.replace("ci", &Context::default()).unwrap();
        assert_eq!(contexts.to_yaml(), text);
    }

    #[test]
    fn a_context_refers_to_the_file_with_its_token() {
        let tls_nodes = vec!["node1".to_owned(), "[fd00::5]:443".to_owned()];
        let ci = Context { tls_nodes, token_file: Some("/ci.token".into()), ..Context::default() };
        let mut contexts = parse_contexts("");
        contexts.add("ci", &ci).unwrap();
        let text = contexts.to_yaml();
        assert!(text.contains("    token_file: /ci.token\n"), "{text}");
        assert_eq!(parse_contexts(&text).find("ci"), Ok(ci));
    }

    #[test]
    fn a_single_node_needs_no_list() {
        let contexts = parse_contexts(
            "contexts: {a: {ssh: node1}, b: {socket: /run/other.sock}, c: {at: node1}}",
        );
        assert_eq!(contexts.find("a").unwrap().ssh_nodes, ["node1"]);
        assert_eq!(contexts.find("c").unwrap().tls_nodes, ["node1"]);
        assert_eq!(contexts.find("b").unwrap().socket.as_deref(), Some("/run/other.sock"));
        assert_eq!(parse_contexts("contexts:\ncurrent:\n").current(), DEFAULT_CONTEXT);
    }

    #[test]
    fn every_problem_has_its_position_and_a_remedy() {
        let text = "current: prdo\ncontexts:\n  prod:\n    ssh: [-oProxyCommand=x, 'a b', 'ops@node:22']\n  \
                    default: {}\n  other:\n    socket: run/x\n  \"a b\": 5\n  both: {ssh: a, at: 'a b', token_file: x}\n";
        let message = problems(text);
        for expected in [
            "contexts.yaml:1:10: current: context `prdo` does not exist; choose another, or remove this line; did \
             you mean `prod`?",
            "contexts.yaml:4:11: contexts.prod.ssh: `-oProxyCommand=x` is not a valid SSH destination; use HOST,",
            "`a b` is not a valid SSH destination",
            "for a port, use `ssh://ops@node:22`",
            "contexts.yaml:5:3: contexts.default: `default` is reserved for the local daemon; use another name",
            "contexts.yaml:7:13: contexts.other.socket: `run/x` is not a valid socket path; use an absolute path",
            "`a b` is not a valid context name",
            "expected a mapping; write `ssh: [USER@NODE]` or `at: [NODE]`",
            "contexts.both.at: `a b` is not a valid node address; use HOST, HOST:PORT",
            "contexts.both.token_file: `x` is not an absolute file path",
            "contexts.both: `ssh` and `at` are mutually exclusive; remove one",
        ] {
            assert!(message.contains(expected), "no `{expected}` in\n{message}");
        }
        assert!(problems("- a").contains("contexts.yaml:1:1: expected a mapping"));
        assert!(
            problems("contexts: [a]").contains("add one `NAME: settings` entry for each context")
        );
        assert!(problems("contexts: [a").contains("not valid YAML"));
    }

    #[test]
    fn the_nodes_for_ssh_have_the_forms_that_ssh_accepts() {
        for text in ["node1", "ops@node1", "ssh://ops@node1:2222", "ops@fd00::5", "me@corp@bastion"]
        {
            assert_eq!(check_destination(text), Ok(()), "{text}");
        }
        for text in
            ["", "-v", "ops@-v", "a,b", "ssh://a/run/x", "a b", "node:22", "http://a", "$(x)"]
        {
            assert!(check_destination(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_error_for_a_missing_context_suggests_a_similar_name() {
        let contexts = parse_contexts("contexts: {prod: {ssh: a}}");
        let error = contexts.find("prd").unwrap_err();
        assert!(error.starts_with("context `prd` does not exist; did you mean `prod`?"), "{error}");
        assert!(contexts.find(DEFAULT_CONTEXT).unwrap_err().contains("built-in context"));
    }
}
