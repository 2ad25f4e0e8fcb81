//! What a node would launch for a service that it does not run yet. The daemon checks with it that the node could take
//! over the service's data.

use std::sync::Arc;

use fizz_model::{
    ContainerId, ImageId, ServiceKey, Slot,
    spec::{ProjectSpec, PullPolicy, ServiceSpec},
};
use fizz_scheduler::local_image_key;

use super::{
    BaseLaunch, BaseView, Launch, NodeView, projects::parsed_project::local_image_services,
};

/// How a node gets a service's image.
pub(super) struct ImagePolicy {
    /// When the node pulls the image.
    pub(super) pull: PullPolicy,
    /// Whether the pinned image was built, so that only another build can replace it.
    pub(super) requires_exact_image: bool,
}

/// How a node gets the pinned `image` of a service. `project` and `service` are the
/// version from which the container is made, which during a rollout may be the previous one.
///
/// `fizz up` has already asked the registry if the policy requires that, so a node pulls only a missing image. It never
/// pulls a built image: a registry may have a different image of the same name.
pub(super) fn image_policy(
    project: &ProjectSpec,
    service: &ServiceSpec,
    image: Option<&ImageId>,
) -> ImagePolicy {
    let is_built = image.and_then(local_image_key).is_some()
        && local_image_services(project, |_| image).contains(&service.name);
    let is_never_pulled = service.pull == PullPolicy::Never;
    let pull = if is_never_pulled {
        PullPolicy::Never
    } else if is_built {
        PullPolicy::Build
    } else {
        PullPolicy::Missing
    };
    ImagePolicy { pull, requires_exact_image: is_built && (service.has_build || !is_never_pulled) }
}

impl NodeView {
    /// [`BaseView::trial_launch`] with the service's extension.
    #[must_use]
    pub fn trial_launch(&self, key: &ServiceKey) -> Option<Launch> {
        let service = self.extended_project(&key.project)?.service(&key.service)?;
        Some(Launch { base: self.base.trial_launch(key)?, extension: service.extension })
    }
}

impl BaseView {
    /// The launch of a trial container of a service, which is never started. Its id and name are the same for all
    /// services. `None` if the service's definition is not decoded.
    #[must_use]
    pub fn trial_launch(&self, key: &ServiceKey) -> Option<BaseLaunch> {
        let template = &self.state.services().get(key)?.template;
        let project = self.projects.get(&key.project)?;
        let service = project.services.get(&key.service)?;
        let image = template.image.as_ref();
        let ImagePolicy { pull, requires_exact_image } = image_policy(project, service, image);
        let container = ContainerId(self.me.0);
        Some(BaseLaunch {
            container,
            name: format!("fizz-trial-{}", container.short()).parse().ok()?,
            service: key.clone(),
            slot: Slot(1),
            template_hash: template.hash,
            one_off: true,
            no_start: true,
            spec: Arc::new(service.container.clone()),
            project: Arc::clone(project),
            pull,
            image: image.cloned(),
            requires_exact_image,
            address: None,
            runtime_id: None,
            replaced_container: None,
            has_temporary_name: false,
            keep_volumes: false,
            namespace_owners: vec![],
            links: vec![],
        })
    }
}
