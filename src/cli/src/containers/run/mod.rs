//! `fizz run`: runs a one-off container of a service, in addition to its replicas.

mod args;
mod missing;
mod target;

use std::{collections::BTreeMap, time::Duration};

use fizz_client::{
    Events, Session,
    project::{self, Outline, no_such_service},
    wait::pending_reasons,
};
use fizz_compose::{LoadRequest, files::MemoryFiles, json as tree_json, load};
use fizz_wire::{Container, ContainerState, Event, EventKind, RunOneOff};
use serde_json::{Value, json};

pub(crate) use self::args::RunArgs;
use self::{missing::deploy_missing, target::Target};
use super::{
    attached::{AttachedStreams, SessionEnd, run_session},
    env_file,
    exec::resolve_variables,
};
use crate::{
    deployment::watch,
    error::{CliError, exit_with},
    images::pull::PullWhen,
    invocation::Invocation,
    output::{Output, terminal},
    projects::down,
    signals::ShutdownSignals,
};

/// How long `--rm` waits for the removal, and how often it checks.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `fizz run`.
pub(crate) async fn run(invocation: &Invocation, args: RunArgs) -> Result<(), CliError> {
    let target = Target::find(invocation, &args).await?;
    let tty = !args.no_tty && !args.detach && terminal::is_interactive();
    let request = run_request(&args, tty, &invocation.output)?;
    if args.remove_orphans {
        remove_orphans(invocation, &args).await?;
    }
    let was_deployed = target.is_deployed(&args.service);
    if was_deployed && (args.build || args.pull == Some(PullWhen::Always)) {
        invocation.output.warn(&format!(
            "service {0} is deployed, so the container runs its deployed image; to deploy another one, pass --build or \
             --pull to `fizz up {0}`",
            args.service
        ));
    }
    if let Target::Files { project, missing } = &target {
        deploy_missing(invocation, project, missing, &args).await?;
    }
    if invocation.is_dry_run() && !was_deployed {
        return Ok(());
    }
    let mut events = invocation.client.events(Some(target.project_name()), None);
    if args.detach {
        events.connect().await?;
    }
    let change = invocation.client.run_one_off(target.project_name(), &args.service, &request);
    let Some(created) = invocation.perform(change).await? else {
        return Ok(());
    };
    let id = created.container;
    if args.detach {
        let engine_id = wait_until_created(invocation, &mut events, &id).await?;
        return invocation.output.line(args.name.as_deref().unwrap_or(&engine_id));
    }
    let session = attach(invocation, &id).await?;
    match run_session(session, AttachedStreams { tty, stdin: true }, &invocation.output).await? {
        SessionEnd::Exited(code) => {
            if args.rm {
                wait_until_removed(invocation, &id).await?;
            }
            exit_with(code)
        }
        SessionEnd::Signalled(status) => {
            end_container(invocation, &id, args.rm).await?;
            Err(CliError::Exit(status))
        }
        SessionEnd::Detached => {
            note_still_running(invocation, &id);
            Ok(())
        }
    }
}

/// Removes the deployed services that the Compose files lack. It fails if the service to run is one of them.
async fn remove_orphans(invocation: &Invocation, args: &RunArgs) -> Result<(), CliError> {
    let service = args.service.as_str();
    let outline = match Outline::load(&invocation.globals.project_options(), true) {
        Err(CliError::NoComposeFile(_)) => {
            let why =
                "--remove-orphans needs the project's Compose files; omit it, or name them with -f";
            return Err(CliError::Usage(why.to_owned()));
        }
        outline => outline?,
    };
    if !outline.services.contains_key(service) {
        return Err(no_such_service(service, outline.services.keys().map(String::as_str)));
    }
    down::remove_orphans(invocation, args.yes).await
}

/// Waits until the container runtime has created a container, and returns the runtime's id for it.
async fn wait_until_created(
    invocation: &Invocation,
    events: &mut Events,
    id: &str,
) -> Result<String, CliError> {
    let failed = |reason: Option<&str>| {
        CliError::Failed(format!("can't start {id}: {}", reason.unwrap_or("it was removed")))
    };
    let mut signals = ShutdownSignals::new()?;
    let mut reason = String::new();
    loop {
        match invocation.client.container(id).await {
            Ok(Container { runtime_id: Some(engine_id), .. }) => return Ok(engine_id),
            Ok(container) if container.state == ContainerState::Failed => {
                return Err(failed(container.reason.as_deref()));
            }
            Ok(container) => {
                reason = container.reason.map(|reason| format!(": {reason}")).unwrap_or_default()
            }
            // A container that has ended may be removed already. Its events still have the result.
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        let event = tokio::select! {
            event = next_container_event(events, id) => event?,
            () = tokio::time::sleep(pending_reasons::NOTICE_INTERVAL) => {
                invocation.output.note(&format!("Waiting for container {id} to be created{reason}"));
                continue;
            }
            status = signals.next() => {
                note_still_running(invocation, id);
                return Err(watch::interrupt_error(status));
            }
        };
        if let Some(engine_id) = event.runtime_id {
            return Ok(engine_id);
        }
        let has_failed = event.container_state() == Some(ContainerState::Failed);
        if event.kind == EventKind::ContainerRemoved || has_failed {
            return Err(failed(event.reason.as_deref()));
        }
    }
}

/// Waits until a container is gone, so that the next command can reuse its name or remove its volumes. If it is not,
/// that is only a warning, as the command's exit status must remain that of the container.
async fn wait_until_removed(invocation: &Invocation, id: &str) -> Result<(), CliError> {
    let first_error = async {
        loop {
            match invocation.client.container(id).await {
                Ok(_) => tokio::time::sleep(REMOVAL_POLL_INTERVAL).await,
                Err(error) => return error,
            }
        }
    };
    let mut signals = ShutdownSignals::new()?;
    let is_removed = tokio::select! {
        error = first_error => error.is_not_found(),
        () = tokio::time::sleep(REMOVAL_TIMEOUT) => false,
        _ = signals.next() => false,
    };
    if !is_removed {
        let warning = format!("container {id} may not be removed yet; check with `fizz ps -a`");
        invocation.output.warn(&warning);
    }
    Ok(())
}

/// Waits for the next event of a container, or for a `Gap`, which says that the daemon has dropped events.
async fn next_container_event(events: &mut Events, id: &str) -> Result<Event, CliError> {
    loop {
        let event = events.next().await?;
        if event.container.as_deref() == Some(id) || event.kind == EventKind::Gap {
            return Ok(event);
        }
    }
}

/// Attaches to a new container, which is started only after that. If this fails, the container is removed.
async fn attach(invocation: &Invocation, id: &str) -> Result<Session, CliError> {
    let mut signals = ShutdownSignals::new()?;
    let session = tokio::select! {
        session = invocation.client.attach(id, true) => session,
        status = signals.next() => Err(CliError::Exit(status)),
    };
    if session.is_err() {
        // If the removal fails, too, the first error is still the more important one.
        drop(end_container(invocation, id, true).await);
    }
    session
}

/// Prints that the container continues without the command.
fn note_still_running(invocation: &Invocation, id: &str) {
    invocation.output.note(&format!("container {id} is still running; `fizz ps -a` lists it"));
}

/// Ends a container after a signal to the command: removes it with `--rm`, and else leaves it running.
async fn end_container(invocation: &Invocation, id: &str, remove: bool) -> Result<(), CliError> {
    if !remove {
        note_still_running(invocation, id);
        return Ok(());
    }
    match invocation.client.discard_container(id).await {
        Err(error) if !error.is_not_found() => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The request for the container that the options describe.
fn run_request(args: &RunArgs, tty: bool, output: &Output) -> Result<RunOneOff, CliError> {
    let (publish, volumes) = long_syntax(&args.publish, &args.volume)?;
    Ok(RunOneOff {
        command: args.command.clone(),
        entrypoint: args.entrypoint.as_deref().map(split_words).transpose()?,
        name: args.name.clone(),
        environment: [
            env_file::read_all(&args.env_from_file, output)?,
            resolve_variables(&args.env),
        ]
        .concat(),
        cap_add: args.cap_add.clone(),
        cap_drop: args.cap_drop.clone(),
        labels: args.label.iter().map(|text| parse_label(text)).collect::<BTreeMap<_, _>>(),
        user: args.user.clone(),
        working_dir: args.workdir.clone(),
        tty,
        stdin: !args.detach,
        service_ports: args.service_ports,
        publish,
        volumes,
        use_aliases: args.use_aliases,
        remove: args.rm,
        no_deps: args.no_deps,
        detach: args.detach,
    })
}

fn parse_label(text: &str) -> (String, String) {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    (name.to_owned(), value.to_owned())
}

/// Converts the values of `-p` and `-v` to the long syntax. For this, they are loaded as part of a Compose file with
/// one service, so the same rules apply. The node checks that the project has the named volumes.
fn long_syntax(
    publish: &[String],
    volumes: &[String],
) -> Result<(Vec<Value>, Vec<Value>), CliError> {
    if publish.is_empty() && volumes.is_empty() {
        return Ok((Vec::new(), Vec::new()));
    }
    let working_dir =
        project::working_dir().map_err(CliError::io("can't find the working directory"))?;
    let path = working_dir.join("options.json");
    let text = json!({
        "name": "options",
        "services": {"run": {"image": "x", "ports": publish, "volumes": volumes}},
    });
    let files = MemoryFiles([(path.clone(), text.to_string().into_bytes())].into());
    let mut request = LoadRequest {
        files: vec![path.display().to_string()],
        working_dir,
        ..LoadRequest::default()
    };
    request.options.interpolate = false;
    let loaded = load(&request, &files).map_err(|problems| {
        CliError::Usage(format!("--publish or --volume: {}", problems.to_string().trim_end()))
    })?;
    let model = tree_json::from_tree(&loaded.model);
    let list = |key: &str| {
        let list = model.pointer(&format!("/services/run/{key}")).and_then(Value::as_array);
        list.cloned().unwrap_or_default()
    };
    Ok((list("ports"), list("volumes")))
}

/// Splits a command line into words as a shell does: blanks, quotes, backslashes.
fn split_words(line: &str) -> Result<Vec<String>, CliError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(opening)) if c == opening => quote = None,
            ('\\', None | Some('"')) => word.get_or_insert_default().extend(chars.next()),
            (c, Some(_)) => word.get_or_insert_default().push(c),
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, None) if c.is_whitespace() => words.extend(word.take()),
            (c, None) => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err(CliError::Usage(format!("`{line}` has an unterminated quote")));
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entrypoint_is_split_like_in_a_shell() {
        for (line, expected) in [
            ("sh -c 'a b'", vec!["sh", "-c", "a b"]),
            (r#"a\ b "c \" d"e"#, vec!["a b", "c \" de"]),
            ("'' x", vec!["", "x"]),
            ("  ", vec![]),
        ] {
            assert_eq!(split_words(line).unwrap(), expected, "{line}");
        }
        assert!(split_words("'a").is_err());
    }

    #[test]
    fn ports_and_volumes_follow_the_rules_of_compose_files() {
        let (ports, volumes) =
            long_syntax(&["8080:80/udp".into()], &["data:/d:ro".into(), "/etc:/e".into()]).unwrap();
        assert_eq!(ports[0]["target"], 80);
        assert_eq!(ports[0]["published"], "8080");
        assert_eq!(ports[0]["protocol"], "udp");
        assert_eq!(
            (&volumes[0]["type"], &volumes[0]["read_only"]),
            (&json!("volume"), &json!(true))
        );
        assert_eq!((&volumes[1]["type"], &volumes[1]["source"]), (&json!("bind"), &json!("/etc")));
        let error = long_syntax(&["80:http".into()], &[]).unwrap_err().to_string();
        assert!(error.contains("http"), "{error}");
    }
}
