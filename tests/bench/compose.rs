//! The maximal cost of a Compose file of one mebibyte. Malicious and large inputs are each checked in a separate
//! process, whose processor time and peak memory must stay within bounds.
//!
//! `cargo bench --bench compose [-- WORD]` runs the inputs whose names contain the word, and fails if one exceeds a
//! bound. It measures processor time instead of wall-clock time, because the machine may be busy. In an unoptimised
//! build only the bound of memory applies.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]

#[path = "compose/inputs.rs"]
mod inputs;

use std::{
    collections::BTreeMap,
    error::Error,
    fs,
    io::{Read as _, Write as _},
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use fizz_compose::{LoadRequest, decode, files::MemoryFiles, load, problem::Problems, support};
use inputs::{Input, Verdict};
use nix::sys::resource::{UsageWho, getrusage};

const CPU_MAX: Duration = Duration::from_millis(100);
const PEAK_BYTES_MAX: u64 = 64 << 20;

/// The number of measurements of each input. The shortest processor time counts, as it has the least noise.
const ROUNDS: usize = 3;

/// The argument with which this program checks the file on its standard input.
const CHECK: &str = "--check";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == CHECK) {
        return check_stdin().map(|()| ExitCode::SUCCESS);
    }
    let word = words.iter().find(|word| !word.starts_with('-')).map_or("", String::as_str);
    println!("{:<24} {:>9} {:>8} {:>9}  verdict", "input", "bytes", "CPU ms", "peak MiB");
    let mut failed = Vec::new();
    for input in inputs::all().into_iter().filter(|input| input.name.contains(word)) {
        if !is_within_bounds(&input)? {
            failed.push(input.name);
        }
    }
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!(
        "over {} ms or {} MiB, or with an unexpected verdict: {}",
        CPU_MAX.as_millis(),
        PEAK_BYTES_MAX >> 20,
        failed.join(", ")
    );
    Ok(ExitCode::FAILURE)
}

/// The cost and the verdict of one input.
struct Cost {
    cpu: Duration,
    peak_bytes: u64,
    is_accepted: bool,
    first_problem: String,
}

/// Whether an input has the expected verdict within the bounds.
fn is_within_bounds(input: &Input) -> Result<bool, Box<dyn Error>> {
    let bytes = (input.make)();
    let mut cost = measure(&bytes)?;
    for _ in 1..ROUNDS {
        let other_cost = measure(&bytes)?;
        cost.cpu = cost.cpu.min(other_cost.cpu);
        cost.peak_bytes = cost.peak_bytes.max(other_cost.peak_bytes);
    }
    let is_slow = cost.cpu > CPU_MAX && !cfg!(debug_assertions);
    let is_large = cost.peak_bytes > PEAK_BYTES_MAX;
    let is_wrong = cost.is_accepted != (input.verdict == Verdict::Accepted);
    let mark = if is_slow || is_large || is_wrong { "!" } else { " " };
    println!(
        "{:<24} {:>9} {:>8.1} {:>9.1} {mark} {}",
        input.name,
        bytes.len(),
        cost.cpu.as_secs_f64() * 1e3,
        cost.peak_bytes as f64 / f64::from(1 << 20),
        cost.first_problem,
    );
    Ok(!(is_slow || is_large || is_wrong))
}

/// Checks an input in a separate process.
fn measure(bytes: &[u8]) -> Result<Cost, Box<dyn Error>> {
    let mut child = Command::new(std::env::current_exe()?)
        .arg(CHECK)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    child.stdin.take().ok_or("no standard input")?.write_all(bytes)?;
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(format!("the process ended with {}", output.status).into());
    }
    let stdout = String::from_utf8_lossy(&output.stdout);
    let mut words = stdout.splitn(4, ' ');
    let mut next = || words.next().ok_or("too few words");
    Ok(Cost {
        cpu: Duration::from_micros(next()?.parse()?),
        peak_bytes: next()?.parse()?,
        is_accepted: next()?.parse()?,
        first_problem: next()?.trim_end().into(),
    })
}

/// Checks the file on the standard input, with all checks of `fizz up`, and prints the cost and the verdict.
fn check_stdin() -> Result<(), Box<dyn Error>> {
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes)?;
    let cpu_before = cpu_time()?;
    let project_dir = PathBuf::from("/project");
    let files = MemoryFiles(BTreeMap::from([(project_dir.join("compose.yaml"), bytes)]));
    let request = LoadRequest { working_dir: project_dir, ..LoadRequest::default() };
    let problems = match load(&request, &files) {
        Ok(loaded) => {
            let mut problems = loaded.problems;
            support::check(&loaded.model, &mut problems);
            decode::project(&loaded.model, &mut problems);
            problems
        }
        Err(problems) => problems,
    };
    let text = problems.to_string();
    let cpu = cpu_time()? - cpu_before;
    let first_line: String = text.lines().next().unwrap_or("accepted").chars().take(100).collect();
    let is_accepted = !Problems::has_errors(&problems);
    println!("{} {} {is_accepted} {first_line}", cpu.as_micros(), peak_bytes()?);
    Ok(())
}

fn cpu_time() -> Result<Duration, Box<dyn Error>> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    let micros = [usage.user_time(), usage.system_time()]
        .map(|time| time.tv_sec() * 1_000_000 + time.tv_usec());
    Ok(Duration::from_micros(u64::try_from(micros.iter().sum::<i64>())?))
}

/// The peak memory of this process.
fn peak_bytes() -> Result<u64, Box<dyn Error>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? << 10)
}
