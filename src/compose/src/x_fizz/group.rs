//! Checks that the other settings of a service agree with `x-fizz.group`.

use fizz_model::spec::{ProjectSpec, UpdateOrder};

use crate::decode::cursor::Cursor;

/// Refuses the settings with which a member could not be told from another, or would not be taken away by itself.
pub(crate) fn check_project(root: &Cursor<'_>, project: &ProjectSpec) {
    let services = root.key("services");
    for spec in project.services.values().filter(|spec| spec.x_fizz.group.is_some()) {
        let service = services.key(spec.name.as_str());
        let settings = service.key("x-fizz");
        let group = settings.key("group");
        let deploy = service.key("deploy");
        if spec.deploy.mode.is_job() {
            group.error("a job ends by itself, so it can't be a member of a group; remove `group`");
        } else if spec.deploy.mode.is_global() {
            group.error("a group needs a fixed number of members; set `deploy.replicas` instead of `mode: global`");
        }
        for (key, update) in
            [("update_config", &spec.deploy.update), ("rollback_config", &spec.deploy.rollback)]
        {
            let cursor = deploy.key(key);
            if update.parallelism != 1 && cursor.key("parallelism").is_set() {
                let message =
                    "the members of a group are replaced one at a time; set it to 1, or remove it";
                cursor.key("parallelism").error(message);
            }
            if update.order == UpdateOrder::StartFirst && cursor.key("order").is_set() {
                let message =
                    "a member of a group never runs twice; use `stop-first`, or remove it";
                cursor.key("order").error(message);
            }
        }
    }
}
