//! Gets the image that a service is *pinned* to: a digest in a repository, or an id.
//!
//! The image's name may refer to another image on each node. So a node uses the image with that name only if it is
//! provably the pinned one. Otherwise the container waits.

use std::{sync::Arc, time::Duration};

use fizz_model::{ImageId, NodeId, registry::familiar_name, spec::PullPolicy, url::percent_encode};
use fizz_node::{Failure, Launch};
use fizz_runtime::ImageInfo;
use fizz_wire as wire;
use futures_util::future::join_all;
use tokio::time::timeout;

use super::{
    ExecutorState,
    failure::{permanent_failure, runtime_failure},
    pull::LaunchImage,
};
use crate::members::ClusterAdmin;

/// How many members are asked for the id of a pinned digest, and how long each may take.
const MEMBERS_ASKED_MAX: usize = 8;
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

impl ExecutorState {
    /// Makes sure that the runtime has exactly the pinned image.
    pub(super) async fn ensure_pinned_image(
        self: &Arc<Self>,
        launch: &Launch,
        pin: &ImageId,
    ) -> Result<LaunchImage, Failure> {
        let reference = &launch.spec.image;
        if let Some(image) = self.find_pinned_image(reference, pin).await? {
            return Ok(image);
        }
        let may_pull = match launch.pull {
            PullPolicy::Always | PullPolicy::Missing | PullPolicy::OlderThanSeconds(_) => true,
            PullPolicy::Never | PullPolicy::Build => false,
        };
        let mut failed_pull = None;
        if may_pull && pin.0.contains('@') {
            match self.pull(launch, &pin.0).await {
                Ok(id) => return Ok(LaunchImage { name: pin.to_string(), id }),
                Err(failure) => failed_pull = Some(failure),
            }
        } else if may_pull && self.find_image(reference).await?.is_none() {
            // An id can't be pulled, but the image may have been saved from a registry that still has it.
            failed_pull = self.pull(launch, reference).await.err();
        }
        let named = self.runtime.image(reference).await.map_err(runtime_failure)?;
        if let Some(image) = &named
            && self.is_pinned_image(image, pin).await
        {
            return Ok(LaunchImage { name: reference.clone(), id: image.id.clone() });
        }
        if launch.requires_exact_image {
            return Err(permanent_failure(format!(
                "the image that was built as `{reference}` is not on this node; rebuild and deploy it with `fizz up \
                 --build`"
            )));
        }
        let lack = Lack { has_other_image: named.is_some(), may_pull, failed_pull };
        Err(lack.into_failure(reference, pin))
    }

    /// Whether an image is provably the pinned one. An archive does not keep the digest of an image, but does keep its
    /// id. So a member that has the digest is asked for that id.
    pub(super) async fn is_pinned_image(&self, image: &ImageInfo, pin: &ImageId) -> bool {
        if has_pin(&image.id, &image.digests, pin) {
            return true;
        }
        if !pin.0.contains('@') {
            return false;
        }
        let view = self.node.view();
        let mut members = view.alive_peers();
        // Those that run the image are the most likely to have it.
        members.sort_by_cached_key(|node| {
            !view.state.containers_on(*node).any(|it| it.desired_image.as_ref() == Some(pin))
        });
        members.truncate(MEMBERS_ASKED_MAX);
        let questions = members.into_iter().map(|node| id_on_member(&self.admin, node, pin));
        join_all(questions).await.into_iter().flatten().any(|id| id == *image.id.0)
    }

    /// Finds the pinned image in the runtime. It keeps the service's name for it if that refers to it.
    async fn find_pinned_image(
        &self,
        reference: &str,
        pin: &ImageId,
    ) -> Result<Option<LaunchImage>, Failure> {
        let named = self.runtime.image(reference).await.map_err(runtime_failure)?;
        if let Some(image) = &named
            && has_pin(&image.id, &image.digests, pin)
        {
            return Ok(Some(LaunchImage { name: reference.to_owned(), id: image.id.clone() }));
        }
        let Some(mut found) = self.find_by_pin(&pin.0).await? else { return Ok(None) };
        if named.is_some_and(|image| image.id == found.id) {
            reference.clone_into(&mut found.name);
        }
        Ok(Some(found))
    }

    /// Finds an image by its full reference or by its digest alone. Docker's containerd image store removes the
    /// reference `app@sha256:...` when `app` refers to another image, but keeps the image.
    async fn find_by_pin(&self, pin: &str) -> Result<Option<LaunchImage>, Failure> {
        if let Some(id) = self.find_image(pin).await? {
            return Ok(Some(LaunchImage { name: pin.to_owned(), id }));
        }
        let Some((repository, digest)) = pin.split_once('@') else { return Ok(None) };
        let image = self.runtime.image(digest).await.map_err(runtime_failure)?;
        // An engine also takes the digest for an id, which may be that of another project's image.
        let image = image.filter(|image| may_be_from(repository, &image.references));
        Ok(image.map(|image| LaunchImage { name: digest.to_owned(), id: image.id }))
    }
}

/// The id of the pinned image on a member, if it has the image and answers.
async fn id_on_member(admin: &ClusterAdmin, node: NodeId, pin: &ImageId) -> Option<String> {
    let path = format!("/v1/images/inspect?reference={}", percent_encode(&*pin.0));
    let question = async {
        let stream = admin.open_api_stream(node).await?;
        fizz_api::get_from_member::<wire::Image>(stream, &path).await
    };
    Some(timeout(MEMBER_TIMEOUT, question).await.ok()?.ok()?.id)
}

/// What is known about a pinned image that the node could not get.
struct Lack {
    /// Whether the image's name refers to another image on this node.
    has_other_image: bool,
    may_pull: bool,
    failed_pull: Option<Failure>,
}

impl Lack {
    /// The container waits for the image, as a registry may return or a user may load it. It fails if the node must not
    /// pull, so that it moves to a node with the image, and for an ordinary refusal of the registry.
    fn into_failure(self, reference: &str, pin: &ImageId) -> Failure {
        let is_ordinary_pull = pin.0.contains('@') && !self.has_other_image;
        let remedy =
            format!("run `fizz image push {reference}` and `fizz up` on a node that has the image");
        let lack = if self.has_other_image {
            format!("`{reference}` on this node is not the deployed image {}", short(pin))
        } else {
            format!("the deployed image {} of `{reference}` is not on this node", short(pin))
        };
        let (reason, is_transient) = match self.failed_pull {
            Some(Failure { reason, is_transient }) if is_ordinary_pull => {
                (format!("{reason}; if the registry can't supply it, {remedy}"), is_transient)
            }
            Some(Failure { reason, .. }) => (
                format!(
                    "{lack}, and the pull failed; restore the registry, or {remedy} ({reason})"
                ),
                true,
            ),
            None if self.may_pull => (format!("{lack}; {remedy}"), true),
            None => {
                (format!("{lack}, and `pull_policy: never` forbids pulling it; {remedy}"), false)
            }
        };
        Failure { reason: reason.into(), is_transient }
    }
}

/// The digest of a pin or of a name by digest, without the repository. An id is returned as it is.
fn digest_of(text: &str) -> &str {
    text.split_once('@').map_or(text, |(_, digest)| digest)
}

/// The first digits of a pin, as engines show an id.
fn short(pin: &ImageId) -> &str {
    let digits = digest_of(&pin.0).trim_start_matches("sha256:");
    digits.get(..12).unwrap_or(digits)
}

/// Whether an image with this id and these names by digest is the pinned one. Engines spell a repository differently,
/// and Docker's containerd image store uses the digest as the id.
fn has_pin(id: &ImageId, digests: &[String], pin: &ImageId) -> bool {
    let pinned = digest_of(&pin.0);
    *id.0 == *pinned || digests.iter().any(|name| digest_of(name) == pinned)
}

/// Whether an image with these names may be from a repository: it has a name there, or no name at all.
fn may_be_from(repository: &str, names: &[String]) -> bool {
    names.is_empty() || names.iter().any(|name| familiar_name(name) == familiar_name(repository))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ImageId {
        ImageId(text.into())
    }

    #[test]
    fn only_the_pinned_id_or_digest_proves_an_image() {
        let digests = ["docker.io/library/app@sha256:2".to_owned()];
        for pin in ["sha256:1", "app@sha256:1", "app@sha256:2", "sha256:2"] {
            assert!(has_pin(&id("sha256:1"), &digests, &id(pin)), "{pin}");
        }
        for pin in ["sha256:3", "app@sha256:3", "app@sha256:22", "app", "app:latest"] {
            assert!(!has_pin(&id("sha256:1"), &digests, &id(pin)), "{pin}");
        }
    }

    #[test]
    fn a_container_waits_for_its_image_unless_it_can_move_or_the_registry_refuses() {
        let failed = |is_transient| Some(Failure { reason: "no route".into(), is_transient });
        for (pin, has_other_image, may_pull, failed_pull, waits) in [
            ("sha256:1", true, true, None, true),
            ("sha256:1", false, true, failed(false), true),
            ("app@sha256:1", true, true, failed(false), true),
            ("app@sha256:1", false, true, failed(true), true),
            ("app@sha256:1", false, true, failed(false), false),
            ("sha256:1", true, false, None, false),
        ] {
            let has_pulled = failed_pull.is_some();
            let lack = Lack { has_other_image, may_pull, failed_pull };
            let Failure { reason, is_transient } = lack.into_failure("app", &id(pin));
            assert_eq!(is_transient, waits, "{reason}");
            assert!(reason.contains("`fizz image push app`"), "{reason}");
            assert_eq!(reason.contains("no route"), has_pulled, "{reason}");
            assert_eq!(reason.contains("is not the deployed image"), has_other_image, "{reason}");
        }
    }

    #[test]
    fn a_digest_does_not_select_an_image_of_another_repository() {
        assert!(may_be_from("redis", &[]));
        assert!(may_be_from("redis", &["cache:1".into(), "docker.io/library/redis:7".into()]));
        assert!(!may_be_from("redis", &["blog-web:latest".into()]));
    }
}
