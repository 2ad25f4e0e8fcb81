//! Tests of parsing YAML: positions, aliases, merge keys, and the limits for hostile text.

use super::super::tree::{Scalar, ScalarKind, Tag, Value};
use super::*;

fn parse_valid(text: &str) -> Vec<Node> {
    let mut problems = Problems::default();
    let source = problems.add_source("compose.yaml");
    let documents = parse(text.as_bytes(), source, &mut problems);
    assert!(!problems.has_errors(), "{problems}");
    documents.unwrap()
}

fn parse_error(text: impl AsRef<[u8]>) -> String {
    let mut problems = Problems::default();
    let source = problems.add_source("compose.yaml");
    let _documents = parse(text.as_ref(), source, &mut problems);
    assert!(problems.has_errors());
    problems.to_string()
}

fn text_at<'a>(root: &'a Node, path: &[&str]) -> Option<&'a str> {
    path.iter().try_fold(root, |node, key| node.get(key))?.as_text()
}

#[test]
fn values_and_keys_have_positions() {
    let root = &parse_valid("services:\n  web:\n    image: nginx\n    ports: [ '80', 81 ]\n")[0];
    let web = root.get("services").unwrap().get("web").unwrap();
    let image = &web.as_map().unwrap()["image"];
    assert_eq!((image.key_position.line, image.key_position.column), (3, 5));
    assert_eq!((image.node.position.line, image.node.position.column), (3, 12));
    let ports = web.get("ports").unwrap().as_list().unwrap();
    assert_eq!((ports[1].position.line, ports[1].position.column), (4, 20));
    assert_eq!(ports[0].kind(), "a string");
    assert_eq!(ports[1].kind(), "an integer");
    assert_eq!((web.position.line, web.position.column), (3, 5));
}

#[test]
fn a_file_can_have_several_documents_or_none() {
    assert_eq!(parse_valid("a: 1\n---\nb: 2\n").len(), 2);
    assert_eq!(parse_valid("# nothing\n").len(), 0);
    assert_eq!(parse_valid("").len(), 0);
    assert_eq!(parse_valid("---\n")[0].value, Value::Null);
}

#[test]
fn a_byte_order_mark_and_carriage_returns_are_no_content() {
    let root = &parse_valid("\u{feff}a: x\r\nb:\r\n  - y\r\n")[0];
    assert_eq!(text_at(root, &["a"]), Some("x"));
    let mut problems = Problems::default();
    let utf16 = fizz_testing::utf16("a: ü\n");
    let documents = parse(&utf16, SourceId(0), &mut problems).unwrap();
    assert_eq!(text_at(&documents[0], &["a"]), Some("ü"));
}

#[test]
fn merge_keys_add_missing_entries() {
    let text = "x-a: &a {k: a, l: a}\nx-b: &b {l: b, m: b}\nx-c: &c [*a, *b]\n\
                one: {<<: *a, k: own}\nmany: {<<: [*b, *a]}\nlist: {<<: *c}\n";
    let root = &parse_valid(text)[0];
    assert_eq!(text_at(root, &["one", "k"]), Some("own"));
    assert_eq!(text_at(root, &["one", "l"]), Some("a"));
    assert_eq!(text_at(root, &["many", "l"]), Some("b"));
    assert_eq!(text_at(root, &["many", "k"]), Some("a"));
    assert_eq!(text_at(root, &["list", "l"]), Some("a"));
    assert!(
        parse_error("x-s: &s text\na: {<<: *s}\n").contains("compose.yaml:2:5: a: the merge key")
    );
}

#[test]
fn reset_and_override_tags_are_kept_through_aliases() {
    let root = &parse_valid("x-r: &r {ports: !reset []}\na: {<<: *r}\nb: !override {k: v}\n")[0];
    assert_eq!(root.get("a").unwrap().get("ports").unwrap().tag, Some(Tag::Reset));
    assert_eq!(root.get("b").unwrap().tag, Some(Tag::Override));
    let root = &parse_valid("x-r: &r {ports: [1]}\na: {<<: *r, ports: !reset }\n")[0];
    let ports = root.get("a").unwrap().get("ports").unwrap();
    assert_eq!((ports.tag, ports.as_list().map(<[Node]>::len)), (Some(Tag::Override), Some(1)));
}

#[test]
fn tags_set_the_type_of_scalars() {
    let root = &parse_valid("a: !!str 5\nb: !!int '5'\nc: !custom 5\nd: '5'\n")[0];
    let kind = |key: &str| match &root.get(key).unwrap().value {
        Value::Scalar(Scalar { kind, .. }) => *kind,
        Value::Null | Value::List(_) | Value::Map(_) => panic!("no scalar"),
    };
    assert_eq!(kind("a"), ScalarKind::String);
    assert_eq!(kind("b"), ScalarKind::Int(5));
    assert_eq!(kind("c"), ScalarKind::String);
    assert_eq!(kind("d"), ScalarKind::String);
    assert!(parse_error("a: !!int x\n").contains("!!int"));
}

#[test]
fn a_duplicate_key_is_reported_with_both_lines() {
    let text = parse_error("services:\n  a:\n    image: x\n    tty: true\n    image: y\n");
    assert_eq!(
        text,
        "compose.yaml:5:5: services.a.image: duplicate key \"image\", already defined \
         at line 3; keep one\n"
    );
}

#[test]
fn keys_must_be_strings() {
    assert!(parse_error("services:\n  123: {}\n").contains("2:3: services: non-string key: 123"));
    assert!(parse_error("? [a]\n: b\n").contains("non-string key: a list"));
    assert!(parse_error("true: b\n").contains("non-string key: true"));
    parse_valid("'123': x\nyes: y\n");
}

#[test]
fn invalid_yaml_is_reported_with_its_position() {
    assert!(parse_error("a:\n\t- b\n").starts_with("compose.yaml:2:"));
    assert!(parse_error("a: [1\n").starts_with("compose.yaml:"));
    assert!(
        parse_error(b"a: x\nb: \xff\n").starts_with("compose.yaml:2:4: this is not valid UTF-8")
    );
    assert!(parse_error("a: *nowhere\n").starts_with("compose.yaml:1:4: alias *nowhere"));
    assert!(parse_error("a: &x {b: {<<: *x}}\n").contains("cycle"));
}

#[test]
fn a_space_lookalike_in_the_structure_is_reported_with_its_position() {
    for (text, expected_position) in [
        ("services:\n  web:\n    image:\u{a0}bb:1\n", "3:11"),
        ("services:\n  web:\n    image:\u{a0}bb:1\n    tty: true\n", "3:11"),
        ("services:\n  web:\n    tty: true\n    image:\u{a0}bb:1\n", "4:11"),
        ("services:\n\u{a0}\u{a0}web: {}\n", "2:1"),
        ("services:\n  web:\u{a0}\n    image: bb:1\n", "2:7"),
        ("ports:\n  -\u{a0}80:80\n", "2:4"),
        ("ports:\n  - 80:80\n  -\u{a0}81:81\n", "3:4"),
        ("image: 'bb:1'\u{a0}\n", "1:14"),
        ("{image:\u{a0}bb}", "1:8"),
    ] {
        let expected = format!("compose.yaml:{expected_position}: found a no-break space (");
        let error = parse_error(text);
        assert!(error.starts_with(&expected), "{text}{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
    let text = "a: Price:\u{a0}5\nb: 'c:\u{a0}d'\nc: 10\u{a0}km\nd: \u{a0}\ne: |\n  f:\u{a0}g\n";
    let root = &parse_valid(text)[0];
    let texts = ["a", "b", "c", "d"].map(|key| text_at(root, &[key]).unwrap());
    assert_eq!(texts, ["Price:\u{a0}5", "c:\u{a0}d", "10\u{a0}km", "\u{a0}"]);
}

#[test]
fn a_space_lookalike_at_the_end_of_a_value_is_ignored_with_a_warning() {
    for (text, expected_position) in
        [("image: bb:1\u{a0}\n", "1:12"), ("image: \u{a0}bb:1\n", "1:8")]
    {
        let mut problems = Problems::default();
        let source = problems.add_source("compose.yaml");
        let documents = parse(text.as_bytes(), source, &mut problems).unwrap();
        assert_eq!(text_at(&documents[0], &["image"]), Some("bb:1"));
        let expected = format!("compose.yaml:{expected_position}: ignoring a no-break space (");
        assert!(problems.to_string().starts_with(&expected), "{problems}");
        assert!(!problems.has_errors());
    }
}

#[test]
fn a_space_lookalike_before_a_comment_gets_a_warning() {
    let mut problems = Problems::default();
    let source = problems.add_source("compose.yaml");
    parse("A: b\u{a0}# c\nD: 'e\u{a0}# f'\n".as_bytes(), source, &mut problems).unwrap();
    let text = problems.to_string();
    assert!(text.starts_with("compose.yaml:1:5: found a no-break space ("), "{text}");
    assert_eq!((text.lines().count(), problems.has_errors()), (1, false), "{text}");
}

#[test]
fn a_markdown_fence_is_reported() {
    let fence = "this is a Markdown code fence, not YAML";
    let text = parse_error("```yaml\nservices:\n  web: {image: x}\n```\n");
    assert!(text.starts_with(&format!("compose.yaml:1:1: {fence}")), "{text}");
    let text = parse_error("services:\n  web: {image: x}\n```\n");
    assert!(text.starts_with(&format!("compose.yaml:3:1: {fence}")), "{text}");
}

#[test]
fn the_cost_of_hostile_text_is_limited() {
    const MIB: usize = 1 << 20;
    let mut bomb = String::from("a0: &a0 [x]\n");
    for level in 1..30 {
        let previous = level - 1;
        let aliases = format!("*a{previous},").repeat(9);
        bomb.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
    }
    assert!(parse_error(bomb).contains("excessive aliasing"));
    let mut chain = String::from("a0: &a0 [x]\n");
    for level in 1..1000 {
        chain.push_str(&format!("a{level}: &a{level} [*a{}]\n", level - 1));
    }
    assert!(parse_error(chain).contains("deep"));
    let mut merges = String::from("m0: &m0 {k: v}\n");
    for level in 1..150 {
        merges.push_str(&format!("m{level}: &m{level} {{<<: *m{}, k{level}: v}}\n", level - 1));
    }
    assert!(parse_error(merges).contains("excessive aliasing"));
    for pattern in ["[", "{", "- ", "? ", "[{a: ", "a: ["] {
        parse_error(pattern.repeat(MIB / pattern.len()));
    }
    parse_error("[".to_owned() + &"a,".repeat(MIB / 2) + "]");
    let wide: String = (0..MIB / 10).map(|index| format!("k{index}: v\n")).collect();
    assert!(parse_error(wide).contains("30000 values"));
    let long = format!("a: {}\n", "x".repeat(MIB));
    assert_eq!(text_at(&parse_valid(&long)[0], &["a"]).map(str::len), Some(MIB));
}
