//! Which digests may be the same image, and on which platforms they must be. Only the registry can tell whether they are.

use std::collections::BTreeSet;

use fizz_model::{
    ServiceKey,
    registry::{familiar_name, split_tag},
    spec::ImageSeries,
};

use super::image_updates::{digest_of, has_run};
use crate::BaseView;

/// What the newest image of a series is compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageComparison {
    /// The earlier digests of its tag.
    pub digests: BTreeSet<String>,
    /// The platforms on which the images of its repository may run.
    pub platforms: BTreeSet<String>,
}

impl BaseView {
    /// The platforms on which a service may run: the one that it names, or else those of all nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn platforms_for(&self, named: Option<&str>) -> BTreeSet<String> {
        if let Some(platform) = named {
            return BTreeSet::from([platform.to_owned()]);
        }
        // A node without a cluster is no member.
        let own = self.state.nodes().get(&self.me).map(|node| &**node);
        let nodes = self.state.members().map(|(_, node)| node).chain(own);
        nodes.map(|node| format!("linux/{}", node.architecture)).collect()
    }

    /// What the newest image of a series, which has this tag, is compared with: the digests that services run, the last one
    /// that is known, and those of the last known image that a service has run.
    #[doc(hidden)]
    #[must_use]
    pub fn image_comparison(&self, series: &ImageSeries, tag: &str) -> ImageComparison {
        let check = self.state.image_checks().get(&series.to_string());
        let known = check.map(|it| it.known.as_slice()).unwrap_or_default();
        let last = known.last().filter(|it| it.tag == tag);
        let mut comparison = ImageComparison::default();
        comparison.digests.extend(last.map(|it| it.digest.clone()));
        for (project, spec) in &self.projects {
            for (name, service) in &spec.services {
                let container = &service.container;
                if familiar_name(&container.image) != familiar_name(&series.name) {
                    continue;
                }
                comparison.platforms.extend(self.platforms_for(container.platform.as_deref()));
                for image in known {
                    if last.is_some_and(|last| last.is_same_image(image))
                        && has_run(&self.state, project, name, &image.digest)
                    {
                        comparison.digests.insert(image.digest.clone());
                    }
                }
                if !service.has_build && split_tag(&container.image).1 == tag {
                    let key = ServiceKey { project: project.clone(), service: name.clone() };
                    let record = self.state.services().get(&key);
                    let digest = record.and_then(|it| digest_of(it.template.image.as_ref()?));
                    comparison.digests.extend(digest.map(str::to_owned));
                }
            }
        }
        comparison
    }
}
