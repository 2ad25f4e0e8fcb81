//! Carries packets between two TUN devices, and delays and drops them.
//!
//! The devices pass TCP segments of up to 64 kB unsplit, each with a header that says how to split it. So a gigabit takes
//! little CPU time, and a loss hits several packets at once.

use std::{
    fs::File,
    io::{self, Read, Write},
    num::NonZero,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use nix::libc;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};

use crate::faults::Share;

/// The longest segment with its header.
const PACKET_BYTES_MAX: usize = 66_000;

/// The packets that may be on their way in one direction.
const PACKETS_MAX: usize = 16_384;

/// How long a packet may wait for a line with a limited rate before it is dropped, as in a router's queue.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(100);

/// The properties of a connection, which are the same in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quality {
    /// The time that each packet takes.
    pub delay: Duration,
    /// The share of packets that are lost.
    pub loss: Share,
    /// The rate in megabits a second, if it is limited.
    pub megabits: Option<NonZero<u32>>,
}

/// Creates a TUN device in this thread's network namespace. It exists until the file is closed.
pub(super) fn create_device(name: &str) -> io::Result<File> {
    fizz_io::tun::create(name, libc::TUN_F_CSUM | libc::TUN_F_TSO4, 0)
}

/// Starts the threads for both directions. They run until the process ends.
pub(super) fn start(devices: [File; 2], quality: &watch::Receiver<Quality>) -> io::Result<()> {
    let [one, other] = devices.map(Arc::new);
    for (from, to) in [(Arc::clone(&one), Arc::clone(&other)), (other, one)] {
        let (sender, receiver) = mpsc::sync_channel(PACKETS_MAX);
        let quality = quality.clone();
        thread::Builder::new().spawn(move || depart(&from, &sender, &quality))?;
        thread::Builder::new().spawn(move || {
            for (arrival, packet) in receiver {
                thread::sleep(arrival.saturating_duration_since(Instant::now()));
                // The device refuses packets until it is up.
                let _ = (&*to).write(&packet);
            }
        })?;
    }
    Ok(())
}

/// Reads packets, and queues those that are not lost with the times of their arrival.
fn depart(
    mut device: &File,
    line: &mpsc::SyncSender<(Instant, Vec<u8>)>,
    quality: &watch::Receiver<Quality>,
) -> io::Result<()> {
    let mut buffer = vec![0; PACKET_BYTES_MAX];
    let mut free_at = Instant::now();
    loop {
        let length = device.read(&mut buffer)?;
        let Quality { delay, loss, megabits } = *quality.borrow();
        let now = Instant::now();
        if rand::random_bool(loss.probability()) || free_at > now + QUEUE_TIME_MAX {
            continue;
        }
        let sending =
            megabits.map_or(0, |megabits| length as u64 * 8_000 / u64::from(megabits.get()));
        free_at = free_at.max(now) + Duration::from_nanos(sending);
        let _ = line.try_send((free_at + delay, buffer[..length].to_vec()));
    }
}
