//! A terminal window on the user's machine.

use std::{
    io::Write,
    process::{Child, Command, Stdio},
};

/// A command that runs in a terminal. Dropping this closes the terminal, as when an SSH connection drops.
pub(crate) struct TerminalWindow(Child);

impl TerminalWindow {
    pub(crate) fn open(command: &Command) -> Self {
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let words: Vec<String> = words
            .map(|word| format!("'{}'", word.to_str().unwrap().replace('\'', r"'\''")))
            .collect();
        let mut script = Command::new("script");
        script.args(["-qec", &format!("exec {}", words.join(" ")), "/dev/null"]);
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => script.env(name, value),
                None => script.env_remove(name),
            };
        }
        if let Some(directory) = command.get_current_dir() {
            script.current_dir(directory);
        }
        Self(script.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap())
    }

    pub(crate) fn type_keys(&mut self, keys: &str) {
        self.0.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }
}

impl Drop for TerminalWindow {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
