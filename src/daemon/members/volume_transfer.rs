//! Copies volumes between members (the cluster's nodes). Each *pass*, one run of rsync over a volume, has its own TCP
//! stream:
//!
//! ```text
//! sender     Offer             rsync's options   rsync's bytes
//! receiver          readiness                    rsync's bytes   result
//! ```

use std::{path::PathBuf, sync::atomic::AtomicU64, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    context::MemberContext,
    sync::{receive, send},
};
use crate::{
    daemon::stream::{Purpose, SecureStream, read_message},
    model::{NodeId, WallTime},
    storage::{
        LockedVolume, VolumeMetadata,
        rsync::{self, Outcome},
    },
};

/// How long the receiver waits for its replicated state to confirm an offer.
const RECORD_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the receiver may take to prepare a pass or to make it durable.
const DISK_TIMEOUT: Duration = Duration::from_secs(300);

const ANSWER_BYTES_MAX: usize = 64 << 10;

/// The first message of a stream.
#[derive(Serialize, Deserialize)]
struct Offer {
    volume: String,
    /// The pass that follows. Without one, the sender only asks whether the receiver could take the volume.
    pass: Option<PassOffer>,
}

#[derive(Serialize, Deserialize)]
struct PassOffer {
    facts: VolumeMetadata,
    began_ms: u64,
    /// Whether nothing writes to the files during the pass, so that it completes the copy.
    is_last: bool,
    /// The time of the receiver's standby copy (a periodic copy, kept for failover) in the sender's record.
    standby_copy_ms: Option<u64>,
}

/// The files of a volume that this node sends.
pub(in crate::daemon) struct Source {
    pub(in crate::daemon) volume: String,
    pub(in crate::daemon) path: PathBuf,
    pub(in crate::daemon) facts: VolumeMetadata,
}

/// A pass over a group of volumes that move together.
pub(in crate::daemon) struct OutgoingPass<'a> {
    pub(in crate::daemon) to: NodeId,
    pub(in crate::daemon) began: WallTime,
    /// Whether nothing writes to the files meanwhile.
    pub(in crate::daemon) is_last: bool,
    /// Counts the bytes that are sent.
    pub(in crate::daemon) sent_bytes: &'a AtomicU64,
}

impl MemberContext {
    /// Asks a member whether it could take a volume.
    pub(in crate::daemon) async fn check_receiver(
        &self,
        to: NodeId,
        volume: &str,
    ) -> Result<(), String> {
        let offered = self.offer(to, &Offer { volume: volume.to_owned(), pass: None }).await;
        offered.map(drop).map_err(self.prefix_with_node_name(to))
    }

    /// Sends a pass over a volume. Errors name the node that has them.
    pub(in crate::daemon) async fn send_pass(
        &self,
        source: &Source,
        pass: &OutgoingPass<'_>,
    ) -> Result<Outcome, String> {
        let (local_error, remote_error) =
            (self.prefix_with_node_name(self.admin.view().me), self.prefix_with_node_name(pass.to));
        let offer = PassOffer {
            facts: source.facts.clone(),
            began_ms: pass.began.0,
            is_last: pass.is_last,
            standby_copy_ms: self.standby_copy(&source.volume, pass.to).map(|time| time.0),
        };
        let offer = Offer { volume: source.volume.clone(), pass: Some(offer) };
        let mut stream = self.offer(pass.to, &offer).await.map_err(&remote_error)?;
        let run_dir = &self.admin.config().run_dir;
        let sender = rsync::Sender::start(&source.path, source.facts.is_directory, run_dir).await;
        let sender = sender.map_err(&local_error)?;
        send(&mut stream, &sender.receiver_options).await.map_err(&remote_error)?;
        let sent = sender.run(&mut stream, pass.sent_bytes).await;
        let sent =
            sent.map_err(|error| remote_error(format!("the copy has broken off: {error}")))?;
        // Only the receiver's answer has the reason for a failure on its side.
        match (read_answer(&mut stream).await.map_err(&remote_error), sent.map_err(&local_error)) {
            (Err(why), Ok(_)) | (Ok(()), Err(why)) => Err(why),
            (Err(received), Err(sent)) => Err(format!("{received}; {sent}")),
            (Ok(()), Ok(Outcome::Partial(why))) => Ok(Outcome::Partial(local_error(why))),
            (Ok(()), Ok(outcome @ (Outcome::Complete | Outcome::SourceFilesVanished))) => {
                Ok(outcome)
            }
        }
    }

    /// Prefixes an error with the node that has it.
    pub(in crate::daemon) fn prefix_with_node_name(
        &self,
        node: NodeId,
    ) -> impl Fn(String) -> String + use<> {
        let name = self.admin.view().name_of(node);
        move |why| format!("on {name}: {why}")
    }

    async fn offer(&self, to: NodeId, offer: &Offer) -> Result<SecureStream, String> {
        let mut stream = self.admin.open_stream(to, Purpose::Volume).await?;
        send(&mut stream, offer).await?;
        read_answer(&mut stream).await?;
        Ok(stream)
    }

    /// The time of a node's standby copy, as far as this node knows.
    fn standby_copy(&self, volume: &str, node: NodeId) -> Option<WallTime> {
        *self.admin.view().state.volume(volume)?.standby.get(&node)?
    }

    /// Whether the replicated state says that `sender` copies a volume to this node.
    fn expects(&self, volume: &str, sender: NodeId) -> bool {
        let view = self.admin.view();
        let record = view.state.volume(volume);
        record.is_some_and(|record| record.owner == sender && record.is_copied_to(view.me))
    }

    /// Waits until a condition on the node's view (the snapshot of its state) holds.
    async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            // The timeout covers a view that was published just before the wait.
            let _ = timeout(Duration::from_millis(100), self.admin.next_view()).await;
        }
    }

    /// Locks the volume of an offer, once this node agrees with the sender on who owns it and on which copy counts.
    async fn accept(&self, offer: &Offer, sender: NodeId) -> Result<LockedVolume<'_>, String> {
        let (me, volume) = (self.admin.view().me, &offer.volume);
        let agrees = || {
            let copy = self.standby_copy(volume, me).map(|time| time.0);
            self.expects(volume, sender)
                && offer.pass.as_ref().is_none_or(|pass| pass.standby_copy_ms == copy)
        };
        let unexpected = || format!("it has not heard that it gets a copy of `{volume}`");
        timeout(RECORD_TIMEOUT, self.until(agrees)).await.map_err(|_| unexpected())?;
        let locked = self.volumes.lock(volume).await;
        if !agrees() {
            return Err(unexpected());
        }
        if offer.pass.is_none() {
            rsync::check_installed().await?;
        }
        locked.check_vacant().await?;
        Ok(locked)
    }
}

async fn read_answer(stream: &mut SecureStream) -> Result<(), String> {
    let answer = timeout(DISK_TIMEOUT, read_message(stream, ANSWER_BYTES_MAX)).await;
    answer
        .map_err(|_| "its disk does not answer")?
        .map_err(|error| format!("the copy has broken off: {error}"))?
}

/// Serves a member that sends a volume.
pub(super) async fn serve(
    context: &MemberContext,
    mut stream: SecureStream,
    sender: NodeId,
) -> Result<(), String> {
    let offer: Offer = receive(&mut stream).await?;
    let result = match (context.accept(&offer, sender).await, offer.pass) {
        (Ok(volume), Some(pass)) => tokio::select! {
            result = receive_pass(&mut stream, &volume, pass) => result,
            () = context.until(|| !context.expects(volume.name(), sender)) => return Ok(()),
        },
        (Ok(_), None) => Ok(()),
        (Err(why), _) => Err(why),
    };
    send(&mut stream, &result).await
}

async fn receive_pass(
    stream: &mut SecureStream,
    volume: &LockedVolume<'_>,
    pass: PassOffer,
) -> Result<(), String> {
    let directory = volume.begin_pass(&pass.facts, pass.standby_copy_ms.map(WallTime)).await?;
    send(stream, &Ok::<(), String>(())).await?;
    let options: Vec<String> = receive(stream).await?;
    let received = rsync::receive(stream, &options, &directory).await;
    match received.map_err(|error| error.to_string())?? {
        Outcome::Partial(why) if pass.is_last => Err(why),
        Outcome::Complete | Outcome::SourceFilesVanished | Outcome::Partial(_) => {
            volume.end_pass(pass.facts, WallTime(pass.began_ms), pass.is_last).await
        }
    }
}
