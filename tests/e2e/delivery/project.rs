//! A project of a lab with its repository, as a user of node `a` sees it.

use std::{fs, sync::Arc};

use serde_json::Value;

use super::{
    lab::Lab,
    repository::{IDLE, Repository},
};
use crate::harness::{stderr_text, text};

pub(super) struct Project {
    pub(super) lab: Arc<Lab>,
    pub(super) name: &'static str,
    pub(super) repository: Repository,
}

impl Project {
    /// A project in the shared lab, where its name must be unique.
    pub(super) fn new(name: &'static str) -> Self {
        Self::in_lab(Lab::shared(), name)
    }

    pub(super) fn in_lab(lab: Arc<Lab>, name: &'static str) -> Self {
        Self { repository: Repository::new(&lab, name), lab, name }
    }

    /// Another project of the same repository.
    pub(super) fn sibling(&self, name: &'static str) -> Self {
        Self { lab: Arc::clone(&self.lab), name, repository: self.repository.clone() }
    }

    /// Runs `fizz` for the project. Returns its output and its messages, as an error if it fails.
    pub(super) fn try_run(&self, args: &[&str]) -> Result<String, String> {
        let mut fizz = self.lab.nodes.fizz("a", &[&["-p", self.name], args].concat());
        let output = fizz.output().unwrap();
        let all = format!("{}\n{}", text(&output.stdout), stderr_text(&output.stderr));
        if output.status.success() { Ok(all.trim().to_owned()) } else { Err(all) }
    }

    #[track_caller]
    pub(super) fn run(&self, args: &[&str]) -> String {
        match self.try_run(args) {
            Ok(output) => output,
            Err(error) => panic!("{}: {args:?}: {error}", self.name),
        }
    }

    #[track_caller]
    pub(super) fn expect_error(&self, args: &[&str]) -> String {
        self.try_run(args).expect_err(&format!("{}: {args:?} succeeded", self.name))
    }

    pub(super) fn json(&self, args: &[&str]) -> Value {
        self.lab.nodes.run_json("a", &[&["-p", self.name], args].concat())
    }

    /// Follows the repository, and waits for the deployment.
    #[track_caller]
    pub(super) fn add(&self, options: &[&str]) -> String {
        self.run(&[&["git", "add", &self.repository.url], options].concat())
    }

    #[track_caller]
    pub(super) fn sync(&self) -> String {
        self.run(&["git", "sync"])
    }

    #[track_caller]
    pub(super) fn expect_sync_error(&self) -> String {
        self.expect_error(&["git", "sync"])
    }

    /// Runs `fizz up` with a local file, which can use [`IDLE`].
    #[track_caller]
    pub(super) fn up(&self, compose: &str) -> String {
        let file = self.lab.folder.join(format!("{}.yaml", self.name));
        fs::write(&file, format!("{IDLE}{compose}")).unwrap();
        self.run(&["-f", file.to_str().unwrap(), "up", "--wait"])
    }

    /// Its entry in `fizz git ls` on a node, or null.
    pub(super) fn source_on(&self, node: &str) -> Value {
        let sources = self.lab.nodes.run_json(node, &["git", "ls"]);
        let own = sources.as_array().unwrap().iter().find(|it| it["project"] == self.name);
        own.cloned().unwrap_or_default()
    }

    pub(super) fn source(&self) -> Value {
        self.source_on("a")
    }

    /// Waits until a node reports that the rollout of a commit is complete.
    pub(super) fn wait_for_commit(&self, node: &str, commit: &str) {
        self.lab.nodes.wait_until(&format!("{} runs {commit} for {node}", self.name), || {
            let source = self.source_on(node);
            source["state"] == "current" && source["running"]["id"] == commit
        });
    }

    /// Its versions.
    pub(super) fn history(&self) -> Vec<Value> {
        self.json(&["history"]).as_array().unwrap().clone()
    }

    /// How many of its versions are deployments of a commit.
    pub(super) fn deployments_of(&self, commit: &str) -> usize {
        let subject = format!("commit {}", &commit[..7]);
        self.history().iter().filter(|it| it["automatic"] == *subject).count()
    }

    /// The ids of its running containers.
    pub(super) fn containers(&self) -> Vec<String> {
        let mut ids: Vec<_> = self.run(&["ps", "-q"]).lines().map(str::to_owned).collect();
        ids.sort();
        ids
    }

    #[track_caller]
    pub(super) fn exec(&self, service: &str, script: &str) -> String {
        self.run(&["exec", "-T", service, "sh", "-c", script])
    }

    /// The variable `WORD` of `web`.
    #[track_caller]
    pub(super) fn word(&self) -> String {
        self.exec("web", "echo $WORD")
    }

    pub(super) fn wait_for_word(&self, service: &str, word: &str) {
        self.lab.nodes.wait_until(&format!("{}/{service} has `{word}`", self.name), || {
            let output = self.try_run(&["exec", "-T", service, "sh", "-c", "echo $WORD"]);
            output.is_ok_and(|output| output == word)
        });
    }
}
