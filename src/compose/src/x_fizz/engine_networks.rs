//! Decodes `x-fizz.engine_networks` of a service.

use std::collections::BTreeSet;

use fizz_model::spec::ContainerSpec;

use crate::decode::cursor::Cursor;

/// The keys of the networks in the list. The service's container must be on each of them.
pub(crate) fn decode(list: &Cursor<'_>, container: &ContainerSpec) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for item in list.items() {
        let Some(key) = item.text() else { continue };
        if container.attachments().any(|(attached, _)| attached == key) {
            keys.insert(key.to_owned());
        } else {
            item.error(format!("the service is not on `{key}`; add it to its `networks`"));
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        decode::{DecodeMode, extended_project},
        json::to_tree,
        problem::Problems,
    };

    #[test]
    fn only_the_list_makes_an_engine_network() {
        let model = json!({
            "name": "shop",
            "services": {"web": {
                "image": "web",
                "networks": {"lan": {"driver_opts": {"fizz.engine-network": ""}}, "proxy": null},
                "x-fizz": {"engine_networks": ["proxy"]},
            }},
            "networks": {"lan": {"external": true}, "proxy": {"external": true}},
        });
        let mut problems = Problems::default();
        let project = extended_project(&to_tree(&model), &mut problems, DecodeMode::Complete);
        let web = project.unwrap().service(&"web".parse().unwrap()).unwrap();
        assert_eq!(web.extension.engine_networks, BTreeSet::from(["proxy".to_owned()]));
        let container = &web.base.container;
        assert!(container.engine_network_keys().eq(&web.extension.engine_networks));
        let (key, attachment) = web.extension.mesh_attachments(container).next().unwrap();
        assert_eq!((key.as_str(), attachment.driver_options.len()), ("lan", 0));
    }
}
