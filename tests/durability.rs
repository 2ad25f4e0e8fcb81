//! Acknowledged writes survive: a process that writes to a daemon's store is killed repeatedly.
//!
//! This test has its own `main` (`harness = false`). With the argument `write` it is the process that writes. Without
//! it, it starts and kills that process. It answers `--list` as the usual test runner does.

#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::print_stdout, reason = "without a harness, the test prints its own result")]

use std::{
    io::{BufRead, BufReader, Write},
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use fizz_cluster::state::{Change, SealedSecret, SecretPath};
use fizz_daemon::store::Store;
use fizz_model::WallTime;

/// The number of times that the writer is killed.
const KILLS: u64 = 40;

/// The number of writes in each commit.
const WRITES_PER_COMMIT: u64 = 3;

/// The number of keys, which are overwritten in turn.
const KEYS: u64 = 17;

fn main() {
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("write") => write_forever(&PathBuf::from(arguments.next().unwrap())),
        Some("--list") => println!("acknowledged_writes_survive_sigkill: test"),
        _ => {
            acknowledged_writes_survive_sigkill();
            println!("test acknowledged_writes_survive_sigkill ... ok\n");
            println!("test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out");
        }
    }
}

fn acknowledged_writes_survive_sigkill() {
    let directory = std::env::temp_dir().join(format!("fizz-durability-{}", std::process::id()));
    std::fs::create_dir(&directory).unwrap();
    let (mut last_number, mut killed_while_writing) = (0, 0);
    for round in 0..KILLS {
        let acknowledged = write_until_killed(&directory, Duration::from_millis(5 + round * 3));
        killed_while_writing += u64::from(last_number < acknowledged);
        last_number = last_number.max(acknowledged);
        let durable_number = last_durable_number(&directory);
        assert!(
            last_number <= durable_number,
            "round {round}: {last_number} was acknowledged, but only {durable_number} is durable"
        );
        assert_eq!(durable_number % WRITES_PER_COMMIT, 0, "round {round}: a commit is incomplete");
        last_number = durable_number;
    }
    std::fs::remove_dir_all(&directory).unwrap();
    assert!(
        killed_while_writing > KILLS / 2,
        "only {killed_while_writing} kills interrupted writes"
    );
}

/// Starts a writer, kills it after this time, and returns the last number that it acknowledged.
fn write_until_killed(directory: &Path, time: Duration) -> u64 {
    let mut writer = Command::new(std::env::current_exe().unwrap())
        .arg("write")
        .arg(directory)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(writer.stdout.take().unwrap()).lines();
    let mut last_number = lines.next().map_or(0, |line| line.unwrap().parse().unwrap());
    thread::sleep(time);
    writer.kill().unwrap();
    for line in lines {
        last_number = line.unwrap().parse().unwrap_or(last_number);
    }
    assert_eq!(writer.wait().unwrap().signal(), Some(9));
    last_number
}

/// Writes increasing numbers, starting after the highest stored one, and prints the last number of each durable commit.
fn write_forever(directory: &Path) -> ! {
    let (store, mut state) = Store::open(directory, Some("test")).unwrap();
    let mut number = stored_numbers(&state).max().unwrap_or(0);
    let mut stdout = std::io::stdout();
    loop {
        let mut updates = vec![];
        for _ in 0..WRITES_PER_COMMIT {
            number += 1;
            let sealed =
                SealedSecret { ciphertext: number.to_be_bytes().to_vec(), fingerprint: [0; 16] };
            let change = Change::Secret(secret_path(number % KEYS), Some(Arc::new(sealed)));
            updates.push(state.write_change(change, WallTime(number)));
        }
        store.commit(&updates).unwrap();
        writeln!(stdout, "{number}").unwrap();
    }
}

/// Checks that each key has its last write, and returns the highest stored number.
fn last_durable_number(directory: &Path) -> u64 {
    let (_, state) = Store::open(directory, Some("test")).unwrap();
    let highest = stored_numbers(&state).max().unwrap_or(0);
    for key in 0..KEYS {
        let expected =
            (highest.saturating_sub(KEYS - 1)..=highest).find(|number| number % KEYS == key);
        let stored =
            state.secrets().get(&secret_path(key)).map(|secret| decode_number(&secret.ciphertext));
        assert_eq!(
            stored,
            expected.filter(|number| *number != 0),
            "key {key} is not as last written"
        );
    }
    highest
}

fn stored_numbers(state: &fizz_cluster::state::ClusterState) -> impl Iterator<Item = u64> {
    state.secrets().iter().map(|(_, sealed)| decode_number(&sealed.ciphertext))
}

fn decode_number(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.try_into().unwrap())
}

fn secret_path(key: u64) -> SecretPath {
    SecretPath::Project("shop".parse().unwrap(), format!("key{key}"))
}
