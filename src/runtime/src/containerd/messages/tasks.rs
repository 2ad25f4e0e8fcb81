//! `containerd.services.tasks.v1`: the processes of containers.

use prost::Message;

use super::{Any, Empty, MountPoint, Timestamp, calls};

/// The state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(in super::super) enum Status {
    /// The state is unknown.
    Unknown = 0,
    /// The process is created but not started.
    Created = 1,
    /// The process runs.
    Running = 2,
    /// The process has ended.
    Stopped = 3,
    /// The process is paused.
    Paused = 4,
    /// The process is about to be paused.
    Pausing = 5,
}

/// A process of a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct Process {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) id: String,
    #[prost(uint32, tag = "3")]
    pub(in super::super) pid: u32,
    #[prost(enumeration = "Status", tag = "4")]
    pub(in super::super) status: i32,
    #[prost(uint32, tag = "9")]
    pub(in super::super) exit_status: u32,
    #[prost(message, optional, tag = "10")]
    pub(in super::super) exited_at: Option<Timestamp>,
}

/// Creates a container's main process, without starting it.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CreateTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(message, repeated, tag = "3")]
    pub(in super::super) rootfs: Vec<MountPoint>,
    #[prost(string, tag = "4")]
    pub(in super::super) stdin: String,
    #[prost(string, tag = "5")]
    pub(in super::super) stdout: String,
    #[prost(string, tag = "6")]
    pub(in super::super) stderr: String,
    #[prost(bool, tag = "7")]
    pub(in super::super) terminal: bool,
    #[prost(message, optional, tag = "9")]
    pub(in super::super) options: Option<Any>,
}

/// The response to [`CreateTask`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CreateTaskResponse {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(uint32, tag = "2")]
    pub(in super::super) pid: u32,
}

/// Starts a process.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct StartTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
}

/// A process id on the node: the response to [`StartTask`], and an item of [`ListPidsResponse`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct ProcessPid {
    #[prost(uint32, tag = "1")]
    pub(in super::super) pid: u32,
}

/// Deletes a container's main process, which must have ended.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
}

/// Deletes the process of a command in a container, which must have ended.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteProcess {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
}

/// The response to [`DeleteTask`] and [`DeleteProcess`]: the exit status.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteTaskResponse {
    #[prost(uint32, tag = "3")]
    pub(in super::super) exit_status: u32,
    #[prost(message, optional, tag = "4")]
    pub(in super::super) exited_at: Option<Timestamp>,
}

/// Queries a process and its state.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
}

/// The response to [`GetTask`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetTaskResponse {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) process: Option<Process>,
}

/// Sends a process a signal.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct KillTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
    #[prost(uint32, tag = "3")]
    pub(in super::super) signal: u32,
    #[prost(bool, tag = "4")]
    pub(in super::super) all: bool,
}

/// Creates another process in a container, without starting it.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ExecProcess {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) stdin: String,
    #[prost(string, tag = "3")]
    pub(in super::super) stdout: String,
    #[prost(string, tag = "4")]
    pub(in super::super) stderr: String,
    #[prost(bool, tag = "5")]
    pub(in super::super) terminal: bool,
    #[prost(message, optional, tag = "6")]
    pub(in super::super) spec: Option<Any>,
    #[prost(string, tag = "7")]
    pub(in super::super) exec_id: String,
}

/// Sets a terminal's size.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ResizePty {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
    #[prost(uint32, tag = "3")]
    pub(in super::super) width: u32,
    #[prost(uint32, tag = "4")]
    pub(in super::super) height: u32,
}

/// Closes a process's input.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CloseIo {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
    #[prost(bool, tag = "3")]
    pub(in super::super) stdin: bool,
}

/// Pauses a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct PauseTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
}

/// Resumes a paused container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ResumeTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
}

/// Queries the ids of all processes in a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListPids {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
}

/// The response to [`ListPids`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListPidsResponse {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) processes: Vec<ProcessPid>,
}

/// Waits until a process ends.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct WaitTask {
    #[prost(string, tag = "1")]
    pub(in super::super) container_id: String,
    #[prost(string, tag = "2")]
    pub(in super::super) exec_id: String,
}

/// The response to [`WaitTask`]: the exit status.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct WaitTaskResponse {
    #[prost(uint32, tag = "1")]
    pub(in super::super) exit_status: u32,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) exited_at: Option<Timestamp>,
}

calls! { "tasks.v1.Tasks":
    CreateTask => "Create" CreateTaskResponse;
    StartTask => "Start" ProcessPid;
    DeleteTask => "Delete" DeleteTaskResponse;
    DeleteProcess => "DeleteProcess" DeleteTaskResponse;
    GetTask => "Get" GetTaskResponse;
    KillTask => "Kill" Empty;
    ExecProcess => "Exec" Empty;
    ResizePty => "ResizePty" Empty;
    CloseIo => "CloseIO" Empty;
    PauseTask => "Pause" Empty;
    ResumeTask => "Resume" Empty;
    ListPids => "ListPids" ListPidsResponse;
    WaitTask => "Wait" WaitTaskResponse;
}
