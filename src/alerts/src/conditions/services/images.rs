//! This node's replicas that run another image than the one that their service is pinned to.

use fizz_wire::AddedAlertKind;

use super::Service;
use crate::{Condition, Evidence, ImageMismatch};

impl Service<'_> {
    pub(super) fn image_mismatch(&self, evidence: &Evidence) -> Option<Condition> {
        let (container, mismatch) =
            self.live.iter().find_map(|it| Some((it, evidence.image_mismatches.get(&it.id)?)))?;
        let replica = self.name_and_node(container);
        let cause = format!("{replica} was started from another image of the same name");
        let hint = match mismatch {
            ImageMismatch::PinnedImageMissing(reason) => reason.to_string(),
            ImageMismatch::PinnedImagePresent => format!(
                "the node has the deployed image now; replace the container with `{}`",
                self.command("up --wait --force-recreate --no-deps")
            ),
        };
        let topic = format!("image on {}", container.node);
        let title = "does not run the deployed image everywhere";
        Some(self.problem(AddedAlertKind::ImageMismatch, &topic, title).because(cause, hint))
    }
}
