//! Decodes the mounts of containers: volumes, configs and secrets.

use fizz_model::spec::{BindMount, FileMount, Mount, MountKind, Propagation};

use super::{cursor::Cursor, declared_names::DeclaredNames, text};
use crate::{
    tree::{ScalarKind, Value},
    units,
};

/// The mounts under `volumes`.
pub(super) fn mounts(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Vec<Mount> {
    cursor.items().iter().filter_map(|cursor| mount(cursor, names)).collect()
}

fn mount(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<Mount> {
    let kind = match cursor.key("type").text() {
        Some("volume") => volume(cursor, names),
        Some("bind") => MountKind::Bind(bind(cursor)?),
        Some("tmpfs") => MountKind::Tmpfs {
            size_bytes: size(&cursor.key("tmpfs").key("size")),
            mode: mode(&cursor.key("tmpfs").key("mode")),
        },
        Some("image") => {
            let source = cursor.key("source");
            let image = required(&source, "an image reference")?;
            names.check_image(&image, "", &source);
            MountKind::Image { image, subpath: cursor.key("image").key("subpath").string() }
        }
        Some(other) => {
            cursor.key("type").error(format!(
                "`{other}` cannot be mounted; use `volume`, `bind`, `tmpfs` or `image`"
            ));
            return None;
        }
        None => {
            cursor.key("type").error("is missing; use `volume`, `bind`, `tmpfs` or `image`");
            return None;
        }
    };
    let target = required(&cursor.key("target"), "a path in the container")?;
    Some(Mount {
        kind,
        target: absolute(target, &cursor.key("target"))?,
        read_only: cursor.key("read_only").flag().unwrap_or(false),
    })
}

fn volume(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> MountKind {
    let options = cursor.key("volume");
    let name = cursor.key("source").string();
    if let Some(name) = &name {
        names.check_declared("volumes", name, &cursor.key("source"));
    }
    MountKind::Volume {
        name,
        no_copy: options.key("nocopy").flag().unwrap_or(false),
        subpath: options.key("subpath").string(),
        labels: options.key("labels").pairs(),
    }
}

fn bind(cursor: &Cursor<'_>) -> Option<BindMount> {
    let source = required(&cursor.key("source"), "a path on the node")?;
    let options = cursor.key("bind");
    let propagation = [
        ("private", Propagation::Private),
        ("rprivate", Propagation::RPrivate),
        ("shared", Propagation::Shared),
        ("rshared", Propagation::RShared),
        ("slave", Propagation::Slave),
        ("rslave", Propagation::RSlave),
    ];
    let recursive = ["enabled", "disabled", "writable", "readonly"].map(|text| (text, text));
    Some(BindMount {
        source: absolute(source, &cursor.key("source"))?,
        create_host_path: options.key("create_host_path").flag().unwrap_or(true),
        propagation: options.key("propagation").keyword(&propagation),
        selinux: options.key("selinux").keyword(&[("z", 'z'), ("Z", 'Z')]),
        recursive: options.key("recursive").keyword(&recursive).map(str::to_owned),
    })
}

fn required(cursor: &Cursor<'_>, expected: &str) -> Option<String> {
    let text = cursor.string();
    if text.is_none() {
        cursor.error(format!("is missing; it must be {expected}"));
    }
    text
}

fn absolute(path: String, cursor: &Cursor<'_>) -> Option<String> {
    if path.starts_with('/') {
        return Some(path);
    }
    cursor.error(format!("`{path}` is not an absolute path; it must begin with `/`"));
    None
}

/// A number of bytes; 0 means not set.
pub(super) fn size(cursor: &Cursor<'_>) -> Option<u64> {
    let bytes = |text: &str| u64::try_from(units::parse_bytes(text)?).ok();
    cursor.parse("a number of bytes such as `512m`", bytes).filter(|n| *n != 0)
}

/// A file mode. A text is octal; a number has the mode as its value.
fn mode(cursor: &Cursor<'_>) -> Option<u32> {
    if let Value::Scalar(scalar) = &cursor.node()?.value
        && let ScalarKind::Int(number) = scalar.kind
        && !scalar.text.starts_with('0')
    {
        return cursor
            .parse("a file mode", |_| u32::try_from(number).ok().filter(|mode| *mode <= 0o7777));
    }
    cursor.parse("a file mode; use octal digits such as `0440`", text::octal_mode)
}

/// `tmpfs`: paths with mount options after a colon.
pub(super) fn tmpfs(cursor: &Cursor<'_>) -> Vec<(String, String)> {
    let mut mounts = Vec::new();
    for item in cursor.items() {
        let Some(text) = item.string() else { continue };
        let (path, options) = text.split_once(':').unwrap_or((&text, ""));
        if let Some(path) = absolute(path.to_owned(), &item) {
            mounts.push((path, options.to_owned()));
        }
    }
    mounts
}

/// `volumes_from`: `service[:ro]` or `container:name[:ro]`. The prefix `service:` is added to services.
pub(super) fn volumes_from(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Vec<String> {
    cursor.items().iter().filter_map(|item| volumes_source(item, names)).collect()
}

fn volumes_source(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<String> {
    let text = cursor.string()?;
    let (kind, reference) = match text.strip_prefix("container:") {
        Some(reference) => ("container", reference),
        None => ("service", text.strip_prefix("service:").unwrap_or(&text)),
    };
    let (name, access) = reference.split_once(':').unwrap_or((reference, "rw"));
    if !["ro", "rw"].contains(&access) {
        cursor.error(format!("`{access}` is not an access mode; use `ro` or `rw`"));
    }
    if kind == "service" {
        names.service(name, cursor)?;
    }
    Some(format!("{kind}:{reference}"))
}

/// `configs`: files, by default at `/NAME`.
pub(super) fn configs(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Vec<FileMount> {
    let check_declared =
        |name: &str, cursor: &Cursor<'_>| names.check_declared("configs", name, cursor);
    cursor.items().iter().filter_map(|item| file(item, "/", &check_declared)).collect()
}

/// `secrets`: files, by default at `/run/secrets/NAME`.
pub(super) fn secrets(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Vec<FileMount> {
    let check_declared =
        |name: &str, cursor: &Cursor<'_>| names.check_declared("secrets", name, cursor);
    cursor.items().iter().filter_map(|item| file(item, "/run/secrets/", &check_declared)).collect()
}

fn file(
    cursor: &Cursor<'_>,
    directory: &str,
    check_declared: &dyn Fn(&str, &Cursor<'_>),
) -> Option<FileMount> {
    let source = required(&cursor.key("source"), "a name declared at the top level")?;
    check_declared(&source, &cursor.key("source"));
    let target = cursor.key("target").string().unwrap_or_else(|| source.clone());
    let target = if target.starts_with('/') { target } else { format!("{directory}{target}") };
    Some(FileMount {
        target,
        source,
        uid: cursor.key("uid").integer(0, u32::MAX.into()),
        gid: cursor.key("gid").integer(0, u32::MAX.into()),
        mode: mode(&cursor.key("mode")),
    })
}
