//! Gives a container the variables for the proxies of whoever has deployed its service.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;

/// Matches the cluster's names in a list of exceptions.
const CLUSTER_NAMES: &str = ".fizz.internal";

/// Adds the variables that the container does not set itself. `mesh_range` has the containers' addresses, if it is in the mesh.
///
/// The user's exceptions were written for Docker's names and addresses, so those of the mesh are added. Plain names of
/// services are not: programs compare only the end of a name, so `app` would also exempt `shop.example.app`.
pub(super) fn add(
    environment: &mut BTreeMap<String, Option<String>>,
    variables: &BTreeMap<String, String>,
    mesh_range: Option<Ipv4Net>,
) {
    let mut variables = variables.clone();
    if let Some(range) = mesh_range
        && !variables.is_empty()
    {
        for name in ["NO_PROXY", "no_proxy"] {
            let exceptions = variables.entry(name.to_owned()).or_default();
            match exceptions.as_str() {
                // The wildcard works only as the whole list.
                "*" => {}
                "" => *exceptions = format!("{CLUSTER_NAMES},{range}"),
                own => *exceptions = format!("{own},{CLUSTER_NAMES},{range}"),
            }
        }
    }

    for (name, value) in variables {
        environment.entry(name).or_insert(Some(value));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn environment(own: Value, variables: Value, is_in_mesh: bool) -> Value {
        let mut environment = serde_json::from_value(own).unwrap();
        let range = is_in_mesh.then(|| "10.210.0.0/16".parse().unwrap());
        add(&mut environment, &serde_json::from_value(variables).unwrap(), range);
        json!(environment)
    }

    #[test]
    fn own_variables_take_precedence_even_without_a_value() {
        let own = json!({"HTTP_PROXY": "", "ftp_proxy": null});
        let variables = json!({"HTTP_PROXY": "p", "http_proxy": "p", "ftp_proxy": "p"});
        let expected = json!({"HTTP_PROXY": "", "ftp_proxy": null, "http_proxy": "p"});
        assert_eq!(environment(own, variables, false), expected);
    }

    #[test]
    fn the_names_and_addresses_of_the_mesh_are_reached_directly() {
        for (variables, expected) in [
            (json!({}), Value::Null),
            (json!({"http_proxy": "p"}), json!(".fizz.internal,10.210.0.0/16")),
            (json!({"no_proxy": "api"}), json!("api,.fizz.internal,10.210.0.0/16")),
            (json!({"no_proxy": "*"}), json!("*")),
        ] {
            assert_eq!(environment(json!({}), variables, true)["no_proxy"], expected);
        }
    }
}
