//! What a backup or a restore would do. A plan writes nothing, not even to the repository.

use fizz_api::plan_interruption;
use fizz_model::spec::BackupRepository;
use fizz_node::BackupSource;
use fizz_storage::restic::Credentials;
use fizz_wire::{ActionPlan, ContainerAction, PlannedContainer};

use super::{
    context::{Context, find_configured},
    create::before_container,
    data::Data,
    error::BackupError,
    group_restore::GroupRestore,
    member_restore::check_single_member,
    restore::{Order, check_target},
    selection,
};

pub(super) async fn backup(
    context: &Context,
    source: &BackupSource,
    requested: Option<(BackupRepository, Credentials)>,
) -> Result<ActionPlan, BackupError> {
    let data = Data::require(&*context.runtime, source).await?;
    let (_, repository) = context.open(source, requested)?;
    let node_name = &context.node_name;
    let mut plan = ActionPlan::default();
    let view = context.node.view();
    let configured = find_configured(&view, source);
    if let Some((project, before)) =
        configured.and_then(|it| Some((&it.project.name, it.spec.before.as_ref()?)))
    {
        let container = before_container(context, source, project, before).await?;
        plan.steps.push(format!("Fizz first runs the command of `before` in {}", container.name));
    } else {
        let users = data.users(&*context.runtime, context.me, None).await?;
        let writers = users.into_iter().filter(|user| user.can_write);
        plan.containers.extend(writers.map(|user| PlannedContainer {
            name: user.container.name,
            node_name: node_name.clone(),
            action: ContainerAction::Pause,
        }));
    }
    plan.steps.push(format!("node {node_name} backs up {source} to `{repository}`"));
    Ok(plan)
}

pub(super) async fn restore(
    context: &Context,
    requested: Option<(BackupRepository, Credentials)>,
    order: Order<'_>,
) -> Result<ActionPlan, BackupError> {
    if context.node.view().group_volume(order.target.as_str()).is_some() {
        return Ok(GroupRestore::prepare(context, requested, order).await?.plan());
    }
    let member_warning = check_single_member(&context.node.view(), order.target)?;
    let (restic, _) = context.open(order.from, requested)?;
    let (snapshot, unexpected) =
        selection::choose(context, &restic, order.from, order.snapshot).await?;
    super::origin::check_ids(context, &snapshot, order.from, order.target).await?;
    let (existing, swap) = check_target(context, order).await?;
    let mut plan = ActionPlan::default();
    plan.steps.push(format!(
        "node {} downloads the backup {:.8} of {}",
        context.node_name,
        snapshot.id,
        snapshot.time.utc().strftime("%Y-%m-%d %H:%M UTC")
    ));
    plan.warnings.extend(unexpected.into_iter().chain(member_warning));
    if existing.is_some() {
        let target = order.target;
        plan.steps.push(format!(
            "it then replaces {target}, and keeps the current data as an earlier copy, to which you can revert"
        ));
        plan.warnings.push(format!("`{target}` loses all writes since that backup"));
    }
    if let Some(swap) = swap {
        plan.steps.push("its services are stopped only while the data is replaced".to_owned());
        plan_interruption(
            &context.node.view(),
            &swap.services,
            &ContainerAction::Restart,
            &mut plan,
        );
    }
    Ok(plan)
}
