//! The volumes and networks of a preview, all of which are its own.

use fizz_model::spec::Placeholder;

use super::edit::Editor;

pub(super) fn adapt(root: &mut Editor<'_>, project: &str) {
    root.remove(&["x-fizz", "import"], "a preview can't connect to other projects");
    root.each("volumes", |volume| {
        volume.remove(&["x-fizz", "backup"], "a preview has no backups");
        volume.remove(&["x-fizz", "standby"], "a preview has no standby copies");
    });
    for section in ["networks", "volumes"] {
        let entries = root.node.get(section).and_then(|node| node.as_map());
        let keys: Vec<String> = entries.into_iter().flat_map(|map| map.keys().cloned()).collect();
        for key in keys {
            if let Some(mut resource) = root.at(&[section, &key]) {
                make_own(&mut resource, own_name(project, &key));
            }
        }
    }
}

/// The name of a preview's volume or network.
#[must_use]
pub fn own_name(preview: &str, key: &str) -> String {
    format!("{preview}_{key}")
}

fn make_own(resource: &mut Editor<'_>, mut own_name: String) {
    resource.take("external");
    // The placeholder is what gives each replica a volume of its own. It may be written with spaces.
    if resource.text("name").is_some_and(|name| name.contains(".Task.Slot")) {
        own_name = format!("{own_name}-{}", Placeholder::SLOT);
    }
    let name = resource.text("name").filter(|name| *name != own_name).map(str::to_owned);
    if let Some(name) = name {
        resource.warn(format!("the preview gets its own in place of `{name}`"));
    }
    resource.set_text("name", &own_name);
}
