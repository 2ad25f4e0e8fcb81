//! Finds a lab's processes by their command lines. No process id is stored, so a running process cannot be forgotten.
//!
//! A *namespace holder* is the process that keeps the namespaces of a node or of the switch alive; on a node it is the
//! init process. Its command line is `fizz lab machine LAB ROLE`, where the role is the name of the node, or `switch`.

use std::{collections::BTreeMap, fs, io, os::unix::fs::MetadataExt};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::model::{LabName, Role};

/// The identity of a process. Its start time distinguishes it from a later process with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// The process's id.
    pub pid: i32,
    /// The start time in clock ticks since the machine booted: field 22 of proc_pid_stat(5).
    start_ticks: u64,
}

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// It runs or sleeps.
    Alive,
    /// Stopped by a signal.
    Stopped,
    /// A zombie: it has ended, but was not reaped yet.
    Ended,
}

/// A process with its parent, state and command line.
#[derive(Clone, Debug)]
pub struct ProcessInfo {
    /// The process.
    pub process: Process,
    /// The id of the parent process.
    pub(crate) parent: i32,
    /// Its state.
    pub state: ProcessState,
    /// Its program and its arguments.
    pub command_line: Vec<String>,
}

impl Process {
    /// Sends a signal, unless the process has ended.
    pub fn signal(self, signal: Signal) -> io::Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        match kill(Pid::from_raw(self.pid), signal) {
            Ok(()) | Err(nix::Error::ESRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the process has not ended.
    pub(crate) fn is_alive(self) -> bool {
        stat(self.pid)
            .is_some_and(|(process, _, state)| process == self && state != ProcessState::Ended)
    }
}

/// The processes of root that may be namespace holders or daemons.
pub(crate) fn list() -> io::Result<Vec<ProcessInfo>> {
    let entries = fs::read_dir("/proc")?.flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(pids.filter_map(read_process).collect())
}

/// The processes that hold the namespaces of a lab's nodes and of its switch.
pub fn namespace_holders(processes: &[ProcessInfo], lab: &LabName) -> BTreeMap<Role, Process> {
    let candidates = processes.iter().filter(|process| process.state != ProcessState::Ended);
    let candidates: Vec<_> = candidates
        .filter_map(|process| Some((parse_role(&process.command_line, lab)?, process)))
        .collect();
    // A forked child has its parent's command line until it executes another program.
    let is_child = |process: &ProcessInfo| {
        candidates.iter().any(|(_, other)| other.process.pid == process.parent)
    };
    let holders = candidates.iter().filter(|(_, process)| !is_child(process));
    holders.map(|(role, process)| (*role, process.process)).collect()
}

/// The role of a process in a lab, if its command line is `fizz lab machine LAB ROLE`.
fn parse_role(command_line: &[String], lab: &LabName) -> Option<Role> {
    match command_line {
        [_, command, machine, name, role]
            if command == "lab" && machine == "machine" && name == lab.as_str() =>
        {
            role.parse().ok()
        }
        _ => None,
    }
}

/// Reads a process, if it runs `fizz lab` or `fizz daemon` and belongs to root.
fn read_process(pid: i32) -> Option<ProcessInfo> {
    // Any user can start a process with any command line, so only root's processes are trusted.
    if fs::metadata(format!("/proc/{pid}")).ok()?.uid() != 0 {
        return None;
    }
    let read_command_line = || fs::read(format!("/proc/{pid}/cmdline")).ok();
    if !matches!(read_command_line()?.split(|byte| *byte == 0).nth(1)?, b"lab" | b"daemon") {
        return None;
    }
    let (process, parent, state) = stat(pid)?;
    // It is read again, as the id may have belonged to another process at first.
    let command_line = read_command_line()?;
    let command_line =
        command_line.split(|byte| *byte == 0).map(|arg| String::from_utf8_lossy(arg).into_owned());
    let mut command_line: Vec<String> = command_line.collect();
    command_line.pop();
    Some(ProcessInfo { process, parent, state, command_line })
}

/// Reads the identity, the parent's id and the state of a process.
fn stat(pid: i32) -> Option<(Process, i32, ProcessState)> {
    parse_stat(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses a proc_pid_stat(5) file into the process, its parent's id and its state. The program's name may contain
/// spaces and brackets, so the numbers begin after the last bracket.
fn parse_stat(pid: i32, text: &str) -> Option<(Process, i32, ProcessState)> {
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    // The process is a zombie once its first thread has ended, but its namespaces exist until all threads have ended.
    let threads: u32 = fields.get(17)?.parse().ok()?;
    let state = match *fields.first()? {
        "T" | "t" => ProcessState::Stopped,
        "Z" | "X" | "x" if threads <= 1 => ProcessState::Ended,
        _ => ProcessState::Alive,
    };
    let start_ticks = fields.get(19)?.parse().ok()?;
    Some((Process { pid, start_ticks }, fields.get(1)?.parse().ok()?, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_identified_by_its_id_and_its_start_time() {
        let text = "7 (a) (b) T 3 7 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 4711 1000 10 18446744073709551615\n";
        let (process, parent, state) = parse_stat(7, text).unwrap();
        assert_eq!((process.start_ticks, parent, state), (4711, 3, ProcessState::Stopped));
        assert_eq!(parse_stat(7, &text.replace(" T ", " Z ")).unwrap().2, ProcessState::Ended);
        let with_threads = text.replace(" T ", " Z ").replace(" 20 0 1 0 ", " 20 0 3 0 ");
        assert_eq!(
            parse_stat(7, &with_threads).unwrap().2,
            ProcessState::Alive,
            "other threads still run"
        );
        let own_process = stat(i32::try_from(std::process::id()).unwrap()).unwrap().0;
        assert!(own_process.is_alive());
        assert!(
            !Process { start_ticks: own_process.start_ticks + 1, ..own_process }.is_alive(),
            "a later process with the same id"
        );
    }

    #[test]
    fn a_forked_child_with_its_parents_command_line_is_no_holder() {
        let process = |pid, parent| ProcessInfo {
            process: Process { pid, start_ticks: 1 },
            parent,
            state: ProcessState::Alive,
            command_line: ["fizz", "lab", "machine", "lab", "b"].map(str::to_owned).to_vec(),
        };
        let holders = namespace_holders(&[process(7, 1), process(9, 7)], &"lab".parse().unwrap());
        assert_eq!(holders.values().map(|process| process.pid).collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn only_a_command_line_of_the_lab_makes_a_holder() {
        let lab: LabName = "lab".parse().unwrap();
        let role = |line: &str| {
            let command_line: Vec<String> = line.split(' ').map(str::to_owned).collect();
            parse_role(&command_line, &lab)
        };
        assert_eq!(role("fizz lab machine lab switch"), Some(Role::Switch));
        assert_eq!(role("/x/fizz lab machine lab b"), Some(Role::Node("b".parse().unwrap())));
        for other in [
            "fizz lab machine lab2 b",
            "sudo fizz lab machine lab b",
            "fizz lab machine lab b c",
            "fizz lab machine lab",
            "fizz lab exec lab b",
        ] {
            assert_eq!(role(other), None, "{other}");
        }
    }
}
