//! Deploys the Compose project in the working directory to the daemon that the argument names, and waits until it is
//! ready: `cargo run --example deploy -- unix:///run/fizz/fizz.sock`. The exit status is 1 if the rollout fails.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the library leaves printing to its caller"
)]

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use fizz_client::{
    Client, DeployOptions, Error, Notice, Notifier, Project, ProjectOptions, WaitOptions,
    WaitOutcome, WaitProgress, context::choice::DaemonChoice, deploy, images::event::ImageEvent,
    plan, wait,
};

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(status) => status,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<ExitCode, Error> {
    let host = std::env::args().nth(1).ok_or_else(|| Error::Usage("usage: deploy HOST".into()))?;
    let notifier = Notifier::new(|notice| match notice {
        Notice::Warning(text) | Notice::Unreached(text) | Notice::Waiting(text) => {
            eprintln!("{text}")
        }
    });
    let client = Client::new(&DaemonChoice::Host(host), Some(notifier))?;
    let project = Project::load(&ProjectOptions::default(), &[], BTreeMap::new())?;

    let planned = plan(&client, &project, &DeployOptions::default()).await?;
    for service in &planned.plan.services {
        println!("{}: {}", service.service, service.action);
    }
    if !planned.plan.data.is_empty() {
        return Err(Error::Failed("the plan affects data; review it with `fizz up`".into()));
    }

    let deployed = deploy(&client, planned, &|image, event| {
        if matches!(event, ImageEvent::TransferDone(_) | ImageEvent::BuildDone) {
            println!("{image} is ready");
        }
    })
    .await?;

    let options = WaitOptions::default().timeout(Duration::from_secs(600));
    let outcome = wait(&client, &deployed, &options, |progress| {
        if let WaitProgress::Pending(reasons) = progress {
            println!("waiting for {reasons}");
        }
    })
    .await?;
    match outcome {
        WaitOutcome::Ready => {
            println!("{} is ready at version {}", project.name, deployed.version);
            return Ok(ExitCode::SUCCESS);
        }
        WaitOutcome::AwaitingPromotion { services, .. } => {
            println!("the canaries of {} wait to be promoted", services.join(", "));
            return Ok(ExitCode::SUCCESS);
        }
        WaitOutcome::Failed { service, reason, .. } => eprintln!("service {service}: {reason}"),
        WaitOutcome::TimedOut => eprintln!("{} is not ready after ten minutes", project.name),
        outcome => eprintln!("{} is not ready: {outcome:?}", project.name),
    }
    Ok(ExitCode::FAILURE)
}
