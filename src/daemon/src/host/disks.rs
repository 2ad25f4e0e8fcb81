//! Measures the file systems of the daemon and of the runtime, every ten seconds.

use std::{path::PathBuf, sync::Arc, time::Duration};

use fizz_doctor::FileSystem;
use fizz_io::tick;
use fizz_runtime::Runtime;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{activity::Activity, config::Config, doctor, tasks};

const INTERVAL: Duration = Duration::from_secs(10);
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(3);

/// The last measurement. A disk that hangs delays only the next one.
pub(crate) type Disks = watch::Receiver<Vec<FileSystem>>;

/// Measures until the daemon stops.
pub(crate) async fn watch(
    config: Config,
    runtime: Arc<dyn Runtime>,
    measured: watch::Sender<Vec<FileSystem>>,
    activity: Activity,
) {
    let config = Arc::new(config);
    let mut info = None;
    loop {
        if info.is_none() {
            info = timeout(RUNTIME_TIMEOUT, runtime.info()).await.ok().and_then(Result::ok);
        }
        let config = Arc::clone(&config);
        let root =
            info.as_ref().map(|info| PathBuf::from(&info.root)).filter(|root| root.is_absolute());
        if let Ok(found) =
            activity.run(tasks::blocking(move || doctor::file_systems(&config, &root))).await
        {
            measured.send_replace(found.into_iter().flatten().collect());
        }
        sleep(tick::until_next(INTERVAL)).await;
    }
}
