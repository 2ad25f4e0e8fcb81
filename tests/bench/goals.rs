//! Shared by the benches: command-line arguments, tables, and whether a figure meets its goal.

use nix::sys::resource::{UsageWho, getrusage};

/// Prints a table. The argument is the number of seeds.
pub(crate) type Table = fn(u64);

/// Prints the tables whose names contain the word on the command line. `--seeds N` sets the number of seeds, which is
/// 20 by default.
pub(crate) fn print_tables(tables: &[(&str, Table)]) {
    let seeds = flag_value("--seeds").map_or(20, |seeds| seeds as u64);
    let word = arguments().find(|word| !word.starts_with('-') && word.parse::<f64>().is_err());
    let is_selected = |name: &str| word.as_ref().is_none_or(|word| name.contains(word.as_str()));
    for (_, table) in tables.iter().filter(|(name, _)| is_selected(name)) {
        table(seeds);
        println!();
    }
}

/// Those of the cluster sizes that `--nodes N` allows. Without that option, these are all of them.
pub(crate) fn sizes(counts: impl IntoIterator<Item = usize>) -> impl Iterator<Item = usize> {
    let count_max = flag_value("--nodes").map_or(usize::MAX, |count| count as usize);
    counts.into_iter().filter(move |count| *count <= count_max)
}

/// The number after a flag on the command line.
pub(crate) fn flag_value(flag: &str) -> Option<f64> {
    arguments().skip_while(|word| word != flag).nth(1)?.parse().ok()
}

fn arguments() -> impl Iterator<Item = String> {
    std::env::args().skip(1)
}

/// Whether a figure meets its goal, which is a maximum.
pub(crate) fn verdict(figure: f64, max: f64) -> String {
    if figure <= max {
        "met".to_owned()
    } else if max == 0.0 {
        format!("missed by {figure:.2}")
    } else {
        format!("missed by {:.2}x", figure / max)
    }
}

/// The median, the 99th percentile and the maximum.
pub(crate) fn percentiles(figures: &mut [f64]) -> [f64; 3] {
    figures.sort_unstable_by(f64::total_cmp);
    let index = |share: f64| (figures.len().saturating_sub(1) as f64 * share).round() as usize;
    [0.5, 0.99, 1.0].map(|share| figures.get(index(share)).copied().unwrap_or(f64::NAN))
}

/// The processor time of this process so far, in microseconds.
pub(crate) fn cpu_micros() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).unwrap();
    [usage.user_time(), usage.system_time()]
        .map(|time| time.tv_sec() as f64 * 1e6 + time.tv_usec() as f64)
        .iter()
        .sum()
}

/// The peak memory of this process, in MiB.
pub(crate) fn memory_mib() -> f64 {
    getrusage(UsageWho::RUSAGE_SELF).unwrap().max_rss() as f64 / 1024.0
}
