//! The engine's volumes. An existing volume is never changed, because it holds data.

use std::collections::BTreeMap;

use bollard::{
    models::{Volume, VolumeCreateRequest, VolumeScopeEnum},
    query_parameters::{ListVolumesOptions, RemoveVolumeOptions},
};
use fizz_model::spec::VolumeSpec;

use super::{
    connect::{CHANGE_TIMEOUT, Engine, QUERY_TIMEOUT},
    errors::error_context,
    flavour::Flavour,
    timestamps::parse_wall_time,
};
use crate::{
    RuntimeError, VolumeInfo,
    options::{differing_options, mount_options},
};

pub(super) async fn ensure(
    engine: &Engine,
    spec: &VolumeSpec,
    labels: &BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    let driver = spec.driver.as_deref().unwrap_or("local");
    let desired = match engine.flavour {
        Flavour::Podman if driver == "local" => mount_options(&spec.driver_options),
        Flavour::Docker | Flavour::Podman => spec.driver_options.clone(),
    };
    let existing = match find(engine, &spec.name).await? {
        Some(_) if spec.external => return Ok(()),
        Some(existing) => existing,
        None if spec.external => {
            return Err(RuntimeError::NotFound {
                kind: "external volume",
                name: spec.name.clone(),
            });
        }
        None => {
            let all_labels = spec.labels.iter().chain(labels);
            let request = VolumeCreateRequest {
                name: Some(spec.name.clone()),
                driver: Some(driver.to_owned()),
                driver_opts: Some(desired.clone().into_iter().collect()),
                labels: Some(
                    all_labels.map(|(name, value)| (name.clone(), value.clone())).collect(),
                ),
                ..VolumeCreateRequest::default()
            };
            let created =
                engine.with_timeout(CHANGE_TIMEOUT, engine.client.create_volume(request)).await;
            let Err(error) = created else { return Ok(()) };
            let error = engine.error(error, error_context("create", "volume", &spec.name));
            // The engine may have completed an earlier request in the meantime.
            find(engine, &spec.name).await?.ok_or(error)?
        }
    };
    let options: BTreeMap<String, String> = existing.options.into_iter().collect();
    if existing.driver == driver && options == desired {
        return Ok(());
    }
    let difference = if existing.driver == driver {
        format!("different `driver_opts` ({})", differing_options(&options, &desired))
    } else {
        format!("driver {}, not {driver}", existing.driver)
    };
    Err(RuntimeError::Conflict(format!(
        "volume {} already exists with {difference}; it contains data, so remove it manually (`fizz volume rm {}`) or \
         rename this volume",
        spec.name, spec.name
    )))
}

async fn find(engine: &Engine, name: &str) -> Result<Option<Volume>, RuntimeError> {
    match engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_volume(name)).await {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(engine.error(error, error_context("inspect", "volume", name))),
    }
}

pub(super) async fn remove(engine: &Engine, name: &str) -> Result<(), RuntimeError> {
    let options = RemoveVolumeOptions::default();
    match engine
        .with_timeout(CHANGE_TIMEOUT, engine.client.remove_volume(name, Some(options)))
        .await
    {
        Ok(()) => Ok(()),
        Err(error) if error.is_missing() => Ok(()),
        Err(error) => Err(engine.error(error, error_context("remove", "volume", name))),
    }
}

pub(super) async fn list(
    engine: &Engine,
    label: Option<(String, String)>,
) -> Result<Vec<VolumeInfo>, RuntimeError> {
    let filter = label.map(|(name, value)| ("label".to_owned(), vec![format!("{name}={value}")]));
    let options = ListVolumesOptions { filters: filter.map(|filter| [filter].into()) };
    let listed =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.list_volumes(Some(options))).await;
    let listed = listed
        .map_err(|error| engine.error(error, error_context("list", "volumes of", "the node")))?;
    let mut volumes: Vec<VolumeInfo> =
        listed.volumes.unwrap_or_default().into_iter().map(info).collect();
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(volumes)
}

fn info(volume: Volume) -> VolumeInfo {
    VolumeInfo {
        name: volume.name,
        driver: volume.driver,
        is_global: volume.scope == Some(VolumeScopeEnum::GLOBAL),
        mountpoint: volume.mountpoint,
        labels: volume.labels.into_iter().collect(),
        options: volume.options.into_iter().collect(),
        created: volume.created_at.as_deref().and_then(parse_wall_time),
    }
}
