//! BuildKit's status messages (`api/services/control/control.proto` in its repository) as lines of text.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message;

/// The prefix of the step that asks a registry about a base image. The image's name follows.
const BASE_IMAGE_STEP: &str = "[internal] load metadata for ";

/// The length from which a line is passed on although it has not ended.
const LINE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Status {
    #[prost(message, repeated, tag = "1")]
    steps: Vec<BuildStep>,
    #[prost(message, repeated, tag = "3")]
    logs: Vec<Log>,
}

impl Status {
    /// Decodes a message as Docker's `/build` sends it. An invalid one is empty.
    pub(super) fn from_base64(text: &str) -> Self {
        let bytes = STANDARD.decode(text).unwrap_or_default();
        Self::decode(&bytes[..]).unwrap_or_default()
    }
}

/// A vertex of the build's graph.
#[derive(Clone, PartialEq, Message)]
struct BuildStep {
    #[prost(string, tag = "1")]
    digest: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(bool, tag = "4")]
    is_cached: bool,
    #[prost(message, optional, tag = "5")]
    started: Option<Time>,
    #[prost(message, optional, tag = "6")]
    completed: Option<Time>,
    #[prost(string, tag = "7")]
    error: String,
}

/// A point in time. Only its presence matters.
#[derive(Clone, Copy, PartialEq, Message)]
struct Time {}

/// A part of a step's output.
#[derive(Clone, PartialEq, Message)]
struct Log {
    /// The digest of the step.
    #[prost(string, tag = "1")]
    step: String,
    /// 1 for standard output, and 2 for standard error.
    #[prost(int64, tag = "3")]
    stream: i64,
    #[prost(bytes = "vec", tag = "4")]
    text: Vec<u8>,
}

/// The state of the conversion of one build's messages.
#[derive(Default)]
pub(super) struct Trace {
    /// The digests of the steps that have a line already.
    reported_steps: BTreeSet<String>,
    /// The digests of the `RUN` steps that were not in the cache.
    pub(super) commands: BTreeSet<String>,
    /// The base image that could not be pulled.
    pub(super) missing_base: Option<String>,
    /// The lines that have not ended yet, by step and stream. Only in a whole line can a secret be recognized.
    unfinished: BTreeMap<(String, i64), Vec<u8>>,
}

impl Trace {
    /// Converts a message into lines: one for each step that has started, and those of the output.
    pub(super) fn lines(&mut self, Status { steps, logs }: Status) -> Vec<String> {
        let mut lines = Vec::new();
        let mut completed = BTreeSet::new();
        for step in steps {
            if step.completed.is_some() {
                completed.insert(step.digest.clone());
            }
            if step.is_cached {
                self.commands.remove(&step.digest);
            } else if step.started.is_some() && step.name.contains("] RUN ") {
                self.commands.insert(step.digest.clone());
            }
            if step.started.is_some() && self.reported_steps.insert(step.digest) {
                let cached = if step.is_cached { " (cached)" } else { "" };
                lines.push(format!("{}{cached}", step.name));
            }
            if !step.error.is_empty()
                && let Some(base) = step.name.strip_prefix(BASE_IMAGE_STEP)
            {
                self.missing_base = Some(base.to_owned());
            }
        }
        for log in logs {
            let text = self.unfinished.entry((log.step, log.stream)).or_default();
            text.extend(log.text);
            let end = if text.len() < LINE_BYTES_MAX {
                text.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1)
            } else {
                text.len()
            };
            lines.extend(split_lines(text.drain(..end).as_slice()));
        }
        let ended = self.unfinished.extract_if(.., |(step, _), _| completed.contains(step));
        lines.extend(ended.flat_map(|(_, text)| split_lines(&text)));
        lines
    }

    /// The output that remains at the end of the build.
    pub(super) fn unfinished_lines(&mut self) -> Vec<String> {
        let unfinished = std::mem::take(&mut self.unfinished);
        unfinished.values().flat_map(|text| split_lines(text)).collect()
    }
}

fn split_lines(text: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(text).lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message as Docker 20.10 sends it.
    const STEP_STARTED: &str = "CnwKR3NoYTI1Njo4MTA5YWFjM2E3YzNhNjk2YTFlZDY5ZTk4MWY5MWE2OTQ5MTQ5ZjA1MWJmNTkwNjNiNDYwOGNiMTIwNWIxMzc3GiRbaW50ZXJuYWxdIGxvYWQgcmVtb3RlIGJ1aWxkIGNvbnRleHQqCwjzr6HZBhDD3sIT";
    const OUTPUT: &str = "Gl4KR3NoYTI1Njo2MDQxZDE3ZTNjNDU0ZmFjNmUyYjhlYTQxYWRhYTc0MGU4ODhlNGM3YWUwYjhiOTUzNGQ5YjdmNjE5NGRkMzM0EgwI86+h2QYQz5quxAMYASIDaGkK";
    const BASE_IMAGE_FAILED: &str = "CqsBCkdzaGEyNTY6NDYzMTBkMTJhMzY4ZTZmZWVkNWQ5ODIyNDg5MmVjMzc5YjE5YTRjYTY2YzJmYWI4ZTI3ZjI3NDQ0NGEzZDM5OBoyW2ludGVybmFsXSBsb2FkIG1ldGFkYXRhIGZvciAxMjcuMC4wLjE6NTAwMS9iYXNlOjEqCwj2r6HZBhDsluoWMgsI9q+h2QYQpqW4GToSbm8gYWN0aXZlIHNlc3Npb25z";

    #[test]
    fn a_line_is_whole_although_it_is_written_in_parts() {
        let mut trace = Trace::default();
        let mut write = |step: &str, text: &str| {
            let log = Log { step: step.to_owned(), stream: 1, text: text.into() };
            trace.lines(Status { steps: vec![], logs: vec![log] })
        };
        assert_eq!(write("a", "first\nhun"), ["first"]);
        assert_eq!(write("b", "other\nrest"), ["other"]);
        assert_eq!(write("a", "ter2\nlast"), ["hunter2"]);
        let step = BuildStep { digest: "a".into(), completed: Some(Time {}), ..Default::default() };
        assert_eq!(trace.lines(Status { steps: vec![step], logs: vec![] }), ["last"]);
        assert_eq!(trace.unfinished_lines(), ["rest"]);
    }

    #[test]
    fn each_step_has_one_line_followed_by_its_output() {
        let mut trace = Trace::default();
        assert_eq!(
            trace.lines(Status::from_base64(STEP_STARTED)),
            ["[internal] load remote build context"]
        );
        assert!(trace.lines(Status::from_base64(STEP_STARTED)).is_empty());
        assert_eq!(trace.lines(Status::from_base64(OUTPUT)), ["hi"]);
        assert_eq!(trace.missing_base, None);
        trace.lines(Status::from_base64(BASE_IMAGE_FAILED));
        assert_eq!(trace.missing_base.as_deref(), Some("127.0.0.1:5001/base:1"));
        assert!(trace.lines(Status::from_base64("?")).is_empty());
    }
}
