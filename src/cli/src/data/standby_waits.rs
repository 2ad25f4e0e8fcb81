//! What commands wait for when data has standby copies: the last copy after a stop, and the moves of a drain.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use fizz_client::data::list_data;
use fizz_wire::{MoveState, VolumeLocation};
use tokio::time::{Instant, sleep};

use crate::{error::CliError, invocation::Invocation};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a draining node may take to begin a move.
const MOVE_START_TIMEOUT: Duration = Duration::from_secs(20);

/// The data with standby copies. A token for some projects may not list it, and a daemon of version 0.1 has none.
async fn standby_locations(invocation: &Invocation) -> Result<Vec<VolumeLocation>, CliError> {
    match invocation.client.volume_locations(None).await {
        Ok(all) => Ok(all.into_iter().filter(|location| location.standby.is_some()).collect()),
        Err(CliError::Refused(_)) => Ok(vec![]),
        Err(error) => Err(error),
    }
}

/// Waits until the standby copies have the last writes of some stopped services, or of all if the list is empty. Warns
/// if they can't.
pub(crate) async fn wait_for_last_copies(
    invocation: &Invocation,
    project: &str,
    services: &[String],
) -> Result<(), CliError> {
    let mut locations = standby_locations(invocation).await?;
    if locations.is_empty() {
        return Ok(());
    }
    let mut data = list_data(&invocation.client, Some(project)).await?;
    data.retain(|data| services.is_empty() || data.services.iter().any(|it| services.contains(it)));
    let mut announced = BTreeSet::new();
    loop {
        let mut is_waiting = false;
        for location in &locations {
            let volume = &location.volume;
            let own = data.iter().find(|data| data.name == *volume && data.node == location.node);
            let Some((standby, data)) = location.standby.as_ref().zip(own) else { continue };
            if !standby.copies_ms.is_empty() || location.node_dead || data.loss.is_some() {
                continue;
            }
            if standby.failure.is_none() && !standby.outdated_ms.is_empty() {
                is_waiting = true;
                if announced.insert((volume.clone(), true)) {
                    invocation.output.note(&format!("Making a last standby copy of {volume}"));
                }
            } else if announced.insert((volume.clone(), false)) {
                invocation.output.warn(&format!(
                    "no standby copy has the last writes to {volume}, so its services can start only on {} for now; \
                     see `fizz volume ls`",
                    location.node_name
                ));
            }
        }
        if !is_waiting {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
        locations = standby_locations(invocation).await?;
    }
}

/// The moves with which a draining node hands its data to standby copies.
pub(crate) struct DrainMoves {
    node: String,
    /// The start of each volume's last move that had ended before the drain.
    earlier: BTreeMap<String, u64>,
    start_deadline: Instant,
    /// The last line that was printed about each volume.
    printed: BTreeMap<String, String>,
}

impl DrainMoves {
    /// Looks at the data before a drain is requested. `node` is an id.
    pub(crate) async fn begin(invocation: &Invocation, node: &str) -> Result<Self, CliError> {
        let ended = standby_locations(invocation).await?.into_iter().filter_map(|location| {
            let last_move = location.last_move?;
            matches!(last_move.state, MoveState::Done | MoveState::Failed)
                .then_some((location.volume, last_move.started_ms))
        });
        Ok(Self {
            node: node.to_owned(),
            earlier: ended.collect(),
            start_deadline: Instant::now() + MOVE_START_TIMEOUT,
            printed: BTreeMap::new(),
        })
    }

    /// Prints what has changed. Returns whether a move is in progress or about to begin.
    pub(crate) async fn are_pending(&mut self, invocation: &Invocation) -> Result<bool, CliError> {
        let mut are_pending = false;
        for location in standby_locations(invocation).await? {
            let volume = &location.volume;
            let last_move = location.last_move.as_ref().filter(|last_move| {
                self.earlier.get(volume) != Some(&last_move.started_ms)
                    && (location.node == self.node || self.printed.contains_key(volume))
            });
            let Some(last_move) = last_move else {
                let has_copy = location.standby.as_ref().is_some_and(|standby| {
                    !(standby.copies_ms.is_empty() && standby.outdated_ms.is_empty())
                });
                are_pending |=
                    location.node == self.node && has_copy && Instant::now() < self.start_deadline;
                continue;
            };
            let to = &last_move.to_name;
            let line = match last_move.state {
                MoveState::Failed => {
                    let reason = last_move.reason.as_deref().unwrap_or_default();
                    format!("{volume} could not move to {to}: {reason}")
                }
                MoveState::Done => {
                    let mut services = last_move.services.iter();
                    are_pending |= services
                        .any(|it| !it.ready && it.ready_since_ms.is_none() && it.stuck.is_none());
                    let from = &last_move.from_name;
                    let kept = last_move.kept_as.join(", ");
                    format!("Moved {volume} to {to}. {from} keeps the old data as {kept}.")
                }
                MoveState::Copying
                | MoveState::Finishing
                | MoveState::Installing
                | MoveState::Other(_) => {
                    are_pending = true;
                    format!("Moving {volume} to its standby copy on {to}")
                }
            };
            if self.printed.insert(volume.clone(), line.clone()).as_ref() != Some(&line) {
                invocation.output.note(&line);
            }
        }
        Ok(are_pending)
    }
}
