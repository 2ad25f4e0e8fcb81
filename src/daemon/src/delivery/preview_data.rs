//! Has the origin's data copied before the first deployment of a preview, and waits for that.

use std::{sync::Arc, time::Duration};

use fizz_cluster::state::PreviewCopyStage;
use fizz_model::{Millis, ProjectName};
use fizz_node::{
    NodeView, Request,
    sources::{CopyObstacle, CopyState, SourceRequest},
};
use tokio::time::timeout;

use super::{Delivery, failure::Failure, log::Log};

/// How long one attempt waits. The copy continues, and the next attempt waits for it again.
const WAIT_MAX: Duration = Duration::from_secs(20 * 60);

impl Delivery {
    /// Returns once a project can be deployed: at once, unless it is a preview that is to start on a copy.
    pub(super) async fn provide_data(
        &self,
        project: &ProjectName,
        log: &Log,
    ) -> Result<(), Failure> {
        let view = self.node.view();
        let is_wanted = match view.copy_state(project) {
            CopyState::NotNeeded => return Ok(()),
            CopyState::Missing | CopyState::Failed(_) => true,
            CopyState::Pending | CopyState::Done => false,
        };
        for sentence in view.data_left_out(project) {
            log.add(&format!("warning: {sentence}"));
        }
        if is_wanted {
            let parts = view.plan_copy(project, self.now()).map_err(|obstacle| match obstacle {
                CopyObstacle::Temporary(why) => Failure::Temporary(why),
                CopyObstacle::Permanent(why) => Failure::Permanent(why),
            })?;
            if parts.is_empty() {
                log.add("There is no data to copy, so the preview starts empty.");
                return Ok(());
            }
            let request = Request::Source(project.clone(), Box::new(SourceRequest::Copy(parts)));
            self.node.request(request).await.map_err(|why| Failure::Temporary(why.to_string()))?;
        }
        self.wait_for_copy(project, log).await
    }

    async fn wait_for_copy(&self, preview: &ProjectName, log: &Log) -> Result<(), Failure> {
        let view = self.node.view();
        for (node, part) in view.copy_parts(preview) {
            let names = Vec::from_iter(part.data.keys().map(String::as_str)).join(", ");
            log.add(&format!("Copying {names} on {}", view.name_of(node)));
        }
        let mut views = self.node.views.clone();
        let has_ended = |view: &Arc<NodeView>| view.copy_state(preview) != CopyState::Pending;
        drop(timeout(WAIT_MAX, views.wait_for(has_ended)).await);
        let view = self.node.view();
        match view.copy_state(preview) {
            CopyState::Done => {
                report(&view, preview, log);
                Ok(())
            }
            CopyState::Failed(why) => Err(Failure::Permanent(format!(
                "the preview has got no data, and the copy was deleted: {why}\n  hint: to try again, run `fizz git sync {preview}`"
            ))),
            CopyState::Pending => {
                Err(Failure::Temporary("its data is still being copied".to_owned()))
            }
            CopyState::Missing | CopyState::NotNeeded => {
                Err(Failure::Temporary("the copy of its data was interrupted".to_owned()))
            }
        }
    }
}

fn report(view: &NodeView, preview: &ProjectName, log: &Log) {
    for (node, part) in view.copy_parts(preview) {
        let PreviewCopyStage::Done { taken, paused } = part.stage else { continue };
        let origin = &part.origin.project;
        let pause = if paused == Millis(0) {
            "No service was paused".to_owned()
        } else {
            format!("Its services were paused for {paused}")
        };
        let time = taken.utc().strftime("%Y-%m-%dT%H:%M:%SZ");
        log.add(&format!(
            "The copy on {} has the data of {origin} as of {time}. {pause}.",
            view.name_of(node)
        ));
    }
}
