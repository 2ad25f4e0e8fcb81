//! What else is in the engine: the networks that containers of the mesh can join, and the containers on them.

use std::collections::{BTreeMap, BTreeSet};

use bollard::{
    models::{ContainerSummary, Network},
    query_parameters::EventsOptions,
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{Docker, connect::QUERY_TIMEOUT, errors::error_context, listing::list_containers};
use crate::RuntimeError;

/// The networks that every Docker has. They stand for a `network_mode`, and have no names of containers.
const PREDEFINED_NETWORKS: [&str; 3] = ["bridge", "host", "none"];

/// A running container, whoever has created it.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Neighbour {
    /// Its name.
    pub name: String,
    /// The name of its image.
    pub image: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The names of its networks.
    pub networks: BTreeSet<String>,
}

impl Docker {
    /// The names of the networks that users have created on this machine. Those of Swarm are left out, as the mesh
    /// replaces them.
    #[doc(hidden)]
    pub async fn local_networks(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let engine = self.connection.engine().await?;
        let listed = engine.with_timeout(QUERY_TIMEOUT, engine.client.list_networks(None)).await;
        let listed = listed.map_err(|error| {
            engine.error(error, error_context("list", "networks of", "the node"))
        })?;
        Ok(listed.into_iter().filter(is_local).filter_map(|network| network.name).collect())
    }

    /// Yields whenever a network is created or removed. It ends if the engine does not answer.
    #[must_use]
    #[doc(hidden)]
    pub fn network_changes(&self) -> BoxStream<'static, ()> {
        let connection = self.connection.clone();
        let subscribed = async move {
            let engine = connection.engine().await.ok()?;
            let filters = [
                ("type".to_owned(), vec!["network".to_owned()]),
                ("event".to_owned(), vec!["create".to_owned(), "destroy".to_owned()]),
            ];
            let options =
                EventsOptions { filters: Some(filters.into()), ..EventsOptions::default() };
            Some(engine.client.events(Some(options)))
        };
        let events = stream::once(subscribed).filter_map(std::future::ready).flatten();
        events.take_while(|event| std::future::ready(event.is_ok())).map(drop).boxed()
    }

    /// All running containers.
    #[doc(hidden)]
    pub async fn neighbours(&self) -> Result<Vec<Neighbour>, RuntimeError> {
        let engine = self.connection.engine().await?;
        let listed = list_containers(&engine, Some(("status", "running"))).await;
        let listed = listed.map_err(|error| {
            engine.error(error, error_context("list", "containers of", "the node"))
        })?;
        Ok(listed.into_iter().map(neighbour).collect())
    }
}

fn is_local(network: &Network) -> bool {
    let name = network.name.as_deref().unwrap_or_default();
    !PREDEFINED_NETWORKS.contains(&name)
        && network.scope.as_deref() != Some("swarm")
        && network.config_only != Some(true)
}

fn neighbour(listed: ContainerSummary) -> Neighbour {
    let name = listed.names.iter().flatten().next().map(|name| name.trim_start_matches('/'));
    let networks = listed.network_settings.and_then(|settings| settings.networks);
    Neighbour {
        name: name.unwrap_or_default().to_owned(),
        image: listed.image.unwrap_or_default(),
        labels: listed.labels.unwrap_or_default().into_iter().collect(),
        networks: networks.unwrap_or_default().into_keys().collect(),
    }
}
