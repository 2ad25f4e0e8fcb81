//! Tests of the configuration: its example, its errors, and the order of its sources.

use super::{
    file::{ClusterFile, HttpFile, LoggingFile, NetworkFile, NodeFile, parse_file},
    *,
};
use crate::config::membership::MembershipFile;
use clap::Parser;

/// The text of `examples/config.yaml`. A key whose default depends on the machine is commented out there, as
/// `#key: value`. `with_commented_keys` includes these keys.
fn example(with_commented_keys: bool) -> String {
    let text = include_str!("../../../../examples/config.yaml");
    let mut result = String::new();
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        let commented_key =
            line.trim_start().strip_prefix('#').filter(|text| !text.starts_with(' '));
        match commented_key {
            Some(key) if with_commented_keys => result += &format!("{}{key}\n", &line[..indent]),
            Some(_) | None => result += &format!("{line}\n"),
        }
    }
    result
}

/// The error for a configuration file with this text.
fn load_error(text: &str) -> String {
    let file = parse_file(text, "config.yaml");
    file.and_then(|file| Config::new(file, &DaemonArgs::default())).unwrap_err().to_string()
}

#[test]
fn the_example_has_every_key() {
    let ConfigFile {
        node,
        cluster,
        network,
        runtime,
        images,
        history,
        devices,
        api,
        http,
        federation,
        metrics,
        upgrades,
        data_dir,
        run_dir,
        logging,
    } = parse_file(example(true), "examples/config.yaml").unwrap();
    let NodeFile { name: Some(_), labels: Some(_) } = node else { panic!("{node:?}") };
    let ClusterFile { name: Some(_), listen: Some(_), advertise: Some(_), membership } = cluster
    else {
        panic!("{cluster:?}")
    };
    let example = MembershipFile { profile: membership.profile, ..membership.clone() };
    assert_eq!(example.into_config(), Ok(swim::Config::lan()), "it has the defaults");
    let text = format!("{membership:?}");
    assert!(!text.contains("None"), "{text}");
    let NetworkFile {
        driver: Some(_),
        overlay: Some(_),
        node_prefix: Some(_),
        port: Some(_),
        mtu: Some(_),
        dns_order: Some(_),
        ingress: Some(_),
    } = network
    else {
        panic!("{network:?}")
    };
    assert!(!format!("{runtime:?}").contains("None"), "{runtime:?}");
    let ApiFile {
        socket: Some(_),
        group: Some(_),
        mode: Some(_),
        listen: Some(_),
        certificate: Some(_),
        key: Some(_),
    } = api
    else {
        panic!("{api:?}")
    };
    let HttpFile {
        enabled: Some(_),
        listen: Some(_),
        listen_tls: Some(_),
        redirect_port: Some(_),
        trusted_proxies: Some(_),
        proxy_protocol: Some(_),
        health_path: Some(_),
    } = http
    else {
        panic!("{http:?}")
    };
    assert!(images.copies.is_some() && images.keep.is_some() && history.max_size.is_some());
    assert!(!format!("{devices:?}").contains("None"), "{devices:?}");
    assert!(federation.listen.is_some() && metrics.listen.is_some());
    let LoggingFile { level: Some(_), format: Some(_) } = logging else { panic!("{logging:?}") };
    assert!(upgrades.trusted_keys.is_some() && data_dir.is_some() && run_dir.is_some());
}

#[test]
fn the_examples_values_are_the_defaults() {
    let args = DaemonArgs::default();
    let example = Config::new(parse_file(example(false), "example").unwrap(), &args).unwrap();
    let mut defaults = Config::new(parse_file("", "nothing").unwrap(), &args).unwrap();
    // The name of a new cluster if none is configured.
    defaults.cluster.name = Some(super::super::store::DEFAULT_CLUSTER_NAME.to_owned());
    assert_eq!(example, defaults);
}

#[test]
fn an_error_has_its_position_and_a_hint() {
    let unknown = load_error("node:\n  name: a\nlogging:\n  levle: info\n");
    assert!(unknown.starts_with("config.yaml:4:3: "), "{unknown}");
    assert!(unknown.contains("levle") && unknown.contains("examples/config.yaml"), "{unknown}");
    let value = load_error("logging:\n  level: loud\n");
    assert!(value.starts_with("config.yaml:2:10: ") && value.contains("loud"), "{value}");
    let kind = load_error("node:\n  labels: 3\n");
    assert!(kind.starts_with("config.yaml:2:11: "), "{kind}");
    let mode = load_error("api:\n  mode: 0999\n");
    assert!(mode.starts_with("config.yaml:2:9: ") && mode.contains("octal"), "{mode}");
    let name = load_error("node:\n  name: a b\n");
    assert!(name.starts_with("config.yaml:2:9: ") && name.contains("letters"), "{name}");
    let path = load_error("data_dir: here\n");
    assert!(path.starts_with("config.yaml:1:11: ") && path.contains("absolute path"), "{path}");
    let twice = load_error("node:\n  name: a\n  name: b\n");
    let expected = "config.yaml:3:3: node.name: duplicate key \"name\", already defined \
                        at line 2; keep one; ";
    assert!(twice.starts_with(expected), "{twice}");
    let broken = load_error("node: [\n");
    assert!(broken.starts_with("config.yaml:"), "{broken}");
    assert!(load_error("node:\n  labels: {'a b': c}\n").contains("`a b` can't be a label key"));
    let listen = load_error("cluster:\n  listen: here\n");
    assert!(listen.starts_with("config.yaml:2:11: `here` is not an address with"), "{listen}");
    let metrics = load_error("metrics:\n  listen: 9464\n");
    assert!(metrics.starts_with("config.yaml:2:11: `9464` is not an address with"), "{metrics}");
    for (address, expected) in [
        ("127.0.0.1:0", "`metrics.listen` needs a fixed port for clients"),
        ("127.0.0.1:7780", "`metrics.listen` and `cluster.listen` both use port"),
    ] {
        let error = load_error(&format!("metrics:\n  listen: {address}\n"));
        assert!(error.starts_with(expected), "{error}");
    }
    let invalid = load_error("network:\n  overlay: here\n");
    assert!(invalid.starts_with("config.yaml:2:12: `here` is not a range"), "{invalid}");
    let public = load_error("network:\n  overlay: 8.8.0.0/16\n");
    assert!(public.contains("not a private range"), "{public}");
    for mtu in ["1279", "70000"] {
        let error = load_error(&format!("network:\n  mtu: {mtu}\n"));
        assert!(error.starts_with("`network.mtu` must be from 1280 bytes"), "{error}");
    }
    let key = load_error("upgrades:\n  trusted_keys: {me: mine}\n");
    assert!(
        key.starts_with("`upgrades.trusted_keys.me`: `mine` is not a minisign public key"),
        "{key}"
    );
    let advertise = load_error("cluster:\n  advertise: 0.0.0.0:7780\n");
    assert!(advertise.starts_with("other nodes connect to `cluster.advertise`"), "{advertise}");
}

#[test]
fn a_wrong_type_has_a_readable_error() {
    for (text, expected) in [
        (
            "node:\n  labels: [disk=ssd]\n",
            "2:11: this must be a mapping; write it as `{key: value}`",
        ),
        ("node: cellar\n", "1:7: this must be a mapping"),
        ("node:\n  labels: {disk: }\n", "2:16: this has no value; add one"),
        ("node:\n  name: [a]\n", "2:9: this must be a single value"),
        ("network:\n  port: many\n", "2:9: this must be a whole number from 0 to 65535"),
        ("node:\n  name:\u{a0}cellar\n", "2:8: found a no-break space"),
    ] {
        let error = load_error(text);
        assert!(error.starts_with(&format!("config.yaml:{expected}")), "{error}");
    }
}

#[test]
fn a_key_without_a_value_sets_nothing() {
    let empty = "node: {name: , labels: }\ncluster:\n  name:\n  listen:\n  membership: {period: }\n\
                     network:\n  overlay:\n  port:\napi:\n  mode:\nruntime:\n  kind:\ndata_dir:\n";
    assert_eq!(parse_file(empty, "config.yaml").unwrap(), ConfigFile::default());
}

#[test]
fn common_text_encodings_are_accepted() {
    let utf16 = fizz_testing::utf16("node:\r\n  name: cellar\r\n");
    let file = parse_file(utf16, "config.yaml").unwrap();
    assert_eq!(file.node.name.unwrap().as_str(), "cellar");
    let error = parse_file(b"node:\n# B\xfcro\n", "config.yaml").unwrap_err().to_string();
    assert!(error.starts_with("config.yaml:2:4: this is not valid UTF-8"), "{error}");
}

#[test]
fn the_api_needs_its_own_port_and_a_certificate_with_its_key() {
    let same_port = "api: {listen: '0.0.0.0:9464'}\nmetrics: {listen: '10.0.0.5:9464'}\n";
    let error = load_error(same_port);
    assert!(error.starts_with("`metrics.listen` and `api.listen` both use port"), "{error}");
    let error = load_error("api:\n  certificate: /etc/fizz/api.crt\n");
    assert!(error.starts_with("set both `api.certificate` and `api.key`"), "{error}");
}

#[test]
fn unsupported_settings_are_refused() {
    for text in ["api:\n  port: 1\n", "runtime:\n  kind: crio\n"] {
        assert!(load_error(text).starts_with("config.yaml:2:"), "{}", load_error(text));
    }
}

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    args: DaemonArgs,
}

#[test]
fn a_flag_overrides_the_file() {
    let line = "fizz --data-dir /flag --label zone=b --api-mode 600 --cluster-listen [::]:3";
    let line = line.split(' ');
    let args = CommandLine::try_parse_from(line).unwrap_or_else(|error| panic!("{error}")).args;
    let file = "data_dir: /file\nrun_dir: /file\nnode: {labels: {zone: a, disk: ssd}}\n\
                    cluster: {listen: '10.0.0.5:1', advertise: '10.0.0.5:2'}\n";
    let config = Config::new(parse_file(file, "file").unwrap(), &args).unwrap();
    assert_eq!(config.data_dir, Path::new("/flag"));
    assert_eq!(config.run_dir, Path::new("/file"));
    assert_eq!((config.api.mode, config.node.labels["zone"].as_str()), (0o600, "b"));
    assert_eq!(config.node.labels["disk"], "ssd");
    assert_eq!(config.cluster.listen, "[::]:3".parse().unwrap());
    assert_eq!(config.cluster.advertise, Some("10.0.0.5:2".parse().unwrap()));
}
