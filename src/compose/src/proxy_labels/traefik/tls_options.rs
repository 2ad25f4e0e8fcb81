//! Traefik's TLS options, which only the file provider can define. They restrict access if they require certificates of
//! clients.

use super::objects::{self, Definitions};
use crate::proxy_labels::label::Warnings;

/// The name of the options that apply if a router selects no others, or if the routers of a host disagree.
pub(super) const DEFAULT: &str = "default";

/// The options that only tune the handshake.
const HARMLESS: [&str; 8] = [
    "alpnprotocols",
    "ciphersuites",
    "curvepreferences",
    "disablesessiontickets",
    "maxversion",
    "minversion",
    "preferserverciphersuites",
    "snistrict",
];

/// Checks that the options with a name admit all clients. The error completes a sentence about the options.
pub(super) fn check<'a>(
    name: &str,
    definitions: &Definitions<'a>,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    let key = if name == DEFAULT { objects::file_name(name) } else { name.to_owned() };
    let options =
        match definitions.get(&key) {
            None if name == DEFAULT => return Ok(()),
            None => return Err(
                "may require client certificates, and are not defined in a file that Fizz has read"
                    .to_owned(),
            ),
            Some(None) => return Err("have several different definitions".to_owned()),
            Some(Some(options)) => options,
        };
    if let Some(option) = options.keys().find(|option| !HARMLESS.contains(&option.as_str())) {
        return Err(format!(
            "have `{option}`, which may restrict access, and routes do not support it"
        ));
    }
    if let Some(label) = options.values().min() {
        warnings.add(
            *label,
            "is ignored, like the rest of these TLS options: Fizz's proxy has its own TLS settings",
        );
    }
    Ok(())
}
