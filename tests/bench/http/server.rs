//! A running proxy or backend: its load, and what it uses.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use fizz_proxy::Scheme;
use nix::{
    sys::signal::{Signal, kill},
    time::clock_getcpuclockid,
    unistd::Pid,
};

use crate::corpus;

/// A running server.
pub(crate) struct Server {
    pub(crate) name: &'static str,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    pub(crate) process: u32,
    child: Option<Child>,
}

impl Server {
    /// A server with free ports, which is still to be started.
    pub(crate) fn new(name: &'static str) -> Self {
        let listeners = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let [http, https] = listeners.map(|listener| listener.local_addr().unwrap());
        Self { name, http, https, process: 0, child: None }
    }

    pub(crate) fn spawn(&mut self, command: &mut Command) {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.unwrap_or_else(|error| panic!("{}: {error}", self.name));
        self.process = child.id();
        let child = self.child.insert(child);
        while TcpStream::connect(self.http).is_err() {
            assert_eq!(child.try_wait().unwrap(), None, "{} has exited", self.name);
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// The process and its children.
    fn processes(&self) -> Vec<i32> {
        let path = format!("/proc/{0}/task/{0}/children", self.process);
        let list = format!("{} {}", self.process, fs::read_to_string(path).unwrap());
        list.split_whitespace().map(|process| process.parse().unwrap()).collect()
    }

    pub(crate) fn cpu_micros(&self) -> f64 {
        let time = |process| clock_getcpuclockid(Pid::from_raw(process)).unwrap().now().unwrap();
        self.processes()
            .into_iter()
            .map(|process| Duration::from(time(process)).as_secs_f64() * 1e6)
            .sum()
    }

    /// The system calls while a load runs, for each of its requests.
    pub(crate) fn calls_a_request(&self, report: &str, run_load: impl FnOnce() -> f64) -> f64 {
        let processes = self.processes();
        let mut strace = Command::new("strace");
        strace.args(["-fc", "-U", "calls", "-o", report]).stderr(Stdio::piped());
        let mut strace = strace.args(processes.iter().map(|id| format!("-p{id}"))).spawn().unwrap();
        // It reports each process that it has attached to.
        let mut messages = BufReader::new(strace.stderr.take().unwrap()).lines();
        for message in messages.by_ref().take(processes.len()).map(Result::unwrap) {
            assert!(message.contains("attached"), "{message}");
        }
        let requests = run_load();
        kill(Pid::from_raw(strace.id().cast_signed()), Signal::SIGINT).unwrap();
        strace.wait().unwrap();
        number_beside(&fs::read_to_string(report).unwrap(), "total", -1) / requests
    }

    pub(crate) fn memory_mb(&self, field: &str) -> f64 {
        let status = |process| fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        let kib = |process| number_beside(&status(process), field, 1);
        self.processes().into_iter().map(kib).sum::<f64>() * 1_024.0 / 1e6
    }

    /// Ends the server, and waits until it has exited.
    pub(crate) fn stop(self) {
        let stat = format!("/proc/{}/stat", self.process);
        kill(Pid::from_raw(self.process.cast_signed()), Signal::SIGTERM).unwrap();
        while fs::read_to_string(&stat).is_ok_and(|text| !text.contains(") Z ")) {
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the number of responses.
    pub(crate) fn run_load(&self, command: &[&str], scheme: Scheme, path: &str) -> f64 {
        let address = if scheme == Scheme::Http { self.http } else { self.https };
        let url = format!("{}://{address}{path}", scheme.as_str());
        let output = Command::new(command[0]).args(&command[1..]).arg(url).output();
        let report = String::from_utf8(output.unwrap().stdout).unwrap();
        let has_failures = report.contains("Non-2xx")
            || report.contains("4xx") && !report.contains(" 0 4xx, 0 5xx");
        assert!(!has_failures, "{}: {report}", self.name);
        number_beside(&report, if command[0] == "wrk" { "requests" } else { "2xx," }, -1)
    }

    pub(crate) fn status(&self, request: &str) -> u16 {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut response = vec![];
        let _ = (stream.write_all(request.as_bytes()), stream.read_to_end(&mut response));
        corpus::status(&String::from_utf8_lossy(&response))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fizz's proxy ends with its directory.
        if let Some(child) = &mut self.child {
            let _ = kill(Pid::from_raw(self.process.cast_signed()), Signal::SIGTERM);
            let _ = child.wait();
        }
    }
}

/// The number that is `offset` words away from a word.
pub(crate) fn number_beside(text: &str, word: &str, offset: isize) -> f64 {
    let words: Vec<&str> = text.split_whitespace().collect();
    let index = words.iter().position(|other| *other == word).unwrap_or_else(|| panic!("{text}"));
    words[index.saturating_add_signed(offset)].parse().unwrap()
}
