//! After `fizz up` in a cluster: warns about the anonymous volumes that new services get from `VOLUME` in their images.
//! The plan can't list them, as it is made before the images are pulled or built.

use std::{path::Path, time::Duration};

use fizz_client::{Project, data::list_data, wait::readiness::Snapshot};
use fizz_model::spec::{MountKind, ServiceSpec};
use fizz_wire::{Plan, PlannedAction, anonymous_mounts};
use tokio::time::{Instant, sleep};

use crate::{error::CliError, invocation::Invocation};

/// How long a service may take to write to an anonymous volume, and its node to record that.
const FIRST_USE_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Prints the warnings. The project is deployed already, so a failure is only a warning, too.
pub(crate) async fn warn(invocation: &Invocation, project: &Project, plan: &Plan) {
    if let Err(error) = warn_of_each(invocation, project, plan).await {
        invocation
            .output
            .warn(&format!("the images were not checked for anonymous volumes: {error}"));
    }
}

async fn warn_of_each(
    invocation: &Invocation,
    project: &Project,
    plan: &Plan,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let created = plan.services.iter().filter(|service| service.action == PlannedAction::Create);
    let specs: Vec<_> = created
        .filter_map(|service| project.service(&service.service).ok())
        .filter(|spec| !spec.deploy.mode.is_job() && spec.x_fizz.cron.is_none())
        .collect();
    if specs.is_empty() || client.cluster().await?.id.is_none() {
        return Ok(());
    }
    let containers = Snapshot::read(client, &project.name).await?.containers;
    let deadline = Instant::now() + FIRST_USE_TIMEOUT;
    for spec in specs {
        let replica = containers.iter().find(|container| {
            container.service == spec.name.as_str() && container.state.is_up() && !container.one_off
        });
        let Some(replica) = replica else { continue };
        let inspection = client.inspect_container(&replica.id).await?;
        for (target, volume) in &anonymous_mounts(&inspection) {
            let is_in_file = spec
                .container
                .mounts
                .iter()
                .any(|mount| Path::new(&mount.target) == Path::new(target));
            if is_in_file || spec.x_fizz.is_disposable(target) {
                continue;
            }
            if !keeps_data_below(spec, target)
                || is_used_by(deadline, invocation, project, volume).await?
            {
                invocation.output.warn(&format!(
                    "the image of {} keeps {target} in an anonymous volume, which ties the service to its node once it \
                     has data; mount a named volume there, or add `x-fizz: {{disposable: true}}` to the service",
                    spec.name
                ));
            }
        }
    }
    Ok(())
}

/// Whether a service writes to a named volume or a host path inside of `target`. An anonymous volume there may then have
/// nothing but that mount point.
fn keeps_data_below(spec: &ServiceSpec, target: &str) -> bool {
    spec.container.mounts.iter().any(|mount| {
        matches!(mount.kind, MountKind::Volume { name: Some(_), .. } | MountKind::Bind(_))
            && !mount.read_only
            && Path::new(&mount.target).starts_with(target)
    })
}

/// Whether a volume has content before the deadline.
async fn is_used_by(
    deadline: Instant,
    invocation: &Invocation,
    project: &Project,
    volume: &str,
) -> Result<bool, CliError> {
    loop {
        let all = list_data(&invocation.client, Some(&project.name)).await?;
        let is_used = all.iter().any(|data| data.name == volume && data.used);
        if is_used || Instant::now() >= deadline {
            return Ok(is_used);
        }
        sleep(POLL_INTERVAL).await;
    }
}
