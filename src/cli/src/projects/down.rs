//! `fizz down`: stops and removes a deployed project.

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use fizz_client::{
    DownOptions, DownProgress, Leftover, LeftoverKind, PlannedDown,
    deployments::main_services,
    down::{remove_images, remove_services, remove_volumes},
    plan_down,
    project::{Outline, Selection},
    wait::WaitProgress,
};
use fizz_wire::{DataEffect, RemovedImages};

use super::{
    deployments,
    other_folder::refuse_other_folder,
    selection::{OnInvalidFile, read_selection},
};
use crate::{
    deployment::{
        data_plan,
        watch::{ProjectWatcher, interrupt_error},
    },
    error::CliError,
    invocation::Invocation,
    output::{
        BOLD, Output,
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
        styled,
    },
    signals::ShutdownSignals,
};

/// Which images `down` removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum RemoveImages {
    /// Only built images without a custom tag.
    Local,
    /// All images used by services.
    All,
}

/// `fizz down`.
#[derive(Args, Debug, Default)]
pub(crate) struct DownArgs {
    /// Services to remove [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Remove the named and anonymous volumes of these services, unless other services use them
    #[arg(short, long)]
    pub(crate) volumes: bool,
    /// Remove images used by services; `local` removes only those without a custom tag
    #[arg(long, value_name = "WHICH")]
    pub(crate) rmi: Option<RemoveImages>,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Specify a shutdown timeout in seconds
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}

impl DownArgs {
    /// In a script, `--volumes` is a yes for the volumes that it deletes. A person in a terminal still sees them first.
    fn says_yes_to(&self, planned: &PlannedDown) -> bool {
        let mut questions = planned.data().iter().filter(|change| change.needs_confirmation());
        let only_deletes = questions.all(|change| change.effect == DataEffect::Deleted);
        self.yes || (self.volumes && only_deletes && data_plan::is_unattended())
    }

    fn options(&self, selection: &Selection) -> DownOptions {
        let mut options = DownOptions::default()
            .services(&self.services)
            .volumes(self.volumes)
            .remove_orphans(self.remove_orphans);
        if let Some(outline) = &selection.outline {
            options = options.outline(outline.clone());
        }
        if let Some(images) = self.rmi {
            options = options.images(match images {
                RemoveImages::Local => RemovedImages::Local,
                RemoveImages::All => RemovedImages::All,
            });
        }
        if let Some(seconds) = self.timeout {
            options = options.stop_timeout(Duration::from_secs(seconds));
        }
        options
    }
}

/// `fizz down`. It succeeds if the project is not deployed.
pub(crate) async fn down(invocation: &Invocation, args: DownArgs) -> Result<(), CliError> {
    let on_invalid = if args.volumes { OnInvalidFile::Fail } else { OnInvalidFile::UseName };
    remove(invocation, &read_selection(invocation, &args.services, on_invalid)?, &args).await
}

/// Removes the deployed services that the Compose files do not have.
pub(crate) async fn remove_orphans(invocation: &Invocation, yes: bool) -> Result<(), CliError> {
    let outline = Outline::load(&invocation.globals.project_options(), true)?;
    let Some(deployment) = invocation.client.deployment(&outline.name).await? else {
        return Ok(());
    };
    let orphans =
        main_services(&deployment).into_iter().filter(|name| !outline.services.contains_key(*name));
    let args =
        DownArgs { services: orphans.map(str::to_owned).collect(), yes, ..DownArgs::default() };
    if args.services.is_empty() {
        return Ok(());
    }
    remove(invocation, &Selection { project: outline.name.clone(), outline: Some(outline) }, &args)
        .await
}

/// Removes what is selected of a project, and lists what stays.
pub(crate) async fn remove(
    invocation: &Invocation,
    selection: &Selection,
    args: &DownArgs,
) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let project = &selection.project;
    if let Some(folder) = selection.outline.as_ref().and_then(|it| it.naming_folder.as_ref()) {
        refuse_other_folder(invocation, project, folder).await?;
    }
    let planned = plan_down(client, project, &args.options(selection)).await?;
    show_kept(output, &planned);
    data_plan::show_and_confirm(invocation, planned.data(), args.says_yes_to(&planned))?;
    if planned.is_empty() {
        let suggestion = match invocation.globals.project_name {
            Some(_) => deployments::did_you_mean(client, project).await,
            None => String::new(),
        };
        output.warn(&format!("no resource found to remove for project \"{project}\"{suggestion}"));
        return Ok(());
    }
    let mut watch = ProjectWatcher::begin(invocation, project).await?;
    if invocation.is_dry_run() {
        return rehearse(invocation, project, &planned).await;
    }
    let mut signals = ShutdownSignals::new()?;
    tokio::select! {
        result = carry_out(invocation, &planned, &mut watch) => result,
        status = signals.next() => Err(interrupt_error(status)),
    }
}

/// Removes the services, the images and the volumes, in this order.
async fn carry_out(
    invocation: &Invocation,
    planned: &PlannedDown,
    watch: &mut ProjectWatcher<'_>,
) -> Result<(), CliError> {
    let (client, output) = (&invocation.client_with_answer(), &invocation.output);
    if planned.is_deployed() {
        remove_services(client, planned, &mut |progress: WaitProgress<'_>| watch.show(progress))
            .await?;
    }
    let display = &watch.display;
    let mut on_progress = |progress: DownProgress<'_>| show_removal(output, display, progress);
    remove_images(client, planned, &mut on_progress).await?;
    display.finish();
    remove_volumes(client, planned, &mut on_progress).await?;
    display.finish();
    Ok(())
}

/// Adds the removal of the services to the plan of a dry run, and lists what would be removed besides containers. The
/// removal of volumes and images can't be rehearsed while these still use them.
async fn rehearse(
    invocation: &Invocation,
    project: &str,
    planned: &PlannedDown,
) -> Result<(), CliError> {
    for request in planned.first_requests() {
        match invocation.perform(invocation.client.remove_deployment(project, &request)).await {
            // An earlier removal of the whole project has finished meanwhile.
            Err(error) if error.is_not_found() && request.services.is_empty() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
    }
    invocation.show_planned("Service", &planned.services(), "removed")?;
    let volumes: BTreeSet<&String> = planned.volumes().iter().map(|volume| &volume.name).collect();
    invocation.show_planned("Volume", volumes, "removed")?;
    invocation.show_planned("Image", &planned.images(), "removed")
}

/// Prints the section `Not removed:`.
fn show_kept(output: &Output, planned: &PlannedDown) {
    let Some(width) = planned.kept().map(|(subject, _)| subject.chars().count()).max() else {
        return;
    };
    output.note(&styled(output.colour_err, BOLD, "Not removed:"));
    for (subject, reason) in planned.kept() {
        output.note(&format!("    {subject:width$}   {reason}"));
    }
}

/// Shows that an image or a volume was removed, or why it was not.
fn show_removal(output: &Output, display: &ProgressDisplay, progress: DownProgress<'_>) {
    let show = |kind, name: &str, status: &str, severity| {
        display.show(&Row { kind, name: name.to_owned(), status: status.to_owned(), severity });
    };
    match progress {
        DownProgress::ImageRemoved(name) => show("Image", name, "Removed", Severity::Done),
        DownProgress::VolumeRemoved(name) => show("Volume", name, "Removed", Severity::Done),
        DownProgress::NotRemoved(Leftover { kind, name, node, reason, .. }) => match kind {
            LeftoverKind::ImageInUse => {
                show("Image", name, "Resource is still in use", Severity::Warning);
            }
            LeftoverKind::Image => output.warn(&format!("image {name} on {node}: {reason}")),
            LeftoverKind::Volume => {
                let status = format!("Not removed from {node}: {reason}");
                show("Volume", name, &status, Severity::Warning);
            }
            _ => {}
        },
        // The watcher shows this.
        DownProgress::Waiting(_) => {}
        _ => {}
    }
}
