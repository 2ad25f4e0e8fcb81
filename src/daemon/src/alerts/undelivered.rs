//! Keeps the alerts that no channel has accepted yet in a file, so that an outage is still reported if it ends and the
//! daemon restarts while the receiver is down.

use std::{
    path::{Path, PathBuf},
    sync::Mutex,
};

use fizz_alerts::Undelivered;
use fizz_io::lock;
use fizz_model::{ChannelName, WallTime};
use serde::{Deserialize, Serialize};
use tracing::{debug, warn};

use crate::{persistence::disk, tasks};

const FILE_NAME: &str = "undelivered-alerts.json";

/// The version of the file's format.
const FORMAT_VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Contents {
    version: u32,
    channels: Vec<Channel>,
}

/// A channel that has undelivered alerts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Channel {
    name: String,
    /// When it was added. Another channel may get its name later.
    created_ms: u64,
    alerts: Vec<Undelivered>,
}

impl Channel {
    fn is(&self, (name, created): &(ChannelName, WallTime)) -> bool {
        self.name == name.as_str() && self.created_ms == created.0
    }
}

/// The file, and what it is to contain.
pub(crate) struct UndeliveredAlerts {
    path: PathBuf,
    wanted: Mutex<Vec<Channel>>,
    /// Locked during a write.
    written: tokio::sync::Mutex<Vec<Channel>>,
}

impl UndeliveredAlerts {
    pub(crate) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE_NAME);
        let channels = read(&path).unwrap_or_else(|why| {
            warn!(path = %path.display(), why, "can't read the undelivered alerts; `fizz events` has them");
            vec![]
        });
        Self { path, wanted: Mutex::new(channels.clone()), written: channels.into() }
    }

    /// The alerts of a channel.
    pub(super) fn of(&self, channel: &(ChannelName, WallTime)) -> Vec<Undelivered> {
        self.edit(|all| {
            all.iter().filter(|it| it.is(channel)).flat_map(|it| it.alerts.clone()).collect()
        })
    }

    /// Forgets the alerts of all other channels.
    pub(super) fn retain(&self, channels: &[(ChannelName, WallTime)]) {
        self.edit(|all| all.retain(|it| channels.iter().any(|channel| it.is(channel))));
    }

    /// Replaces the alerts of a channel. If the file can't be written, the next call tries again.
    pub(super) async fn save(&self, channel: &(ChannelName, WallTime), alerts: Vec<Undelivered>) {
        let mut written = self.written.lock().await;
        let channels = self.edit(|all| {
            all.retain(|it| !it.is(channel));
            if !alerts.is_empty() {
                all.push(Channel { name: channel.0.to_string(), created_ms: channel.1.0, alerts });
                all.sort_by(|a, b| a.name.cmp(&b.name));
            }
            all.clone()
        });
        if channels == *written {
            return;
        }
        let contents = Contents { version: FORMAT_VERSION, channels };
        let bytes = serde_json::to_vec(&contents).unwrap_or_default();
        let path = self.path.clone();
        match tasks::blocking(move || disk::write_durably(&path, &bytes, 0o600)).await {
            Ok(Ok(())) => *written = contents.channels,
            // A disk that fails has an alert of its own.
            Ok(Err(error)) => debug!(%error, "can't save the undelivered alerts"),
            Err(_) => {}
        }
    }

    fn edit<T>(&self, edit: impl FnOnce(&mut Vec<Channel>) -> T) -> T {
        edit(&mut lock(&self.wanted))
    }
}

fn read(path: &Path) -> Result<Vec<Channel>, String> {
    let Some(bytes) = disk::read_optional(path).map_err(|error| error.to_string())? else {
        return Ok(vec![]);
    };
    match serde_json::from_slice(&bytes).map_err(|error| error.to_string())? {
        Contents { version: FORMAT_VERSION, channels } => Ok(channels),
        Contents { version, .. } => Err(format!("its format {version} is from a newer release")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::disk::tests::Scratch;

    const FIRST_FORMAT: &str = r#"{"version":1,"channels":[{"name":"ops","created_ms":1,"alerts":[{"alert":{"id":"i",
        "kind":"service_down","severity":"critical","subject":"shop/web","title":"t","cause":"c","hint":"h","since_ms":2,
        "firing":true},"due_ms":3,"previous_ms":null,"is_own":false}]}]}"#;

    #[test]
    fn the_file_of_the_released_0_5_is_read() {
        let data_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/0.5");
        let ops = ("ops".parse().unwrap(), WallTime(1_798_861_183_869));
        assert_eq!(UndeliveredAlerts::open(&data_dir).of(&ops).len(), 3);
    }

    #[tokio::test]
    async fn the_alerts_of_a_channel_stay_until_they_are_replaced() {
        let scratch = Scratch::new();
        std::fs::write(scratch.0.join(FILE_NAME), FIRST_FORMAT).unwrap();
        let ops = |created| ("ops".parse().unwrap(), WallTime(created));
        let file = UndeliveredAlerts::open(&scratch.0);
        let alerts = file.of(&ops(1));
        assert_eq!((alerts.len(), file.of(&ops(2))), (1, vec![]));
        file.save(&ops(2), alerts.clone()).await;
        file.save(&ops(1), vec![]).await;
        let file = UndeliveredAlerts::open(&scratch.0);
        assert_eq!((file.of(&ops(1)), file.of(&ops(2))), (vec![], alerts));
    }
}
