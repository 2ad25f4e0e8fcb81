//! An engine continues the requests of a daemon that was killed, while the next daemon repeats them. So a creation must
//! succeed if the same one is in progress.

use fizz_model::spec::{NetworkSpec, VolumeSpec};
use fizz_runtime::labels;
use futures_util::future::join_all;
use tokio::time::{Duration, sleep};

use crate::harness::Fixture;

/// Makes a call several times, a few milliseconds apart, so that the repetitions meet each stage of the first call.
async fn overlapping<T>(call: impl AsyncFn() -> T) -> Vec<T> {
    let delayed = async |step| {
        sleep(Duration::from_millis(5) * step).await;
        call().await
    };
    join_all((0..8).map(delayed)).await
}

#[tokio::test]
async fn overlapping_calls_create_one_network() {
    let fixture = Fixture::new();
    let spec = NetworkSpec { name: format!("{}_net", fixture.project), ..NetworkSpec::default() };
    let project_labels = fixture.project_labels();
    let results = overlapping(|| fixture.runtime.ensure_network(&spec, &project_labels)).await;
    let listed = fixture.runtime.networks(labels::PROJECT, &fixture.project).await.unwrap();
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(listed, [spec.name.as_str()]);
    fixture.runtime.remove_network(&spec.name).await.unwrap();
}

#[tokio::test]
async fn overlapping_calls_create_one_volume() {
    let fixture = Fixture::new();
    let spec = VolumeSpec { name: format!("{}_data", fixture.project), ..VolumeSpec::default() };
    let project_labels = fixture.project_labels();
    let results = overlapping(|| fixture.runtime.ensure_volume(&spec, &project_labels)).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    let listed = fixture.runtime.volumes(Some((labels::PROJECT, &fixture.project))).await.unwrap();
    assert_eq!(listed.len(), 1);
    fixture.runtime.remove_volume(&spec.name).await.unwrap();
}

#[tokio::test]
async fn overlapping_calls_create_one_container() {
    let fixture = Fixture::new();
    let request = fixture.request("web");
    let results = overlapping(|| fixture.runtime.create(&request)).await;
    let id = fixture.runtime.create(&request).await.unwrap();
    assert!(results.iter().all(|result| result.as_ref().ok() == Some(&id)), "{results:?}");
}
