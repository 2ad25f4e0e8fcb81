//! Deploys the Compose project in the working directory to the daemon that the argument names:
//! `cargo run --example deploy -- unix:///run/fizz/fizz.sock`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the library leaves printing to its caller"
)]

use std::{collections::BTreeMap, process::ExitCode};

use fizz_client::{
    Client, DeployOptions, Error, Notice, Notifier, Project, ProjectOptions,
    context::choice::DaemonChoice, deploy, images::event::ImageEvent, plan,
};

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<(), Error> {
    let host = std::env::args().nth(1).ok_or_else(|| Error::Usage("usage: deploy HOST".into()))?;
    let notifier = Notifier::new(|notice| match notice {
        Notice::Warning(text) | Notice::Waiting(text) => eprintln!("{text}"),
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
    println!("{} is at version {}", project.name, deployed.version);
    Ok(())
}
