//! `fizz lab connect` and `fizz lab disconnect`: a wide area network between two labs.

use std::{num::NonZero, time::Duration};

use clap::Args;
use fizz_lab::{
    faults::Share,
    model::LabName,
    record::{LabPaths, Lock},
    wan::{self, Quality},
};

use super::{lab_option::LabOption, up::lock_lab};
use crate::{error::CliError, invocation::Invocation, output::format::parse_duration};

const DELAY_MAX: Duration = Duration::from_secs(10);

/// `fizz lab disconnect`.
#[derive(Args, Debug)]
pub(crate) struct LabPair {
    #[command(flatten)]
    lab: LabOption,
    /// Name of the other lab
    other: LabName,
}

/// `fizz lab connect`.
#[derive(Args, Debug)]
pub(crate) struct ConnectArgs {
    #[command(flatten)]
    labs: LabPair,
    /// Time that each packet takes; a round trip takes twice as long
    #[arg(long, value_name = "DURATION", default_value = "0ms", value_parser = parse_delay)]
    delay: Duration,
    /// Percentage of packets to drop; 100% cuts the connection silently
    #[arg(long, value_name = "SHARE", default_value = "0%")]
    loss: Share,
    /// Megabits per second in each direction [default: no limit]
    #[arg(long, value_name = "MEGABITS")]
    rate: Option<NonZero<u32>>,
    /// Put this lab behind NAT, so that only its nodes can open connections
    #[arg(long)]
    nat: bool,
}

fn parse_delay(text: &str) -> Result<Duration, String> {
    let delay = parse_duration(text).map(|millis| Duration::from_millis(millis.0));
    delay
        .filter(|delay| *delay <= DELAY_MAX)
        .ok_or_else(|| "use a duration of up to 10s, like 25ms".to_owned())
}

impl LabPair {
    fn lock(self, invocation: &Invocation) -> Result<(LabPaths, Lock, LabPaths), CliError> {
        if self.lab.name == self.other {
            return Err(CliError::Usage(format!(
                "both labs are `{}`; name the first one with `--name`",
                self.other
            )));
        }
        let (paths, _, lock) = lock_lab(&invocation.output, self.lab)?;
        Ok((paths, lock, LabPaths::new(self.other)))
    }
}

pub(super) fn connect(invocation: &Invocation, args: ConnectArgs) -> Result<(), CliError> {
    let (paths, lock, other) = args.labs.lock(invocation)?;
    let quality = Quality { delay: args.delay, loss: args.loss, megabits: args.rate };
    wan::connect(&paths, &lock, &other, quality, args.nat)
}

pub(super) fn disconnect(invocation: &Invocation, labs: LabPair) -> Result<(), CliError> {
    let (paths, _lock, other) = labs.lock(invocation)?;
    wan::disconnect(&paths, &other)
}
