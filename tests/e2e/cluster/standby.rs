//! Standby copies of a SQLite database under writes.

use super::volume_moves::Shop;

#[test]
fn a_service_continues_with_a_standby_copy_and_its_dead_node_keeps_its_data_aside() {
    let shop = Shop::start(3, "{x-fizz: {standby: {every: 5s}}}", "", "");
    let nodes = &shop.nodes;
    let copy_on = |owner: &str| {
        let volumes = nodes.run_json(owner, &["volume", "ls"]);
        let volume = volumes
            .as_array()?
            .iter()
            .find(|v| v["name"] == "shop_data" && v["node_name"] == owner)?;
        let (node, time) = volume["standby"]["copies_ms"].as_object()?.iter().next()?;
        Some((node.clone(), time.as_u64()?))
    };
    // The third copy reuses the files of the first. It begins after the first has ended.
    let mut copies = std::collections::BTreeSet::new();
    let mut rows_before_last_copy = 0;
    nodes.wait_until("there were three copies", || {
        if copies.is_empty() {
            rows_before_last_copy = shop.committed_rows().len();
        }
        copies.extend(copy_on("a"));
        copies.len() == 3
    });
    let (holder, _) = copies.pop_last().unwrap();

    nodes.lab("kill", &["a"]);
    let rows_on_a = shop.committed_rows().len();
    shop.expect_writes_on(&holder);
    let first_row = shop.committed_rows()[rows_on_a];
    assert!(
        rows_before_last_copy < first_row as usize,
        "{first_row} after {rows_before_last_copy}"
    );
    let warning = nodes.run_for_stderr(&holder, &["-p", "shop", "ps"]);
    assert!(warning.contains("was started with a standby copy of its data from 2"), "{warning}");
    assert!(warning.contains("Z; later writes are lost"), "{warning}");
    assert!(nodes.run(&holder, &["volume", "ls"]).contains("restored from a copy dated 2"));
    nodes.wait_until("the third node has a copy", || {
        copy_on(&holder).is_some_and(|(node, _)| node != "a")
    });

    nodes.lab("start", &["a"]);
    nodes.wait_until("a has set its data aside", || {
        assert!(nodes.running_containers("a", "db").is_empty());
        shop.volumes_on("a") == ["shop_data.before"]
    });
    shop.expect_writes_on(&holder);
}
