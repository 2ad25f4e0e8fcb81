//! `fizz volume mv`: moves a volume or bind-mounted data, and the services that use it, to another node, and shows the
//! progress.
//!
//! The nodes copy the data in several passes while the services run. Then the services stop, the rest is copied, and
//! they start on the new node. The old node renames its copy (`set_aside`), and keeps it under the names in `kept_as`.

use std::time::Duration;

use clap::Args;
use fizz_wire::{MoveState, MoveVolume, VolumeLocation, VolumeMove};
use tokio::time::{Instant, sleep};

use crate::{error::CliError, invocation::Invocation, output::format::decimal_bytes};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long to wait without progress: for the queried node to learn of the move, for a service that cannot start, or
/// for the old node to rename its copy.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the command is silent before it says what it waits for.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// `fizz volume mv`.
#[derive(Args, Debug)]
pub(crate) struct MoveArgs {
    /// The name of a volume, or the absolute path of bind-mounted data
    volume: String,
    /// The destination node; specify the current node to cancel a move
    #[arg(value_name = "NODE")]
    node: String,
    /// Start the move without waiting for it to finish
    #[arg(short, long)]
    detach: bool,
}

/// `fizz volume mv`.
pub(crate) async fn move_volume(invocation: &Invocation, args: &MoveArgs) -> Result<(), CliError> {
    let output = &invocation.output;
    let before = source(&args.volume, &args.node, locations(invocation, &args.volume).await?)?;
    let request = MoveVolume { volume: args.volume.clone(), to: args.node.clone() };
    let change = invocation.client.move_volume(&before.node, &request);
    let Some(after) = invocation.perform(change).await? else {
        return Ok(());
    };
    let Some(started) = after.last_move.as_ref().filter(|last_move| is_in_progress(last_move))
    else {
        let was_moving = before.last_move.as_ref().is_some_and(is_in_progress);
        let volume = &after.volume;
        let node = &after.node_name;
        output.note(&if was_moving {
            format!("The move is cancelled: {volume} stays on {node}.")
        } else {
            format!("{volume} is already on {node}.")
        });
        return Ok(());
    };
    output.note(&start_text(started));
    if args.detach {
        return Ok(());
    }
    let watcher = MoveWatcher { invocation, volume: &after.volume, started_ms: started.started_ms };
    tokio::select! {
        result = watcher.watch() => result,
        _ = tokio::signal::ctrl_c() => {
            let volume = &after.volume;
            let from = &started.from_name;
            output.note(&format!("The move continues. `fizz volume mv {volume} {from}` cancels it."));
            Err(CliError::Interrupted)
        }
    }
}

async fn locations(invocation: &Invocation, volume: &str) -> Result<Vec<VolumeLocation>, CliError> {
    invocation.client.volume_locations(Some(volume)).await
}

/// The location to move the data from. If several nodes have the data, this picks one, which then refuses the move.
fn source(
    volume: &str,
    to: &str,
    mut locations: Vec<VolumeLocation>,
) -> Result<VolumeLocation, CliError> {
    locations.sort_by_key(|location| location.node_name == to);
    locations.into_iter().next().ok_or_else(|| {
        CliError::Failed(format!(
            "no node has local data `{volume}`\n  hint: use a volume name from `fizz volume ls`, or the absolute path \
             of a writable bind mount"
        ))
    })
}

fn is_in_progress(last_move: &VolumeMove) -> bool {
    !matches!(last_move.state, MoveState::Done | MoveState::Failed)
}

fn start_text(started: &VolumeMove) -> String {
    let services: Vec<&str> = started.services.iter().map(|moved| moved.service.as_str()).collect();
    let with =
        if services.is_empty() { String::new() } else { format!(", with {}", services.join(", ")) };
    format!(
        "Moving {} from {} to {}{with}",
        started.volumes.join(", "),
        started.from_name,
        started.to_name
    )
}

/// The line about a move's progress, if there is anything to say.
fn progress_text(volume_move: &VolumeMove) -> Option<String> {
    let sent = decimal_bytes(volume_move.sent_bytes);
    // The data can grow after it was measured.
    let total = decimal_bytes(volume_move.total_bytes.max(volume_move.sent_bytes));
    match volume_move.state {
        MoveState::Copying if volume_move.pass == 0 => None,
        MoveState::Copying if volume_move.pass == 1 => Some(format!("Copying: {sent} of {total}")),
        MoveState::Copying => Some(format!("Copying changes, pass {}: {sent}", volume_move.pass)),
        MoveState::Finishing if !volume_move.services.is_empty() => {
            Some("Stopping the services and copying the remaining data".to_owned())
        }
        MoveState::Done if !volume_move.services.is_empty() => {
            Some(format!("Starting the services on {}", volume_move.to_name))
        }
        MoveState::Finishing
        | MoveState::Installing
        | MoveState::Done
        | MoveState::Failed
        | MoveState::Other(_) => None,
    }
}

/// What a move waits for while it shows no progress.
fn waiting_text(volume_move: &VolumeMove) -> String {
    let from = &volume_move.from_name;
    let to = &volume_move.to_name;
    let unready = volume_move.services.iter().find(|moved| !moved.ready);
    match (&volume_move.state, unready) {
        (MoveState::Copying, _) if volume_move.pass == 0 => format!(
            "Waiting for {to} to pull images and check the services, or for other copies from {from} to finish"
        ),
        (MoveState::Copying, _) => format!("Waiting for {from} and {to} to compare their files"),
        (MoveState::Finishing, _) => {
            "Waiting for the services to stop and the remaining data to be copied and verified"
                .to_owned()
        }
        (MoveState::Installing, _) => format!("Waiting for {to} to move the copy into place"),
        (MoveState::Done, Some(moved)) => {
            let reason = moved.stuck.as_ref().or(moved.waiting.as_ref());
            let reason = reason.map_or("it is not ready yet", String::as_str);
            format!("Waiting for {}: {reason}", moved.service)
        }
        (MoveState::Done, None) => format!("Waiting for {from} to rename its copy"),
        (MoveState::Failed | MoveState::Other(_), _) => "Waiting for the move to finish".to_owned(),
    }
}

/// The result of a move whose services are ready again.
fn summary(done: &VolumeMove) -> String {
    let mut text = format!("Moved {} to {}.", decimal_bytes(done.total_bytes), done.to_name);
    let resumed = done.services.iter().filter_map(|service| service.ready_since_ms).max();
    if let Some((resumed, stopped)) = resumed.zip(done.stopped_ms) {
        let downtime = Duration::from_millis(resumed.saturating_sub(stopped));
        text.push_str(&format!(" Downtime: {:.1} s.", downtime.as_secs_f64()));
    }
    if !done.kept_as.is_empty() {
        let verb = if done.set_aside { "keeps" } else { "will rename and keep" };
        let from = &done.from_name;
        let kept = done.kept_as.join(", ");
        text.push_str(&format!(
            "\n{from} {verb} the old data as {kept}. Remove it when you no longer need it."
        ));
    }
    text
}

/// Polls one move until it ends.
struct MoveWatcher<'a> {
    invocation: &'a Invocation,
    volume: &'a str,
    started_ms: u64,
}

impl MoveWatcher<'_> {
    async fn watch(&self) -> Result<(), CliError> {
        let output = &self.invocation.output;
        let mut last_text = None;
        // When the move was last seen in progress.
        let mut last_progress = Instant::now();
        let mut last_output = Instant::now();
        let mut last_wait = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let is_stalled = last_progress.elapsed() >= STALL_TIMEOUT;
            let Some(volume_move) = self.poll().await? else {
                if is_stalled {
                    return Err(CliError::Failed(format!(
                        "can't find the move of `{}` any more",
                        self.volume
                    )));
                }
                continue;
            };
            if let Some(text) =
                progress_text(&volume_move).filter(|text| last_text.as_ref() != Some(text))
            {
                output.note(last_text.insert(text));
                last_output = Instant::now();
            }
            let stuck = volume_move
                .services
                .iter()
                .find_map(|moved| Some((&moved.service, moved.stuck.as_ref()?)));
            let is_ready = volume_move.services.iter().all(|service| service.ready);
            match stuck {
                _ if volume_move.state != MoveState::Done => last_progress = Instant::now(),
                _ if is_ready && (volume_move.set_aside || is_stalled) => {
                    output.note(&summary(&volume_move));
                    return Ok(());
                }
                Some((service, reason)) if is_stalled => {
                    output.note(&summary(&VolumeMove { stopped_ms: None, ..volume_move.clone() }));
                    return Err(CliError::Failed(format!(
                        "{service} did not become ready: {reason}"
                    )));
                }
                None if !is_ready => last_progress = Instant::now(),
                Some(_) | None => {}
            }
            let wait = waiting_text(&volume_move);
            if last_output.elapsed() >= SILENCE_MAX && last_wait.as_ref() != Some(&wait) {
                output.note(last_wait.insert(wait));
                last_output = Instant::now();
            }
        }
    }

    /// The state of the move, if the queried node knows it. An error if the move has failed or cannot continue.
    async fn poll(&self) -> Result<Option<VolumeMove>, CliError> {
        let Some(location) = locations(self.invocation, self.volume).await?.pop() else {
            return Ok(None);
        };
        let volume_move =
            location.last_move.filter(|last_move| last_move.started_ms == self.started_ms);
        let volume = self.volume;
        let owner = location.node_name;
        match volume_move {
            Some(VolumeMove { state: MoveState::Failed, reason, .. }) => {
                Err(CliError::Failed(format!(
                    "the move failed, and {volume} stays on {owner}: {}",
                    reason.unwrap_or_default()
                )))
            }
            Some(_) if location.node_dead => Err(CliError::Failed(format!(
                "{owner}, which has {volume}, is dead: the services resume there when it is back online"
            ))),
            volume_move => Ok(volume_move),
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_wire::MovedService;

    use super::*;

    #[test]
    fn a_wait_for_a_service_has_the_reason_of_its_container() {
        let waiting = Some("shop-db-1 is pending: the pull has failed".to_owned());
        let services = vec![
            MovedService { service: "shop/web".into(), ready: true, ..MovedService::default() },
            MovedService { service: "shop/db".into(), waiting, ..MovedService::default() },
        ];
        let done = VolumeMove { state: MoveState::Done, services, ..VolumeMove::default() };
        assert_eq!(
            waiting_text(&done),
            "Waiting for shop/db: shop-db-1 is pending: the pull has failed"
        );
    }

    #[test]
    fn a_summary_has_the_downtime_of_the_slowest_service_and_the_kept_copy() {
        let service = |ready_since_ms| MovedService { ready_since_ms, ..MovedService::default() };
        let done = VolumeMove {
            from_name: "a".into(),
            to_name: "b".into(),
            total_bytes: 2_000_000,
            stopped_ms: Some(1_000),
            services: vec![service(Some(1_400)), service(Some(2_300)), service(None)],
            kept_as: vec!["data.before-1".into()],
            set_aside: true,
            ..VolumeMove::default()
        };
        assert_eq!(
            summary(&done),
            "Moved 2MB to b. Downtime: 1.3 s.\n\
             a keeps the old data as data.before-1. Remove it when you no longer need it."
        );
    }
}
