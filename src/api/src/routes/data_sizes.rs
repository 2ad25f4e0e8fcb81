//! `/v1/data-sizes`: the disk space that the data of services takes. Each node measures its own.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use axum::{Json, extract::State, http::HeaderMap};
use fizz_model::is_path;
use fizz_wire as wire;
use tokio::{task::spawn_blocking, time::timeout};

use crate::{
    access::rights::{RouteScope::Filtered, read},
    app::App,
    members::fan_out::{self, Scope},
    table::Route,
};

const PATH: &str = "/v1/data-sizes";

/// Shorter than the time for which another member waits.
const MEASURING_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) fn route() -> Route {
    Route::get(PATH, read(Filtered), list)
        .summary("Lists the disk space of volumes and paths")
        .list_response::<wire::DataSize>("The sizes that are known")
}

async fn list(State(app): State<App>, scope: Scope) -> (HeaderMap, Json<Vec<wire::DataSize>>) {
    let view = app.backend.view();
    let (own, (others, mut warnings)) = tokio::join!(
        timeout(MEASURING_TIMEOUT, own_sizes(&app)),
        fan_out::fetch_lists::<wire::DataSize>(&app, scope.members_to_ask(&view), PATH),
    );
    let own = own.ok().flatten();
    if own.is_none() {
        warnings.push(format!("{} could not measure its data", view.name_of(view.me)));
    }
    let all = own.into_iter().chain(others.into_iter().map(|(_, sizes)| sizes)).flatten();
    let visible = all.filter(|size| {
        let record = size.node.parse().ok().and_then(|node| view.state.data(&size.name, node));
        record.is_some_and(|record| app.projects.includes(&record.project))
    });
    (fan_out::warning_headers(&warnings), Json(visible.collect()))
}

async fn own_sizes(app: &App) -> Option<Vec<wire::DataSize>> {
    let view = app.backend.view();
    let volumes = app.backend.runtime.volumes(None).await.ok()?;
    let mut paths: BTreeMap<String, PathBuf> = BTreeMap::new();
    for (key, _) in view.state.all_data().filter(|(key, _)| key.node == view.me) {
        if is_path(&key.name) {
            paths.insert(key.name.clone(), PathBuf::from(&key.name));
        } else if let Some(volume) = volumes.iter().find(|it| it.name == key.name) {
            paths.insert(key.name.clone(), PathBuf::from(&volume.mountpoint));
        }
    }
    // The thread has the lock, so a disk that hangs blocks only one.
    let mut disk_use = Arc::clone(&app.disk_use).lock_owned().await;
    let clock = Arc::clone(&app.backend.clock);
    let node = view.me.to_string();
    let measuring = spawn_blocking(move || {
        disk_use.refresh(&paths.values().cloned().collect(), || clock().monotonic);
        let sizes = paths.into_iter().filter_map(|(name, path)| {
            let size = disk_use.of(&path)?;
            let node = node.clone();
            Some(wire::DataSize { name, node, bytes: size.bytes, is_complete: size.is_complete })
        });
        sizes.collect()
    });
    measuring.await.ok()
}
