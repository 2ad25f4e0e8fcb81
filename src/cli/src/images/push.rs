//! `fizz push`, which `fizz build --push` also runs after the build.

use std::collections::BTreeSet;

use clap::Args;
use fizz_client::{
    Project,
    images::{build_request, credentials, event::Direction, image_transfer::ImageTransfers},
};
use fizz_model::spec::ServiceSpec;
use fizz_wire::Push;
use futures_util::{StreamExt, stream};

use super::image_progress::{self, Quiet};
use crate::{error::CliError, invocation::Invocation, output::progress_display::ProgressDisplay};

/// How many images are pushed at once.
const PUSHES_MAX: usize = 4;

/// `fizz push`.
#[derive(Args, Debug)]
pub(crate) struct PushArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) flags: PushFlags,
    /// Also push images of services declared as dependencies
    #[arg(long)]
    pub(crate) include_deps: bool,
}

/// The options of a push.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct PushFlags {
    /// Push without printing progress information
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Continue if some images fail to push
    #[arg(long)]
    pub(crate) ignore_push_failures: bool,
}

/// `fizz push`.
pub(crate) async fn push(invocation: &Invocation, args: PushArgs) -> Result<(), CliError> {
    let project = invocation.load_project(&args.services)?;
    let services = if args.include_deps {
        project.with_dependencies(&args.services)?
    } else {
        project.services(&args.services)?
    };
    if invocation.is_dry_run() {
        let images = built_images(invocation, &project, &services);
        return invocation.show_planned("Image", &images, "pushed");
    }
    push_all(invocation, &project, &services, args.flags).await
}

/// The tags of the images that services build and name. Prints why the others are skipped.
fn built_images(
    invocation: &Invocation,
    project: &Project,
    services: &[&ServiceSpec],
) -> BTreeSet<String> {
    let mut images = BTreeSet::new();
    for service in services {
        match project.build_of(service.name.as_str()) {
            Some(definition) if project.has_image_key(service.name.as_str()) => {
                images.extend(build_request::tags(service, definition));
            }
            definition => {
                if let Some(message) = skip_message(service, definition.is_some()) {
                    invocation.output.note(&message);
                }
            }
        }
    }
    images
}

/// Pushes the images that services build, with all their tags.
pub(crate) async fn push_all(
    invocation: &Invocation,
    project: &Project,
    services: &[&ServiceSpec],
    flags: PushFlags,
) -> Result<(), CliError> {
    let images = built_images(invocation, project, services);
    let references: Vec<&str> = images.iter().map(String::as_str).collect();
    let (credentials, warnings) = credentials::collect(&references).await?;
    for warning in &warnings {
        invocation.output.warn(warning);
    }
    let display = ProgressDisplay::new(invocation.output);
    let on_event = image_progress::show(&display, invocation.output, Quiet::transfers(flags.quiet));
    let transfers = ImageTransfers { client: &invocation.client, on_event: &on_event };
    let pushes = images.iter().map(|image| {
        let request = Push { image: image.clone(), credentials: credentials.clone() };
        let transfers = &transfers;
        async move { transfers.run(Direction::Push, image, &request, false).await }
    });
    let results: Vec<_> = stream::iter(pushes).buffer_unordered(PUSHES_MAX).collect().await;
    display.finish();
    let errors = results.into_iter().filter_map(Result::err);
    invocation.output.failures(errors, flags.ignore_push_failures)
}

/// The message that a service's image is not pushed. Init containers have none, as no Compose file names them.
fn skip_message(service: &ServiceSpec, has_build: bool) -> Option<String> {
    let missing_key = if has_build { "image" } else { "build" };
    service
        .init_container_of()
        .is_none()
        .then(|| format!(" Service {}  Skipped: it has no `{missing_key}`", service.name))
}

#[cfg(test)]
mod tests {
    use fizz_compose::{decode, json, problem::Problems};
    use fizz_model::spec::INIT_SERVICE_LABEL;

    use super::*;

    #[test]
    fn only_services_of_the_compose_file_have_a_skip_message() {
        let model = serde_json::json!({"name": "shop", "services": {"web": {"image": "nginx"}}});
        let project = decode::project(&json::to_tree(&model), &mut Problems::default()).unwrap();
        let mut web = ServiceSpec::clone(project.services.values().next().unwrap());
        let message =
            |service: &ServiceSpec, has_build| skip_message(service, has_build).unwrap_or_default();
        assert_eq!(message(&web, false), " Service web  Skipped: it has no `build`");
        assert_eq!(message(&web, true), " Service web  Skipped: it has no `image`");
        web.container.labels.insert(INIT_SERVICE_LABEL.into(), "app".into());
        assert_eq!(message(&web, false), "");
        assert_eq!(message(&web, true), "");
    }
}
