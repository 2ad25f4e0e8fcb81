//! Finds the copies named `NAME.before-TIME` on the nodes' disks. [`super::volume_reverts`] has the routes.

use std::{fs, io, path::Path};

use fizz_model::{earlier_copy_of, is_path};
use fizz_wire as wire;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{task::spawn_blocking, time::timeout};

use super::data::DISK_TIMEOUT;
use crate::{
    app::App,
    backend::volume_backups::RESTORE_STAGING_SUFFIX,
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
};

pub(super) const COPIES_PATH: &str = "/v1/earlier-copies";

/// The copies on all nodes that answer, and a warning for each other node that may have one.
pub(super) async fn list_copies(
    app: &App,
    scope: Scope,
    volume: &str,
) -> ApiResult<(Vec<wire::EarlierCopy>, Vec<String>)> {
    let view = app.backend.view();
    let path = format!("{COPIES_PATH}?volume={}", utf8_percent_encode(volume, NON_ALPHANUMERIC));
    let (own, (others, mut warnings)) = tokio::join!(
        own_copies(app, volume),
        fan_out::fetch_lists::<wire::EarlierCopy>(app, scope.members_to_ask(&view), &path),
    );
    let mut copies = own?;
    copies.extend(others.into_iter().flat_map(|(_, copies)| copies));
    copies.sort_by(|a, b| (a.time_ms, &a.name, &a.node).cmp(&(b.time_ms, &b.name, &b.node)));
    if scope == Scope::Cluster
        && let Some(record) = view.state.volume(volume)
    {
        let former = [record.owner].into_iter().chain(record.previous_owner);
        let dead = former.filter(|node| view.is_dead(*node) && !view.state.has_left(*node));
        warnings.extend(dead.map(|node| format!("{} is dead", view.name_of(node))));
    }
    Ok((copies, warnings))
}

/// The copies on this node.
pub(super) async fn own_copies(app: &App, volume: &str) -> ApiResult<Vec<wire::EarlierCopy>> {
    let path = volume.to_owned();
    let listing = if is_path(volume) {
        spawn_blocking(move || paths_beside(&path))
    } else {
        let mut volumes = app.backend.runtime.volumes(None).await?;
        volumes.retain(|it| earlier_copy_of(&it.name).is_some_and(|(data, _)| data == volume));
        spawn_blocking(move || {
            volumes.retain(|it| !is_unfinished_restore(&it.mountpoint));
            Ok(volumes.into_iter().map(|it| it.name).collect())
        })
    };
    let listed = timeout(DISK_TIMEOUT, listing).await.ok().and_then(Result::ok);
    let listed = listed.unwrap_or_else(|| Err(io::Error::other("its disk is not responding")));
    let names =
        listed.map_err(|why| ApiError::Conflict(format!("can't look beside {volume}: {why}")))?;
    let view = app.backend.view();
    let mut copies = Vec::new();
    for name in names {
        if let Some((data, time)) = earlier_copy_of(&name)
            && data == volume
        {
            copies.push(wire::EarlierCopy {
                name,
                node: view.me.to_string(),
                node_name: view.name_of(view.me),
                time_ms: time.0,
                missing_for: vec![],
            });
        }
    }
    Ok(copies)
}

/// Whether the directory of a volume was meant for the previous data of a restore that was interrupted. A revert to it
/// would start services on empty data.
fn is_unfinished_restore(directory: &str) -> bool {
    Path::new(&format!("{directory}{RESTORE_STAGING_SUFFIX}")).exists()
        && fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

/// The entries of the directory that has a path.
fn paths_beside(path: &str) -> io::Result<Vec<String>> {
    let entries = match Path::new(path).parent().map(fs::read_dir) {
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(vec![]),
        None => return Ok(vec![]),
        Some(entries) => entries?,
    };
    entries.map(|entry| Ok(entry?.path().to_string_lossy().into_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_volume_beside_a_download_is_no_copy() {
        let volume = std::env::temp_dir().join(format!("fizz-aside-{}", std::process::id()));
        let data = volume.join("_data");
        let is_unfinished = || is_unfinished_restore(data.to_str().unwrap());
        fs::create_dir_all(&data).unwrap();
        assert!(!is_unfinished());
        fs::create_dir(volume.join(format!("_data{RESTORE_STAGING_SUFFIX}"))).unwrap();
        assert!(is_unfinished());
        fs::write(data.join("rows"), "1").unwrap();
        assert!(!is_unfinished());
        fs::remove_dir_all(volume).unwrap();
    }
}
