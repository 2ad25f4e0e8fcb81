//! Containers, their processes and their files. A container is given by its id, its name or a prefix of its id.

use fizz_wire as wire;
use hyper::Method;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::change::Change;
use crate::{
    api::{Client, HttpResponse, Lines, RequestBody, Route, Session},
    error::Error,
};

impl Client {
    /// The replicas of a project or of all projects, without those that have ended.
    pub async fn containers(&self, project: Option<&str>) -> Result<Vec<wire::Container>, Error> {
        self.get(&Route::new(&["containers"]).with_optional("project", project)).await
    }

    /// The containers of a project or of all projects, including ended and one-off containers.
    pub async fn all_containers(
        &self,
        project: Option<&str>,
    ) -> Result<Vec<wire::Container>, Error> {
        let route = Route::new(&["containers"]).with_optional("project", project);
        self.get(&route.with_flag("all", true)).await
    }

    /// A container, by its id, its name or a prefix of its id.
    pub async fn container(&self, container: &str) -> Result<wire::Container, Error> {
        self.get(&Route::new(&["containers", container])).await
    }

    /// A container in the container runtime's own format.
    pub async fn inspect_container(&self, container: &str) -> Result<Value, Error> {
        self.get(&Route::new(&["containers", container, "inspect"])).await
    }

    /// The processes of a container.
    pub async fn container_processes(&self, container: &str) -> Result<wire::Top, Error> {
        self.get(&Route::new(&["containers", container, "top"])).await
    }

    /// Waits until a container has exited.
    pub async fn wait_for_container(&self, container: &str) -> Result<wire::Ended, Error> {
        self.get(&Route::new(&["containers", container, "wait"])).await
    }

    /// Creates a one-off container of a service.
    pub fn run_one_off(
        &self,
        project: &str,
        service: &str,
        request: &wire::RunOneOff,
    ) -> Change<'_, wire::Created> {
        Change::post(
            self,
            Route::new(&["deployments", project, "services", service, "run"]),
            request,
        )
    }

    /// Suspends the processes of a container.
    pub fn pause_container(&self, container: &str) -> Change<'_, ()> {
        Change::post(self, Route::new(&["containers", container, "pause"]), &Value::Null)
            .ignoring_response()
    }

    /// Resumes the processes of a container.
    pub fn unpause_container(&self, container: &str) -> Change<'_, ()> {
        Change::post(self, Route::new(&["containers", container, "unpause"]), &Value::Null)
            .ignoring_response()
    }

    /// Runs a command in a container, and opens a session with it. The request must not ask to detach.
    pub async fn exec(&self, container: &str, request: &wire::Exec) -> Result<Session, Error> {
        self.open_session(&Route::new(&["containers", container, "exec"]), request).await
    }

    /// Like [`Self::exec`], but a command with a terminal gets SIGHUP if the session is dropped without a detach.
    #[doc(hidden)]
    pub async fn exec_with_hang_up(
        &self,
        container: &str,
        request: &wire::Exec,
    ) -> Result<Session, Error> {
        self.open_session_with_hang_up(&Route::new(&["containers", container, "exec"]), request)
            .await
    }

    /// Starts a command in a container, in the background.
    pub async fn exec_detached(&self, container: &str, request: &wire::Exec) -> Result<(), Error> {
        let request = wire::Exec { detach: true, ..request.clone() };
        self.post::<IgnoredAny>(&Route::new(&["containers", container, "exec"]), &request)
            .await
            .map(drop)
    }

    /// Opens a session with the main process of a container. A one-off container that waits for this starts now.
    pub async fn attach(&self, container: &str, with_stdin: bool) -> Result<Session, Error> {
        let route =
            Route::new(&["containers", container, "attach"]).with_param("stdin", with_stdin);
        self.open_session(&route, &Value::Null).await
    }

    /// A file or a directory of a container, as a tar stream.
    pub async fn download_from_container(
        &self,
        container: &str,
        path: &str,
    ) -> Result<HttpResponse, Error> {
        self.download(&archive_route(container, path)).await
    }

    /// Extracts a tar stream into a directory of a container.
    pub async fn upload_to_container(
        &self,
        container: &str,
        directory: &str,
        tar: RequestBody,
    ) -> Result<(), Error> {
        self.upload(Method::PUT, &archive_route(container, directory), tar).await.map(drop)
    }

    /// The resource usage of the containers of a project, or of one of its services. With `follow`, the measurements
    /// continue; otherwise each container has one.
    pub async fn stats(
        &self,
        project: &str,
        service: Option<&str>,
        follow: bool,
    ) -> Result<Lines<wire::Stats>, Error> {
        let route = Route::new(&["stats"])
            .with_param("project", project)
            .with_optional("service", service)
            .with_param("stream", follow);
        self.get_lines(&route).await
    }
}

#[doc(hidden)]
impl Client {
    /// A container as the daemon sends it, including the fields that this version does not know.
    pub async fn container_json(&self, container: &str) -> Result<Value, Error> {
        self.get(&Route::new(&["containers", container])).await
    }

    /// Removes a one-off container with its anonymous volumes, even if it runs.
    pub async fn discard_container(&self, container: &str) -> Result<(), Error> {
        let route = Route::new(&["containers", container])
            .with_param("force", true)
            .with_param("volumes", true);
        self.delete::<IgnoredAny>(&route).await.map(drop)
    }
}

fn archive_route(container: &str, path: &str) -> Route {
    Route::new(&["containers", container, "archive"]).with_param("path", path)
}
