//! Builds that only `docker buildx` can do: with SSH, further contexts, exported caches or several platforms, and with
//! secrets that the node can't take.
//!
//! They run on this machine, which has the secrets and keys. The result is uploaded to the cluster's own image store as
//! an archive.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use serde_json::Value;
use tokio::io::AsyncWriteExt;

use super::{
    build_context::{ADDED_DOCKERFILE_PATH, Dockerfile},
    build_request::{BuildPlan, is_set, string_list},
    build_secrets::BuildSecret,
    build_sources::additional_contexts,
    image_archive,
};
use crate::{api::Client, error::Error, project::Project};

/// The keys of `build:` without which the image would differ, and that only buildx supports.
const BUILDX_ONLY_KEYS: [&str; 5] =
    ["additional_contexts", BUILDER_KEY, "entitlements", "privileged", "ssh"];

/// The key for the name of the builder. Only the command line sets it.
const BUILDER_KEY: &str = "builder";

/// The key for which buildx is used if it is installed. The image is the same without it.
pub(crate) const CACHE_KEY: &str = "cache_to";

/// The key of a build that needs buildx, if it has one. `has_platform`: the service selects one of the platforms.
#[must_use]
pub(crate) fn key_requiring_buildx(build: &Value, has_platform: bool) -> Option<&'static str> {
    let is_multi_platform = !has_platform && string_list(build, "platforms").len() > 1;
    let keys = BUILDX_ONLY_KEYS.into_iter().filter(|key| is_set(build.get(*key)));
    let cache = is_set(build.get(CACHE_KEY)).then_some(CACHE_KEY);
    keys.chain(is_multi_platform.then_some("platforms")).chain(cache).next()
}

/// The builder that `docker buildx` has selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builder {
    /// The builder inside Docker's engine. With the classic image store it writes no archives.
    Engine,
    /// A builder that runs separately, such as in a container.
    Standalone,
}

impl Builder {
    /// The selected builder. `None` if buildx is not installed or does not work.
    pub(crate) async fn find(build: &Value) -> Option<Self> {
        let mut inspect = tokio::process::Command::new("docker");
        inspect.args(["buildx", "inspect"]).args(builder_option(build));
        let output = inspect.stdin(Stdio::null()).output().await.ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let driver = text.lines().find_map(|line| line.strip_prefix("Driver:"))?;
        Some(if driver.trim() == "docker" { Self::Engine } else { Self::Standalone })
    }

    /// Builds an image and uploads it to the cluster. Returns the image reference that services use for it.
    pub(crate) async fn build(
        self,
        client: &Client,
        project: &Project,
        build: &Value,
        plan: &BuildPlan,
        quiet: bool,
    ) -> Result<String, Error> {
        let name = plan.request.tags.first().map_or("", String::as_str);
        let platforms = platforms(client, plan).await?;
        let mut command = command(build, plan, &platforms);
        let contexts = additional_contexts(project, build);
        command.args(
            contexts.iter().map(|(name, context)| format!("--build-context={name}={context}")),
        );
        // An attestation has the time of the build, so an unchanged image would get a new digest.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        add_secrets(&mut command, build, project)?;
        let writes_archive = self == Self::Standalone || platforms.len() > 1;
        command.arg(if writes_archive { "--output=type=oci,dest=-" } else { "--load" });
        command.arg(if quiet { "--progress=quiet" } else { "--progress=plain" });
        command.arg("--").arg(if plan.recipe.is_some() { "-" } else { &plan.context });
        let input = standard_input(plan)?;
        let cannot_run = || Error::io("can't run docker buildx");
        let mut command = tokio::process::Command::from(command);
        command.stdin(Stdio::piped()).stdout(if writes_archive {
            Stdio::piped()
        } else {
            Stdio::null()
        });
        let mut child = command.kill_on_drop(true).spawn().map_err(cannot_run())?;
        if let Some(mut stdin) = child.stdin.take() {
            // If buildx has ended already, its status is the better error.
            drop(stdin.write_all(&input).await);
        }
        let images = if writes_archive {
            image_archive::upload_output(client, child, "docker buildx", name).await?
        } else {
            let status = child.wait().await.map_err(cannot_run())?;
            if !status.success() {
                return Err(image_archive::program_failed("docker buildx", name, status));
            }
            image_archive::upload_saved(client, name).await?
        };
        let reference = images.into_iter().next().map(|image| image.reference);
        reference
            .ok_or_else(|| Error::Failed(format!("docker buildx produced no image for {name}")))
    }
}

/// What buildx cannot read from the disk: the archive of a recipe, or an inline Dockerfile.
fn standard_input(plan: &BuildPlan) -> Result<Vec<u8>, Error> {
    if plan.recipe.is_some() {
        let mut tar = tar::Builder::new(vec![]);
        let written = plan.open_context()?.write(&mut tar);
        return written.and_then(|()| tar.into_inner()).map_err(Error::io("can't pack the recipe"));
    }
    Ok(match &plan.dockerfile {
        Dockerfile::Inline(text) => text.clone().into_bytes(),
        Dockerfile::Path(_) => vec![],
    })
}

/// The platforms to build for. The default is that of the node, which may differ from this machine's.
async fn platforms(client: &Client, plan: &BuildPlan) -> Result<Vec<String>, Error> {
    if !plan.platforms.is_empty() {
        return Ok(plan.platforms.clone());
    }
    let version = client.version().await?;
    // BuildKit understands the kernel's names of architectures.
    Ok(vec![format!("linux/{}", version.architecture)])
}

fn builder_option(build: &Value) -> Option<String> {
    Some(format!("--builder={}", build.get(BUILDER_KEY)?.as_str()?))
}

/// The command for a build, without its secrets, its output and its contexts.
fn command(build: &Value, plan: &BuildPlan, platforms: &[String]) -> Command {
    let request = &plan.request;
    let mut command = Command::new("docker");
    command.args(["buildx", "build"]).args(builder_option(build));
    let mut option = |name: &str, value: &str| {
        command.arg(format!("--{name}={value}"));
    };
    match &plan.dockerfile {
        Dockerfile::Path(path) => {
            option("file", &Path::new(&plan.context).join(path).to_string_lossy())
        }
        Dockerfile::Inline(_) if plan.recipe.is_some() => option("file", ADDED_DOCKERFILE_PATH),
        Dockerfile::Inline(_) => option("file", "-"),
    }
    option("platform", &platforms.join(","));
    for tag in &request.tags {
        option("tag", tag);
    }
    for (name, value) in &request.args {
        if let Some(value) = value {
            option("build-arg", &format!("{name}={value}"));
        }
    }
    for (name, value) in &request.labels {
        option("label", &format!("{name}={value}"));
    }
    if let Some(target) = &request.target {
        option("target", target);
    }
    if let Some(network) = &request.network {
        option("network", network);
    }
    if let Some(bytes) = request.shm_bytes {
        option("shm-size", &bytes.to_string());
    }
    for (name, ip) in &request.extra_hosts {
        option("add-host", &format!("{name}:{ip}"));
    }
    for (name, (soft, hard)) in &request.ulimits {
        option("ulimit", &format!("{name}={soft}:{hard}"));
    }
    if request.privileged {
        option("allow", "security.insecure");
    }
    if request.no_cache {
        option("no-cache", "true");
    }
    if request.pull {
        option("pull", "true");
    }
    for (key, name) in [
        ("cache_from", "cache-from"),
        (CACHE_KEY, "cache-to"),
        ("entitlements", "allow"),
        ("ssh", "ssh"),
    ] {
        for value in &string_list(build, key) {
            option(name, value);
        }
    }
    command
}

/// Passes the secrets of a build: files by their paths, others in variables. No value is in an argument.
fn add_secrets(command: &mut Command, build: &Value, project: &Project) -> Result<(), Error> {
    for (index, secret) in BuildSecret::all_of(build).enumerate() {
        let key = secret.key;
        let id = csv_field("id", secret.id);
        if let Some(file) = project.model["secrets"][key]["file"].as_str() {
            command.arg(format!("--secret={id},{}", csv_field("src", file)));
            continue;
        }
        let value = secret.value(project)?;
        let value = fizz_io::platform::variable_value(value).ok_or_else(|| {
            Error::Failed(format!(
                "build.secrets: `{key}` is not text, which Windows requires; encode it"
            ))
        })?;
        let variable = format!("FIZZ_BUILD_SECRET_{index}");
        command.arg(format!("--secret={id},env={variable}")).env(variable, value);
    }
    Ok(())
}

/// A field of one of buildx's options, which are CSV (RFC 4180).
fn csv_field(name: &str, value: &str) -> String {
    format!("\"{name}={}\"", value.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::images::{
        build_request::{BuildFlags, plan_build},
        pull::tests::service,
    };

    #[test]
    fn only_keys_that_the_engine_lacks_need_buildx() {
        let two_platforms = json!({"platforms": ["linux/amd64", "linux/arm64"]});
        for (build, has_platform, expected) in [
            (
                &json!({"secrets": [{"source": "npm"}], "platforms": ["linux/arm64"], "privileged": false}),
                false,
                None,
            ),
            (&json!({"cache_to": ["type=inline"], "ssh": ["default"]}), false, Some("ssh")),
            (&json!({"cache_to": ["type=inline"]}), false, Some(CACHE_KEY)),
            (&two_platforms, false, Some("platforms")),
            (&two_platforms, true, None),
        ] {
            assert_eq!(key_requiring_buildx(build, has_platform), expected, "{build}");
        }
    }

    #[test]
    fn each_value_is_one_argument() {
        let build = json!({
            "context": "/src", "args": {"A": "1 --push", "B": null}, "ssh": ["default"], "no_cache": true,
            "platforms": ["linux/amd64", "linux/arm64"],
        });
        let plan =
            plan_build(&service("web", "app", true), &build, &BuildFlags::default()).unwrap();
        let command = command(&build, &plan, &plan.platforms);
        let expected = [
            "buildx",
            "build",
            "--file=/src/Dockerfile",
            "--platform=linux/amd64,linux/arm64",
            "--tag=app",
            "--build-arg=A=1 --push",
            "--no-cache=true",
            "--ssh=default",
        ];
        assert_eq!(command.get_args().collect::<Vec<_>>(), expected);
        assert_eq!(csv_field("src", "/a,\"b"), "\"src=/a,\"\"b\"");
    }
}
