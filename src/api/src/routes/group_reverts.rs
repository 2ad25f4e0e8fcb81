//! The earlier copies and the reverts of a group's volume, which consist of those of its members.
//! [`super::volume_reverts`] has the routes.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataCondition, DataKey};
use fizz_node::{GroupVolume, NodeView, Request, VolumeRequest};
use fizz_wire as wire;

use super::earlier_copies::list_copies;
use crate::{
    app::App,
    members::fan_out::Scope,
    problem::{ApiError, ApiResult},
};

/// The copies that the members have of one moment.
#[derive(Default)]
struct Moment {
    time_ms: u64,
    copies: BTreeSet<DataKey>,
}

/// The copies of the whole group, the oldest first, and a warning for each node that may have others.
pub(super) async fn copies(
    app: &App,
    view: &NodeView,
    volume: &GroupVolume<'_>,
) -> ApiResult<(Vec<wire::EarlierCopy>, Vec<String>)> {
    let (moments, warnings) = moments(app, view, volume).await?;
    let intact = volume.intact_data();
    let copies = moments.into_iter().map(|(suffix, Moment { time_ms, copies })| {
        let nodes: BTreeSet<String> = copies.iter().map(|copy| view.name_of(copy.node)).collect();
        let missing = intact.iter().filter(|key| !copies.contains(key));
        wire::EarlierCopy {
            name: format!("{}{suffix}", volume.name()),
            node: view.me.to_string(),
            node_name: Vec::from_iter(nodes).join(", "),
            time_ms,
            missing_for: missing.map(|key| key.name.clone()).collect(),
        }
    });
    Ok((copies.collect(), warnings))
}

/// The members' copies by their suffix, which sorts by time. A copy that a move has left on another node does not count.
async fn moments(
    app: &App,
    view: &NodeView,
    volume: &GroupVolume<'_>,
) -> ApiResult<(BTreeMap<String, Moment>, Vec<String>)> {
    let mut moments: BTreeMap<String, Moment> = BTreeMap::new();
    let mut warnings = BTreeSet::new();
    for name in volume.members() {
        let (copies, member_warnings) = list_copies(app, Scope::Cluster, &name).await?;
        warnings.extend(member_warnings);
        for copy in copies {
            let records = view.state.data_named(&name);
            let mut homes = records
                .filter(|(_, it)| it.condition != DataCondition::Released)
                .map(|(key, _)| key);
            let home = homes
                .find(|key| view.state.is_current_data(key) && key.node.to_string() == copy.node);
            if let (Some(home), Some(suffix)) = (home, copy.name.strip_prefix(&name)) {
                let moment = moments.entry(suffix.to_owned()).or_default();
                moment.time_ms = copy.time_ms;
                moment.copies.insert(home.clone());
            }
        }
    }
    Ok((moments, warnings.into_iter().collect()))
}

/// Starts to replace the data of all members with their copies of this name.
pub(super) async fn start(
    app: &App,
    view: &NodeView,
    volume: &GroupVolume<'_>,
    copy: &str,
) -> ApiResult<()> {
    let name = volume.name();
    let not_found = || ApiError::NotFound { kind: "earlier copy", name: copy.to_owned() };
    let suffix = copy.strip_prefix(&name).ok_or_else(not_found)?;
    let mut copies = BTreeSet::new();
    for volume in [*volume].into_iter().chain(volume.siblings()) {
        copies.extend(copies_with_suffix(app, view, &volume, suffix).await?);
    }
    if !copies.iter().any(|key| volume.contains(&key.name)) {
        return Err(not_found());
    }
    // Derived data returns only as a whole, and only with all the data that it describes. Otherwise it starts empty.
    let is_complete = |volume: &GroupVolume<'_>, copies: &BTreeSet<DataKey>| {
        volume.used_data().into_iter().all(|key| copies.contains(key))
    };
    for derived in volume.derived() {
        let derived_copies = copies_with_suffix(app, view, &derived, suffix).await?;
        if is_complete(volume, &copies) && is_complete(&derived, &derived_copies) {
            copies.extend(derived_copies);
        }
    }
    let request = VolumeRequest::RevertGroup {
        volume: name,
        suffix: suffix.to_owned(),
        copies: Some(copies),
    };
    app.send_change(Request::Volume(Box::new(request))).await.map(drop)
}

/// The members' copies with this suffix. It fails if a node does not answer, as that node's member would be emptied
/// although it may have the copy.
async fn copies_with_suffix(
    app: &App,
    view: &NodeView,
    volume: &GroupVolume<'_>,
    suffix: &str,
) -> ApiResult<BTreeSet<DataKey>> {
    let (mut moments, warnings) = moments(app, view, volume).await?;
    if !warnings.is_empty() {
        let name = volume.name();
        let causes = warnings.join("; ");
        return Err(ApiError::Conflict(format!("can't list the copies of `{name}`: {causes}")));
    }
    Ok(moments.remove(suffix).unwrap_or_default().copies)
}

/// Combines the last reverts of the members and of the derived volumes into that of the group.
pub(super) fn combine(mut reverts: Vec<wire::VolumeRevert>) -> Option<wire::VolumeRevert> {
    let requested_ms = reverts.iter().map(|revert| revert.requested_ms).max()?;
    reverts.retain(|revert| revert.requested_ms == requested_ms);
    let worst = reverts.iter().max_by_key(|revert| match revert.state {
        wire::RevertState::Done => 0,
        wire::RevertState::Pending | wire::RevertState::Other(_) => 1,
        wire::RevertState::Failing => 2,
        wire::RevertState::Abandoned => 3,
    })?;
    let nodes: BTreeSet<&str> = reverts.iter().map(|revert| revert.node_name.as_str()).collect();
    Some(wire::VolumeRevert {
        node_name: Vec::from_iter(nodes).join(", "),
        volumes: reverts.iter().flat_map(|revert| revert.volumes.clone()).collect(),
        kept_as: reverts.iter().flat_map(|revert| revert.kept_as.clone()).collect(),
        ..worst.clone()
    })
}

/// The warning for a revert of one member's volume, if other members have data.
pub(super) fn single_member_warning(view: &NodeView, name: &str) -> Option<String> {
    let volume = view.group_volume_of(name)?;
    volume.intact_data().iter().any(|key| key.name != name).then(|| {
        format!(
            "the other members of its group keep their data, which may undo this revert; `fizz volume revert {}` \
             reverts all of them",
            volume.name()
        )
    })
}
