//! Direct checks: makes the [request](LocalRequest) of a health check's command from the container's network namespace.
//! That takes a small part of the CPU time that the runtime needs to start the command.
//!
//! A direct check can only confirm that a container is still healthy. The command runs first, from time to time, and
//! whenever a direct check does not pass, so every failure is that of the command.

use std::{
    collections::BTreeMap,
    error::Error,
    net::SocketAddr,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use fizz_io::{http_client, lock};
use fizz_model::RuntimeId;
use fizz_network::Namespace;
use fizz_runtime::Runtime;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{
    Request,
    header::{ACCEPT, HOST, USER_AGENT},
};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};
use tracing::debug;

use super::local_request::{HttpRequest, LocalRequest};
use crate::containers::main_process::MainProcess;

/// The header `User-Agent` of requests that Fizz makes itself.
pub(super) const HEALTH_USER_AGENT: &str = "fizz-health";

/// The command runs again after this many direct checks, or after this time if that is earlier.
const DIRECT_CHECKS_MAX: u32 = 19;
const COMMAND_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// How long a direct check may take. It is less than the shortest time limit in a recognised command, 1 s.
const DIRECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How long the runtime may take to describe a container.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A longer response is left to the command.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Why a direct check did not pass.
type Failure = Box<dyn Error + Send + Sync>;

/// The containers whose command has passed recently.
#[derive(Default)]
pub(super) struct DirectChecks(Mutex<BTreeMap<RuntimeId, Pass>>);

/// A passed run of a container's command.
struct Pass {
    request: LocalRequest,
    at: Instant,
    /// `None` if the command is the only way to check the container.
    process: Option<MainProcess>,
    direct_checks: u32,
}

impl Pass {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < COMMAND_INTERVAL_MAX
    }
}

impl DirectChecks {
    /// Checks a container directly, and returns a message for users if it passes. Otherwise its command must run.
    pub(super) async fn check(
        &self,
        id: &RuntimeId,
        request: &LocalRequest,
        time_limit: Duration,
    ) -> Option<String> {
        let Ok(network) = self.take_turn(id, request)?.network() else {
            // The container has restarted. Its new process is looked up once the command has passed again.
            self.passes().remove(id);
            return None;
        };
        let why = match timeout(DIRECT_TIMEOUT.min(time_limit / 2), send(&network, request)).await {
            Ok(Ok(message)) => return Some(message),
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        debug!(container = %id, why, "a direct health check did not pass; running the command");
        // If the command passes all the same, further direct checks would only double the requests.
        self.passes().entry(id.clone()).and_modify(|pass| pass.process = None);
        None
    }

    /// Counts a direct check, unless it is the command's turn.
    fn take_turn(&self, id: &RuntimeId, request: &LocalRequest) -> Option<MainProcess> {
        let mut passes = self.passes();
        let pass = passes.get_mut(id)?;
        if pass.request != *request || !pass.is_recent() || pass.direct_checks == DIRECT_CHECKS_MAX
        {
            passes.remove(id);
            return None;
        }
        pass.direct_checks += 1;
        pass.process.clone()
    }

    /// Records the result of a container's command.
    pub(super) async fn record_command(
        &self,
        runtime: &dyn Runtime,
        id: &RuntimeId,
        request: LocalRequest,
        has_passed: bool,
    ) {
        // This also forgets the containers that are gone.
        self.passes().retain(|other, pass| pass.is_recent() && (has_passed || other != id));
        if !has_passed || self.passes().contains_key(id) {
            return;
        }
        let Ok(Ok(description)) = timeout(INSPECT_TIMEOUT, runtime.inspect(id)).await else {
            return;
        };
        let process = MainProcess::of(id, &description)
            .filter(|process| process.network().is_ok() && !uses_proxy(&description));
        let pass = Pass { request, at: Instant::now(), process, direct_checks: 0 };
        self.passes().insert(id.clone(), pass);
    }

    fn passes(&self) -> MutexGuard<'_, BTreeMap<RuntimeId, Pass>> {
        lock(&self.0)
    }
}

/// Whether a container's environment may send the command's request to a proxy.
fn uses_proxy(description: &serde_json::Value) -> bool {
    // The first is the format of Docker and Podman, the second that of containerd.
    let paths = ["/Config/Env", "/spec/process/env"];
    let variables = paths.iter().filter_map(|path| description.pointer(path)?.as_array()).flatten();
    let mut variables = variables.filter_map(|variable| variable.as_str()?.split_once('='));
    variables.any(|(name, value)| {
        !value.is_empty() && ["http_proxy", "all_proxy"].contains(&&*name.to_ascii_lowercase())
    })
}

/// Makes a request in a network namespace. Fails unless the command would have succeeded.
async fn send(network: &Namespace, request: &LocalRequest) -> Result<String, Failure> {
    let mut connected = Err("it has no address".into());
    for address in request.addresses.iter().map(|ip| SocketAddr::new(*ip, request.port)) {
        connected = network.connect(address).await.map_err(Failure::from);
        if connected.is_ok() {
            break;
        }
    }
    let stream = connected?;
    match &request.http {
        Some(http) => get(stream, http).await,
        None => Ok(format!("{} accepts connections", stream.peer_addr()?)),
    }
}

async fn get(stream: TcpStream, request: &HttpRequest) -> Result<String, Failure> {
    let HttpRequest { host, path, accepts_redirect, reads_body } = request;
    let get = Request::get(path.clone()).header(HOST, host).header(ACCEPT, "*/*");
    let get = get.header(USER_AGENT, HEALTH_USER_AGENT).body(Empty::<Bytes>::new())?;
    let response = http_client::send(stream, get).await?;
    let status = response.status();
    let message = format!("{host}{path} responded with status {}", status.as_u16());
    if !(status.is_success() || (*accepts_redirect && status.is_redirection())) {
        return Err(message.into());
    }
    if *reads_body {
        Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await?;
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::HealthTest;
    use serde_json::json;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
        process::Command,
    };

    use super::*;

    fn request(line: &str) -> LocalRequest {
        LocalRequest::of(&HealthTest::Shell(line.to_owned())).unwrap()
    }

    /// Direct checks in which the command of container `web` has just passed.
    fn after_pass() -> (DirectChecks, RuntimeId, LocalRequest) {
        let checks = DirectChecks::default();
        let id = RuntimeId("web".into());
        let request = request("curl -f localhost");
        let process = MainProcess::of(&id, &json!({"State": {"Pid": 1}}));
        let pass = Pass { request: request.clone(), at: Instant::now(), process, direct_checks: 0 };
        checks.passes().insert(id.clone(), pass);
        (checks, id, request)
    }

    #[tokio::test(start_paused = true)]
    async fn the_command_runs_again_after_a_number_of_checks_or_a_time_or_a_change() {
        let (checks, id, same) = after_pass();
        let turns = std::iter::from_fn(|| checks.take_turn(&id, &same));
        assert_eq!(turns.count(), DIRECT_CHECKS_MAX as usize);
        assert!(checks.take_turn(&id, &same).is_none());

        assert!(after_pass().0.take_turn(&id, &request("curl -f localhost/new")).is_none());

        let checks = after_pass().0;
        tokio::time::advance(COMMAND_INTERVAL_MAX).await;
        assert!(checks.take_turn(&id, &same).is_none());
    }

    #[tokio::test]
    async fn after_a_failed_command_only_the_command_runs() {
        let (checks, id, request) = after_pass();
        checks.record_command(&fizz_runtime::NoRuntime, &id, request.clone(), false).await;
        assert!(checks.take_turn(&id, &request).is_none());
    }

    #[tokio::test]
    async fn a_process_outside_the_container_is_forgotten() {
        let (checks, id, request) = after_pass();
        assert_eq!(checks.check(&id, &request, Duration::from_secs(30)).await, None);
        assert!(checks.passes().is_empty());
    }

    async fn respond(listener: &TcpListener, response: &str) -> ! {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![];
            while !request.ends_with(b"\r\n\r\n")
                && stream.read_buf(&mut request).await.unwrap() > 0
            {}
            drop(stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await);
        }
    }

    #[tokio::test]
    async fn a_direct_check_passes_only_if_the_real_command_does() {
        let responses = [
            "200 OK\r\nContent-Length: 2\r\n\r\nok",
            "200 OK\r\n\r\nuntil the end",
            "200 OK\r\nContent-Length: 9\r\n\r\ncut",
            "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n",
            "204 No Content\r\n\r\n",
            "302 Found\r\nLocation: /\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
            "304 Not Modified\r\n\r\n",
            "401 Unauthorized\r\nContent-Length: 0\r\n\r\n",
            "503 Unavailable\r\nContent-Length: 0\r\n\r\n",
            "nonsense",
        ];
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (program, options) in
            [("curl", ""), ("curl", "-f"), ("curl", "-fL"), ("wget", "-qO-"), ("wget", "--spider")]
        {
            let line = format!("{program} {options} http://{address}/");
            let http = request(&line).http.unwrap();
            let real = if program == "wget" { format!("busybox {line}") } else { line };
            for response in responses {
                let both = async {
                    let direct = get(TcpStream::connect(address).await.unwrap(), &http).await;
                    let output = Command::new("sh").args(["-c", &real]).env_clear().output().await;
                    (direct.is_ok(), output.unwrap().status.success())
                };
                let passes = tokio::select! {
                    passes = both => passes,
                    never = respond(&listener, response) => never,
                };
                assert_ne!(passes, (true, false), "{real}: {response}");
                assert!(passes.0 || response != responses[0], "{real}");
            }
        }
    }

    #[test]
    fn a_proxy_in_the_environment_is_noticed() {
        assert!(uses_proxy(&json!({"Config": {"Env": ["A=b", "http_proxy=http://proxy"]}})));
        assert!(uses_proxy(&json!({"spec": {"process": {"env": ["ALL_PROXY=socks5://proxy"]}}})));
        assert!(!uses_proxy(&json!({"Config": {"Env": ["http_proxy=", "no_proxy=db"]}})));
    }
}
