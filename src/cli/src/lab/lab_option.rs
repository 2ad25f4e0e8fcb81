//! The option `--name`, which the commands of `fizz lab` share.

use clap::Args;
use fizz_lab::model::LabName;

/// The option that names a lab.
#[derive(Args, Clone, Debug)]
pub(super) struct LabOption {
    /// Lab name
    #[arg(long, value_name = "NAME", env = "FIZZ_LAB", default_value = "lab")]
    pub(super) name: LabName,
}
