//! Data that changes its node: each member knows the old node or the new one at all times.

use std::sync::Arc;

use fizz_model::{NodeId, WallTime};

use super::{IS_BROADCAST, cluster::TestCluster};
use crate::state::{Change, DataCondition, DataKey, DataKind, DataRecord};

fn change(node: u128, condition: Option<DataCondition>) -> Change {
    let new = DataRecord::new("shop".parse().unwrap(), DataKind::Volume, WallTime(1));
    let record =
        condition.map(|condition| Arc::new(DataRecord { is_used: true, condition, ..new }));
    Change::Data(DataKey { name: "shop_data".to_owned(), node: NodeId(node) }, record)
}

fn nodes_with_data(cluster: &TestCluster) -> Vec<u128> {
    let state = cluster.state(1);
    state.all_data().filter(|(_, record)| record.is_needed()).map(|(key, _)| key.node.0).collect()
}

#[test]
fn data_is_given_up_only_after_the_record_that_replaces_it() {
    for given_up in [None, Some(DataCondition::Released)] {
        let mut cluster = TestCluster::new(2);
        cluster.write_change(0, change(1, Some(DataCondition::Present)));
        cluster.run_for(50);
        cluster.lose_packets(IS_BROADCAST);
        cluster.write_change(0, change(2, Some(DataCondition::Present)));
        cluster.run_for(50);
        cluster.lose_packets(|_| false);
        cluster.write_change(0, change(1, given_up));
        for _ in 0..4_000 {
            assert!(!nodes_with_data(&cluster).is_empty());
            cluster.run_for(1);
        }
        assert_eq!(nodes_with_data(&cluster), [2]);
        // Without a gap, nothing waits for an exchange.
        cluster.write_change(0, change(2, given_up));
        cluster.run_for(5);
        assert!(nodes_with_data(&cluster).is_empty());
    }
}
