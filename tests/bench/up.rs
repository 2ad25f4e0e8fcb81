//! `fizz up --wait` and `fizz down` compared with those of Docker Compose, and the cost of an idle daemon.
//!
//!     sudo env PATH="$PATH" cargo bench --bench up
//!
//! Needs the requirements of `tests/e2e`, and docker-compose 2 or later: the one in PATH, or the program in
//! `DOCKER_COMPOSE`. Both tools deploy the same file to the same engine, alternately. The ratio of the medians counts,
//! as machines are noisy.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a bench may panic, and prints its figures"
)]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]
#![allow(dead_code, unused_imports, reason = "the harness serves other tests too")]

mod binary;
#[path = "../e2e/harness/mod.rs"]
mod harness;
#[path = "../e2e/wait.rs"]
#[allow(dead_code, reason = "shared with tests")]
mod wait;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use harness::Fixture;

const ROUNDS: usize = 9;
const IDLE_PERIOD: Duration = Duration::from_secs(30);
const SERVICES: usize = 10;

fn main() {
    let fixture = Fixture::with_live_restore();
    let dir = fixture.engine.dir().to_owned();
    let file = dir.join("bench.yaml");
    fs::write(&file, compose_file()).unwrap();
    let daemon = start_daemon(&fixture);
    let fizz = Tool::fizz(&fixture, &file);
    let docker_compose = Tool::docker_compose(&fixture, &file);
    let mut up_times = [vec![], vec![]];
    let mut down_times = [vec![], vec![]];
    for round in 0..ROUNDS {
        for (index, tool) in [&fizz, &docker_compose].into_iter().enumerate() {
            let up = tool.up();
            let down = tool.down();
            println!("round {round}: {:<16} up {up:>8.2?}, down {down:>8.2?}", tool.name);
            up_times[index].push(up);
            down_times[index].push(down);
        }
    }
    compare("up --wait", up_times, 0.5);
    compare("down", down_times, 0.8);
    fizz.up();
    measure_idle(&fixture, daemon);
    fizz.down();
    let size = fs::metadata(binary::path()).unwrap().len();
    println!("binary                    {:>7.1} MB (goal: at most 50)", to_megabytes(size));
    fixture.engine.shell(&format!("kill -TERM {daemon}"));
}

/// Prints the medians of Fizz and of Compose for a command, and their ratio.
fn compare(command: &str, times: [Vec<Duration>; 2], goal: f64) {
    let [fizz, docker_compose] = times.map(median);
    let ratio = fizz / docker_compose;
    println!(
        "{command}: Fizz {fizz:.2} s, Compose {docker_compose:.2} s, ratio {ratio:.2} (goal: at most {goal})"
    );
}

/// Ten services: one with a health check, three that depend on it, and six without dependencies.
fn compose_file() -> String {
    let mut file = String::from("name: bench\nservices:\n");
    for number in 0..SERVICES {
        file += &format!(
            "  s{number}:\n    image: busybox:latest\n    command: [sleep, '1000']\n    init: true\n"
        );
        match number {
            0 => file += "    healthcheck: {test: [CMD, 'true'], interval: 500ms}\n",
            1..=3 => file += "    depends_on: {s0: {condition: service_healthy}}\n",
            _ => {}
        }
    }
    file
}

struct Tool<'a> {
    name: &'static str,
    fixture: &'a Fixture,
    program: PathBuf,
    file_arguments: Vec<String>,
}

impl<'a> Tool<'a> {
    fn fizz(fixture: &'a Fixture, file: &Path) -> Self {
        let file_arguments = ["-f", file.to_str().unwrap()].map(str::to_owned).to_vec();
        Self { name: "fizz", fixture, program: binary::path(), file_arguments }
    }

    fn docker_compose(fixture: &'a Fixture, file: &Path) -> Self {
        let program = std::env::var("DOCKER_COMPOSE").unwrap_or_else(|_| "docker-compose".into());
        let file_arguments = ["-f", file.to_str().unwrap()].map(str::to_owned).to_vec();
        let tool =
            Self { name: "docker-compose", fixture, program: program.into(), file_arguments };
        let version = tool.command().arg("version").output().unwrap();
        let version = String::from_utf8_lossy(&version.stdout).into_owned();
        assert!(!version.contains("version 1."), "needs version 2 or later: {version}");
        println!("{}", version.trim());
        tool
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        let engine = self.fixture.engine;
        command
            .env("DOCKER_HOST", format!("unix://{}", engine.socket().display()))
            .env("FIZZ_HOST", format!("unix://{}", engine.dir().join("fizz.sock").display()))
            .env("HOME", engine.dir());
        command
    }

    fn run(&self, arguments: &[&str]) -> Duration {
        let start = Instant::now();
        let output = self.command().args(&self.file_arguments).args(arguments).output().unwrap();
        let time = start.elapsed();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{} {arguments:?}: {stderr}", self.name);
        time
    }

    fn up(&self) -> Duration {
        self.run(&["up", "--wait"])
    }

    fn down(&self) -> Duration {
        self.run(&["down", "-v", "-t", "1"])
    }
}

/// Starts a daemon for the engine. Returns its process id.
fn start_daemon(fixture: &Fixture) -> u32 {
    let dir = fixture.engine.dir();
    let socket = dir.join("fizz.sock");
    let pid = fixture.engine.shell(&format!(
        "{} daemon --config /dev/null --node-name bench --runtime-socket {} --api-socket {} \
         --data-dir {} >{} 2>&1 </dev/null & echo $!",
        binary::path().display(),
        fixture.engine.socket().display(),
        socket.display(),
        dir.join("fizz").display(),
        dir.join("fizz.log").display(),
    ));
    for _ in 0..200 {
        if socket.exists() {
            break;
        }
        sleep(Duration::from_millis(50));
    }
    pid.trim().parse().unwrap()
}

/// Prints the processor time and the memory of the daemon while ten containers run, without requests.
fn measure_idle(fixture: &Fixture, pid: u32) {
    sleep(Duration::from_secs(5));
    let cpu_ticks = || {
        let stat = fixture.engine.shell(&format!("cat /proc/{pid}/stat"));
        let fields: Vec<u64> = stat
            .rsplit(')')
            .next()
            .unwrap()
            .split_whitespace()
            .filter_map(|field| field.parse().ok())
            .collect();
        // utime and stime, the 14th and 15th field, are the 10th and 11th number after the state.
        fields[10] + fields[11]
    };
    let ticks_before = cpu_ticks();
    sleep(IDLE_PERIOD);
    let ticks = cpu_ticks() - ticks_before;
    let status = fixture.engine.shell(&format!("grep VmRSS /proc/{pid}/status"));
    let rss: u64 = status.split_whitespace().nth(1).unwrap().parse().unwrap();
    // A tick is 10 ms.
    println!(
        "idle CPU                  {:>7.2} % of a core (goal: at most 1)",
        ticks as f64 / IDLE_PERIOD.as_secs_f64()
    );
    println!("idle RSS                  {:>7.1} MB (goal: at most 40)", to_megabytes(rss * 1024));
}

fn to_megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

fn median(mut times: Vec<Duration>) -> f64 {
    times.sort();
    times[times.len() / 2].as_secs_f64()
}
