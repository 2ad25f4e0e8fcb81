//! Decodes `x-fizz.engine_networks` of a service.

use fizz_model::spec::{ContainerSpec, NetworkMode};

use crate::decode::cursor::Cursor;

/// Marks the attachments of a container to the networks that the service lists.
pub(crate) fn mark_attachments(service: &Cursor<'_>, container: &mut ContainerSpec) {
    let x_fizz = service.key("x-fizz");
    let list = x_fizz.key("engine_networks");
    let mut attachments = if let NetworkMode::Networks(attachments) = &mut container.network {
        Some(attachments)
    } else {
        None
    };
    // Only the list decides, whatever `driver_opts` has.
    for attachment in attachments.iter_mut().flat_map(|all| all.values_mut()) {
        attachment.set_in_engine(false);
    }
    for item in list.items() {
        let Some(key) = item.text() else { continue };
        match attachments.as_mut().and_then(|all| all.get_mut(key)) {
            Some(attachment) => attachment.set_in_engine(true),
            None => item.error(format!("the service is not on `{key}`; add it to its `networks`")),
        }
    }
}
