//! Docker's credential helpers: programs called `docker-credential-NAME` that store credentials, for instance in a
//! keychain (docker-credential-helpers, "Development"). The command line uses those of its user, and a node those of
//! its configuration.

use std::{collections::BTreeMap, io, process::Stdio, time::Duration};

use serde::{Deserialize, de::DeserializeOwned};
use tokio::{io::AsyncWriteExt, process::Command};

/// The timeout for a helper. It is long, as the helper may ask the user for a password.
const HELPER_TIMEOUT: Duration = Duration::from_secs(120);

/// A helper's credentials for one registry.
#[derive(Deserialize)]
pub struct Login {
    #[serde(rename = "Username")]
    username: String,
    #[serde(rename = "Secret")]
    secret: String,
}

/// The user name that marks the secret as an identity token.
const TOKEN_USERNAME: &str = "<token>";

impl Login {
    /// The user name, the password and the identity token. Missing ones are empty.
    #[must_use]
    pub fn into_parts(self) -> [String; 3] {
        match self.username.as_str() {
            TOKEN_USERNAME => [String::new(), String::new(), self.secret],
            _ => [self.username, self.secret, String::new()],
        }
    }
}

/// The credentials that a helper has for a registry, if any.
pub async fn get(helper: &str, registry: &str) -> Result<Option<Login>, String> {
    run(command(helper)?.arg("get"), registry).await
}

/// The registries that a helper has credentials for, as `docker login` named them.
pub async fn list(helper: &str) -> Result<Vec<String>, String> {
    let names: Option<BTreeMap<String, String>> = run(command(helper)?.arg("list"), "").await?;
    Ok(names.unwrap_or_default().into_keys().collect())
}

fn command(helper: &str) -> Result<Command, String> {
    if helper.contains('/') {
        return Err(format!("`{helper}` is not the name of a credential helper"));
    }
    Ok(Command::new(format!("docker-credential-{helper}")))
}

/// Runs a helper and parses its output. `None` if it has no such credentials.
async fn run<T: DeserializeOwned>(command: &mut Command, input: &str) -> Result<Option<T>, String> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let failed = |why: io::Error| format!("can't run {program}: {why}");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        match stdin.write_all(input.as_bytes()).await {
            // A helper may answer without reading its input. That is no error.
            Err(why) if why.kind() != io::ErrorKind::BrokenPipe => return Err(failed(why)),
            Ok(()) | Err(_) => {}
        }
    }
    let output = tokio::time::timeout(HELPER_TIMEOUT, child.wait_with_output()).await;
    let output = output.map_err(|_| format!("{program} did not respond"))?.map_err(failed)?;
    if output.status.success() {
        return serde_json::from_slice(&output.stdout)
            .map(Some)
            .map_err(|_| format!("{program} returned an invalid credential helper response"));
    }
    let message = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if message.contains("credentials not found") {
        return Ok(None);
    }
    Err(format!("{program}: {message}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run_script<T: DeserializeOwned>(script: &str) -> Result<Option<T>, String> {
        run(Command::new("sh").args(["-c", script]), "r.example").await
    }

    #[tokio::test]
    async fn a_helper_returns_credentials_a_list_or_no_credentials() {
        let script = r#"read -r name; echo "{\"ServerURL\":\"$name\",\"Username\":\"$name\",\"Secret\":\"s\"}""#;
        let login: Login = run_script(script).await.unwrap().unwrap();
        assert_eq!(login.into_parts(), ["r.example", "s", ""]);
        let token: Login =
            run_script(r#"echo '{"Username":"<token>","Secret":"s"}'"#).await.unwrap().unwrap();
        assert_eq!(token.into_parts(), ["", "", "s"]);
        let list: BTreeMap<String, String> =
            run_script(r#"echo '{"https://r.example": "u"}'"#).await.unwrap().unwrap();
        assert_eq!(list["https://r.example"], "u");
        let none = "echo credentials not found in native keychain; exit 1";
        assert!(run_script::<Login>(none).await.unwrap().is_none());
        assert_eq!(run_script::<Login>("echo locked; exit 1").await.err().unwrap(), "sh: locked");
        assert!(run_script::<Login>("echo hello").await.is_err());
    }

    #[tokio::test]
    async fn a_path_is_not_a_helpers_name() {
        assert!(get("../x", "r.example").await.err().is_some_and(|why| why.contains("../x")));
        assert!(list("a/b").await.is_err());
    }
}
