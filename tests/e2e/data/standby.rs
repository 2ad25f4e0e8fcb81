//! Standby copies of a SQLite database under writes.

use std::process::Command;

use super::volume_moves::Shop;
use crate::monitoring::status;

mod smoke {
    use super::*;

    #[test]
    fn stops_and_drains_lose_no_row_although_the_regular_copies_are_old() {
        let shop = Shop::start(3, "{x-fizz: {standby: {every: 1h}}}", "", "");
        let nodes = &shop.nodes;
        let holder_of = |owner: &str| {
            let mut holder = None;
            nodes.wait_until("a copy is ready", || {
                holder = ready_copy(&shop, owner).map(|(node, _)| node);
                holder.is_some()
            });
            holder.unwrap()
        };
        let first = holder_of("a");
        let output = nodes.run_for_stderr("a", &["drain", "a"]);
        assert!(output.contains(&format!("Moved shop_data to {first}.")), "{output}");
        shop.expect_writes_on(&first);
        nodes.run("a", &["uncordon", "a"]);

        let second = holder_of(&first);
        shop.expect_writes_on(&first);
        nodes.run(&second, &["-p", "shop", "stop"]);
        nodes.lab("kill", &[&first]);
        nodes.run(&second, &["-p", "shop", "start"]);
        shop.expect_writes_on(&second);
        shop.expect_no_lost_row();
        assert_eq!(lost_writes(&shop, &second), None);
        assert!(!nodes.run(&second, &["volume", "ls"]).contains("writes are lost"));
    }
}

#[test]
fn a_reboot_loses_no_row_although_the_copy_is_old() {
    let shop = Shop::start(3, "{x-fizz: {standby: {every: 1h}}}", "", "");
    let nodes = &shop.nodes;
    nodes.wait_until("a copy is ready", || ready_copy(&shop, "a").is_some());
    shop.expect_writes_on("a");

    // systemd stops the daemon before the machine goes down.
    let daemon = nodes.lab_status("a")["daemon"].to_string();
    assert!(Command::new("kill").args(["-TERM", &daemon]).status().unwrap().success());
    nodes.wait_until("the daemon has stopped", || nodes.lab_status("a")["daemon"].is_null());
    nodes.lab("kill", &["a"]);
    nodes.wait_until("the service waits for its node", || {
        status(nodes, "b").1.contains("so it takes over only if you")
    });

    nodes.lab("start", &["a"]);
    shop.expect_writes_on("a");
    shop.expect_no_lost_row();
    nodes.wait_until("a new copy is ready", || ready_copy(&shop, "a").is_some());
}

mod deep {
    use super::*;

    #[test]
    fn a_service_continues_with_a_standby_copy_and_its_dead_node_keeps_its_data_aside() {
        let shop = Shop::start(3, "{x-fizz: {standby: {every: 5s}}}", "", "");
        let nodes = &shop.nodes;
        let copy_on = |owner: &str| ready_copy(&shop, owner);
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
        assert!(
            warning.contains("was started with a standby copy of its data from 2"),
            "{warning}"
        );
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

        // The notice names the copy with the lost rows, and a revert brings them back.
        nodes.wait_until("a is known to be back", || {
            lost_writes(&shop, "a").is_some_and(|notice| notice.ends_with(" on a"))
        });
        let notice = lost_writes(&shop, "a").unwrap();
        let kept = notice.split(' ').find(|word| word.starts_with("shop_data.before-")).unwrap();
        assert!(notice.ends_with(&format!("they are in {kept} on a")), "{notice}");
        let last_row_on_a = shop.committed_rows()[rows_on_a - 1];
        nodes.run(&holder, &["-p", "shop", "stop"]);
        let rows = shop.committed_rows().len();
        nodes.run(&holder, &["volume", "revert", "--yes", "shop_data", kept]);
        nodes.run(&holder, &["-p", "shop", "start"]);
        shop.expect_writes_on("a");
        assert!((1..=2).contains(&(shop.committed_rows()[rows] - last_row_on_a)));
        nodes.run("a", &["alert", "ack", "volume:shop_data"]);
        assert_eq!(lost_writes(&shop, "a"), None);
    }
}

/// The node and the time of a copy that is ready to take over from an owner.
pub(crate) fn ready_copy(shop: &Shop, owner: &str) -> Option<(String, u64)> {
    let volumes = shop.nodes.run_json(owner, &["volume", "ls"]);
    let mut volumes = volumes.as_array()?.iter();
    let volume = volumes.find(|it| it["name"] == "shop_data" && it["node_name"] == owner)?;
    let (node, time) = volume["standby"]["copies_ms"].as_object()?.iter().next()?;
    Some((node.clone(), time.as_u64()?))
}

/// The cause of the notice about lost writes, if there is one.
fn lost_writes(shop: &Shop, node: &str) -> Option<String> {
    let alerts = shop.nodes.run_json(node, &["alert", "ls"]);
    let notice = alerts["alerts"].as_array()?.iter().find(|it| it["kind"] == "writes_lost")?;
    Some(notice["cause"].as_str()?.to_owned())
}
