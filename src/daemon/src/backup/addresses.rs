//! Floating addresses in backups.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{Change, ClusterState, FloatingRecord};
use fizz_model::{ServiceKey, WallTime};
use fizz_wire::SavedAddress;

use super::input::parse;

const SECTION: &str = "addresses";

pub(super) fn collect(state: &ClusterState) -> BTreeMap<String, SavedAddress> {
    state
        .floating_addresses()
        .iter()
        .map(|(address, it)| (address.to_string(), saved_address(it)))
        .collect()
}

fn saved_address(record: &FloatingRecord) -> SavedAddress {
    SavedAddress {
        created_ms: record.created.0,
        nodes: record.nodes.iter().map(ToString::to_string).collect(),
        on_move: record.on_move.as_ref().map(ToString::to_string),
        routed: record.is_routed,
    }
}

pub(super) fn restore(address: &str, saved: &SavedAddress) -> Result<Change, String> {
    let record = FloatingRecord {
        created: WallTime(saved.created_ms),
        nodes: saved.nodes.iter().map(|name| parse(SECTION, name)).collect::<Result<_, _>>()?,
        on_move: saved.on_move.as_deref().map(parse_job).transpose()?,
        is_routed: saved.routed,
        requested_move: None,
    };
    Ok(Change::Floating(parse(SECTION, address)?, Some(Arc::new(record))))
}

/// Parses `PROJECT/SERVICE`.
fn parse_job(text: &str) -> Result<ServiceKey, String> {
    let (project, service) = text.split_once('/').unwrap_or((text, ""));
    Ok(ServiceKey { project: parse(SECTION, project)?, service: parse(SECTION, service)? })
}
