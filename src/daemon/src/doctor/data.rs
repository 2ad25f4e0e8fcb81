//! Collects the facts about the data of services, which `fizz doctor` evaluates.

use fizz_cluster::state::DATA_RECORDS;
use fizz_doctor::{DataFacts, LostData};
use fizz_node::{NodeView, describe_loss};

pub(super) fn facts(view: &NodeView) -> DataFacts {
    let state = &view.state;
    let lost = state.all_data().filter_map(|(key, record)| {
        Some(LostData {
            loss: describe_loss(state, key, record, state.data_loss(key)?),
            ways_out: view.ways_out_of_loss(key, record),
            is_deployed: view.projects.contains_key(&record.project),
        })
    });
    DataFacts {
        used: state
            .all_data()
            .filter(|(key, record)| record.is_needed() && state.is_current_data(key))
            .count(),
        lost: lost.collect(),
        unsupported: state.supports(DATA_RECORDS).err().map(|error| error.to_string()),
    }
}
