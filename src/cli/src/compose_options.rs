//! Options of Docker Compose that stand before the command, and that Fizz's own global options lack.

use clap::Args;

/// These options. Scripts that have one of them still run.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct ComposeOptions {
    #[arg(long, hide = true)]
    compatibility: bool,
    #[arg(long, hide = true, allow_negative_numbers = true)]
    parallel: Option<i32>,
    #[arg(long, hide = true)]
    all_resources: bool,
}

impl ComposeOptions {
    /// A warning for each of the given options that has no effect.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &'static str> {
        let warnings = [
            (
                self.compatibility,
                "--compatibility is ignored: `deploy` always applies, and names of containers have hyphens",
            ),
            (self.parallel.is_some(), "--parallel is ignored: each node limits its own work"),
            (
                self.all_resources,
                "--all-resources is ignored: networks and volumes are created when a service needs them",
            ),
        ];
        warnings.into_iter().filter_map(|(is_given, warning)| is_given.then_some(warning))
    }
}
