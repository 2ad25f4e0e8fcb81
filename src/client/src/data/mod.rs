//! The recorded data of projects, and the lines with which a plan says what happens to it.

pub mod deletions;

use fizz_wire::{Data, DataChange, DataEffect};

use crate::{api::Client, error::Error};

/// The recorded data of a project, or of all. A daemon of version 0.2 has no records.
pub async fn list_data(client: &Client, project: Option<&str>) -> Result<Vec<Data>, Error> {
    match client.data(project).await {
        Err(error) if error.is_not_found() => Ok(vec![]),
        result => result,
    }
}

/// A change of recorded data.
#[must_use]
pub fn change(data: &Data, effect: DataEffect, message: String) -> DataChange {
    DataChange {
        effect,
        subject: data.description.clone(),
        message,
        last_backup_ms: data.last_backup_ms,
    }
}

/// The services of some data as text: `shop/db`.
#[must_use]
pub fn users(data: &Data) -> String {
    if data.services.is_empty() {
        format!("project {}", data.project)
    } else {
        Vec::from_iter(data.services.iter().map(|name| format!("{}/{name}", data.project)))
            .join(", ")
    }
}
