//! What every container runtime must do for Fizz: each method of the trait, and the effect of each field of a container's
//! spec, inside the container or in the engine's API.

mod concurrent_creation;
mod files;
mod images;
mod lifecycle;
mod limits;
mod logs;
mod mounts;
mod namespace;
mod native_grpc;
mod networks;
mod outage;
mod ports;
mod process;
mod registries;
mod security;
mod sessions;
mod volumes;

use fizz_runtime::{CreateContainer, RuntimeError, RuntimeId};

use crate::harness::Fixture;

/// Expects that Podman or containerd refuses a field that it does not support. The error must name the field and the engine.
async fn expect_unsupported(
    fixture: &Fixture,
    field: &str,
    change: impl FnOnce(&mut CreateContainer),
) {
    let result = fixture.runtime.create(&fixture.request_with(change)).await;
    let Err(RuntimeError::Unsupported(reason)) = result else { panic!("{field}: {result:?}") };
    let engine = if fixture.is_podman() { "Podman" } else { "containerd" };
    assert!(reason.contains(field) && reason.contains(engine), "{reason}");
}

/// Expects that an engine supports a feature if it has at least this version of Docker's API. An older engine must refuse it,
/// and the error must name the feature and the engine's version.
async fn expect_supported_since(
    fixture: &Fixture,
    feature: &str,
    minimum: (u32, u32),
    result: Result<RuntimeId, RuntimeError>,
) {
    if fixture.is_containerd() {
        // containerd has no versions of this API: it supports the feature or refuses it by name.
        return match result {
            Ok(_) => {}
            Err(RuntimeError::Unsupported(reason)) => {
                assert!(reason.contains(feature) && reason.contains("containerd"), "{reason}");
            }
            Err(error) => panic!("{feature}: {error}"),
        };
    }
    let info = fixture.runtime.info().await.unwrap();
    let (major, minor) = info.api_version.split_once('.').unwrap();
    let version = (major.parse::<u32>().unwrap(), minor.parse::<u32>().unwrap());
    // Podman accepts the fields of its API version, but ignores some.
    let is_supported = version >= minimum && !fixture.is_podman();
    match result {
        Ok(_) => assert!(is_supported, "{feature} was ignored by API {version:?}"),
        Err(RuntimeError::Unsupported(reason)) => {
            assert!(!is_supported, "{reason}");
            assert!(reason.contains(feature) && reason.contains(&info.version), "{reason}");
        }
        Err(error) => panic!("{feature}: {error}"),
    }
}
