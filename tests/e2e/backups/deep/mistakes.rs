//! Backups of PostgreSQL as the guide prints them, and what is left of them after people's mistakes.

use std::{fs, process::Command};

use serde_json::Value;

use crate::{
    backups::volumes::{IDLE, Shop, stdout_of},
    cluster::nodes::Nodes,
    harness::EngineKind,
};

/// Imports the machine's PostgreSQL as `postgres:17`. As in the official image, its user is root, the server runs as
/// `postgres`, and an empty data directory is initialised.
const BUILD_IMAGE: &str = r#"set -e
mkdir -p image/bin image/etc image/var/run/postgresql image/var/lib/postgresql/data image/tmp && cd image
bin=$(echo /usr/lib/postgresql/*/bin)
programs="$bin/postgres $bin/initdb $bin/psql $bin/pg_dump $bin/pg_dumpall $(echo $bin/../lib/plpgsql.so $bin/../lib/dict_snowball.so)"
cp -L --parents $programs $(ldd $programs | grep -o '/[^ ]* (' | tr -d '(' | sort -u) .
cp -r --parents /usr/share/postgresql /usr/share/zoneinfo .
cp "$(command -v busybox)" bin && for name in sh su chown id; do ln -s busybox bin/$name; done
printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n' > etc/passwd
printf 'root:x:0:\npostgres:x:999:\n' > etc/group
chmod 1777 tmp
cat > start <<END
chown postgres /var/run/postgresql \$PGDATA
exec su postgres -c '[ -e \$PGDATA/PG_VERSION ] || $bin/initdb -N; exec $bin/postgres'
END
tar c . | docker import -c "ENV PATH=$bin:/bin PGDATA=/var/lib/postgresql/data" -c 'CMD ["sh", "/start"]' - postgres:17
"#;

/// Deploys the example of the guide that has this text, with its repository in the shop's directory.
fn deploy_example(text: &str) -> Shop {
    let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &[]);
    shop.nodes.shell("a", &format!("cd {}; {BUILD_IMAGE}", shop.path("")));
    let guide = include_str!("../../../../docs/guide/volume-backups.md");
    let mut examples = guide.split("```yaml\n").skip(1).filter_map(|it| it.split("```").next());
    let example = examples.find(|example| example.contains(text)).unwrap();
    let repository = example.lines().find_map(|line| line.trim().strip_prefix("to: ")).unwrap();
    let file = shop.path("compose.yaml");
    fs::write(&file, example.replace(repository, &shop.path("repo"))).unwrap();
    fs::copy(shop.path("password"), shop.path("backup-password.txt")).unwrap();
    shop.nodes.run("a", &["-p", "shop", "-f", &file, "up", "--wait"]);
    sql(&shop, "CREATE TABLE orders AS SELECT generate_series(1, 100) AS id");
    shop
}

/// Runs a statement once the database accepts connections.
fn sql(shop: &Shop, statement: &str) -> String {
    let psql =
        |statement| ["-p", "shop", "exec", "-T", "db", "psql", "-U", "postgres", "-tAc", statement];
    shop.nodes.wait_until("PostgreSQL accepts connections", || {
        shop.nodes.fizz("a", &psql("SELECT 1")).output().unwrap().status.success()
    });
    shop.nodes.run("a", &psql(statement))
}

#[test]
fn the_guides_dump_is_backed_up_and_loaded_again() {
    let shop = deploy_example("pg_dumpall");
    let nodes = &shop.nodes;
    let backup = nodes.run_json("a", &["volume", "backup", "shop_dumps"]);
    assert!(backup["paused_ms"].is_null() && backup["mark"].is_null(), "{backup}");
    assert_eq!(shop.snapshots("a", "shop_dumps")[0]["bytes"], backup["bytes"]);
    sql(&shop, "DROP TABLE orders");
    shop.sh("a", ": > /dumps/all.sql");
    nodes.run("a", &["-p", "shop", "stop", "db"]);
    nodes.run("a", &["volume", "restore", "shop_dumps"]);
    nodes.run("a", &["-p", "shop", "start", "db"]);
    sql(&shop, "SELECT 1");
    shop.sh("a", "psql -U postgres -f /dumps/all.sql");
    assert_eq!(sql(&shop, "SELECT count(*) FROM orders"), "100");
}

#[test]
fn the_good_backup_outlives_safety_backups_of_damaged_and_of_lost_data() {
    let shop = deploy_example("keep: {daily: 7, weekly: 4}");
    let (nodes, backup) = (&shop.nodes, ["volume", "backup", "shop_data"]);
    let good = nodes.run("a", &[&backup[..], &["--name", "good"]].concat());
    let error = nodes.expect_error("a", &[&backup[..], &["--name", "good"]].concat());
    assert!(error.contains(&format!("snapshot {good} already has the name")), "{error}");
    sql(&shop, "DELETE FROM orders WHERE 10 < id");
    let damaged = nodes.run("a", &backup);
    let last_backup =
        || nodes.run_json("a", &["volume", "ls"])[0]["data"]["last_backup_ms"].as_u64();
    let time = last_backup().unwrap();

    nodes.run("a", &["-p", "shop", "stop", "db"]);
    let path = nodes.shell("a", "docker volume inspect -f '{{.Mountpoint}}' shop_data");
    nodes.shell("a", &format!("find {path} -mindepth 1 -delete"));
    nodes.wait_until("the volume is lost", || nodes.run("a", &["volume", "ls"]).contains("lost"));
    let messages = nodes.run_for_stderr("a", &[&backup[..], &["--verify"]].concat());
    assert!(messages.contains("does not count as a backup"), "{messages}");
    assert!(!messages.contains("is verified"), "{messages}");
    assert_eq!(last_backup(), Some(time));
    // Release 0.3 did not mark such a snapshot.
    let unmarked = format!(
        "restic backup --no-cache -r {} -p {} --host a --tag fizz.volume=shop_data {path}",
        shop.path("repo"),
        shop.path("password")
    );
    nodes.shell("a", &unmarked);
    let listed = nodes.run("a", &["volume", "backups", "shop_data"]);
    let rows: Vec<&str> = listed.lines().collect();
    assert!(rows.len() == 5 && rows[0].contains("SIZE"), "{listed}");
    assert!(rows[1].contains("MB") && rows[1].ends_with("good"), "{listed}");
    assert!(
        rows[3..].iter().all(|row| row.contains(" 0B ") && row.contains("empty data")),
        "{listed}"
    );

    let messages = nodes.run_for_stderr("a", &["volume", "restore", "--all"]);
    assert!(messages.contains(&format!("from snapshot {damaged}")), "{messages}");
    assert!(messages.contains("skipped the newer snapshot"), "{messages}");
    nodes.run("a", &["volume", "restore", "shop_data", "good"]);
    nodes.run("a", &["-p", "shop", "start", "db"]);
    assert_eq!(sql(&shop, "SELECT count(*) FROM orders"), "100");

    nodes.run("a", &["volume", "rm-backup", "--yes", "shop_data", &damaged]);
    assert_eq!(last_backup(), shop.snapshots("a", "shop_data")[0]["created_ms"].as_u64());
    nodes.run("a", &["volume", "rm-backup", "--yes", "shop_data", "good"]);
    assert_eq!(last_backup(), None);
    nodes.run("a", &["-p", "shop", "stop", "db"]);
    let error = nodes.expect_error("a", &["volume", "restore", "shop_data"]);
    assert!(error.contains("all snapshots of `shop_data` were made of empty or lost"), "{error}");
    assert_eq!(removals(&shop).len(), 2);
}

#[test]
fn only_old_backups_expire_and_each_removal_is_reported() {
    let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
    let service = format!("{IDLE}    volumes: [data:/data]");
    shop.up("a", &service, &shop.extension("keep: 1"));
    shop.sh("a", "echo row > /data/table");
    shop.nodes.run("a", &["-p", "shop", "stop"]);
    shop.restic(&["init"]);
    for (days, tags) in [
        (90, "fizz.trigger=manual,fizz.bytes=1,fizz.name=kept"),
        (31, "fizz.trigger=manual,fizz.bytes=1"),
        (29, "io.fizz.project=shop"),
        (4, "fizz.trigger=schedule,fizz.bytes=1"),
        (3, "fizz.trigger=schedule,fizz.bytes=1"),
    ] {
        let time = stdout_of(Command::new("date").args([&format!("-d-{days} days"), "+%F %T"]));
        let tags = format!("--tag=fizz.volume=shop_data,{tags}");
        shop.restic(&["backup", "--host=a", "--time", &time, &tags, &shop.path("password")]);
    }
    let ids = || -> Vec<String> {
        let id = |snapshot: &Value| snapshot["id"].as_str().unwrap()[..8].to_owned();
        shop.snapshots("a", "shop_data").iter().map(id).collect()
    };
    let before = ids();
    let messages = shop.nodes.run_for_stderr("a", &["volume", "backup", "shop_data"]);
    assert_eq!(ids()[..3], [0, 2, 4].map(|n| before[n].clone()));
    let removals = removals(&shop);
    assert_eq!(removals.len(), 2, "{removals:?}");
    for (id, event) in [&before[1], &before[3]].into_iter().zip(removals) {
        assert!(messages.contains(&format!("Removed the expired snapshot {id}")), "{messages}");
        assert!(event.contains(id), "{event}");
    }
}

/// The events of removed backups.
fn removals(shop: &Shop) -> Vec<String> {
    let events = ["-p", "shop", "events", "--since", "1h", "--until", "0s", "--json"];
    let events = shop.nodes.run("a", &events);
    let removals =
        events.lines().filter(|line| line.contains("backup") && line.contains("\"removed\""));
    removals.map(str::to_owned).collect()
}
