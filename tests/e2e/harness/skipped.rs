//! Tests that can't run on containerd, with the reasons. A run on containerd prints and skips them. Other tests check that
//! Fizz refuses there, by its name, what these tests need.

/// containerd leaves networks to others. Fizz does not use the usual plugins (CNI): it makes networks itself, and starts
/// containers in them by `CreateContainer::network_namespace`.
const NO_NETWORKS: &str =
    "containerd makes no networks and no ports: Fizz starts containers in its own";

const NO_BUILDER: &str = "containerd builds no images";

/// Prefixes of test names, and the reason for each.
pub(super) const SKIPPED_ON_CONTAINERD: &[(&str, &str)] = &[
    ("runtime::networks::", NO_NETWORKS),
    ("runtime::ports::", NO_NETWORKS),
    ("runtime::concurrent_creation::overlapping_calls_create_one_network", NO_NETWORKS),
    (
        "runtime::concurrent_creation::overlapping_calls_create_one_container",
        "the daemon makes the steps of a creation itself, so they end when it is killed",
    ),
    ("runtime::images::an_image_is_built", NO_BUILDER),
    ("runtime::images::a_build_", NO_BUILDER),
    ("runtime::images::an_image_is_pushed", NO_BUILDER),
];
